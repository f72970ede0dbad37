// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Collects the rows that get a posting in the ranges of a scan, while that scan waits between two turns of its shard.
final class PostingWatch {
    /// The most rows that a scan catches up with, and that a watched page has.
    static let rowsMax: Int = 128

    private let index: UInt32
    private let ranges: [KeyBounds]
    /// The keys of those rows; nil if some are unknown.
    var keys: [[UInt8]]? = []

    init(_ scan: OrderedScan) {
        index = scan.index
        ranges = scan.ranges
    }

    fileprivate func note(_ term: ByteView, of index: UInt32, key: ByteView) {
        // A term that was cut cannot be compared with the ranges.
        guard index == self.index, ranges.place(of: term) != nil || term.count >= PostingMerge.termLengthMax,
            keys?.contains(where: { $0.withView(key.equals) }) == false
        else { return }
        if keys?.count == Self.rowsMax { keys = nil } else { keys?.append(key.array) }
    }
}

/// The watches of one table. Each ends when its scan releases it. Use it on the shard's executor only.
struct PostingWatches {
    private struct Entry {
        weak var watch: PostingWatch?
    }

    private var entries: [Entry] = []

    var isEmpty: Bool { entries.isEmpty }

    mutating func add(_ watch: PostingWatch) {
        removeEnded()
        entries.append(Entry(watch: watch))
    }

    /// Call it for each posting of a write.
    mutating func note(_ term: ByteView, of index: UInt32, key: ByteView) {
        guard !isEmpty else { return }
        removeEnded()
        for entry in entries { entry.watch?.note(term, of: index, key: key) }
    }

    /// Call it when the postings of a write are deferred.
    mutating func cancelAll() {
        for entry in exchange(&entries, with: []) { entry.watch?.keys = nil }
    }

    private mutating func removeEnded() { entries.removeAll { $0.watch?.keys == nil } }
}
