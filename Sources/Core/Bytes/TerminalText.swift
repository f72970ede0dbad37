// SPDX-License-Identifier: Apache-2.0

/// Escapes stored or user-supplied text before it is shown in a terminal or written to a log.
///
/// The results contain nothing that `needsEscape`, so escaping twice changes nothing. Backslashes are left alone.
@usableFromInline
package enum TerminalText {
    /// Whether a terminal would act on `scalar`: C0, DEL, C1, line and paragraph separators, bidirectional overrides and isolates.
    @_alwaysEmitIntoClient
    package static func needsEscape(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x20, 0x7F...0x9F, 0x2028...0x202E, 0x2066...0x2069: true
        default: false
        }
    }

    /// Replaces control characters with `\n`, `\t`, `\r`, `\x1b` or `\u202e`.
    ///
    /// - Parameters:
    ///   - text: The text to show.
    ///   - keepingLayout: Leaves line feeds and tabs as they are, for text of several lines.
    /// - Returns: Text that a terminal only displays.
    package static func escaped(_ text: String, keepingLayout: Bool = false) -> String {
        replacingControls(in: text) { scalar in
            switch scalar {
            case "\n": keepingLayout ? "\n" : "\\n"
            case "\t": keepingLayout ? "\t" : "\\t"
            case "\r": "\\r"
            default: scalar.value > 0xFF ? "\\u" + hex(scalar.value, digits: 4) : "\\x" + hex(scalar.value, digits: 2)
            }
        }
    }

    /// Like `escaped(_:keepingLayout:)`, and shows each byte that is not valid UTF-8 as `\xff`.
    package static func escaped(bytes: some Collection<UInt8>, keepingLayout: Bool = false) -> String {
        if let text = String(validating: bytes, as: UTF8.self) { return escaped(text, keepingLayout: keepingLayout) }
        var text: String = ""
        var rest = bytes[...]
        while let first = rest.first {
            let length: Int = max(1, (~first).leadingZeroBitCount)
            let character: String? = String(validating: rest.prefix(length), as: UTF8.self)
            text += character ?? "\\x" + hex(UInt32(first), digits: 2)
            rest = rest.dropFirst(character == nil ? 1 : length)
        }
        return escaped(text, keepingLayout: keepingLayout)
    }

    /// Rewrites valid JSON so that it has the same value and no control characters but line feeds and tabs between tokens.
    ///
    /// JSON allows DEL, C1 and bidirectional overrides unescaped in strings; they become `\u009b` and the like.
    package static func escaped(json: String) -> String {
        replacingControls(in: json) { scalar in
            switch scalar {
            case "\n", "\t": String(scalar)
            case "\r": ""
            default: "\\u" + hex(scalar.value, digits: 4)
            }
        }
    }

    private static func replacingControls(in text: String, with replacement: (Unicode.Scalar) -> String) -> String {
        // In UTF-8, C1 starts with C2, and U+2028 to U+2069 with E2.
        guard text.utf8.contains(where: { $0 < 0x20 || $0 == 0x7F || $0 == 0xC2 || $0 == 0xE2 }) else { return text }
        var result: String = ""
        for scalar in text.unicodeScalars {
            if needsEscape(scalar) {
                result += replacement(scalar)
            } else {
                result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    private static func hex(_ value: UInt32, digits: Int) -> String {
        let text: String = String(value, radix: 16)
        return String(repeating: "0", count: digits - text.count) + text
    }
}
