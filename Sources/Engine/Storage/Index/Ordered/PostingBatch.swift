// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The next few postings of a scan, read ahead so that their rows are fetched from memory or disk together.
struct PostingBatch: ~Copyable {
    static let countMax: Int = 16

    private struct Entry {
        let start: Int
        let keyStart: Int
        let end: Int
        let rangeNumber: Int
        let source: Int
        let address: RowAddress
        var leaf: UInt32 = 0
    }

    private var bytes: ByteWriter = ByteWriter(capacity: 0)
    private var entries: [Entry] = []

    var count: Int { entries.count }

    func term(_ number: Int) -> ByteView { bytes.view[entries[number].start..<entries[number].keyStart] }
    func key(_ number: Int) -> ByteView { bytes.view[entries[number].keyStart..<entries[number].end] }
    func rangeNumber(_ number: Int) -> Int { entries[number].rangeNumber }
    /// `PostingMerge.sourceNumber`.
    func source(_ number: Int) -> Int { entries[number].source }
    func address(_ number: Int) -> RowAddress { entries[number].address }

    /// Empties it at the end of a turn.
    mutating func reset() {
        bytes.removeAll(keepingAtMost: IndexScanBuffers.keptSizeMax)
        entries.emptyForReuse()
    }

    mutating func removeAll() {
        bytes.removeAll()
        entries.removeAll(keepingCapacity: true)
    }

    mutating func append(term: ByteView, key: ByteView, rangeNumber: Int, source: Int, address: RowAddress) {
        let start: Int = bytes.count
        bytes.append(term)
        let keyStart = bytes.count
        bytes.append(key)
        entries.append(
            Entry(start: start, keyStart: keyStart, end: bytes.count, rangeNumber: rangeNumber, source: source, address: address)
        )
    }

    /// Has the processor fetch the rows that a memtable has: first all their leaves, then all their entries.
    ///
    /// - Parameter known: a bit for each posting whose row needs no search.
    mutating func prefetchRows(in rows: OrderedMap, except known: UInt32) {
        guard known.nonzeroBitCount < count else { return }
        for number in entries.indices where known >> number & 1 == 0 { entries[number].leaf = rows.prefetchLeaf(of: key(number)) }
        for number in entries.indices where known >> number & 1 == 0 {
            rows.prefetchEntry(of: key(number), in: entries[number].leaf)
        }
    }
}
