// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// A node's seeds as they resolve at one moment.
package struct SeedList: Hashable, Sendable {
    /// Sorted, without duplicates.
    package let addresses: [NodeAddress]
    /// The names that have no address.
    package let unresolved: [String]

    package init(_ addresses: [NodeAddress], unresolved: [String] = []) {
        self.addresses = Set(addresses).sorted()
        self.unresolved = unresolved
    }

    var digest: UInt64 {
        Array((addresses.map(\.description) + unresolved).joined(separator: ",").utf8).withView { Checksum.xxh3($0) }
    }
}

/// Decides whether a node without a cluster founds one: a state machine without I/O.
///
/// The seed with the lowest address founds, once every other seed has answered in one round that it is new and has the same
/// seeds. A majority would not do, since the silent seed may be the one that has a cluster.
///
/// Nothing is stored. A restart or a change of the seeds starts a new round, so of two nodes that have answered each other, at
/// most one still counts the other's answer. Times are monotonic microseconds.
package struct FounderElection: Sendable {
    /// Why a node does not found a cluster now.
    package enum Obstacle: Hashable, Sendable {
        /// The node at this address has a cluster.
        case member(NodeAddress)
        /// The node is not among its own seeds, or is to replace a member.
        case joinsOnly
        case unresolved([String])
        /// The seed at this address has different seeds.
        case otherSeeds(NodeAddress)
        /// These seeds have not answered in this round.
        case silent([NodeAddress])
        case otherFounder(NodeAddress)
        /// Members of an existing cluster still have time to make contact.
        case listening
    }

    /// Members contact a silent seed at least once a second.
    private static let listeningTime: Int64 = 2_000_000
    /// An old answer does not count, because its sender may have joined a cluster since.
    private static let roundTime: Int64 = 10_000_000

    private let address: NodeAddress
    private let isReplacement: Bool
    private let startedAt: Int64
    package private(set) var seeds: SeedList
    /// The member that made contact last.
    private var member: NodeAddress?
    private var round: UInt64
    private var roundStart: Int64
    private var digests: [NodeAddress: UInt64] = [:]

    /// Starts an election; `round` is random, so that answers to an earlier process do not count.
    package init(address: NodeAddress, seeds: SeedList, isReplacement: Bool, round: UInt64, now: Int64) {
        self.address = address
        self.seeds = seeds
        self.isReplacement = isReplacement
        self.round = round
        startedAt = now
        roundStart = now
    }

    private var isSeed: Bool { seeds.addresses.contains(address) || seeds == SeedList([]) }

    private var otherSeeds: [NodeAddress] { seeds.addresses.filter { $0 != address } }

    /// The nodes to ask for their cluster.
    package var contacts: [NodeAddress] {
        guard let member, !otherSeeds.contains(member) else { return otherSeeds }
        return otherSeeds + [member]
    }

    /// Takes the result of resolving the seeds again.
    package mutating func update(_ seeds: SeedList, now: Int64) {
        guard seeds != self.seeds else { return }
        self.seeds = seeds
        startRound(now)
    }

    /// Notes that a member of a cluster has made contact, which keeps this node from founding one.
    ///
    /// Only a seed is contacted on purpose. Other nodes trust their seeds alone.
    package mutating func noteMember(at address: NodeAddress) {
        if isSeed { member = address }
    }

    /// Returns the question to send to `contacts`, if any; call it about twice a second.
    package mutating func tick(now: Int64) -> FoundingMessage? {
        if now - roundStart >= Self.roundTime { startRound(now) }
        return takesPart && isSeed ? .ask(round: round) : nil
    }

    /// Takes a message, and returns the answer to it.
    package mutating func receive(_ message: FoundingMessage, from sender: NodeAddress) -> FoundingMessage? {
        // The member has lost its cluster before this node could fetch it.
        if case .ask = message, sender == member { member = nil }
        switch message {
        case .ask(let round) where takesPart: return .isNew(round: round, seedDigest: seeds.digest)
        case .isNew(round, let digest) where seeds.addresses.contains(sender): digests[sender] = digest
        default: break
        }
        return nil
    }

    /// Nil if this node is to found the cluster now.
    package func obstacle(now: Int64) -> Obstacle? {
        if let member { return .member(member) }
        guard seeds.unresolved.isEmpty else { return .unresolved(seeds.unresolved) }
        guard isSeed, !isReplacement else { return .joinsOnly }
        let silent: [NodeAddress] = otherSeeds.filter { digests[$0] == nil }
        guard silent.isEmpty else { return .silent(silent) }
        let digest: UInt64 = seeds.digest
        if let other = otherSeeds.first(where: { digests[$0] != digest }) { return .otherSeeds(other) }
        if let lowest = seeds.addresses.first, lowest != address { return .otherFounder(lowest) }
        return now - startedAt < Self.listeningTime ? .listening : nil
    }

    private var takesPart: Bool { member == nil && !isReplacement }

    private mutating func startRound(_ now: Int64) {
        round &+= 1
        roundStart = now
        digests = [:]
    }
}

extension UUID {
    /// Makes the identity of a new cluster, by which its founder later recognizes that it founded it, and where.
    package init(clusterFoundedBy founder: NodeID, at address: NodeAddress, seconds: UInt64) {
        let origin: [UInt8] = founder.uuid.bytes + Array(address.description.utf8)
        self.init(high: seconds, low: origin.withView { Checksum.xxh3($0, seed: seconds) })
    }
}

extension ClusterMetadata {
    /// Whether a node founded this cluster at an address; false for clusters that older releases founded.
    package func wasFounded(by node: NodeID, at address: NodeAddress) -> Bool {
        identity.map { $0 == UUID(clusterFoundedBy: node, at: address, seconds: $0.high) } ?? false
    }

    /// When the cluster was founded, in seconds since 1970; 0 for the random identities of older releases.
    package var foundingTime: UInt64 { identity.flatMap { $0.high < 1 << 36 ? $0.high : nil } ?? 0 }
}
