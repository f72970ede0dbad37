// SPDX-License-Identifier: Apache-2.0

/// Variable-length integers: LEB128, seven bits a byte, least significant group first, at most ten
/// bytes for 64 bits. Signed numbers are zigzag-coded first.
@usableFromInline
package enum Varint {
    /// The longest encoding of a 64-bit number, in bytes.
    @_alwaysEmitIntoClient
    package static var lengthMax: Int { 10 }

    /// Maps signed to unsigned so that small magnitudes stay small: 0, -1, 1, -2 … to 0, 1, 2, 3 ….
    @_alwaysEmitIntoClient
    package static func zigzag(_ value: Int64) -> UInt64 {
        UInt64(bitPattern: (value << 1) ^ (value >> 63))
    }

    /// The inverse of `zigzag`.
    @_alwaysEmitIntoClient
    package static func unzigzag(_ value: UInt64) -> Int64 {
        Int64(bitPattern: value >> 1) ^ -Int64(bitPattern: value & 1)
    }

    /// The number that the eight bytes of `word` encode, least significant first, of which those behind the varint's end are 0.
    @_alwaysEmitIntoClient
    package static func value(ofWord word: UInt64) -> UInt64 {
        // The groups of seven bits, moved together in pairs, fours and eights.
        var value = word & 0x7F7F_7F7F_7F7F_7F7F
        value = value & 0x007F_007F_007F_007F | (value & 0x7F00_7F00_7F00_7F00) >> 1
        value = value & 0x0000_3FFF_0000_3FFF | (value & 0x3FFF_0000_3FFF_0000) >> 2
        return value & 0x0FFF_FFFF | (value & 0x0FFF_FFFF_0000_0000) >> 4
    }

    /// Whether the eight bytes of `word`, least significant first, are one varint: as microseconds since 1970 are in our days.
    @_alwaysEmitIntoClient
    package static func fills(_ word: UInt64) -> Bool { word & 0x8080_8080_8080_8080 == 0x0080_8080_8080_8080 }

    /// The encoded length of `value`, in bytes.
    @_alwaysEmitIntoClient
    package static func length(_ value: UInt64) -> Int {
        value == 0 ? 1 : (64 - value.leadingZeroBitCount + 6) / 7
    }
}

extension ByteWriter {
    /// Appends an unsigned varint.
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func appendVarint(_ value: UInt64) {
        if value < 0x80 {
            append(UInt8(truncatingIfNeeded: value))
            return
        }
        appendLongVarint(value)
    }

    /// Appends a varint of at least two bytes, without a loop, since timestamps take eight or nine.
    @usableFromInline
    mutating func appendLongVarint(_ value: UInt64) {
        reserve(Varint.lengthMax)
        // The groups of seven bits, moved apart in fours, pairs and by themselves.
        var word = value & 0x0FFF_FFFF | (value & 0x00FF_FFFF_F000_0000) << 4
        word = word & 0x0000_3FFF_0000_3FFF | (word & 0x0FFF_C000_0FFF_C000) << 2
        word = word & 0x007F_007F_007F_007F | (word & 0x3F80_3F80_3F80_3F80) << 1
        let length = Varint.length(value)
        // All bytes but the last say that there is another.
        word |= 0x8080_8080_8080_8080 & (1 << UInt64(8 * (length - 1)) &- 1)
        base.storeBytes(of: word.littleEndian, toByteOffset: count, as: UInt64.self)
        // The highest bit is also the ninth byte's sign that a tenth follows, which is always 1.
        if length > 8 { base.storeBytes(of: UInt16(value >> 56 | 0x100).littleEndian, toByteOffset: count + 8, as: UInt16.self) }
        count += length
    }

    /// Appends a count or length, which is never negative.
    @_alwaysEmitIntoClient
    package mutating func appendVarint(_ value: Int) {
        invariant(value >= 0, "negative length")
        appendVarint(UInt64(value))
    }

    /// Appends a signed varint (zigzag).
    @_alwaysEmitIntoClient
    package mutating func appendSignedVarint(_ value: Int64) { appendVarint(Varint.zigzag(value)) }

    /// Appends a byte string: its length as a varint, then its bytes.
    @_alwaysEmitIntoClient
    package mutating func appendLengthPrefixed(_ view: ByteView) {
        appendVarint(UInt64(view.count))
        append(view)
    }
}
