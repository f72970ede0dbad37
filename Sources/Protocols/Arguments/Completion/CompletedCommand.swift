// SPDX-License-Identifier: Apache-2.0

/// What a shell may offer after one command.
struct CompletedCommand {
    let path: CommandPath
    /// Its options and flags, including those of its parents.
    let options: [Parameter]
    let positionals: [Parameter]

    /// The names after which the next word is a value, and neither a subcommand nor a positional argument.
    var namesWithValue: [String] { options.filter { $0.kind != .flag }.flatMap { $0.names } }

    /// The command's path, once for its name and once for each alias.
    var spellings: [String] {
        [path.text] + path.configuration.aliases.map { (path.names.dropLast() + [$0]).joined(separator: " ") }
    }

    /// The command and all below it.
    static func all(from path: CommandPath, inheriting inherited: [Parameter] = []) -> [CompletedCommand] {
        let shown = path.parameters.filter { $0.help.visibility == .shown }
        let options = shown.filter { own in own.kind != .positional && !inherited.contains { $0.names == own.names } } + inherited
        var positionals = shown.filter { $0.kind == .positional }
        if path.command == HelpCommand.self { positionals[0].rule.choices = path.root.children.map { $0.command.commandName } }
        let command = CompletedCommand(path: path, options: options + path.standardFlags, positionals: positionals)
        return [command] + path.children.flatMap { all(from: $0, inheriting: options) }
    }
}

extension String {
    /// This text as one word of bash or zsh.
    var shellQuoted: String { "'" + map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'" }

    /// Puts a backslash before each backslash and each of `characters`.
    func escaping(_ characters: String) -> String {
        map { $0 == "\\" || characters.contains($0) ? "\\\($0)" : String($0) }.joined()
    }
}
