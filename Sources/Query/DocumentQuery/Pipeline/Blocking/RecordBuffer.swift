// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Pairs of a key and a value, copied into a few large allocations so that their memory is known exactly.
struct RecordBuffer: ~Copyable {
    private struct Entry {
        /// The first eight bytes of the key, which decide most comparisons without a cache miss. A sort loads later ones for a while.
        var word: UInt64
        let start: UnsafeRawPointer
        let keyCount: UInt32
        let valueCount: UInt32

        var key: ByteView { ByteView(start, count: Int(keyCount)) }
    }

    /// A buffer of four times this size grows by such chunks, whose large pages are cheaper to get and to read at random.
    private static let largeChunkSize: Int = 4 << 20
    /// From so many entries on, a radix sort is faster than comparisons.
    private static let radixCountMin: Int = 256

    private var chunks: [UnsafeMutableRawBufferPointer] = []
    private var free: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    private var chunkBytes: Int = 0
    private var entries: [Entry] = []

    deinit { for chunk in chunks { BufferPool.shared.give(chunk) } }

    var count: Int { entries.count }
    /// The bytes held, without most of a large chunk's unused end.
    ///
    /// The array of entries may be twice as large as they are, and sorting copies them.
    var size: Int { chunkBytes - max(free.count - (1 << 20), 0) + entries.count * MemoryLayout<Entry>.stride * 2 }

    /// Valid as long as the buffer is.
    func key(_ index: Int) -> ByteView { entries[index].key }
    func value(_ index: Int) -> ByteView {
        ByteView(entries[index].start + Int(entries[index].keyCount), count: Int(entries[index].valueCount))
    }

    /// For reading in order: has the processor fetch a record that comes soon after this one.
    func fetch(after index: Int) {
        guard index + 4 < entries.count, case let entry = entries[index + 4] else { return }
        prefetch(entry.start, lines: min(Int(entry.keyCount + entry.valueCount) / 64 + 2, 12))
    }

    private mutating func grow(for size: Int) {
        let isLarge: Bool = chunkBytes >= 4 * Self.largeChunkSize && size < Self.largeChunkSize / 16
        let capacity: Int = isLarge ? Self.largeChunkSize : max(size + 1, min(max(chunkBytes / 8, 960), 1 << 20))
        free = BufferPool.shared.take(atLeast: capacity)
        if isLarge, let start = free.baseAddress { LargePage.prefer(allocation: start) }
        chunks.append(free)
        chunkBytes += free.count
    }

    mutating func append(key: ByteView, value: ByteView) {
        let size: Int = key.count + value.count
        if free.count <= size { grow(for: size) }
        guard let start = free.baseAddress else { invariantFailure("a chunk without memory") }
        start.copyMemory(from: key.base, byteCount: key.count)
        (start + key.count).copyMemory(from: value.base, byteCount: value.count)
        free = UnsafeMutableRawBufferPointer(rebasing: free[size...])
        entries.append(Entry(word: key.leadingWord(), start: start, keyCount: UInt32(key.count), valueCount: UInt32(value.count)))
    }

    /// Sorts by key; equal keys keep their order.
    mutating func sort() throws {
        try charge(chunkBytes / 64)
        try entries.withUnsafeMutableBufferPointer { try Self.sort($0, from: 0) }
    }

    /// Sorts by the words at `offset`, and then each long run of equal words by the next ones.
    private static func sort(_ entries: UnsafeMutableBufferPointer<Entry>, from offset: Int) throws {
        var entries = entries
        guard entries.count > 16, offset < 32 else {
            return try entries.interruptibleSort { $0.word == $1.word ? $0.key.compare($1.key) < 0 : $0.word < $1.word }
        }
        try sortByWords(entries)
        var rest = entries[...]
        while let word = rest.first?.word {
            let ties = UnsafeMutableBufferPointer(rebasing: rest.prefix { $0.word == word })
            rest = rest.dropFirst(ties.count)
            guard ties.count > 1 else { continue }
            for index in ties.indices {
                let key = ties[index].key
                ties[index].word = key.leadingWord(from: min(offset + 8, key.count))
            }
            defer { for index in ties.indices { ties[index].word = word } }
            try sort(ties, from: offset + 8)
        }
    }

    /// A stable sort, with one pass for each byte in which the words differ.
    private static func sortByWords(_ entries: UnsafeMutableBufferPointer<Entry>) throws {
        var source = entries
        guard entries.count >= radixCountMin else { return try source.interruptibleSort { $0.word < $1.word } }
        let differences = entries.reduce(0) { $0 | ($1.word ^ entries[0].word) }
        let shifts = stride(from: 0, to: UInt64.bitWidth, by: 8).filter { differences >> $0 & 0xFF != 0 }
        // All passes are charged at once, since the entries must not be left in the copy.
        try charge(entries.count * (1 + shifts.count))
        let copy = UnsafeMutableBufferPointer<Entry>.allocate(capacity: entries.count)
        defer { copy.deallocate() }
        var target = copy
        for shift in shifts {
            var starts = [Int](repeating: 0, count: 257)
            for entry in source { starts[Int(entry.word &>> shift & 0xFF) + 1] += 1 }
            for byte in 1..<256 { starts[byte] += starts[byte - 1] }
            for entry in source {
                let byte = Int(entry.word &>> shift & 0xFF)
                target.initializeElement(at: starts[byte], to: entry)
                starts[byte] += 1
            }
            swap(&source, &target)
        }
        if shifts.count % 2 == 1 { _ = entries.update(fromContentsOf: copy) }
    }

    /// A copy of the first records.
    func prefix(_ count: Int) -> RecordBuffer {
        var copy = RecordBuffer()
        for index in 0..<min(count, self.count) { copy.append(key: key(index), value: value(index)) }
        return copy
    }
}
