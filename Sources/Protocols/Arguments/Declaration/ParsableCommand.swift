// SPDX-License-Identifier: Apache-2.0

/// A struct whose properties come from the command line. They are declared with `@Option`, `@Flag`, `@Argument` and `@OptionGroup`.
package protocol ParsableArguments: SendableMetatype {
    init()

    /// Checks the parsed properties together, and may adjust them. Throw `ValidationError` to refuse them.
    mutating func validate() throws
}

/// A program, or one of its subcommands.
package protocol ParsableCommand: ParsableArguments {
    static var configuration: CommandConfiguration { get }

    /// Does the command's work. The default prints the help, which suits a command that only has subcommands.
    mutating func run() throws
}

/// A command whose work is asynchronous.
package protocol AsyncParsableCommand: ParsableCommand {
    mutating func run() async throws
}

extension ParsableArguments {
    package mutating func validate() throws {}
}

extension ParsableCommand {
    /// The word that selects this command.
    package static var commandName: String { configuration.commandName ?? String(describing: self).hyphenated }

    package mutating func run() throws { throw HelpRequest() }
}

/// A command's name, help texts and subcommands.
package struct CommandConfiguration: Sendable {
    /// Nil takes the name of the type, in lower case and with hyphens.
    package let commandName: String?
    package let aliases: [String]
    let abstract: String
    /// Replaces the generated usage line.
    let usage: String?
    let discussion: String
    /// What `--version` prints, also in subcommands. Only the root command has one.
    let version: String?
    let groups: [CommandGroup]

    package init(
        commandName: String? = nil,
        abstract: String = "",
        usage: String? = nil,
        discussion: String = "",
        version: String? = nil,
        subcommands: [any ParsableCommand.Type] = [],
        groupedSubcommands: [CommandGroup] = [],
        aliases: [String] = []
    ) {
        self.commandName = commandName
        self.aliases = aliases
        self.abstract = abstract
        self.usage = usage
        self.discussion = discussion
        self.version = version
        groups = [CommandGroup(name: "", subcommands: subcommands)] + groupedSubcommands
    }

    /// The subcommands of all groups.
    package var subcommands: [any ParsableCommand.Type] { groups.flatMap { $0.subcommands } }
}

/// Subcommands that share a heading in the help.
package struct CommandGroup: Sendable {
    let name: String
    let subcommands: [any ParsableCommand.Type]

    package init(name: String, subcommands: [any ParsableCommand.Type]) {
        self.name = name
        self.subcommands = subcommands
    }
}
