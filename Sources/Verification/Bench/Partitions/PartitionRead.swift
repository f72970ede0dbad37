// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage

/// A read of a partition that is done again and again.
struct PartitionRead: Sendable {
    enum Kind: Sendable {
        /// A row by its key.
        case row
        /// The first rows from a place on, and the same ones backward.
        case forward, backward
    }

    /// The most rows of a slice.
    static let sliceCount = 100
    /// At how many places a partition is read. With as many in each, the processor's caches are as good to large ones.
    private static let placeCount = 100

    private let kind: Kind
    /// The number of the partition's first row.
    private let first: Int
    /// The rows from one place to the next; 0 if all reads begin at the first row.
    private let distance: Int
    /// The rows that a read finds.
    private let found: Int
    /// How often it is done in a round.
    let count: Int

    /// Reads at places all over a partition that has `rowCount` rows.
    init(_ kind: Kind, partition: Int, rowCount: Int, count: Int) {
        self.kind = kind
        first = partition * RowMaker.partitionCapacity
        distance = (rowCount - PartitionRead.sliceCount) / PartitionRead.placeCount
        found = kind == .row ? 1 : PartitionRead.sliceCount
        self.count = count
    }

    /// Reads the whole of a partition that has `found` rows, whatever else was deleted there.
    init(partition: Int, found: Int, count: Int) {
        kind = .forward
        first = partition * RowMaker.partitionCapacity
        distance = 0
        self.found = found
        self.count = count
    }

    /// Does it `count` times; returns how many deletions the last read had to look at.
    func run(_ rows: RowMaker, _ table: TableStore, now: Int64) throws -> Int {
        let wanted = WantedColumns([rows.column], now: now)
        var deletions = 0
        for turn in 0..<count {
            // In no order, and in the same one when it is run again.
            let place = Int(SplitMix64.mixed(UInt64(turn)) % UInt64(PartitionRead.placeCount))
            let number = first + place * distance
            if kind == .row {
                try get(number, rows, table, wanted)
            } else {
                deletions = try slice(number, rows, table, now: now)
            }
        }
        return deletions
    }

    private func get(_ number: Int, _ rows: RowMaker, _ table: TableStore, _ wanted: WantedColumns) throws {
        let (key, partitionLength) = rows.key(of: number)
        guard let row = try table.get(key, partitionLength: partitionLength, wanted: wanted) else {
            throw BenchError("a written row is missing")
        }
        try rows.check(row)
    }

    private func slice(_ number: Int, _ rows: RowMaker, _ table: TableStore, now: Int64) throws -> Int {
        let isReversed = kind == .backward
        let bounds = rows.bounds(isReversed ? number + found : number, isBefore: isReversed)
        let cursor = try table.cursor(lower: bounds.lower, upper: bounds.upper, isReversed: isReversed, now: now)
        var taken = 0
        while taken < PartitionRead.sliceCount, try cursor.next() {
            try rows.check(cursor.value)
            taken += 1
        }
        guard taken == found else { throw BenchError("\(taken) rows where there are \(found)") }
        return cursor.cost.tombstones
    }
}
