// SPDX-License-Identifier: Apache-2.0

/// Reads identifiers and punctuation from a short text such as a `--key` argument.
package struct IdentifierParser {
    private let bytes: [UInt8]
    private var offset = 0

    package init(_ text: String) { bytes = Array(text.utf8) }

    private mutating func skipSpace() {
        while offset < bytes.count, bytes[offset] == 0x20 || bytes[offset] == 0x09 { offset += 1 }
    }

    /// Whether only spaces are left.
    package var isAtEnd: Bool {
        mutating get {
            skipSpace()
            return offset == bytes.count
        }
    }

    /// Takes one character of punctuation if it stands here.
    package mutating func take(_ character: Unicode.Scalar) -> Bool {
        skipSpace()
        guard offset < bytes.count, UInt32(bytes[offset]) == character.value else { return false }
        offset += 1
        return true
    }

    /// Takes a name: lower-cased, or as it is between quotes.
    package mutating func identifier() -> String? {
        skipSpace()
        guard offset < bytes.count else { return nil }
        if bytes[offset] == UInt8(ascii: "\"") { return quotedIdentifier() }
        let start = offset
        while offset < bytes.count, IdentifierParser.isNameByte(bytes[offset]) { offset += 1 }
        guard offset > start else { return nil }
        return String(decoding: bytes[start..<offset], as: UTF8.self).lowercased()
    }

    private mutating func quotedIdentifier() -> String? {
        offset += 1
        var name: [UInt8] = []
        while offset < bytes.count {
            let byte = bytes[offset]
            offset += 1
            guard byte == UInt8(ascii: "\"") else {
                name.append(byte)
                continue
            }
            guard offset < bytes.count, bytes[offset] == UInt8(ascii: "\"") else {
                return name.isEmpty ? nil : String(decoding: name, as: UTF8.self)
            }
            name.append(byte)
            offset += 1
        }
        return nil
    }

    private static func isNameByte(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x30...0x39, 0x41...0x5A, 0x61...0x7A, 0x5F, 0x80...: true
        default: false
        }
    }
}
