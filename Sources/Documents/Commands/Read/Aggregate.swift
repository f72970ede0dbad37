// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// Runs a pipeline.
///
/// Its leading stages become a query, so that indexes serve them.
struct Aggregate {
    static let command = Command(
        "aggregate",
        fields: ["pipeline", "cursor", "explain", "allowDiskUse", "bypassDocumentValidation", "collation", "hint", "let"],
        run: run
    )

    let namespace: Namespace
    /// What the leading stages read.
    let input: QueryStream
    let output: any DocumentStream

    init(_ invocation: Invocation) throws(DocumentError) {
        let (arguments, context) = (invocation.arguments, try invocation.context())
        let hasCollection = invocation.subject.asExactInt64 != 1
        namespace =
            hasCollection ? try invocation.namespace() : try Namespace(database: invocation.database, collection: "$cmd.aggregate")
        let pipeline = try Pipeline(stages: arguments.require("pipeline", arguments.array("pipeline")), context: context)
        guard hasCollection else {
            throw DocumentError(.invalidNamespace, "{aggregate: 1} is not valid for this pipeline; name a collection")
        }
        let all = try Query(filter: nil, hint: arguments.value("hint"), context: context)
        var query = Query(pipeline.leading.filter ?? all.filter, context: context)
        query.hint = all.hint
        (query.sort, query.skip, query.limit) = (pipeline.leading.sort, pipeline.leading.skip, pipeline.leading.limit)
        query.needsOrder = pipeline.needsOrder
        input = QueryStream(query, on: try invocation.service.catalog.source(namespace), invocation.operation)
        output = pipeline.stream(
            over: input,
            access: DatabaseAccess(database: invocation.database, operation: invocation.operation, context: context)
        )
    }

    private static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let aggregate = try Aggregate(invocation)
        if try invocation.arguments.bool("explain") == true {
            return try await Explain.describe(invocation, verbosity: "queryPlanner")
        }
        guard let options = try invocation.arguments.document("cursor").map({ Arguments($0, of: "aggregate.cursor") }) else {
            throw DocumentError(.failedToParse, "aggregate needs the option 'cursor', unless it is explained")
        }
        try options.allow(only: ["batchSize"])
        let cursor = Cursor(aggregate.output, namespace: aggregate.namespace.description, invocation)
        return try await invocation.service.cursors.open(cursor, batchSize: try options.count("batchSize"))
    }
}

/// The other collections of a pipeline's database.
struct DatabaseAccess: CollectionAccess {
    let database: String
    let operation: Operation
    let context: QueryContext

    func find(in collection: String, filter: Filter) throws(DocumentError) -> any DocumentStream {
        let source = try operation.service.catalog.source(try Namespace(database: database, collection: collection))
        return QueryStream(Query(filter, context: context), on: source, operation)
    }
}
