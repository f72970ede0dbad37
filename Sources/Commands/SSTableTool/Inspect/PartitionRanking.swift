// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// A partition's totals over all files of its table.
struct PartitionTotals {
    let table: TableSchema
    /// The partition part of its keys.
    let partition: [UInt8]
    /// Uncompressed bytes, including overwritten and deleted data.
    var size: Int = 0
    var tombstones: Int = 0
    var expired: Int = 0
    var files: Int = 0
    /// The rows that a read returns; nil until they are counted, or if a file is unreadable.
    var liveRows: Int?
}

/// Keeps the partitions with the highest scores above 0, the highest first.
struct PartitionRanking {
    let limit: Int
    let score: (PartitionTotals) -> Int
    private(set) var partitions: [PartitionTotals] = []

    init(limit: Int, by score: @escaping (PartitionTotals) -> Int) {
        self.limit = limit
        self.score = score
    }

    mutating func add(_ candidate: PartitionTotals) {
        let value: Int = score(candidate)
        let place: Int = partitions.prefixCount { score($0) >= value }
        guard value > 0, place < limit else { return }
        partitions.insert(candidate, at: place)
        if partitions.count > limit { partitions.removeLast() }
    }

    /// Counts the live rows of the ranked partitions of a table.
    mutating func countRows(in table: OpenTable, now: Int64) throws(StorageError) {
        var scratch: ByteWriter = ByteWriter()
        for index in partitions.indices where partitions[index].table === table.schema {
            let cursor: MergeCursor = table.merge(partitions[index].partition.withView { KeyBounds(partition: $0) }, now: now)
            var rows: Int = 0
            while try cursor.next() {
                scratch.removeAll()
                let isLive: Bool? = try? EntryFilter.keepLive(cursor.value, of: table.schema, now: now, into: &scratch)
                if isLive == true, !cursor.isStaticRow { rows += 1 }
            }
            partitions[index].liveRows = rows
        }
    }
}

extension OpenTable {
    /// Visits each partition once, in key order.
    ///
    /// Only the files that overlap at the current key are being read.
    func forEachPartition(now: Int64, _ body: (PartitionTotals) -> Void) throws(StorageError) {
        var waiting: [OpenFile] = files.sorted { $1.statistics.firstKey.lexicographicallyPrecedes($0.statistics.firstKey) }
        var scanners: [PartitionScanner] = []
        while true {
            let least: [UInt8]? = scanners.lazy.compactMap(\.partition).min { $0.lexicographicallyPrecedes($1) }
            if let next = waiting.last, least.map({ !($0 + [4]).lexicographicallyPrecedes(next.statistics.firstKey) }) ?? true {
                scanners.append(try PartitionScanner(waiting.removeLast()))
                continue
            }
            guard let least else { return }
            var totals: PartitionTotals = PartitionTotals(table: schema, partition: least)
            for scanner in scanners where scanner.partition == least {
                let size: Int = try scanner.read(now: now) {
                    if $0.isExpired { totals.expired += 1 } else { totals.tombstones += 1 }
                }
                totals.size += size
                totals.files += 1
            }
            scanners.removeAll { $0.partition == nil }
            body(totals)
        }
    }
}
