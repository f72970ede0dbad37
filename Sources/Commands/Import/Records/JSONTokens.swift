// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The tokens of JSON or of the MongoDB shell's syntax, without blanks and comments. No grammar is checked.
struct JSONTokens: Sequence, IteratorProtocol {
    private let text: ByteView
    private(set) var offset: Int = 0

    init(_ text: ByteView) { self.text = text }

    /// Whether a byte opens a string or a regular expression.
    static func isQuote(_ byte: UInt8) -> Bool { byte == 0x22 || byte == 0x27 || byte == 0x60 || byte == 0x2F }

    static func isWordPart(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "0"..."9", "a"..."z", "A"..."Z", "_", "$", ".", "+", "-": true
        default: byte >= 0x80
        }
    }

    /// The size of the comment that a text begins with: 0 if there is none, and nil if it does not end in the text.
    static func commentSize(_ text: ByteView) -> Int? {
        guard text.count > 1, text[0] == 0x2F else { return 0 }
        if text[1] == 0x2F { return text.buffer.firstIndex { $0 == 0x0A || $0 == 0x0D } }
        guard text[1] == 0x2A else { return 0 }
        return (2..<text.count).dropFirst().first { text[$0] == 0x2F && text[$0 - 1] == 0x2A }.map { $0 + 1 }
    }

    /// The first byte of the next token.
    mutating func peek() -> UInt8? {
        while offset < text.count {
            let byte = text[offset]
            let isBlank = byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D
            let size = isBlank ? 1 : byte == 0x2F ? Self.commentSize(text.dropFirst(offset)) ?? 0 : 0
            if size == 0 { return byte }
            offset += size
        }
        return nil
    }

    mutating func next() -> ByteView? {
        guard let first = peek() else { return nil }
        let start = offset
        offset += 1
        if Self.isQuote(first) {
            while offset < text.count, text[offset] != first { offset += text[offset] == 0x5C ? 2 : 1 }
            offset = Swift.min(offset + 1, text.count)
        }
        if first == 0x2F || Self.isWordPart(first) {
            while offset < text.count, Self.isWordPart(text[offset]) { offset += 1 }
        }
        return text[start..<offset]
    }
}
