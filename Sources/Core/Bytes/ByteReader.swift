// SPDX-License-Identifier: Apache-2.0

/// The bytes ended early or hold something that their format forbids.
@usableFromInline
package struct MalformedBytes: Error, Equatable, CustomStringConvertible {
    /// Where in the input, in bytes from its start.
    @usableFromInline package let offset: Int
    /// What was expected there.
    @usableFromInline package let expected: String

    /// An error at `offset`, where `expected` should have been.
    @_alwaysEmitIntoClient
    package init(offset: Int, expected: String) {
        self.offset = offset
        self.expected = expected
    }

    @_alwaysEmitIntoClient
    package var description: String { "malformed bytes at offset \(offset): expected \(expected)" }
}

/// Reads untrusted bytes front to back; every read is checked and throws instead of trapping.
@usableFromInline
package struct ByteReader {
    /// All the bytes.
    @usableFromInline package let view: ByteView
    /// How many of them have been read.
    @usableFromInline package var offset: Int

    /// A reader at the start of `view`.
    @_alwaysEmitIntoClient
    package init(_ view: ByteView) {
        self.view = view
        self.offset = 0
    }

    /// How many bytes are left.
    @_alwaysEmitIntoClient
    package var remaining: Int { view.count - offset }

    /// Whether everything has been read.
    @_alwaysEmitIntoClient
    package var isAtEnd: Bool { offset == view.count }

    @inline(never)
    @usableFromInline
    func malformed(_ expected: String) -> MalformedBytes {
        MalformedBytes(offset: offset, expected: expected)
    }

    /// Reads one byte.
    @_alwaysEmitIntoClient
    package mutating func readByte() throws(MalformedBytes) -> UInt8 {
        guard offset < view.count else { throw malformed("one byte") }
        let byte = view.base.load(fromByteOffset: offset, as: UInt8.self)
        offset += 1
        return byte
    }

    /// Reads `count` bytes as a view of the input.
    @_alwaysEmitIntoClient
    package mutating func readView(_ count: Int) throws(MalformedBytes) -> ByteView {
        guard count >= 0, count <= remaining else { throw malformed(lacking: count) }
        let part = ByteView(view.base + offset, count: count)
        offset += count
        return part
    }

    /// Reads a big-endian integer.
    @_alwaysEmitIntoClient
    package mutating func readBigEndian<I: FixedWidthInteger>(
        _ type: I.Type = I.self
    ) throws(MalformedBytes) -> I {
        guard remaining >= MemoryLayout<I>.size else { throw malformed("an integer") }
        let value = view.base.loadUnaligned(fromByteOffset: offset, as: I.self)
        offset += MemoryLayout<I>.size
        return I(bigEndian: value)
    }

    /// Reads a little-endian integer.
    @_alwaysEmitIntoClient
    package mutating func readLittleEndian<I: FixedWidthInteger>(
        _ type: I.Type = I.self
    ) throws(MalformedBytes) -> I {
        guard remaining >= MemoryLayout<I>.size else { throw malformed("an integer") }
        let value = view.base.loadUnaligned(fromByteOffset: offset, as: I.self)
        offset += MemoryLayout<I>.size
        return I(littleEndian: value)
    }

    /// Reads an unsigned varint.
    ///
    /// Inlined, since what reads one is often as short as this: the call would take as long.
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func readVarint() throws(MalformedBytes) -> UInt64 {
        guard offset < view.count else { throw malformed("one byte") }
        let first = view.base.load(fromByteOffset: offset, as: UInt8.self)
        guard first >= 0x80 else {
            offset += 1
            return UInt64(first)
        }
        return try readLongVarint()
    }

    /// Reads a varint of at least two bytes: of up to nine, as timestamps are, without a loop.
    @usableFromInline
    mutating func readLongVarint() throws(MalformedBytes) -> UInt64 {
        guard remaining >= 8 else { return try readVarintByBytes() }
        let word = UInt64(littleEndian: view.base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        let ends = ~word & 0x8080_8080_8080_8080
        guard ends != 0 else {
            guard remaining > 8, case let last = view[offset + 8], last < 0x80 else { return try readVarintByBytes() }
            offset &+= 9
            return Varint.value(ofWord: word) | UInt64(last) << 56
        }
        offset &+= (ends.trailingZeroBitCount &+ 1) &>> 3
        return Varint.value(ofWord: word & (ends ^ (ends &- 1)))
    }

    /// Reads any varint. Apart from `readLongVarint`, which would save registers for it.
    @inline(never)
    private mutating func readVarintByBytes() throws(MalformedBytes) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            let byte = try readByte()
            if shift == 63, byte > 1 { throw malformed("a varint of at most 64 bits") }
            value |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
    }

    /// Reads a signed varint (zigzag).
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func readSignedVarint() throws(MalformedBytes) -> Int64 {
        Varint.unzigzag(try readVarint())
    }

    /// Reads a count or length and checks that it is at most `max`.
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func readCount(max: Int = Int.max) throws(MalformedBytes) -> Int {
        let value = try readVarint()
        guard value <= UInt64(max) else { throw malformed(above: max) }
        return Int(value)
    }

    /// Apart from `readCount`, which would keep registers for the text.
    @inline(never)
    @usableFromInline
    func malformed(above max: Int) -> MalformedBytes { malformed("a count of at most \(max)") }

    /// The same for `readView` and `readLengthPrefixed`.
    @inline(never)
    @usableFromInline
    func malformed(lacking count: some BinaryInteger) -> MalformedBytes { malformed("\(count) bytes") }

    /// Reads a byte string that was written with `appendLengthPrefixed`.
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func readLengthPrefixed() throws(MalformedBytes) -> ByteView {
        let count = try readVarint()
        guard count <= UInt64(remaining) else { throw malformed(lacking: count) }
        return try readView(Int(count))
    }
}
