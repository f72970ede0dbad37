// SPDX-License-Identifier: Apache-2.0

internal import TextFormat

/// An error in the command line that the parser itself finds.
struct Mistake: Error {
    let message: String
    /// The synopsis and description of the parameter in question.
    var hint: String?

    /// A name that needs more edits than this is not suggested.
    private static let editsMax: Int = 3

    static func unknownOption(_ name: String, among parameters: [Parameter]) -> Mistake {
        let names = parameters.filter { $0.help.visibility == .shown }.flatMap { $0.allNames }
        let candidates = names.filter { !$0.isShortName && abs($0.count - name.count) <= editsMax }
        let ranked = candidates.map { (name: $0, edits: Spelling.distance(Array(name), Array($0), swaps: false)) }
        guard !name.isShortName, let nearest = ranked.min(by: { $0.edits < $1.edits }), nearest.edits <= editsMax else {
            return Mistake(message: "Unknown option '\(name)'")
        }
        return Mistake(message: "Unknown option '\(name)'. Did you mean '\(nearest.name)'?")
    }

    static func valueForFlag(_ name: String, value: String) -> Mistake {
        Mistake(message: "The option '\(name)' does not take any value, but '\(value)' was specified.")
    }

    static func missingValue(of option: Parameter, named name: String) -> Mistake {
        guard option.help.visibility == .shown else { return Mistake(message: "Missing value for '\(name)'") }
        return Mistake(message: "Missing value for '\(option.synopsis(as: name))'", hint: hint(for: option, named: name))
    }

    /// It leaves out the value, which may be an address with a password.
    static func valueAfterRequest(_ name: String, suggestsHost: Bool) -> Mistake {
        let subject = name == "-h" ? "help" : "version"
        let advice = suggestsHost ? "To name a node, use '--host'." : "Give it alone, or leave it out."
        return Mistake(message: "The option '\(name)' shows the \(subject), and takes no value. \(advice)")
    }

    static func missing(_ parameter: Parameter) -> Mistake {
        Mistake(message: "Missing expected argument '\(parameter.usage)'", hint: hint(for: parameter, named: parameter.names.first))
    }

    static func invalidValue(_ word: String, of parameter: Parameter, named name: String?, cause: any Error) -> Mistake {
        let advice = cause is NotConvertible ? advice(choices: parameter.rule.choices) : ": \(cause)"
        return Mistake(
            message: "The value '\(word)' is invalid for '\(parameter.synopsis(as: name))'" + advice,
            hint: hint(for: parameter, named: name)
        )
    }

    static func unexpected(_ words: [String]) -> Mistake {
        let list = quoted(words)
        return Mistake(message: words.count == 1 ? "Unexpected argument \(list)" : "\(words.count) unexpected arguments: \(list)")
    }

    /// This mistake of one letter in `word`, which may as well be a mistyped name such as `-quiet`.
    func within(_ word: String, among parameters: [Parameter]) -> Mistake {
        Mistake(message: Self.unknownOption(word, among: parameters).message + "\n   or: \(message) in '\(word)'")
    }

    private static func hint(for parameter: Parameter, named name: String?) -> String {
        "\(parameter.synopsis(as: name))  \(parameter.help.text)"
    }

    private static func advice(choices: [String]) -> String {
        switch choices.count {
        case 0: ""
        case 1...2: ". Please provide one of \(quoted(choices, separator: " and "))."
        case 3...5: ". Please provide one of \(quoted(choices.dropLast())) or \(quoted(choices.suffix(1)))."
        default: ". Please provide one of the following:" + choices.map { "\n  - \($0)" }.joined()
        }
    }

    private static func quoted(_ words: [String], separator: String = ", ") -> String {
        words.map { "'\($0)'" }.joined(separator: separator)
    }
}
