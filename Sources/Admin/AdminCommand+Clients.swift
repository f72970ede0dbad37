// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import ArgumentParser

/// Who is served by the node.
extension AdminCommand {
    struct StatusBinary: AdminSubcommand {
        static let configuration = CommandConfiguration(
            commandName: "statusbinary",
            abstract: "Show whether this node serves CQL clients."
        )

        @OptionGroup var connection: Connection
        @ParentCommand var parent: AdminCommand

        var request: AdminRequest { AdminRequest(command: "statusbinary") }

        func text(_ answer: TransportStatus) -> String { AnswerText.statusbinary(answer) }
    }

    struct EnableBinary: AdminSubcommand {
        static let configuration = CommandConfiguration(
            commandName: "enablebinary",
            abstract: "Serve CQL clients again."
        )

        @OptionGroup var connection: Connection
        @ParentCommand var parent: AdminCommand

        var request: AdminRequest { AdminRequest(command: "enablebinary") }

        func text(_ answer: TransportStatus) -> String { AnswerText.statusbinary(answer) }
    }

    struct DisableBinary: AdminSubcommand {
        static let configuration = CommandConfiguration(
            commandName: "disablebinary",
            abstract: "Serve no clients: the CQL and document ports close, and connections end.",
            discussion: """
                Drivers turn to the other nodes. For these the node goes on as before: as a replica it takes writes \
                and answers reads. enablebinary ends it, and so does a start.

                EXAMPLES
                  tholos admin disablebinary && tholos admin compact; tholos admin enablebinary
                """
        )

        @Flag(name: [.customShort("f"), .long], help: "Cut off the requests that are in work, too.")
        var force = false

        @OptionGroup var connection: Connection
        @ParentCommand var parent: AdminCommand

        var request: AdminRequest {
            AdminRequest(command: "disablebinary", arguments: force ? ["force": .flag(true)] : [:])
        }

        func text(_ answer: TransportStatus) -> String { AnswerText.statusbinary(answer) }
    }

    struct ClientStats: AdminSubcommand {
        static let configuration = CommandConfiguration(
            commandName: "clientstats",
            abstract: "Show how many CQL clients are connected.",
            discussion: """
                EXAMPLES
                  tholos admin clientstats
                  tholos admin clientstats --all
                """
        )

        @Flag(help: "Show each connection.")
        var all = false

        @Flag(help: "Show each connection with what its driver says of itself.")
        var clientOptions = false

        @OptionGroup var connection: Connection
        @ParentCommand var parent: AdminCommand

        var request: AdminRequest { AdminRequest(command: "clientstats") }

        func text(_ answer: ClientStatistics) -> String {
            AnswerText.clientstats(answer, listsAll: all, withOptions: clientOptions)
        }
    }
}
