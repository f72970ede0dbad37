// SPDX-License-Identifier: Apache-2.0

import Admin
import ArgumentParser
import Bench
import Export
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

    /// Exit code 2 says that the arguments were wrong, as for most tools; the library's is 64.
    static func main() async {
        TimeZoneNames.shared.useSystemFiles()
        do {
            if CommandLine.arguments.dropFirst().first == "serve" { AllocatorSettings.apply() }
            var command = try parseAsRoot(AdminCommand.translated(Array(CommandLine.arguments.dropFirst())))
            if var asynchronous = command as? any AsyncParsableCommand {
                try await asynchronous.run()
            } else {
                try command.run()
            }
        } catch {
            guard exitCode(for: error) == .validationFailure else { exit(withError: error) }
            OutputStream(descriptor: 2).write(fullMessage(for: error) + "\n")
            exit(withError: ExitCode(2))
        }
    }
}

/// Replaces ArgumentParser's validation of declarations in the quick build; see `withoutValidation` in Package.swift.
@_cdecl("tholos_skip_validation")
func skipValidation() {}
