// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Delays the writes of a database while its first change stream starts the history.
///
/// Starting takes several syncs, and a write during them would have no event. Some drivers return from `watch` without waiting for
/// the reply, so a program's next write comes just then.
final class WriteHolds: Sendable {
    /// These are in nanoseconds. After a hold has expired, the next must wait, so that streams which keep failing stall few writes.
    private static let durationMax: UInt64 = 2_000_000_000
    private static let coolDown: UInt64 = 60_000_000_000
    private static let checkInterval: UInt64 = 4_000_000

    /// By database, where nil stands for all. False during the cool-down.
    private let isHeld: Mutex<[String?: Bool]> = Mutex([:])
    private let count: Atomic<Int> = Atomic(0)

    var isEmpty: Bool { count.load(ordering: .relaxed) == 0 }

    /// Holds writes until this node knows the histories of a change log.
    func begin(for log: ChangeLog, on node: Node) {
        let isNew = isHeld.withLock { isHeld in
            guard isHeld[log.database] == nil else { return false }
            isHeld[log.database] = true
            return true
        }
        guard isNew else { return }
        count.add(1, ordering: .relaxed)
        check(log, until: node.environment.clock.monotonicNanoseconds() + Self.durationMax, on: node)
    }

    private func check(_ log: ChangeLog, until end: UInt64, on node: Node) {
        let executor = node.shards[0].executor
        let isStarted = log.horizon(in: node.schema) != nil
        guard isStarted || node.environment.clock.monotonicNanoseconds() >= end else {
            return executor.schedule(after: Self.checkInterval) { self.check(log, until: end, on: node) }
        }
        isHeld.withLock { $0[log.database] = isStarted ? nil : false }
        count.subtract(1, ordering: .relaxed)
        if !isStarted { executor.schedule(after: Self.coolDown) { self.isHeld.withLock { $0[log.database] = nil } } }
    }

    /// Waits while a command's writes are held, but for at most half of its `maxTimeMS`.
    func admit(_ invocation: Invocation) async {
        let name = invocation.arguments.owner
        // A transaction waits for the history anyway.
        guard invocation.step == nil, invocation.command.isWrite || name == "aggregate" && !invocation.isRepeatableRead else {
            return
        }
        let writesAnywhere = name == "bulkWrite" || name == "renameCollection"
        let operation = invocation.operation
        let clock = invocation.service.clock
        let start = clock.monotonicNanoseconds()
        let end = start + min(Self.durationMax, (max(operation.proxy.deadline, start) - start) / 2)
        while clock.monotonicNanoseconds() + Self.checkInterval < end,
            isHeld.withLock({ writesAnywhere ? $0.values.contains(true) : $0[invocation.database] == true || $0[nil] == true })
        {
            await operation.pause(Self.checkInterval)
        }
    }
}
