// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment

/// An update that waits in `PaxosQueues`.
protocol QueuedUpdate: AnyObject, Sendable {
    /// Called on the shard's executor. It must end with `Shard.leaveQueue`.
    func takeTurn()
}

/// The updates that a shard coordinates, by partition.
///
/// One round of each runs at a time, since they would only abort each other.
struct PaxosQueues {
    /// A partition has an entry while one of its updates runs.
    private var waiting: [TablePartition: ArraySlice<any QueuedUpdate>] = [:]

    /// Returns true if the update may run now. Otherwise it takes its turn later.
    mutating func enter(_ partition: TablePartition, _ update: any QueuedUpdate) -> Bool {
        guard waiting[partition]?.append(update) == nil else { return false }
        waiting[partition] = []
        return true
    }

    /// Like `enter`, for a caller that does not wait.
    mutating func enterIfFree(_ partition: TablePartition) -> Bool {
        guard let others = waiting.updateValue([], forKey: partition) else { return true }
        waiting[partition] = others
        return false
    }

    func hasWaiting(in partition: TablePartition) -> Bool { waiting[partition]?.isEmpty == false }

    /// Removes the next update if `convert` takes it, for the running one to take along.
    mutating func takeNext<Update>(of partition: TablePartition, _ convert: (any QueuedUpdate) -> Update?) -> Update? {
        guard let next = waiting[partition]?.first.flatMap(convert) else { return nil }
        waiting[partition]?.removeFirst()
        return next
    }

    /// Returns updates to the head of the queue.
    mutating func putBack(_ updates: [any QueuedUpdate], of partition: TablePartition) {
        if !updates.isEmpty { waiting[partition] = (updates + (waiting[partition] ?? []))[...] }
    }

    /// Ends the running update of a partition and returns the next, if any.
    fileprivate mutating func leave(_ partition: TablePartition) -> (any QueuedUpdate)? {
        guard var rest = waiting.removeValue(forKey: partition), let next = rest.popFirst() else { return nil }
        waiting[partition] = rest
        return next
    }
}

extension Shard {
    func leaveQueue(of partition: TablePartition) {
        if let next = paxosQueues.leave(partition) { executor.execute { next.takeTurn() } }
    }
}
