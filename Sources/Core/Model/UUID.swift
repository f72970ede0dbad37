// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// 128 bits that identify something (RFC 9562).
package struct UUID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The first eight bytes, as a big-endian number.
    package let high: UInt64
    /// The last eight bytes, as a big-endian number.
    package let low: UInt64

    package init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// Written out, since other modules reach what the compiler would derive through a table of functions alone.
    package static func == (a: UUID, b: UUID) -> Bool { a.high == b.high && a.low == b.low }

    /// The order of the bytes, in which things are listed that must not differ from run to run. That of CQL's types is another.
    package static func < (a: UUID, b: UUID) -> Bool { (a.high, a.low) < (b.high, b.low) }

    /// One round of the hash is enough: the bits are random, or a time.
    package func hash(into hasher: inout Hasher) { hasher.combine(high ^ low) }

    /// A random UUID (version 4) of 128 random bits.
    package init(random high: UInt64, _ low: UInt64) {
        self.high = (high & ~0xF000) | 0x4000
        self.low = (low & ~(3 << 62)) | (2 << 62)
    }

    /// The UUID of exactly 16 bytes; nil for any other number of them.
    package init?(_ view: ByteView) {
        guard view.count == 16 else { return nil }
        self.high = view.loadBigEndian(0, as: UInt64.self)
        self.low = view.loadBigEndian(8, as: UInt64.self)
    }

    /// The UUID that a text spells in the form 8-4-4-4-12; nil for any other text.
    package init?(_ text: String) {
        var words: (UInt64, UInt64) = (0, 0)
        var digits = 0
        for (position, character) in text.utf8.enumerated() {
            if position == 8 || position == 13 || position == 18 || position == 23 {
                guard character == UInt8(ascii: "-") else { return nil }
                continue
            }
            guard let digit = UUID.value(ofDigit: character) else { return nil }
            if digits < 16 {
                words.0 = words.0 << 4 | digit
            } else {
                words.1 = words.1 << 4 | digit
            }
            digits += 1
        }
        guard digits == 32, text.utf8.count == 36 else { return nil }
        self.high = words.0
        self.low = words.1
    }

    private static func value(ofDigit character: UInt8) -> UInt64? {
        switch character {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): UInt64(character - UInt8(ascii: "0"))
        case UInt8(ascii: "a")...UInt8(ascii: "f"): UInt64(character - UInt8(ascii: "a") + 10)
        case UInt8(ascii: "A")...UInt8(ascii: "F"): UInt64(character - UInt8(ascii: "A") + 10)
        default: nil
        }
    }

    /// The 16 bytes.
    package var bytes: [UInt8] {
        [UInt8](unsafeUninitializedCapacity: 16) { buffer, count in
            let bytes = UnsafeMutableRawBufferPointer(buffer)
            bytes.storeBytes(of: high.bigEndian, as: UInt64.self)
            bytes.storeBytes(of: low.bigEndian, toByteOffset: 8, as: UInt64.self)
            count = 16
        }
    }

    package var description: String { text(hasDashes: true) }

    /// The same without dashes: what names of files have.
    package var digits: String { text(hasDashes: false) }

    private func text(hasDashes: Bool) -> String {
        String(unsafeUninitializedCapacity: 36) { text in
            var count = 0
            for index in 0..<32 {
                if hasDashes, index == 8 || index == 12 || index == 16 || index == 20 {
                    text[count] = UInt8(ascii: "-")
                    count += 1
                }
                let word = (index < 16 ? high : low) >> UInt64(60 - index % 16 * 4)
                let digit = UInt8(truncatingIfNeeded: word) & 15
                text[count] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + (digit - 10)
                count += 1
            }
            return count
        }
    }
}

extension ByteWriter {
    /// Appends the 16 bytes of a UUID.
    package mutating func appendUUID(_ uuid: UUID) {
        appendBigEndian(uuid.high)
        appendBigEndian(uuid.low)
    }
}

extension ByteReader {
    /// Reads the 16 bytes of a UUID.
    package mutating func readUUID() throws(MalformedBytes) -> UUID {
        let high: UInt64 = try readBigEndian()
        return UUID(high: high, low: try readBigEndian())
    }
}
