// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser

/// `tholos shell`: statements by hand or from a script, to a node or to an embedded database.
package struct ShellCommand: AsyncParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: "shell",
        abstract: "Run CQL and MongoDB statements on a node, or on an embedded database that needs no server.",
        discussion: """
            Without -e, -f or a script on standard input it is interactive. A script ends at its first \
            failed statement.

            EXAMPLES
              tholos shell --embedded ./data
              tholos shell 192.0.2.7 -k shop -e "SELECT * FROM orders LIMIT 5"
              tholos shell -f schema.cql
              tholos shell -e "use shop; db.orders.find({total: {\\$gt: 10}}).limit(5)"
              tholos shell --format json -e "SELECT * FROM shop.orders" > orders.ndjson
              tholos shell --request-timeout 600 -e "SELECT count(*) FROM shop.orders"

            EXIT CODES
              0  all statements succeeded          1  a statement failed
              2  wrong arguments, no connection
            """
    )

    @Argument(help: "The node's name or address. (default: THOLOS_HOST, or else 127.0.0.1)")
    var host: String?

    @Argument(help: "The node's CQL port. (default: THOLOS_PORT, or else 9042)")
    var port: UInt16?

    @Option(help: ArgumentHelp("The node's document port. (default: THOLOS_DOCUMENT_PORT, or else 27017)", valueName: "port"))
    var documentPort: UInt16?

    @Option(help: ArgumentHelp("Open the database in this folder instead.", valueName: "folder"))
    var embedded: String?

    @Option(
        name: [.short, .customLong("execute")],
        // It may begin with a comment.
        parsing: .unconditionalSingleValue,
        help: ArgumentHelp("Run statements, separated by semicolons, and leave.", valueName: "text")
    )
    var execute: [String] = []

    @Option(
        name: .shortAndLong,
        help: ArgumentHelp("Run the statements of a file and leave; - is standard input.", valueName: "file")
    )
    var file: [String] = []

    @Option(name: .shortAndLong, help: "The keyspace to begin with. (default: none)")
    var keyspace: String?

    @Option(help: "How rows are written: table, json (one object a line) or csv.")
    var format: OutputFormat = .table

    @Flag(
        name: [.long, .customShort("C")],
        inversion: .prefixedNo,
        help: "Colour the output. (default: on a terminal, unless NO_COLOR is set)"
    )
    var color: Bool?

    @Flag(name: .customLong("keep-going"), help: "Run a script's other statements after a failure.")
    var keepsGoing = false

    @Option(help: ArgumentHelp("How long a node may take for a statement.", valueName: "seconds"))
    var requestTimeout: Int = 30

    package init() {}

    package func validate() throws {
        guard (1...86_400).contains(requestTimeout) else {
            throw ValidationError("--request-timeout \(requestTimeout) is not between 1 and 86400 seconds.")
        }
        if embedded != nil, host != nil || port != nil || documentPort != nil {
            throw ValidationError("Give either a host or --embedded, not both.")
        }
        if !execute.isEmpty, !file.isEmpty {
            throw ValidationError("Give either -e or -f, not both.")
        }
    }

    package func run() async throws {
        throw ExitCode(await start())
    }
}

extension OutputFormat: ExpressibleByArgument {}
