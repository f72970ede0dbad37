// SPDX-License-Identifier: Apache-2.0

/// A command has nothing to do but to show its help.
struct HelpRequest: Error {}

/// `tholos help admin status`.
struct HelpCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "help",
        abstract: "Show subcommand help information."
    )

    @Argument(help: "")
    var subcommands: [String] = []

    /// `help serve --help` still asks about `serve`.
    @Flag(name: [.short, .long, .customLong("help", withSingleDash: true)], help: .private)
    var help: Bool = false

    /// The command that the words name, as far as they name one.
    func subject(below root: CommandPath) -> CommandPath {
        var path = root
        for name in subcommands {
            guard let child = path.child(named: name) else { break }
            path = child
        }
        return path
    }
}
