// SPDX-License-Identifier: Apache-2.0

import ShellLanguage

/// Keeps passwords out of the history and out of error messages.
enum SecretText {
    /// Whether input may hold a password.
    ///
    /// It errs towards yes, since the input may be mistyped.
    static func mayHavePassword(_ text: String) -> Bool {
        let signs: Regex<Substring> =
            #/
            \b(?:password|pwd)\b
            | (?:^|;|\*/)\s*login\b
            | \b(?:create|alter)\s+(?:role|user)\b[^;]*\bwith\b[^;]*['"$]
            | \b(?:auth|createUser|updateUser|changeUserPassword)\W*\(
            | ://[^\s/@:]*:[^\s@]*@
            /#
        return text.contains(signs.ignoresCase().anchorsMatchLineEndings().wordBoundaryKind(.simple))
    }

    /// A message of the JavaScript engine about such a statement, without the source text that it quotes.
    static func redacted(engineMessage message: String, name: String) -> String {
        let hidden: String = "(not shown, as it may contain a password)"
        switch name {
        case "SyntaxError": return "invalid syntax \(hidden)"
        case "ReferenceError": return "unknown name \(hidden)"
        default:
            return String(message[..<(message.firstRange(of: #/ \((?:In|evaluating|near) '/#)?.lowerBound ?? message.endIndex)])
        }
    }

    /// The error of such a statement, without what the shell's own parser has quoted of it.
    ///
    /// The server quotes no passwords.
    static func redacted(_ error: ShellError) -> ShellError {
        guard error.name == "SyntaxError" || error.name == "InvalidInput" else { return error }
        var message: Substring = error.message[...]
        if let quote = message.firstRange(of: #/, (?:got|found) /#) {
            message = message[..<quote.lowerBound]
        } else if let (line, column) = ErrorReport.position(in: error.message) {
            message = "line \(line):\(column) invalid syntax; a string needs quotes (not shown, as it may contain a password)"[...]
        }
        return ShellError(name: error.name, message: String(message))
    }
}
