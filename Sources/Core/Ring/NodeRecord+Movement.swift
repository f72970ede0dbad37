// SPDX-License-Identifier: Apache-2.0

package import Model

extension NodeState {
    /// Whether a node in this state owns its `tokens` now.
    package var ownsTokens: Bool { self == .normal || self == .leaving || self == .moving }

    /// Whether the ownership of tokens will change when what is under way is finished.
    package var isUnderWay: Bool { self == .joining || self == .leaving || self == .moving }
}

extension NodeRecord {
    /// Begins what `state` says, at an epoch.
    package mutating func begin(_ state: NodeState, at epoch: UInt64) {
        self.state = state
        movement = epoch
    }

    /// Ends what is under way, or gives it up.
    package mutating func settle(as state: NodeState) {
        self.state = state
        movement = 0
        isHandedOver = false
        pendingTokens = []
        replaces = nil
    }

    /// Whether deletions that wait for repairs wait for what this node has yet to pass on. Who has never begun to join has nothing,
    /// and may be gone for good.
    package var isAwaited: Bool { state != .left && (state != .registered || movement > 0) }

    /// Whether two nodes' movements are one. Lost nodes leave together where each would else have to take ranges of the other
    /// over: neither ever will.
    package func moves(with other: NodeRecord) -> Bool {
        if id == other.id { return true }
        return isLost && other.isLost && state == .leaving && other.state == .leaving && movement == other.movement
    }
}

extension Array where Element == NodeRecord {
    /// The nodes whose movement isn't finished, in order of their ids.
    package var underWay: [NodeID] { filter { $0.state.isUnderWay }.map(\.id).sorted() }

    /// The records as they will be when the movement of `id` is finished, and nothing else; the same
    /// records if it doesn't move.
    package func completing(_ id: NodeID) -> [NodeRecord] {
        guard let mover = first(where: { $0.id == id }) else { return self }
        var records = self
        for index in indices where self[index].moves(with: mover) { records.complete(index) }
        return records
    }

    private mutating func complete(_ index: Int) {
        switch self[index].state {
        case .joining:
            self[index].state = .normal
            if let dead = self[index].replaces {
                for other in indices where self[other].id == dead { self[other].state = .left }
            }
            self[index].replaces = nil
        case .leaving:
            self[index].state = .left
        case .moving:
            self[index].state = .normal
            self[index].tokens = self[index].pendingTokens
            self[index].pendingTokens = []
        case .registered, .normal, .left:
            break
        }
        self[index].isHandedOver = false
    }

    /// The records as those see them who read: what is handed over counts as finished.
    ///
    /// - Parameter except: whose movement is taken as not handed over.
    package func asRead(except id: NodeID? = nil) -> [NodeRecord] {
        let kept = first { $0.id == id }
        var records = self
        if let kept {
            // Else a map of these records would take it for finished all the same.
            for index in indices where self[index].moves(with: kept) { records[index].isHandedOver = false }
        }
        return records.filter(\.isHandedOver).reduce(records) { $0.completing($1.id) }
    }

    /// The records as they will be when all that is under way is finished.
    package var completed: [NodeRecord] {
        underWay.reduce(self) { records, id in records.completing(id) }
    }
}
