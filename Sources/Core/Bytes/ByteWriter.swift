// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
import Glibc
#endif

/// A growing buffer that is written front to back and reused: the scratch memory of every encoder.
///
/// Growth doubles; `removeAll` keeps the memory. A `view` is valid until the next write.
@usableFromInline
package struct ByteWriter: ~Copyable {
    @usableFromInline var base: UnsafeMutableRawPointer
    /// The memory held, in bytes.
    @usableFromInline package internal(set) var capacity: Int
    /// The number of bytes written.
    @usableFromInline package internal(set) var count = 0

    /// An empty writer with room for `capacity` bytes. One of 0 takes no memory until something is written.
    @_alwaysEmitIntoClient
    package init(capacity: Int = 64) {
        guard capacity > 0 else {
            self.capacity = 0
            self.base = ByteWriter.nowhere
            return
        }
        (self.base, self.capacity) = ByteWriter.allocate(max(capacity, 16))
    }

    deinit { if capacity > 0 { ByteWriter.deallocate(base, capacity: capacity) } }

    @usableFromInline
    static func allocate(_ count: Int) -> (base: UnsafeMutableRawPointer, capacity: Int) {
        guard count >= BufferPool.sizeMin else { return (.allocate(byteCount: count, alignment: 16), count) }
        let buffer = BufferPool.shared.take(atLeast: count)
        return (buffer.baseAddress ?? nowhere, buffer.count)
    }

    @usableFromInline
    static func deallocate(_ base: UnsafeMutableRawPointer, capacity: Int) {
        guard capacity >= BufferPool.sizeMin else { return base.deallocate() }
        BufferPool.shared.give(UnsafeMutableRawBufferPointer(start: base, count: capacity))
    }

    /// Where a writer without memory has its bytes, of which there are none.
    @_alwaysEmitIntoClient
    static var nowhere: UnsafeMutableRawPointer { UnsafeMutableRawPointer(bitPattern: 16).unsafelyUnwrapped }

    /// The bytes written so far; valid until the next write.
    @_alwaysEmitIntoClient
    package var view: ByteView { ByteView(base, count: count) }

    /// A copy of the bytes written so far.
    @_alwaysEmitIntoClient
    package var array: [UInt8] { view.array }

    /// Forgets the content and keeps the memory.
    @_alwaysEmitIntoClient
    package mutating func removeAll() { count = 0 }

    /// Forgets the content, and gives the memory back if it is more than `limit` bytes: for writers that live long and are long
    /// now and then.
    @_alwaysEmitIntoClient
    package mutating func removeAll(keepingAtMost limit: Int) {
        count = 0
        if capacity > limit { shrink() }
    }

    @inline(never)
    @usableFromInline
    mutating func shrink() {
        ByteWriter.deallocate(base, capacity: capacity)
        capacity = 64
        base = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 16)
    }

    /// Forgets all bytes from `count` on.
    @_alwaysEmitIntoClient
    package mutating func truncate(to count: Int) {
        invariant(count >= 0 && count <= self.count, "truncation beyond the written bytes")
        self.count = count
    }

    /// Forgets the first `n` bytes and moves the rest to the front.
    @_alwaysEmitIntoClient
    package mutating func removeFirst(_ n: Int) {
        invariant(n >= 0 && n <= count, "removal beyond the written bytes")
        memmove(base, base + n, count - n)
        count -= n
    }

    /// Makes room for `n` more bytes.
    @_alwaysEmitIntoClient
    package mutating func reserve(_ n: Int) {
        if count + n > capacity { grow(n) }
    }

    @inline(never)
    @usableFromInline
    mutating func grow(_ n: Int) {
        var larger = max(capacity * 2, count + n, 16)
        var kept: UnsafeMutableRawPointer?
        if larger >= BufferPool.sizeMin {
            let buffer = BufferPool.shared.takeKept(atLeast: larger)
            (kept, larger) = (buffer?.baseAddress, buffer?.count ?? BufferPool.shared.capacity(for: larger))
        }
        // The system moves the pages of a large buffer, which saves a copy and the memory for it.
        if kept == nil, count >= 128 << 10, let moved = realloc(base, larger) {
            (base, capacity) = (moved, larger)
            return
        }
        let moved = kept ?? UnsafeMutableRawPointer.allocate(byteCount: larger, alignment: 16)
        if kept == nil, n >= 4 << 20 { LargePage.prefer(allocation: moved) }
        moved.copyMemory(from: base, byteCount: count)
        if capacity > 0 { ByteWriter.deallocate(base, capacity: capacity) }
        base = moved
        capacity = larger
    }

    /// Appends one byte.
    @_alwaysEmitIntoClient
    package mutating func append(_ byte: UInt8) {
        reserve(1)
        base.storeBytes(of: byte, toByteOffset: count, as: UInt8.self)
        count += 1
    }

    /// Appends the bytes of a view, which must not be of this writer.
    @_alwaysEmitIntoClient
    package mutating func append(_ view: ByteView) {
        reserve(view.count)
        (base + count).copyMemory(from: view.base, byteCount: view.count)
        count += view.count
    }

    /// Appends three bytes and those of a view, which must not be of this writer: most cells of a row.
    @_alwaysEmitIntoClient
    package mutating func append(_ first: UInt8, _ second: UInt8, _ third: UInt8, _ view: ByteView) {
        reserve(3 + view.count)
        let place = base + count
        place.storeBytes(of: first, as: UInt8.self)
        place.storeBytes(of: second, toByteOffset: 1, as: UInt8.self)
        place.storeBytes(of: third, toByteOffset: 2, as: UInt8.self)
        (place + 3).copyMemory(from: view.base, byteCount: view.count)
        count += 3 + view.count
    }

    /// Appends the bytes of an array.
    @_alwaysEmitIntoClient
    package mutating func append(_ bytes: [UInt8]) {
        bytes.withUnsafeBytes { append(ByteView($0)) }
    }

    /// Appends the UTF-8 bytes of a string.
    @_alwaysEmitIntoClient
    package mutating func append(utf8 string: String) {
        var string = string
        string.withUTF8 { append(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// Appends an integer, most significant byte first.
    @_alwaysEmitIntoClient
    package mutating func appendBigEndian<I: FixedWidthInteger>(_ value: I) {
        reserve(MemoryLayout<I>.size)
        base.storeBytes(of: value.bigEndian, toByteOffset: count, as: I.self)
        count += MemoryLayout<I>.size
    }

    /// Appends an integer, least significant byte first.
    @_alwaysEmitIntoClient
    package mutating func appendLittleEndian<I: FixedWidthInteger>(_ value: I) {
        reserve(MemoryLayout<I>.size)
        base.storeBytes(of: value.littleEndian, toByteOffset: count, as: I.self)
        count += MemoryLayout<I>.size
    }

    /// Appends `n` bytes that `fill` writes; it returns how many of them count.
    @_alwaysEmitIntoClient
    package mutating func append<E: Error>(
        upTo n: Int,
        _ fill: (UnsafeMutableRawBufferPointer) throws(E) -> Int
    ) throws(E) {
        reserve(n)
        let used = try fill(UnsafeMutableRawBufferPointer(start: base + count, count: n))
        invariant(used >= 0 && used <= n, "fill wrote more than it was given")
        count += used
    }

    /// Overwrites bytes that were written earlier with a big-endian integer.
    @_alwaysEmitIntoClient
    package mutating func putBigEndian<I: FixedWidthInteger>(_ value: I, at offset: Int) {
        invariant(offset >= 0 && offset + MemoryLayout<I>.size <= count, "put outside")
        base.storeBytes(of: value.bigEndian, toByteOffset: offset, as: I.self)
    }

    /// Overwrites bytes that were written earlier with a little-endian integer.
    @_alwaysEmitIntoClient
    package mutating func putLittleEndian<I: FixedWidthInteger>(_ value: I, at offset: Int) {
        invariant(offset >= 0 && offset + MemoryLayout<I>.size <= count, "put outside")
        base.storeBytes(of: value.littleEndian, toByteOffset: offset, as: I.self)
    }

    /// Overwrites one byte that was written earlier.
    @_alwaysEmitIntoClient
    package mutating func put(_ byte: UInt8, at offset: Int) {
        invariant(offset >= 0 && offset < count, "put outside")
        base.storeBytes(of: byte, toByteOffset: offset, as: UInt8.self)
    }

    /// Inverts all bits of the bytes from `offset` on (a descending key component).
    @_alwaysEmitIntoClient
    package mutating func invert(from offset: Int) {
        invariant(offset >= 0 && offset <= count, "invert outside")
        for index in offset..<count {
            let byte = base.load(fromByteOffset: index, as: UInt8.self)
            base.storeBytes(of: ~byte, toByteOffset: index, as: UInt8.self)
        }
    }
}
