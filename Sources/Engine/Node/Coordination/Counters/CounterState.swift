// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// What the replicas that a leader has read know about the counters of a mutation.
package struct CounterState: Sendable {
    package struct RowID: Hashable, Sendable {
        let table: UUID
        let key: [UInt8]
    }

    /// The deletions of a row and the leader's cells in it, merged from several replicas.
    struct Row: Sendable {
        /// The latest timestamps by column id. The key nil stands for the whole row.
        private var deletions: [UInt32?: Int64] = [:]
        /// By column id and path.
        private var totals: [UInt32: [[UInt8]: CounterTotal]] = [:]
        /// The lowest limit that a replica has given (`CounterFence`).
        var limit: Int64 = .max

        func deletion(of column: UInt32) -> Int64 { max(deletions[nil] ?? .min, deletions[column] ?? .min) }

        mutating func delete(_ column: UInt32? = nil, at timestamp: Int64) {
            deletions[column] = max(deletions[column] ?? .min, timestamp)
        }

        /// Merges the row's fragment, or a deletion that covers it.
        mutating func add(key: ByteView, value: ByteView, host: [UInt8]) throws(MalformedBytes) {
            guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else {
                return delete(at: try EntryHeader.latestTimestamp(key: key, value: value))
            }
            var fragment = try RowFragment(value)
            if let deletion = fragment.deletion { delete(at: deletion.timestamp) }
            while let cell = try fragment.nextCell() {
                if cell.flags.contains(.collectionDeletion) { delete(cell.column, at: cell.timestamp) }
                guard cell.path.buffer.starts(with: host), let number = Int64(cql: cell.value) else { continue }
                let total = CounterTotal(path: cell.path.array, value: number, timestamp: cell.timestamp)
                if total.timestamp > totals[cell.column]?[total.path]?.timestamp ?? .min {
                    totals[cell.column, default: [:]][total.path] = total
                }
            }
        }

        /// The leader's totals of a column that are not deleted, in the order of their paths.
        func liveTotals(of column: UInt32) -> [CounterTotal] {
            let deleted = deletion(of: column)
            let live = totals[column, default: [:]].values.filter { $0.timestamp > deleted }
            return live.sorted { $0.path.lexicographicallyPrecedes($1.path) }
        }
    }

    /// Which deletions the leader may have missed, since it has not heard every replica.
    enum Doubt: Comparable, Sendable {
        case nothing
        /// Only those that no quorum has acknowledged. A cell from before `lastReturn` belongs to an earlier outage.
        case belowQuorum(lastReturn: Int64)
        case anyDeletion
    }

    /// The rows that the mutation increments.
    var rows: [RowID: Row] = [:]
    /// No cell that the mutation deletes has a later timestamp.
    var latestDeleted: Int64 = .min
    var doubt: Doubt = .nothing
    /// The leader's own; nil if it asks no other replica.
    var fence: CounterFence?
    var planted: PlantedBugs = []

    package init() {}
}
