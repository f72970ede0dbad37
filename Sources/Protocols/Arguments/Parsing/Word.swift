// SPDX-License-Identifier: Apache-2.0

/// One word of the command line.
struct Word {
    enum Form: Equatable {
        case value
        /// `--name`, `-n`, `-name` or several letters behind one dash, and what follows an equals sign.
        case option(name: String, attached: String?)
        /// `--`, after which all words are values.
        case terminator
    }

    let text: String
    let form: Form

    var optionName: String? {
        if case .option(let name, _) = form { name } else { nil }
    }

    /// Whether it has too many dashes, or no name.
    var isMalformed: Bool { optionName == "-" || optionName?.hasPrefix("---") == true }

    /// Whether it is `--name=`, with nothing after the equals sign.
    var endsAtEquals: Bool { optionName.map { text == $0 + "=" && text.hasPrefix("--") } ?? false }

    /// `-a`, `-b` and `-c` for `-abc`. It is empty for a word of any other form.
    var letters: [Word] {
        guard case .option(let name, nil) = form, !name.hasPrefix("--"), name.count > 2 else { return [] }
        return name.dropFirst().map { Word(text: "-\($0)", form: .option(name: "-\($0)", attached: nil)) }
    }

    static func classify(_ arguments: [String]) -> [Word] {
        let end = arguments.firstIndex(of: "--") ?? arguments.count
        return arguments.enumerated().map { index, text in Word(text: text, form: index > end ? .value : form(of: text)) }
    }

    private static func form(of text: String) -> Form {
        if text == "--" { return .terminator }
        guard text.hasPrefix("-"), text != "-" else { return .value }
        // As a character, the equals sign would merge with a combining mark that begins the value.
        let scalars = text.unicodeScalars
        guard let equals = scalars.firstIndex(of: "=") else { return .option(name: text, attached: nil) }
        let value = scalars[equals...].dropFirst()
        // `--name=` may take the next word, but `-n=` has the empty value.
        return .option(name: String(scalars[..<equals]), attached: value.isEmpty && text.hasPrefix("--") ? nil : String(value))
    }
}
