// SPDX-License-Identifier: Apache-2.0

/// How many words a parameter takes, which ones, and where they go.
struct ValueRule {
    var isRequired: Bool = false
    var isRepeated: Bool = false
    var choices: [String] = []
    var defaultText: String = ""
    /// Converts a word and stores it in the command. A flag gets the name by which it was given.
    let store: (String) throws -> Void
}

/// An option, a flag or a positional argument, without the type of its value.
struct Parameter {
    enum Kind: Equatable {
        case option(OptionParsing)
        case flag
        case positional
    }

    let kind: Kind
    let property: String
    /// With their dashes, in the order of declaration.
    var names: [String] = []
    /// The `--no-` forms of a flag.
    var negatedNames: [String] = []
    let help: ArgumentHelp
    var rule: ValueRule
    var completion: ArgumentCompletion = .automatic
    /// The heading of its option group.
    var title: String?

    var allNames: [String] { names + negatedNames }

    /// The name in usage lines.
    var mainName: String { names.first { !$0.isShortName } ?? names.first ?? property }

    var valueName: String { help.valueName ?? String(mainName.drop { $0 == "-" }) }

    /// `--data <folder>`, `--json` or `<table>`, under the given name or else the main one.
    func synopsis(as name: String? = nil) -> String {
        switch kind {
        case .option: "\(name ?? mainName) <\(valueName)>"
        case .flag: name ?? mainName
        case .positional: "<\(valueName)>"
        }
    }

    /// The synopsis, with dots if it may be repeated.
    var usage: String { synopsis() + (rule.isRepeated ? " ..." : "") }

    /// All its names, as the help lists them: `-k, --keyspace <keyspace>`.
    var label: String {
        let sorted = names.filter { $0.isShortName } + names.filter { !$0.isShortName }
        let forms = [sorted, negatedNames].filter { !$0.isEmpty }.map { $0.joined(separator: ", ") }
        return synopsis(as: forms.joined(separator: "/"))
    }
}
