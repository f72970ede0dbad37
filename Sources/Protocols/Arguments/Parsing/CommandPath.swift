// SPDX-License-Identifier: Apache-2.0

/// A command, and the commands that lead to it from the root.
struct CommandPath: Sendable {
    let command: any ParsableCommand.Type
    private(set) var parents: [any ParsableCommand.Type] = []

    var configuration: CommandConfiguration { command.configuration }
    var root: CommandPath { CommandPath(command: parents.first ?? command) }
    var names: [String] { (parents + [command]).map { $0.commandName } }
    /// `tholos admin status`.
    var text: String { names.joined(separator: " ") }

    /// The subcommands. A root with any also has `help`.
    var children: [CommandPath] {
        let declared = configuration.subcommands
        let all = parents.isEmpty && !declared.isEmpty ? declared + [HelpCommand.self] : declared
        return all.map { CommandPath(command: $0, parents: parents + [command]) }
    }

    /// Reflects on a new instance of the command, which is too slow to do for all commands at each start.
    var parameters: [Parameter] { Signature(of: command.init()).parameters }

    /// `--version` and `--help`, as the help and the completions list them.
    var standardFlags: [Parameter] {
        func flag(_ names: [String], _ help: ArgumentHelp) -> Parameter {
            Parameter(kind: .flag, property: "", names: names, help: help, rule: ValueRule { _ in })
        }
        let version = root.configuration.version == nil ? [] : [flag(["--version"], "Show the version.")]
        return version + (command == HelpCommand.self ? [] : [flag(["-h", "--help"], "Show help information.")])
    }

    func child(named name: String) -> CommandPath? {
        children.first { $0.command.commandName == name || $0.configuration.aliases.contains(name) }
    }
}
