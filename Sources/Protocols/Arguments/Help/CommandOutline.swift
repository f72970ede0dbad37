// SPDX-License-Identifier: Apache-2.0

internal import TextFormat

/// The answer to `--experimental-dump-help`: the tree of commands, from which the manual page is made.
enum CommandOutline {
    static func json(of path: CommandPath) -> String { JSON.object([("command", outline(of: path))]).line() }

    private static func outline(of path: CommandPath) -> JSON {
        .object([
            ("commandName", .text(path.command.commandName)),
            ("abstract", .text(path.configuration.abstract)),
            ("subcommands", .array(path.children.map(outline))),
        ])
    }
}
