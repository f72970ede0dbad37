// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
import Glibc
#endif

/// A borrowed run of bytes: a pointer and a count, without a reference count.
///
/// The bytes belong to somebody else (an arena, a cached block, a writer), and the view is valid only
/// while that owner keeps them. It is never stored beyond the call or cursor that made it.
/// Subscripts and slices are checked, also in release builds.
@usableFromInline
package struct ByteView {
    /// The address of the first byte.
    @usableFromInline package let base: UnsafeRawPointer
    /// The number of bytes.
    @usableFromInline package let count: Int

    /// A view of `count` bytes at `base`.
    @_alwaysEmitIntoClient
    package init(_ base: UnsafeRawPointer, count: Int) {
        self.base = base
        self.count = count
    }

    /// A view of a buffer; an empty buffer without an address is an empty view.
    @_alwaysEmitIntoClient
    package init(_ buffer: UnsafeRawBufferPointer) {
        self.base = buffer.baseAddress ?? ByteView.nowhere
        self.count = buffer.count
    }

    /// A view of no bytes.
    @_alwaysEmitIntoClient
    package static var empty: ByteView { ByteView(nowhere, count: 0) }

    /// An address that is never read: the base of empty views.
    @_alwaysEmitIntoClient
    package static var nowhere: UnsafeRawPointer {
        UnsafeRawPointer(bitPattern: 16).unsafelyUnwrapped
    }

    /// Whether there are no bytes.
    @_alwaysEmitIntoClient
    package var isEmpty: Bool { count == 0 }

    /// The byte at `index`.
    @_alwaysEmitIntoClient
    package subscript(_ index: Int) -> UInt8 {
        invariant(index >= 0 && index < count, "byte index outside of the view")
        return base.load(fromByteOffset: index, as: UInt8.self)
    }

    /// The bytes of `range`.
    @_alwaysEmitIntoClient
    package subscript(_ range: Range<Int>) -> ByteView {
        invariant(range.lowerBound >= 0 && range.upperBound <= count, "range outside of the view")
        return ByteView(base + range.lowerBound, count: range.count)
    }

    /// All but the first `n` bytes.
    @_alwaysEmitIntoClient
    package func dropFirst(_ n: Int) -> ByteView { self[n..<count] }

    /// The first `n` bytes.
    @_alwaysEmitIntoClient
    package func prefix(_ n: Int) -> ByteView { self[0..<n] }

    /// The same bytes as a standard buffer.
    @_alwaysEmitIntoClient
    package var buffer: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: base, count: count)
    }

    /// A copy of the bytes.
    @_alwaysEmitIntoClient
    package var array: [UInt8] { count < 4 << 20 ? [UInt8](buffer) : largeArray }

    /// Faults on small pages would take several times as long as the copy.
    @usableFromInline
    var largeArray: [UInt8] {
        [UInt8](unsafeUninitializedCapacity: count) { target, copied in
            guard let start = UnsafeMutableRawPointer(target.baseAddress) else { return }
            LargePage.prefer(start, count: count)
            start.copyMemory(from: base, byteCount: count)
            copied = count
        }
    }

    /// Negative, zero or positive as these bytes sort before, with or after `other` (as `memcmp`,
    /// a prefix before what it is a prefix of).
    @_alwaysEmitIntoClient
    package func compare(_ other: ByteView) -> Int {
        let order = memcmp(base, other.base, min(count, other.count))
        return order != 0 ? Int(order) : count - other.count
    }

    /// Whether both views hold the same bytes.
    @_alwaysEmitIntoClient
    package func equals(_ other: ByteView) -> Bool {
        count == other.count && memcmp(base, other.base, count) == 0
    }

    /// Whether the view begins with all bytes of `prefix`.
    @_alwaysEmitIntoClient
    package func hasPrefix(_ prefix: ByteView) -> Bool {
        count >= prefix.count && memcmp(base, prefix.base, prefix.count) == 0
    }

    /// The big-endian integer at `offset`.
    @_alwaysEmitIntoClient
    package func loadBigEndian<I: FixedWidthInteger>(_ offset: Int, as type: I.Type) -> I {
        invariant(offset >= 0 && offset + MemoryLayout<I>.size <= count, "load outside of the view")
        return I(bigEndian: base.loadUnaligned(fromByteOffset: offset, as: I.self))
    }

    /// The little-endian integer at `offset`.
    @_alwaysEmitIntoClient
    package func loadLittleEndian<I: FixedWidthInteger>(_ offset: Int, as type: I.Type) -> I {
        invariant(offset >= 0 && offset + MemoryLayout<I>.size <= count, "load outside of the view")
        return I(littleEndian: base.loadUnaligned(fromByteOffset: offset, as: I.self))
    }
}

extension Array where Element == UInt8 {
    /// Calls `body` with a view of the array's bytes, valid during the call.
    @_alwaysEmitIntoClient
    package func withView<R, E: Error>(_ body: (ByteView) throws(E) -> R) throws(E) -> R {
        try withUnsafeBufferPointer { (buffer) throws(E) -> R in
            try body(ByteView(UnsafeRawBufferPointer(buffer)))
        }
    }

    /// Takes the bytes of a view, which must not be of this array, in the place of its own: in the same memory if nobody
    /// else holds that.
    @_alwaysEmitIntoClient
    package mutating func refill(_ view: ByteView) {
        // What is asked for again and again often has one length.
        if count == view.count {
            withUnsafeMutableBytes { $0.copyMemory(from: view.buffer) }
            return
        }
        removeAll(keepingCapacity: true)
        append(contentsOf: view.buffer)
    }
}
