// SPDX-License-Identifier: Apache-2.0

import Admin
import Arguments
import Environment
import Model
import Server

/// The release without the commands that a benchmark does not need, so that an edit compiles fewer modules. It is not shipped.
@main
struct ServerOnly: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "tholos",
        version: "tholos \(ProductVersion.text)",
        subcommands: [ServeCommand.self, AdminCommand.self]
    )

    static func main() async {
        TimeZoneNames.shared.useSystemFiles()
        let arguments = Array(CommandLine.arguments.dropFirst())
        if arguments.first == "serve" { AllocatorSettings.apply() }
        await main(try AdminCommand.translated(arguments))
    }
}
