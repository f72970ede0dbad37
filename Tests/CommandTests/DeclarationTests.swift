// SPDX-License-Identifier: Apache-2.0

import Admin
import ArgumentParser
import Bench
import Export
import Import
import SSTableTool
import Server
import Shell
import Simulator
import Testing

@Suite struct DeclarationTests {
    /// To write the help, ArgumentParser validates a command's options, and stops the process at a mistake such as a repeated name.
    @Test func everyCommandDeclaresValidOptions() {
        var commands: [any ParsableCommand.Type] = [
            ServeCommand.self, ShellCommand.self, ImportCommand.self, ExportCommand.self, SSTableCommand.self,
            AdminCommand.self, BenchCommand.self, SimulateCommand.self,
        ]
        while let command = commands.popLast() {
            #expect(command.helpMessage().contains("USAGE"))
            commands += command.configuration.subcommands
        }
    }
}
