// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// The stages that need the work of another command. A pipeline calls these through `CollectionAccess`.
extension DatabaseAccess {
    func run(_ command: Document, in database: String) async throws(DocumentError) -> Document {
        let inner: Invocation = try self.inner(command, in: database)
        let reply = try await inner.command.run(inner)
        if let unconfirmed = inner.operation.writeConcernError { throw unconfirmed }
        return reply
    }

    func publish(_ result: OutputResult) async throws(DocumentError) {
        let command: Document = ["renameCollection": .string(result.temporary), "to": .string(result.target), "dropTarget": true]
        try await Rename(inner(command, in: "admin")).run(publishing: result)
    }

    private func inner(_ command: Document, in database: String) throws(DocumentError) -> Invocation {
        var body = DocumentBuilder()
        body.append(contentsOf: command)
        body.append("$db", .string(database))
        let isWrite: Bool = ["insert", "update"].contains(command.first?.name)
        if isWrite {
            for name in ["writeConcern", "bypassDocumentValidation"] {
                if let field = invocation.arguments.body.field(name) { body.append(field) }
            }
        }
        // `$merge` and `$out` look at the indexes of their target, which the client need not be allowed to list.
        let isInternal = command.first?.name == "listIndexes"
        return try Invocation(
            CommandRequest(body: body.finish()),
            connection: isInternal ? ConnectionState(client: invocation.connection.client) : invocation.connection,
            runtime: invocation.service,
            // What cleans up must also run after the deadline.
            outer: isWrite ? invocation.operation : nil
        )
    }

    func latencyStatistics(of name: String) async throws(DocumentError) -> Document {
        try invocation.permissions?.require(.inspect, on: name, in: database, or: ["collStats"])
        return await DiagnosticCommands.operationCounts(of: try Namespace(database: database, collection: name), invocation)
    }
}
