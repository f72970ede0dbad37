// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Pairs of a key and a value, copied into a few large allocations so that their memory is known exactly.
final class RecordBuffer {
    private struct Entry {
        /// The first eight bytes of the key, which decide most comparisons without a cache miss.
        let word: UInt64
        let start: UnsafeRawPointer
        let keyCount: UInt32
        let valueCount: UInt32

        var key: ByteView { ByteView(start, count: Int(keyCount)) }
    }

    private var chunks: [UnsafeMutableRawPointer] = []
    private var free: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    private var chunkBytes: Int = 0
    private var entries: [Entry] = []

    deinit { for chunk in chunks { chunk.deallocate() } }

    var count: Int { entries.count }
    /// The bytes held.
    ///
    /// The array of entries may be twice as large as they are, and sorting it takes another half.
    var size: Int { chunkBytes + entries.count * MemoryLayout<Entry>.stride * 2 }

    /// Valid as long as the buffer is.
    func key(_ index: Int) -> ByteView { entries[index].key }
    func value(_ index: Int) -> ByteView {
        ByteView(entries[index].start + Int(entries[index].keyCount), count: Int(entries[index].valueCount))
    }

    func append(key: ByteView, value: ByteView) {
        let size: Int = key.count + value.count
        if free.count <= size {
            let capacity: Int = max(size + 1, min(max(chunkBytes / 8, 960), 1 << 20))
            chunks.append(.allocate(byteCount: capacity, alignment: 1))
            free = UnsafeMutableRawBufferPointer(start: chunks.last, count: capacity)
            chunkBytes += capacity
        }
        guard let start = free.baseAddress else { invariantFailure("a chunk without memory") }
        start.copyMemory(from: key.base, byteCount: key.count)
        (start + key.count).copyMemory(from: value.base, byteCount: value.count)
        free = UnsafeMutableRawBufferPointer(rebasing: free[size...])
        entries.append(Entry(word: key.leadingWord(), start: start, keyCount: UInt32(key.count), valueCount: UInt32(value.count)))
    }

    /// Sorts by key; equal keys keep their order.
    func sort() throws {
        try charge(chunkBytes / 64)
        try entries.interruptibleSort { $0.word == $1.word ? $0.key.compare($1.key) < 0 : $0.word < $1.word }
    }

    /// A copy of the first records.
    func prefix(_ count: Int) -> RecordBuffer {
        let copy: RecordBuffer = RecordBuffer()
        for index in 0..<min(count, self.count) { copy.append(key: key(index), value: value(index)) }
        return copy
    }
}
