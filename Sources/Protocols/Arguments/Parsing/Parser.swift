// SPDX-License-Identifier: Apache-2.0

/// Turns a command line into a command.
///
/// It first sorts all words, from the root down: a command takes its options from the whole line, and the next word selects a
/// subcommand. Only then does it convert and validate them. So a mistyped option is reported before any error that it causes.
struct Parser {
    /// The command that is being read. An error shows its usage.
    private(set) var path: CommandPath
    /// What is valid, but may not be meant.
    private(set) var warnings: [String] = []
    /// The words that no command has taken.
    private var words: [Word]
    private let layout: TextLayout

    init(root: any ParsableCommand.Type, arguments: [String], layout: TextLayout = .terminal) {
        self.layout = layout
        path = CommandPath(command: root)
        words = Word.classify(arguments)
    }

    /// Throws if there is no command to run: for a mistake, but also for `--help`.
    mutating func parse() throws(Termination) -> any ParsableCommand {
        do {
            return try readCommand()
        } catch {
            throw Termination(after: error, in: path)
        }
    }

    private mutating func readCommand() throws -> any ParsableCommand {
        if let word = words.first(where: { $0.isMalformed }) { throw Mistake(message: "Invalid option: \(word.text)") }
        if let script = try requestedCompletions() { throw Termination(answer: script) }
        var (parents, last) = try followSubcommands()
        let answer = try requestedAnswer(takesHost: (parents + [last]).contains { $0.hasOption(named: "--host") })
        if answer == nil, let name = words.compactMap({ $0.optionName }).first {
            throw Mistake.unknownOption(name, among: path.parameters)
        }
        let extra = last.takePositionals(from: words.filter { $0.form == .value }.map { $0.text })
        for match in parents + [last] {
            path = match.path
            if last.hasPositionals, answer == nil { warnings += match.warningsOfDetachedValues() }
            try match.storeValues()
        }
        if let answer { throw Termination(answer: answer) }

        var validated = ValidatedArguments()
        for parent in parents {
            path = parent.path
            _ = try parent.validate(after: &validated)
        }
        path = last.path
        let command = try last.validate(after: &validated)
        guard extra.isEmpty else { throw Mistake.unexpected(extra) }
        guard let help = command as? HelpCommand else { return command }
        throw Termination(answer: HelpPage(help.subject(below: path.root), layout: layout).text)
    }

    /// Takes the names and the options of all commands on the path from `words`.
    private mutating func followSubcommands() throws(Mistake) -> (parents: [CommandMatch], last: CommandMatch) {
        var parents: [CommandMatch] = []
        while true {
            var match = CommandMatch(path)
            try match.takeOptions(from: &words)
            guard let word = words.first, word.form == .value, let child = path.child(named: word.text) else {
                return (parents, match)
            }
            words.removeFirst()
            parents.append(match)
            path = child
        }
    }

    /// The text that a flag such as `--help` asks for.
    private func requestedAnswer(takesHost: Bool) throws(Mistake) -> String? {
        let names = Set(words.compactMap { $0.optionName })
        if names.contains("--help") || names.contains("-help") { return HelpPage(path, layout: layout).text }
        if names.contains("-h") {
            try requireNoValue(after: "-h", mayMeanHost: takesHost)
            return HelpPage(path, layout: layout).text
        }
        if names.contains("--help-hidden") { return HelpPage(path, showing: .hidden, layout: layout).text }
        if names.contains("--experimental-dump-help") { return CommandOutline.json(of: path) }
        guard names.contains("--version"), let version = path.root.configuration.version else { return nil }
        try requireNoValue(after: "--version", mayMeanHost: false)
        return version
    }

    /// `backup DIR -h db1` is meant to run, so a script must not take its help for a success. `tholos -h admin` asks for help.
    private func requireNoValue(after name: String, mayMeanHost: Bool) throws(Mistake) {
        let rest = words.drop { $0.optionName != name }
        if rest.first?.text == name {
            guard let value = rest.first(where: { $0.form == .value }) else { return }
            if !mayMeanHost, path.child(named: value.text) != nil { return }
        }
        throw .valueAfterRequest(name, suggestsHost: mayMeanHost)
    }

    /// The script that `--generate-completion-script SHELL` asks for.
    private func requestedCompletions() throws(Mistake) -> String? {
        var rest = words.drop { $0.optionName != "--generate-completion-script" }
        guard case .option(_, let attached) = rest.popFirst()?.form else { return nil }
        let next = rest.first.flatMap { $0.form == .value ? $0.text : nil }
        return try CompletionShell(named: attached ?? next).script(for: path)
    }
}
