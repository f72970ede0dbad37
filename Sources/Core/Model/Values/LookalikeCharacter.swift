// SPDX-License-Identifier: Apache-2.0

/// Characters that word processors and web pages put in place of ASCII ones.
package enum LookalikeCharacter {
    /// Names the character and says what to write instead; nil for any other character.
    package static func explanation(of scalar: Unicode.Scalar) -> String? {
        let advice: String
        switch scalar.value {
        case 0x2018...0x201B: advice = "a curly quote; write '"
        case 0x201C...0x201F: advice = "a curly quote; write \""
        case 0xB4, 0x2032: advice = "an accent or a prime; write '"
        case 0xA0, 0x2007, 0x202F: advice = "a no-break space; write a plain space"
        case 0x2010...0x2015, 0x2212: advice = "a typographic dash; write -"
        case 0xFF01...0xFF5E: advice = "a full-width character; write \(Unicode.Scalar(UInt8(scalar.value - 0xFEE0)))"
        case 0xFEFF: advice = "a byte order mark; delete it"
        case 0x80... where scalar.properties.isWhitespace: advice = "a Unicode space; write a plain space"
        case 0x80... where [.format, .control].contains(scalar.properties.generalCategory):
            advice = "an invisible character; delete it"
        default: return nil
        }
        let digits = String(scalar.value, radix: 16, uppercase: true)
        return "U+\(String(repeating: "0", count: max(0, 4 - digits.count)))\(digits), \(advice)"
    }
}
