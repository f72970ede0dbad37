// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import Glibc
internal import Model
internal import Storage

/// `tholos sstable diagram`.
struct DiagramCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "diagram",
        abstract: "Draw each table's files by level and token range.",
        discussion: """
            The ring runs from left to right. A read may have to look into every file above a token; the overlap row \
            counts them. The level is the one that the file was written for: flushes write level 0.

            EXAMPLES
              tholos sstable diagram ./data/data/demo
              tholos sstable diagram --json ./data | jq '{table, maxOverlap}'
            """
    )

    @OptionGroup var common: SSTableCommand.Common

    @Option(help: ArgumentHelp("The width of the drawing. (default: the terminal's, or 100)", valueName: "columns"))
    var width: Int?

    func validate() throws {
        if let width, !(40...1000).contains(width) { throw ValidationError("--width must be from 40 to 1000, got \(width)") }
    }

    func run() throws {
        try TableRun.run(common.listedPaths(), isJSON: common.json) { run in
            var isFirst: Bool = true
            run.forEachTable { table in
                let diagram: LevelDiagram = LevelDiagram(table)
                if run.isJSON { return run.output.line(diagram.json) }
                if !isFirst { run.output.line("") }
                isFirst = false
                for line in diagram.lines(width: width ?? Self.terminalWidth) { run.output.line(line) }
            }
        }
    }

    private static var terminalWidth: Int {
        var size: winsize = winsize()
        return ioctl(1, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0 ? Int(size.ws_col) : 100
    }
}
