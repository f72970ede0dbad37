// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// With `auto_repair: disabled`, ends the holds on tombstones that all replicas have, as is usual after the delivery of hints.
///
/// It writes no rows, and reads only the tables that keep tombstones past their grace period.
final class HoldVerifier: @unchecked Sendable {  // Owner: the member's control executor.
    enum State: Equatable {
        case idle
        /// The time is that of the monotonic clock, in microseconds.
        case waiting(until: Int64)
        case checking
    }

    /// Between two checks for held tombstones, and between two comparisons of a table, in microseconds.
    private static let checkInterval: Int64 = 600_000_000
    private static let retryInterval: Int64 = 86_400_000_000

    @MemberOwned var state: State = .idle
    /// By table id.
    @MemberOwned private var comparedAt: [UUID: Int64] = [:]

    /// Call it once a second while there are absences.
    func tick(_ member: any RepairStartContext) {
        if state == .idle { return state = .waiting(until: member.now + Self.checkInterval) }
        guard case .waiting(let due) = state, member.now >= due else { return }
        state = .checking
        comparedAt = comparedAt.filter { member.now - $0.value < Self.retryInterval }
        Task(executorPreference: member.control) { [self] in
            for table in member.node.schema.tables where comparedAt[table.id] == nil && !member.isStopped {
                let ranges = member.absences.repairableRanges(of: table)
                guard !ranges.isEmpty, await Self.holdsTombstones(table, member.node) else { continue }
                comparedAt[table.id] = member.now
                let options = RepairRun.Options(isReadOnly: true)
                let _: String? = await completion { done in
                    member.repair(
                        "comparison",
                        keyspace: table.keyspace,
                        tables: [table.name],
                        options,
                        { _ in ranges },
                        { done($1) }
                    )
                }
            }
            state = .idle
        }
    }

    private static func holdsTombstones(_ table: TableSchema, _ node: Node) async -> Bool {
        let now = node.environment.clock.secondsSinceEpoch()
        for shard in node.shards {
            let size: Int = await completion { done in
                shard.run { done($0.store.table(storageID: table.storageID)?.heldTombstoneBytes(now: now) ?? 0) }
            }
            if size > 0 { return true }
        }
        return false
    }
}
