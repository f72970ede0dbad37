// SPDX-License-Identifier: Apache-2.0

internal import Model
import Synchronization

/// Holds back this node's commits of transactions for a snapshot, and knows when each table last took part in one.
///
/// Tables are named by their storage ids. Use it on any thread.
final class CommitGate: Sendable {
    /// A hold ends by itself after so many nanoseconds, since the node that has asked for it may have died.
    private static let holdDuration: UInt64 = 5_000_000_000

    /// When a commit last began or ended here, or this replica last got a lock.
    struct Activity: Equatable {
        var count: Int = 0
        /// On the hybrid clock, which open writes go by.
        var clock: Int64 = .min
        /// In microseconds since 1970.
        var time: Int64 = .min
    }

    private struct State {
        var lastNumber: UInt64 = 0
        var commits: [UInt64: Set<UUID>] = [:]
        /// `end` is on the monotonic clock.
        var holds: [UInt64: (tables: Set<UUID>, end: UInt64)] = [:]
        var activities: [UUID: Activity] = [:]
    }

    private let state: Mutex<State> = Mutex(State())

    /// Returns a number for `leave`; nil while one of the tables is held.
    func enter(_ tables: Set<UUID>, on node: NodeContext) -> UInt64? {
        enter(tables, at: node.environment.clock.monotonicNanoseconds(), on: node)
    }

    /// The same for the rows of a transaction that is committed already, which no hold delays.
    func enterDecided(_ tables: Set<UUID>, on node: NodeContext) -> UInt64? { enter(tables, at: .max, on: node) }

    private func enter(_ tables: Set<UUID>, at now: UInt64, on node: NodeContext) -> UInt64? {
        let number: UInt64? = state.withLock { state in
            guard !state.holds.values.contains(where: { now < $0.end && !$0.tables.isDisjoint(with: tables) }) else { return nil }
            state.lastNumber += 1
            state.commits[state.lastNumber] = tables
            return state.lastNumber
        }
        if number != nil { note(tables, on: node) }
        return number
    }

    func leave(_ number: UInt64, on node: NodeContext) {
        // It is noted first, so that whoever sees no running commit sees its end.
        note(state.withLock { $0.commits[number] ?? [] }, on: node)
        state.withLock { $0.commits[number] = nil }
    }

    func note(_ tables: some Sequence<UUID>, on node: NodeContext) {
        let (clock, time): (Int64, Int64) = (node.clock.now(), node.environment.clock.microsecondsSinceEpoch())
        state.withLock { state in
            for table in tables {
                let last: Activity = state.activities[table] ?? Activity()
                state.activities[table] = Activity(count: last.count + 1, clock: max(last.clock, clock), time: time)
            }
        }
    }

    func activity(of table: UUID) -> Activity { state.withLock { $0.activities[table] ?? Activity() } }

    /// Returns the last activity of a table that is gone.
    func forget(_ table: UUID) -> Activity? { state.withLock { $0.activities.removeValue(forKey: table) } }

    /// Those of the tables that a running commit writes.
    func committing(among tables: Set<UUID>) -> Set<UUID> { state.withLock { tables.intersection($0.commits.values.joined()) } }

    /// - Parameter id: a random number that all nodes use; nil for a hold of this node alone.
    /// - Returns: the hold's id.
    func hold(_ tables: Set<UUID>, id: UInt64?, now: UInt64) -> UInt64 {
        state.withLock { state in
            state.lastNumber += 1
            state.holds = state.holds.filter { now < $0.value.end }
            state.holds[id ?? state.lastNumber] = (tables, now + Self.holdDuration)
            return id ?? state.lastNumber
        }
    }

    /// Whether a hold still lasts, and covers the tables.
    func holds(_ tables: Set<UUID>, id: UInt64, now: UInt64) -> Bool {
        state.withLock { $0.holds[id].map { now < $0.end && tables.isSubset(of: $0.tables) } ?? false }
    }

    func release(_ id: UInt64) { state.withLock { $0.holds[id] = nil } }
}
