// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A growing buffer that becomes a `Document` without a copy. Like an array, it is copied when it is written while shared.
struct DocumentBytes: @unchecked Sendable {  // Only a unique `owner` is written, but see `finish`.
    private var memory: (owner: Document.Buffer, start: UnsafeMutableRawPointer)
    private var capacity: Int
    private(set) var count: Int = 0

    init(capacity: Int) {
        self.capacity = max(capacity, 8)
        memory = Document.Buffer.allocate(capacity: self.capacity)
    }

    /// Ends the document with its NUL and its length. It is copied if much room is unused, since memory budgets count only its size.
    ///
    /// The caller's variable usually still shares the buffer, so `append` would copy every document. Writing in place is safe:
    /// all values that share a buffer have the same `count`, so they would write the same bytes, and any other write copies first.
    mutating func finish() -> Document {
        if count == capacity { reallocate(for: count + 1) }
        memory.start.storeBytes(of: 0, toByteOffset: count, as: UInt8.self)
        count += 1
        memory.start.storeBytes(of: Int32(clamping: count).littleEndian, as: Int32.self)
        let document = Document(owner: memory.owner, bytes: ByteView(memory.start, count: count))
        return capacity - count <= 64 + count / 8 ? document : withExtendedLifetime(document) { document.detached }
    }

    /// Adds `size` bytes, which the caller writes at the returned address.
    @inline(__always)
    mutating func extend(by size: Int) -> UnsafeMutableRawPointer {
        if count + size > capacity || !isKnownUniquelyReferenced(&memory.owner) { reallocate(for: count + size) }
        defer { count += size }
        return memory.start + count
    }

    @inline(never)
    private mutating func reallocate(for needed: Int) {
        // A few bytes follow even the last value, and must not double the buffer.
        if needed > capacity { capacity = max(2 * capacity, needed + 32) }
        let new = Document.Buffer.allocate(capacity: capacity)
        withExtendedLifetime(memory.owner) { new.start.copyMemory(from: memory.start, byteCount: count) }
        memory = new
    }

    @inline(__always)
    mutating func append(_ byte: UInt8) { append(integer: byte) }

    /// Appends an integer as it is in memory.
    @inline(__always)
    mutating func append<Integer: FixedWidthInteger & BitwiseCopyable>(integer: Integer) {
        extend(by: MemoryLayout<Integer>.size).storeBytes(of: integer, as: Integer.self)
    }

    mutating func append(contentsOf bytes: UnsafeRawBufferPointer) {
        if let source = bytes.baseAddress { extend(by: bytes.count).copyMemory(from: source, byteCount: bytes.count) }
    }

    /// Valid until the next write.
    var view: ByteView { ByteView(memory.start, count: count) }

    /// Forgets the content and keeps the memory.
    mutating func removeAll() {
        _ = extend(by: 0)
        count = 0
    }

    /// Overwrites the four bytes at `offset` with the number of bytes from there on.
    mutating func putLength(at offset: Int) {
        invariant(offset >= 0 && offset + 4 <= count, "a length lies within its document")
        _ = extend(by: 0)
        memory.start.storeBytes(of: Int32(clamping: count - offset).littleEndian, toByteOffset: offset, as: Int32.self)
    }
}
