// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Checks that bytes from outside are a well-formed document, after which `Document` reads them without further checks.
package enum Validator {
    /// The most levels of a command, which wraps documents of `Document.depthMax` levels.
    package static let depthMax = 200

    package static func validate(_ bytes: ByteView, depthMax: Int = depthMax) throws(DocumentError) {
        guard try document(bytes, levelsLeft: depthMax) == bytes.count else { throw invalid("bytes follow the document") }
    }

    /// The start of `bytes`, as long as the int32 there says: a document that is still to be validated, or a section of a message.
    package static func lengthPrefixed(_ bytes: ByteView) throws(DocumentError) -> ByteView {
        bytes.prefix(try length(bytes, atLeast: 5, extra: 0))
    }

    /// Returns the size of the document at the start of `bytes`.
    private static func document(_ bytes: ByteView, levelsLeft: Int) throws(DocumentError) -> Int {
        guard levelsLeft > 0 else { throw DocumentError(.overflow, "BSON is nested too deeply; use fewer levels") }
        let size = try length(bytes, atLeast: 5, extra: 0)
        guard bytes[size - 1] == 0 else { throw invalid("a document does not end with NUL") }
        var rest = bytes[4..<size - 1]
        while !rest.isEmpty {
            guard let type = BSONType(byte: rest[0]) else { throw invalid("unknown element type \(rest[0])") }
            rest = rest.dropFirst(1 + (try cString(rest.dropFirst(1))))
            let payloadSize = try payload(type, rest, levelsLeft: levelsLeft - 1)
            guard payloadSize <= rest.count else { throw invalid("a value of type \(type.name) is cut short") }
            rest = rest.dropFirst(payloadSize)
        }
        return size
    }

    private static func payload(_ type: BSONType, _ bytes: ByteView, levelsLeft: Int) throws(DocumentError) -> Int {
        switch type {
        case .undefined, .null, .minKey, .maxKey: return 0
        case .bool:
            guard bytes.isEmpty || bytes[0] <= 1 else { throw invalid("a boolean is \(bytes[0]), not 0 or 1") }
            return 1
        case .int32: return 4
        case .double, .date, .timestamp, .int64: return 8
        case .objectID: return 12
        case .decimal: return 16
        case .string: return try string(bytes, requiresUTF8: false)
        case .code, .symbol: return try string(bytes)
        case .dbPointer: return try string(bytes) + 12
        case .document, .array: return try document(bytes, levelsLeft: levelsLeft)
        case .binary:
            let size = try length(bytes, atLeast: 0, extra: 5)
            guard bytes[4] != 2 || (size >= 4 && bytes.dropFirst(5).length == size - 4) else {
                throw invalid("the two lengths of binary subtype 2 disagree")
            }
            return size + 5
        case .regex:
            let pattern = try cString(bytes)
            return try pattern + cString(bytes.dropFirst(pattern))
        case .codeWithScope:
            let size = try length(bytes, atLeast: 14, extra: 0)
            let code = try string(bytes[4..<size])
            try validate(bytes[4 + code..<size], depthMax: levelsLeft)
            return size
        }
    }

    /// The length at the start of `bytes`, if that many bytes and `extra` are there.
    @inline(__always)
    private static func length(_ bytes: ByteView, atLeast least: Int, extra: Int) throws(DocumentError) -> Int {
        guard bytes.count >= 4 else { throw invalid("a length is cut short") }
        guard bytes.length >= least, bytes.length + extra <= bytes.count else {
            throw invalidLength(of: bytes)
        }
        return bytes.length
    }

    @inline(__always)
    private static func string(_ bytes: ByteView, requiresUTF8: Bool = true) throws(DocumentError) -> Int {
        let size = try length(bytes, atLeast: 1, extra: 4) + 4
        guard bytes[size - 1] == 0 else { throw invalid("a string does not end with NUL") }
        if requiresUTF8 { try requireUTF8(bytes.lengthPrefixedText) }
        return size
    }

    @inline(__always)
    private static func cString(_ bytes: ByteView) throws(DocumentError) -> Int {
        // Most names are ASCII and end within one word.
        if bytes.count >= 8 {
            let word: UInt64 = bytes.loadLittleEndian(0, as: UInt64.self)
            let length: Int = (((word &- 0x0101_0101_0101_0101) | word) & 0x8080_8080_8080_8080).trailingZeroBitCount >> 3
            if length < 8, bytes[length] == 0 { return length + 1 }
        }
        return try longCString(bytes)
    }

    private static func longCString(_ bytes: ByteView) throws(DocumentError) -> Int {
        let length = bytes.cStringLength
        guard length < bytes.count else { throw invalid("a name or pattern does not end with NUL") }
        try requireUTF8(bytes.prefix(length))
        return length + 1
    }

    @inline(__always)
    private static func requireUTF8(_ bytes: ByteView) throws(DocumentError) {
        var (bits, offset): (UInt64, Int) = (0, 0)
        while offset &+ 8 <= bytes.count {
            bits |= bytes.base.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            offset &+= 8
        }
        // The last word may overlap the one before.
        if offset > 0 {
            bits |= bytes.base.loadUnaligned(fromByteOffset: bytes.count &- 8, as: UInt64.self)
            offset = bytes.count
        }
        while offset < bytes.count, bytes[offset] < 0x80 { offset &+= 1 }
        if bits & 0x8080_8080_8080_8080 != 0 || offset < bytes.count { try requireUTF8(notASCII: bytes) }
    }

    @inline(never)
    private static func requireUTF8(notASCII bytes: ByteView) throws(DocumentError) {
        guard String(validating: bytes.buffer, as: UTF8.self) != nil else {
            throw invalid("a field name, pattern, symbol or code is not UTF-8; only strings and binary data may have other bytes")
        }
    }

    @inline(never)
    private static func invalidLength(of bytes: ByteView) -> DocumentError {
        invalid("a length of \(bytes.length) does not fit the \(bytes.count) bytes that remain")
    }

    @inline(never)
    private static func invalid(_ reason: String) -> DocumentError { DocumentError(.invalidBSON, "invalid BSON: \(reason)") }
}
