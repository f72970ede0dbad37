// SPDX-License-Identifier: Apache-2.0

/// The names of an option or a flag. An array literal combines several.
package struct OptionNames: ExpressibleByArrayLiteral, Sendable {
    /// Gives the names with their dashes, from the hyphenated name of the property.
    let spellings: @Sendable (String) -> [String]

    /// `--request-timeout` for the property `requestTimeout`.
    package static let long: OptionNames = OptionNames { ["--\($0)"] }
    /// `-r` for the property `requestTimeout`.
    package static let short: OptionNames = OptionNames { ["-\($0.prefix(1))"] }
    package static let shortAndLong: OptionNames = [.short, .long]

    package static func customShort(_ letter: Character) -> OptionNames { OptionNames { _ in ["-\(letter)"] } }

    /// `--name`, or `-name` as in nodetool's `-pr`.
    package static func customLong(_ name: String, withSingleDash: Bool = false) -> OptionNames {
        OptionNames { _ in [(withSingleDash ? "-" : "--") + name] }
    }

    package init(arrayLiteral names: OptionNames...) {
        spellings = { property in names.flatMap { $0.spellings(property) } }
    }

    private init(spellings: @escaping @Sendable (String) -> [String]) { self.spellings = spellings }
}

extension String {
    /// Whether this option name is a dash and one letter.
    var isShortName: Bool { count == 2 && self != "--" }

    /// `request-timeout` for `requestTimeout`, and `tls-ca-file` for `tlsCAFile`.
    var hyphenated: String {
        let letters = Array(self)
        var result = ""
        for (index, letter) in letters.enumerated() {
            if index > 0, letter.isUppercase {
                let isBeforeLowercase = index + 1 < letters.count && letters[index + 1].isLowercase
                if !letters[index - 1].isUppercase || isBeforeLowercase { result.append("-") }
            }
            result.append(letter)
        }
        return result.lowercased()
    }
}
