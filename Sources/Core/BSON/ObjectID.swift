// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// BSON's ObjectId: four bytes of seconds since 1970, then eight that make it unique.
package struct ObjectID: Hashable, Sendable, CustomStringConvertible {
    package let seconds: UInt32
    package let rest: UInt64

    package init(seconds: UInt32, rest: UInt64) {
        self.seconds = seconds
        self.rest = rest
    }

    /// The id in the first 12 bytes.
    package init(_ bytes: ByteView) {
        self.init(seconds: bytes.loadBigEndian(0, as: UInt32.self), rest: bytes.loadBigEndian(4, as: UInt64.self))
    }

    /// Nil unless the text is 24 hexadecimal digits.
    package init?(hex: String) {
        guard hex.utf8.count == 24, hex.allSatisfy({ $0.isASCII && $0.isHexDigit }),
            let seconds = UInt32(hex.prefix(8), radix: 16), let rest = UInt64(hex.suffix(16), radix: 16)
        else { return nil }
        self.init(seconds: seconds, rest: rest)
    }

    /// The 24 hexadecimal digits.
    package var description: String {
        let digits = String(UInt128(seconds) << 64 | UInt128(rest), radix: 16)
        return String(repeating: "0", count: 24 - digits.utf8.count) + digits
    }

    func append(to bytes: inout [UInt8]) {
        bytes.append(integer: seconds.bigEndian)
        bytes.append(integer: rest.bigEndian)
    }
}

extension [UInt8] {
    /// Appends the bytes of an integer as they stand in memory.
    mutating func append(integer: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: integer) { append(contentsOf: $0) }
    }
}
