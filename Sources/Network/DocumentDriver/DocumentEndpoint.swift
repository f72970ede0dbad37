// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Client

/// Runs MongoDB commands for the shell and the import: over a connection, or on a database inside the process.
package protocol DocumentEndpoint: AnyObject, Sendable {
    /// The address or folder, for messages.
    var place: String { get }

    /// Returns the reply, which may report a failure: see `ServerFailure`. Throws only if there is no reply.
    func run(_ request: CommandRequest) async throws(ClientError) -> Document

    /// Releases the connection or the database. Further calls do nothing.
    func close() async throws(ClientError)
}

extension DocumentEndpoint {
    /// Runs a command in a database.
    ///
    /// `documents` are those of an insert, which may exceed the size of a command.
    package func run(_ command: Document, in database: String, documents: [Document] = []) async throws(ClientError) -> Document {
        var body = DocumentBuilder(capacity: command.size + 32)
        body.append(contentsOf: command)
        if command["$db"] == nil { body.append("$db", .string(database)) }
        return try await run(CommandRequest(body: body.finish(), sequences: documents.isEmpty ? [] : [("documents", documents)]))
    }
}
