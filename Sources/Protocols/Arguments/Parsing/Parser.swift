// SPDX-License-Identifier: Apache-2.0

/// Turns a command line into a command.
///
/// It first sorts all words, from the root down: a command takes its options from the whole line, and the next word selects a
/// subcommand. Only then does it convert and validate them. So a mistyped option is reported before any error that it causes.
struct Parser {
    /// The command that is being read. An error shows its usage.
    private(set) var path: CommandPath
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
        } catch let termination as Termination {
            throw termination
        } catch {
            throw requestedHelp ?? Termination(after: error, in: path)
        }
    }

    private mutating func readCommand() throws -> any ParsableCommand {
        if let script = try requestedCompletions() { throw Termination(answer: script) }
        var parents: [CommandMatch] = []
        var match = CommandMatch(path)
        try match.takeOptions(from: &words)
        while let word = words.first, word.form == .value, let child = path.child(named: word.text) {
            words.removeFirst()
            parents.append(match)
            (path, match) = (child, CommandMatch(child))
            try match.takeOptions(from: &words)
        }
        if let answer = requestedHelp ?? requestedInformation { throw answer }
        if let name = words.compactMap({ $0.optionName }).first { throw Mistake.unknownOption(name, among: path.parameters) }
        let extra = match.takePositionals(from: words.filter { $0.form == .value }.map { $0.text })

        var validated = ValidatedArguments()
        for parent in parents {
            path = parent.path
            _ = try parent.complete(after: &validated)
        }
        path = match.path
        let command = try match.complete(after: &validated)
        guard extra.isEmpty else { throw Mistake.unexpected(extra) }
        if let help = command as? HelpCommand {
            throw Termination(answer: HelpPage(help.subject(below: path.root), layout: layout).text)
        }
        return command
    }

    private func has(_ name: String) -> Bool {
        words.contains { $0.optionName == name || $0.letters.contains { $0.text == name } }
    }

    private var requestedHelp: Termination? {
        if has("-h") || has("--help") { return Termination(answer: HelpPage(path, layout: layout).text) }
        return has("--help-hidden") ? Termination(answer: HelpPage(path, showing: .hidden, layout: layout).text) : nil
    }

    private var requestedInformation: Termination? {
        if has("--experimental-dump-help") { return Termination(answer: CommandOutline.json(of: path)) }
        return has("--version") ? path.root.configuration.version.map { Termination(answer: $0) } : nil
    }

    /// The script for `--generate-completion-script SHELL`, if that is the whole command line.
    private func requestedCompletions() throws -> String? {
        guard case .option("--generate-completion-script", let attached) = words.first?.form else { return nil }
        guard words.count == 1 || (words.count == 2 && attached == nil && words[1].form == .value) else { return nil }
        return try CompletionShell(named: attached ?? words.dropFirst().first?.text).script(for: path)
    }
}
