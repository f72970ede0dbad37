// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Keeps the values of a sliding window sorted, for extremes, rankings, percentiles and `$addToSet`.
///
/// A step costs about as much as its result, where folding the window again would cost its width.
struct SlidingSelection: SlidingAccumulator {
    private struct Entry {
        let key: [UInt8]
        let position: Int
        let value: Value?

        var size: Int { 96 + key.count }

        func follows(_ other: [UInt8], at otherPosition: Int) -> Bool {
            let order: Int = key.withView { key in other.withView(key.compare) }
            return order == 0 ? position > otherPosition : order > 0
        }
    }

    private static let blockCountMax: Int = 512

    private let definition: AccumulatorDefinition
    private let collator: (any Collator)?
    /// At most one of them is set; neither for `$addToSet`.
    private let selecting: (any SelectingAccumulator)?
    private let percentile: PercentileAccumulator?
    /// The entries by key and position, in blocks so that an insertion moves few.
    ///
    /// No block is empty.
    private var blocks: [[Entry]] = []
    private var (count, addedCount, removedCount): (Int, Int, Int) = (0, 0, 0)
    private(set) var size: Int = 0

    init(_ definition: AccumulatorDefinition, collator: (any Collator)?) throws {
        let sample: any Accumulator = try definition.make(.null)
        (self.definition, self.collator) = (definition, collator)
        (selecting, percentile) = (sample as? any SelectingAccumulator, sample as? PercentileAccumulator)
    }

    mutating func add(_ value: Value?) throws {
        if let key = try key(of: value, at: addedCount) {
            let entry: Entry = Entry(key: key, position: addedCount, value: value)
            let (block, index): (Int, Int) = place(after: key, at: addedCount)
            if blocks.isEmpty { blocks = [[]] }
            blocks[block].insert(entry, at: index)
            if blocks[block].count > Self.blockCountMax {
                blocks.insert(Array(blocks[block].suffix(Self.blockCountMax / 2)), at: block + 1)
                blocks[block].removeLast(Self.blockCountMax / 2)
            }
            (count, size) = (count + 1, size + entry.size)
        }
        addedCount += 1
    }

    mutating func remove(_ value: Value?) throws -> Bool {
        if let key = try key(of: value, at: removedCount) {
            let (block, index): (Int, Int) = place(after: key, at: removedCount - 1)
            (count, size) = (count - 1, size - blocks[block].remove(at: index).size)
            if blocks[block].isEmpty { blocks.remove(at: block) }
        }
        removedCount += 1
        return true
    }

    func result() throws -> Value {
        if let percentile { return try percentile.result(count: count) { .double(try entry(at: $0).value?.asDouble ?? 0) } }
        var chosen: [Entry] = try selecting.map { Array(blocks.joined().prefix($0.keptCount)) } ?? distinctEntries()
        try chosen.interruptibleSort { $0.position < $1.position }
        let accumulator: any Accumulator = try definition.make(.null)
        for entry in chosen {
            try charge(32 + entry.key.count / 8)
            try accumulator.add(entry.value)
        }
        return try accumulator.result()
    }

    private func key(of value: Value?, at position: Int) throws -> [UInt8]? {
        try charge(64)
        if let selecting { return try selecting.key(of: value, at: position) }
        if percentile != nil { return value?.asDouble.flatMap { $0.isNaN ? nil : OrderedKey.encode(.double($0)) } }
        guard let value else { return nil }
        var key: [UInt8] = []
        try OrderedKey.meteredAppend(value, collator: collator, to: &key)
        return key
    }

    /// Where the first entry stands that follows a key and a position; the end of the last block if none does.
    private func place(after key: [UInt8], at position: Int) -> (block: Int, index: Int) {
        guard !blocks.isEmpty else { return (0, 0) }
        let block: Int = min(blocks.prefixCount { !$0[$0.count - 1].follows(key, at: position) }, blocks.count - 1)
        return (block, blocks[block].prefixCount { !$0.follows(key, at: position) })
    }

    private func entry(at rank: Int) throws -> Entry {
        try charge(blocks.count)
        var (block, index): (Int, Int) = (0, rank)
        while index >= blocks[block].count { (block, index) = (block + 1, index - blocks[block].count) }
        return blocks[block][index]
    }

    /// The first entry of each key.
    private func distinctEntries() throws -> [Entry] {
        var entries: [Entry] = []
        var (block, index): (Int, Int) = (0, 0)
        while block < blocks.count, index < blocks[block].count {
            try charge(64)
            entries.append(blocks[block][index])
            (block, index) = place(after: blocks[block][index].key, at: .max)
        }
        return entries
    }
}
