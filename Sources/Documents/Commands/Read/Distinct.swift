// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// The distinct values at a path, in BSON's order.
enum Distinct {
    static func query(_ invocation: Invocation) throws(DocumentError) -> Query {
        let arguments = invocation.arguments
        return try Query(filter: arguments.document("query"), hint: arguments.body["hint"], context: try invocation.context())
    }

    static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let source = try invocation.service.catalog.source(try invocation.namespace())
        let key = try invocation.arguments.require("key", invocation.arguments.string("key"))
        guard !key.utf8.contains(0) else { throw DocumentError(31032, "distinct.key cannot contain NUL") }
        var query = try await invocation.parse { () throws(DocumentError) in try Self.query(invocation) }
        query.needsOrder = false
        return try await QueryStream(query, on: source, invocation.operation).distinctValues(at: key, context: query.context)
    }
}
