// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Node
internal import Storage

/// Turns the increments of one journal file into totals, which count once however often they are written.
struct LateIncrements {
    private struct Partition {
        var totals: [CounterState.RowID: [UInt32: [CounterTotal]]] = [:]
        var deletedAt: Int64 = .min
    }

    private let prefix: [UInt8]
    private var partitions: [Token: Partition] = [:]

    /// - Parameter era: differs from file to file, and from the node's `CounterEras`.
    init(host: UUID, era: UInt64) { prefix = CounterTotal.prefix(host.bytes, era: era) }

    /// - Parameter mutation: of one partition.
    mutating func counted(_ mutation: [UInt8], arrival: Int64) throws -> [UInt8] {
        guard let token = Coordinator.place(of: mutation)?.token else { return [] }
        var writer = MutationWriter()
        let rows = try CounterIncrements.takeApart(mutation, &writer)
        var partition = partitions.removeValue(forKey: token) ?? Partition()
        if !writer.isEmpty {
            // No total may go on across a deletion.
            partition.totals = [:]
            partition.deletedAt = max(partition.deletedAt, try MutationReader.oldestTimestamp(in: writer.bytes.array))
        }
        let horizon = max(arrival, partition.deletedAt &+ 1)
        for row in rows {
            var totals = partition.totals[row.id] ?? [:]
            for column in row.sums.keys {
                CounterTotal.beginPeriodIfDue(&totals[column, default: []], prefix: prefix, now: arrival)
            }
            let value = CounterIncrements.add(row, to: &totals, horizon: horizon)
            partition.totals[row.id] = totals
            writer.begin(table: row.table)
            row.key.withView { key in value.withView { writer.add(key: key, value: $0) } }
        }
        partitions[token] = partition
        return writer.bytes.array
    }
}
