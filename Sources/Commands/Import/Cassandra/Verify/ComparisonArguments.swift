// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import ClientOptions
internal import ToolSupport

/// The arguments that only `--from cassandra://` and `--undo` take.
struct ComparisonArguments: ParsableArguments {
    static let names: Set<Substring> = [
        "--repair", "--ignore-write-times", "--save-keys", "--keys", "--writes-stopped", "--force", "--undo-folder",
    ]

    @Flag(help: "Compare with Cassandra, and make the target's differing rows equal to it. --dry-run only prints the plan.")
    var repair: Bool = false

    @Flag(help: "Compare with Cassandra without write times, which differ after conditional writes to both databases.")
    var ignoreWriteTimes: Bool = false

    @Option(
        help: ArgumentHelp("Save the keys of all rows that still differ from Cassandra.", valueName: "file"),
        transform: LocalPath.parse
    )
    var saveKeys: String?

    @Option(help: ArgumentHelp("Compare only the rows in this file of --save-keys.", valueName: "file"), transform: LocalPath.parse)
    var keys: String?

    @Flag(help: "No client writes to either database, so --repair may also do what is unsafe beside writers.")
    var writesStopped: Bool = false

    @Flag(help: "Let --repair or --undo go on where it would stop at what looks like a mistake.")
    var force: Bool = false

    @Option(
        help: ArgumentHelp("Where --repair saves what it changes. (default: beside the file of --save-keys)", valueName: "folder"),
        transform: LocalPath.parse
    )
    var undoFolder: String?

    @Option(
        help: ArgumentHelp("Take back the run of --repair that saved this file. Later writes stay.", valueName: "file"),
        transform: LocalPath.parse
    )
    var undo: String?
}
