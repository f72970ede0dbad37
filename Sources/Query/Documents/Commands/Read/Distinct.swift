// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// The distinct values at a path, in BSON's order.
enum Distinct {
    /// No index has so long a path, and it is not worth sending to replicas.
    private static let pathSizeMax: Int = 16 << 10

    static func query(_ invocation: Invocation) throws(DocumentError) -> Query {
        let arguments = invocation.arguments
        var query = try Query(filter: arguments.document("query"), hint: arguments.body["hint"], context: try invocation.context())
        query.needsOrder = false
        if let key = try arguments.string("key"), key.utf8.count < pathSizeMax { query.grouped = GroupedPath(distinct: key) }
        return query
    }

    static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let namespace: Namespace = try invocation.namespace()
        let source = try invocation.service.catalog.source(namespace)
        let key = try invocation.arguments.require("key", invocation.arguments.string("key"))
        guard !key.utf8.contains(0) else { throw DocumentError(31032, "distinct.key cannot contain NUL") }
        let query: Query = try await invocation.parse { () throws(DocumentError) in try Self.query(invocation) }
        let stream: QueryStream = QueryStream(query, on: source, named: namespace, invocation.operation)
        if key.utf8.count < pathSizeMax { _ = try await stream.start(folding: GroupFold(distinct: key, context: query.context)) }
        if key != "_id", stream.plan?.indexScan?.index.keyPattern[key] != nil { invocation.service.note(.indexedDistinct) }
        return try await stream.distinctValues(at: key, context: query.context)
    }
}
