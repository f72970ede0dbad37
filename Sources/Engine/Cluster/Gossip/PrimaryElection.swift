// SPDX-License-Identifier: Apache-2.0

package import Model

/// What a node gossips about its part in the replica set that MongoDB's drivers see.
package struct ReplicaSetMember: Equatable, Sendable {
    package enum Role: String, Sendable {
        case primary
        /// It reaches the primary.
        case following
        /// It reaches no primary.
        case searching
        /// It cannot be the primary: its port is closed, or it is cut off.
        case withdrawn
    }

    /// Without spaces.
    package let setName: String
    /// The host and port at which drivers reach it.
    package let address: String
    package var role: Role = .withdrawn
    /// The highest term that it has heard of; a primary's own.
    package var term: Int64 = 0

    package init(setName: String, address: String) {
        self.setName = setName
        self.address = address
    }

    /// Nil unless the text is a `gossipText`.
    package init?(gossipText: String) {
        let words: [String] = gossipText.split(separator: " ").map(String.init)
        guard words.count >= 4, let role = Role(rawValue: words[2]), let term = Int64(words[3]), (0..<1 << 62).contains(term) else {
            return nil
        }
        (setName, address, self.role, self.term) = (words[0], words[1], role, term)
    }

    package var gossipText: String { "\(setName) \(address) \(role.rawValue) \(term)" }
}

/// Chooses the node that drivers take for the primary, from gossip alone: a machine without I/O.
///
/// No data depends on the choice, since every node accepts writes. So two primaries do no harm until gossip has spread.
/// Drivers ignore a primary whose term is below one that they have seen, so each election takes a term above all known ones.
/// Terms are at least the time, which keeps them rising when all nodes restart.
///
/// The member with the highest *priority* is chosen, and among equals the one with the lowest id. A primary stays until it fails or
/// withdraws, or until a member with a higher priority has been able to take over for a while.
package struct PrimaryElection: Sendable {
    /// Another member of the set.
    package struct Peer: Sendable {
        package let id: NodeID
        package let member: ReplicaSetMember
        package let isReachable: Bool
        package let priority: Int

        package init(id: NodeID, member: ReplicaSetMember, isReachable: Bool, priority: Int = 0) {
            self.id = id
            self.member = member
            self.isReachable = isReachable
            self.priority = priority
        }
    }

    /// A takeover aborts the open transactions, so a member that has just come waits for so many steps.
    package static let takeoverSteps: Int = 25

    private let id: NodeID
    /// What this node gossips.
    package private(set) var own: ReplicaSetMember
    /// The primary's address; nil if this node reaches none.
    package private(set) var primary: String?
    private var lastAvailable: Set<NodeID> = []
    /// For how many steps in a row this node could have taken over.
    private var readySteps: Int = 0

    package init(id: NodeID, own: ReplicaSetMember) {
        self.id = id
        self.own = own
    }

    /// Call it five times a second.
    ///
    /// - Parameters:
    ///   - peers: in order of their ids.
    ///   - isEligible: whether drivers can use this node.
    ///   - now: in milliseconds since 1970.
    package mutating func step(peers: [Peer], isEligible: Bool, priority: Int = 0, now: Int64) {
        let earlierSteps = exchange(&readySteps, with: 0)
        func precedes(_ peer: Peer) -> Bool { priority == peer.priority ? id < peer.id : priority > peer.priority }
        let term: Int64 = peers.reduce(own.term) { max($0, $1.member.term) }
        let holder: Peer? = peers.first { $0.member.role == .primary && $0.member.term == term }
        let available: [Peer] = peers.filter { $0.isReachable && $0.member.role != .withdrawn }
        let hasNewcomer: Bool = available.contains { !lastAvailable.contains($0.id) }
        lastAvailable = Set(available.map(\.id))
        if isEligible, own.role == .primary, own.term == term, holder.map({ id < $0.id }) ?? true {
            // Drivers may have seen a term that a member took while it was away, and forgot in a restart.
            if hasNewcomer { own.term = max(term + 1, now) }
            return
        }
        own.term = term
        primary = holder.flatMap { $0.isReachable ? $0.member.address : nil }
        own.role = !isEligible ? .withdrawn : primary == nil ? .searching : .following
        if own.role == .following {
            // A primary that most members cannot reach would be replaced again at once.
            guard let holder, holder.priority < priority, 2 * (available.count + 1) > peers.count + 1,
                available.allSatisfy(precedes)
            else { return }
            readySteps = earlierSteps + 1
            guard readySteps > Self.takeoverSteps else { return }
        } else {
            // Most must have lost the primary, or two nodes that cannot reach each other would take turns for ever.
            let searching: [Peer] = holder == nil ? available : available.filter { $0.member.role != .following }
            guard own.role == .searching, 2 * (searching.count + 1) > available.count + 1, searching.allSatisfy(precedes) else {
                return
            }
        }
        (own.role, own.term, primary) = (.primary, max(term + 1, now), own.address)
    }
}
