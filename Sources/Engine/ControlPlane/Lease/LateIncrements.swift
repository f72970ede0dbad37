// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Node
internal import Storage

/// Turns journaled increments into totals, which count once however often they are written.
struct LateIncrements {
    private struct Partition {
        var totals: [CounterState.RowID: [UInt32: [CounterTotal]]] = [:]
        var deletedAt: Int64 = .min
    }

    /// An estimate of the bytes that a row or a total takes in memory, without the row's key.
    private static let overhead: Int = 256

    /// An upper estimate of the memory in use, in bytes.
    private(set) var size: Int = 0
    private let prefix: [UInt8]
    /// In microseconds.
    private let shortestPeriod: Int64
    private var partitions: [Token: Partition] = [:]

    /// - Parameter era: differs from instance to instance, and from the node's `CounterEras`.
    init(host: UUID, era: UInt64, shortestPeriod: Int64 = 1000) {
        prefix = CounterTotal.prefix(host.bytes, era: era)
        self.shortestPeriod = shortestPeriod
    }

    /// Whether a mutation of counters has a value without a path, or one with a path, as `counted` makes them.
    static func contents(of mutation: [UInt8]) throws(MalformedBytes) -> (hasIncrements: Bool, hasTotals: Bool) {
        var found = (hasIncrements: false, hasTotals: false)
        try MutationReader.forEachChecked(of: mutation) { (_, _, value) throws(MalformedBytes) in
            guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return }
            var row = try RowFragment(value)
            while let cell = try row.nextCell() {
                guard cell.flags.hasValue, cell.flags.contains(.path), !cell.isOriginalKey else { continue }
                if cell.path.isEmpty { found.hasIncrements = true } else { found.hasTotals = true }
            }
        }
        return found
    }

    /// - Parameter mutation: of one partition.
    mutating func counted(_ mutation: [UInt8], arrival: Int64) throws -> [UInt8] {
        guard let token = Coordinator.place(of: mutation)?.token else { return [] }
        var writer = MutationWriter()
        let rows = try CounterIncrements.takeApart(mutation, &writer)
        var partition = partitions.removeValue(forKey: token) ?? Partition()
        if !writer.isEmpty {
            // No total may go on across a deletion.
            partition.totals = [:]
            size += Self.overhead
            partition.deletedAt = max(partition.deletedAt, try MutationReader.oldestTimestamp(in: writer.bytes.array))
        }
        let horizon = max(arrival, partition.deletedAt &+ 1)
        for row in rows {
            var totals = partition.totals[row.id] ?? [:]
            if totals.isEmpty { size += row.key.count + Self.overhead }
            for column in row.sums.keys {
                let count = totals[column]?.count
                CounterTotal.beginPeriodIfDue(&totals[column, default: []], prefix: prefix, now: arrival, shortest: shortestPeriod)
                if totals[column]?.count != count { size += Self.overhead }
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
