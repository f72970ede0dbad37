// SPDX-License-Identifier: Apache-2.0

internal import Model

/// The sums of what a table's memtables and SSTables record about themselves. A row that is in several counts in each.
struct SourceTotals {
    private(set) var sourceCount: Int = 0
    /// Live and deleted rows.
    private(set) var entries: Int = 0
    private(set) var liveRows: Int = 0
    /// Of the keys and values of `entries`.
    private(set) var bytes: Int = 0
    /// False if a file cannot be opened, or has rows that this shard does not read.
    private(set) var isComplete: Bool
    /// Whether no token is in two sources. If the totals are complete too, `liveRows` is exact.
    private(set) var isDisjoint: Bool = true

    init(_ table: TableStore, column: UInt32, owned: [TokenRange]) {
        isComplete = table.unreadable.isEmpty
        var spans: [TokenRange] = []
        for memtable in table.memtables where !memtable.isEmpty {
            spans.append(.all)
            entries += memtable.rows.count
            liveRows += memtable.lastingRowCount
            bytes += memtable.rowBytes
        }
        for file in table.sstables {
            guard let tokens = file.tokens else { continue }
            spans.append(tokens)
            entries += file.reader.statistics.entryCount
            liveRows += file.reader.statistics.columnCellCounts[column] ?? 0
            bytes += file.reader.statistics.rawCount
            if file.ranges != nil || !owned.contains(where: { $0.intersection(tokens) == tokens }) { isComplete = false }
        }
        sourceCount = spans.count
        spans.sort { $0.first < $1.first }
        isDisjoint = zip(spans, spans.dropFirst()).allSatisfy { $0.last < $1.first }
    }
}
