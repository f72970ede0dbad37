// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Keeps passwords out of whatever shows a statement: traces, logs, errors and shell history.
///
/// It works on tokens, so it also covers statements that do not parse.
package enum PasswordRedaction {
    /// Whether the text creates or alters a role, or has `WITH PASSWORD`.
    package static func mayHoldPassword(_ text: String) -> Bool { safeLength(of: text) != nil }

    /// The text, with the options of a role replaced by asterisks.
    package static func redacted(_ text: String) -> String {
        guard let length = safeLength(of: text), length < text.utf8.count else { return text }
        return String(decoding: text.utf8.prefix(length), as: UTF8.self) + " *******"
    }

    /// The error's description, without the token that it quotes if that could be part of a password.
    static func description(of error: SyntaxError, in text: String) -> String {
        let message = error.message
        guard mayHoldPassword(text) else { return error.description }
        if message.hasPrefix("expected ") {
            let words = message.split(separator: " ")
            return "\(error.position) \(words.prefix { $0 != "but" }.joined(separator: " "))"
        }
        let quotesText = message.hasPrefix("'") || message.hasPrefix("unexpected ")
        return quotesText ? "\(error.position) invalid token; a password must be in single quotes" : error.description
    }

    /// The number of leading bytes that may be shown; nil if the text sets no password.
    private static func safeLength(of text: String) -> Int? {
        Array(text.utf8).withView { view in
            var lexer = Lexer(view)
            var previous: Keyword?
            while let token = try? lexer.next(), token.kind != .endOfText {
                switch (previous, token.keyword) {
                case (.create, .role), (.create, .user), (.alter, .role), (.alter, .user): return endOfName(after: token, &lexer)
                case (.with, .password), (.with, .hashed), (.with, .login), (.with, .superuser): return token.end
                case (.create, _) where lexer.spells(token, "generated"): continue
                default: previous = token.keyword
                }
            }
            return nil
        }
    }

    /// Skips `IF [NOT] EXISTS` and the role's name.
    private static func endOfName(after start: Token, _ lexer: inout Lexer) -> Int {
        while let token = try? lexer.next() {
            if token.keyword != .if, token.keyword != .not, token.keyword != .exists { return token.end }
        }
        return start.end
    }
}
