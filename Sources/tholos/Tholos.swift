// SPDX-License-Identifier: Apache-2.0

import Admin
import Arguments
import Bench
import Export
import Glibc
import Import
import Model
import SSTableTool
import Server
import Shell
import Simulator

/// The one executable: its subcommands are the targets that a person runs.
@main
struct Tholos: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "tholos",
        abstract: "A wide-column and document database for Cassandra's and MongoDB's clients.",
        discussion: """
            EXAMPLES
              tholos shell --embedded ./data    # a database without a server
              tholos serve --data ./data
            """,
        version: "tholos \(ProductVersion.text)",
        subcommands: [
            ServeCommand.self, ShellCommand.self, ImportCommand.self, ExportCommand.self, SSTableCommand.self,
            AdminCommand.self, BenchCommand.self, SimulateCommand.self,
        ]
    )

    static func main() async {
        surviveClosedPipes()
        TimeZoneNames.shared.useSystemFiles()
        let arguments = Array(CommandLine.arguments.dropFirst())
        if arguments.first == "serve" { AllocatorSettings.apply() }
        await main(try AdminCommand.translated(arguments))
    }
}

/// Makes a closed pipe an error of the write, which each tool handles. Child processes would inherit SIG_IGN, but not a handler.
///
/// It stands outside `main`, whose closures may run only on the main thread.
private func surviveClosedPipes() { signal(SIGPIPE) { _ in } }
