// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// What admission control reads from a statement's text.
package enum StatementText {
    /// The statement with `?` for each literal and each list of literals, without comments, in one case and spacing.
    ///
    /// Only the first 32 KiB count, since shards call it.
    static func shape(of text: String) -> String {
        let bytes: [UInt8] = Array(text.utf8.prefix(32 << 10))
        var words: [String] = []
        bytes.withView { view in
            var lexer: Lexer = Lexer(view)
            while let token = try? lexer.next(), token.kind != .endOfText {
                guard isValue(token) else {
                    let word: String = String(decoding: bytes[token.start..<token.end], as: UTF8.self)
                    if token.kind != .semicolon { words.append(token.kind == .word ? word.lowercased() : word) }
                    continue
                }
                if words.last == "-" { words.removeLast() }
                // Without optimization, a slice that outlives this line makes the next one copy all words.
                let continuesList = words.suffix(2) == ["?", ","]
                if continuesList { words.removeLast() } else { words.append("?") }
            }
        }
        return zip([""] + words, words).map { before, word in
            ["", "(", "."].contains(before) || [",", ")", "."].contains(word) ? word : " " + word
        }.joined()
    }

    private static func isValue(_ token: Token) -> Bool {
        switch token.kind {
        case .string, .dollarString, .integer, .float, .duration, .uuid, .blob, .questionMark: true
        case .word: [.true, .false, .nan, .infinity].contains(token.keyword)
        default: false
        }
    }

    /// `.read` or `.write` by the statement's first word; nil for any other statement.
    package static func kind(of text: String) -> StatementKind? {
        var text: String = text
        let keyword: Keyword? = text.withUTF8 { bytes in
            var lexer: Lexer = Lexer(ByteView(UnsafeRawBufferPointer(bytes)))
            return (try? lexer.next())?.keyword
        }
        return switch keyword {
        case .select: .read
        case .insert, .update, .delete, .begin: .write
        default: nil
        }
    }

    /// The statement that returns the plan of `text` without running it, even if `text` has `EXPLAIN` or `ANALYZE`.
    package static func explaining(_ text: String) -> String {
        var text = text
        return text.withUTF8 { bytes in
            var lexer = Lexer(ByteView(UnsafeRawBufferPointer(bytes)))
            var start = 0
            while let token = try? lexer.next(), token.keyword == .explain || token.keyword == .analyze { start = token.end }
            return "EXPLAIN " + String(decoding: bytes[start...], as: UTF8.self)
        }
    }

    /// A cheap test that every statement passes for which `isDriverQuery` holds.
    package static func mayBeDriverQuery(_ text: String) -> Bool {
        guard text.utf8.count <= 1024 else { return false }
        var window: UInt64 = 0
        for (offset, byte) in text.utf8.enumerated() {
            window = (window << 8 | UInt64(byte | 0x20)) & 0xFFFF_FFFF_FFFF
            // "system" anywhere or "use" at the start, in any case.
            if window == 0x7379_7374_656D || (offset == 2 && window == 0x75_7365) { return true }
        }
        return false
    }

    /// Whether drivers send it to connect and to learn the topology and the schema: `USE`, or a read of a system table.
    package static func isDriverQuery(_ text: String) -> Bool {
        switch (try? CQLParser.parse(text, limits: SyntaxLimits()))?.statement {
        case .use: true
        case .select(let select): ["system", "system_schema", "system_virtual_schema"].contains(select.table.keyspace?.name)
        default: false
        }
    }
}
