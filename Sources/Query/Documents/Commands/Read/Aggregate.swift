// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Node
internal import Synchronization

/// Runs a pipeline.
///
/// Its leading stages become a query, so that indexes serve them.
final class Aggregate {
    static let command = Command(
        "aggregate",
        needs: .pipeline,
        fields: ["pipeline", "cursor", "explain", "allowDiskUse", "bypassDocumentValidation", "collation", "hint", "let"],
        run: run
    )

    private static let cursorFields: FieldNames = FieldNames(["batchSize"])

    let namespace: Namespace
    /// What the leading stages read.
    let input: QueryStream
    private let pipeline: Pipeline
    private let specifications: [Value]
    private let ownInput: (any DocumentStream)?
    private let access: DatabaseAccess

    init(_ invocation: Invocation) throws(DocumentError) {
        let arguments = invocation.arguments
        var context = try invocation.context()
        try Self.checkTypes(invocation)
        guard ChangeStreamRequest.operand(in: arguments) == nil else {
            throw DocumentError(.notImplemented, "explain of a change stream is not supported; it reads its history in order")
        }
        context.allowsDiskUse = try arguments.bool("allowDiskUse") ?? true
        let hasCollection = invocation.subject.asExactInt64 != 1
        namespace =
            hasCollection ? try invocation.namespace() : try Namespace(database: invocation.database, collection: "$cmd.aggregate")
        specifications = try arguments.require("pipeline", arguments.array("pipeline"))
        var pipeline = try Pipeline(stages: specifications, context: context)
        access = DatabaseAccess(invocation: invocation, context: context)
        ownInput = try pipeline.ownInput(of: hasCollection ? namespace.collection : nil, access: access)
        let all = try Query(filter: nil, hint: arguments.value("hint"), context: context)
        let source: Catalog.Source? = ownInput == nil ? try invocation.service.catalog.source(namespace) : nil
        let hasOwnSort = pipeline.leading.sort != nil
        if all.hint == nil, case .collection(let collection)? = source {
            try pipeline.sortForFirstOfEach(by: collection.indexes.map(\.forPlanner))
        }
        var query = Query(pipeline.leading.filter ?? all.filter, context: context)
        query.hint = all.hint
        (query.sort, query.skip, query.limit) = (pipeline.leading.sort, pipeline.leading.skip, pipeline.leading.limit)
        if query.sort != nil, !hasOwnSort { query.context = query.implicitSortContext }
        query.needsOrder = pipeline.needsOrder
        query.bestCount = pipeline.leading.bestCount
        query.projected = pipeline.leadingProjection
        self.pipeline = pipeline
        query.grouped = pipeline.leading.firstOfEach.map(GroupedPath.init(firstOfEach:))
        query.sampleSize = query.hint == nil ? pipeline.sampleSize : nil
        input = QueryStream(query, on: source, named: ownInput == nil ? namespace : nil, invocation.operation)
        input.fieldsRead = { [pipeline] in pipeline.fieldsRead }
    }

    /// The index that its first stage searches for words, if it is such a stage.
    var searchIndexName: Value? {
        guard let first = specifications.first?.asDocument?.first, ["$search", "$searchMeta"].contains(first.name) else {
            return nil
        }
        return .string(first.value.asDocument?["index"]?.asString ?? "default")
    }

    /// The first of the later stages, if the shards can run it.
    var fold: GroupFold? { pipeline.fold }

    /// The stages after the leading ones, which count their results and their queries.
    ///
    /// They write nothing.
    func observedStages() -> [(stage: ObservedStage, queries: StageQueries)] {
        let search: ObservedStage? = searchIndexName.flatMap { _ in
            specifications.first?.asDocument.map { ObservedStage($0, ownInput ?? input) }
        }
        var queries: [StageQueries] = []
        let stages = ObservedStage.chain(pipeline, specifications, over: search ?? ownInput ?? input) {
            queries.append(StageQueries())
            return DatabaseAccess(invocation: access.invocation, context: access.context, observer: queries.last)
        }
        return (search.map { [($0, StageQueries())] } ?? []) + Array(zip(stages, queries))
    }

    /// Unlike in most commands, null is a wrong value here, not an absent one.
    private static func checkTypes(_ invocation: Invocation) throws(DocumentError) {
        let (arguments, subject) = (invocation.arguments, invocation.subject)
        guard !subject.isNumber || subject.asExactInt64 == 1 else {
            throw DocumentError(.badValue, "aggregate takes the name of a collection or 1, got \(ExtendedJSON.excerpt(subject))")
        }
        for (name, type) in [("pipeline", BSONType.array), ("cursor", .document), ("allowDiskUse", .bool)] {
            if let field = arguments.body.field(name), field.type != type {
                throw arguments.wrongType(name, field.value, expected: type.name)
            }
        }
    }

    private static func batchSize(_ invocation: Invocation) throws(DocumentError) -> Int? {
        guard let options = try invocation.arguments.document("cursor").map({ Arguments($0, of: "aggregate.cursor") }) else {
            throw DocumentError(.failedToParse, "aggregate needs the option 'cursor', unless it is explained")
        }
        try options.allow(cursorFields)
        return try options.count("batchSize")
    }

    private static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        if ChangeStreamRequest.operand(in: invocation.arguments) != nil, try invocation.arguments.bool("explain") != true {
            try checkTypes(invocation)
            return try await ChangeStream.open(invocation, batchSize: batchSize(invocation))
        }
        if let count = CountDocuments(invocation) {
            try checkTypes(invocation)
            if case let size = try Self.batchSize(invocation), size != 0, let cursor = try await count.cursor(invocation) {
                return try await invocation.service.cursors.open(cursor, batchSize: size)
            }
        }
        let aggregate = try await invocation.parse { () throws(DocumentError) in try Aggregate(invocation) }
        if try invocation.arguments.bool("explain") == true {
            return try await Explain.describe(invocation, verbosity: "queryPlanner")
        }
        let batchSize = try batchSize(invocation)
        let pipeline = aggregate.pipeline
        let name = aggregate.namespace.description
        guard !pipeline.writes else {
            // The writes are done before the reply, whatever the batch size.
            try await write(aggregate, invocation)
            return try await invocation.service.cursors.open(Cursor(ArrayStream([]), namespace: name, invocation), batchSize: nil)
        }
        let results =
            try await aggregate.resultsOfCount()
            ?? pipeline.stream(over: aggregate.ownInput ?? aggregate.input, access: aggregate.access)
        return try await invocation.service.cursors.open(Cursor(results, namespace: name, invocation), batchSize: batchSize)
    }

    /// The results, if they depend only on a count that needs no scan.
    private func resultsOfCount() async throws(DocumentError) -> (any DocumentStream)? {
        guard input.query.filter.isEmpty, pipeline.onlyCounts else { return nil }
        let count = try await input.countWithoutScan(isExact: true, access.invocation.operation)
        return count.map { pipeline.stream(counted: $0, access: access) }
    }

    /// Runs a pipeline with `$out` or `$merge`. It starts over if it loses a scan before it has changed its target.
    private static func write(_ first: Aggregate, _ invocation: Invocation) async throws(DocumentError) {
        if let results = try await first.resultsOfCount() { return _ = try await results.collect() }
        let operation = invocation.operation
        var aggregate = first
        var maySpool = true
        var restartCount = 0
        while true {
            let access = aggregate.access
            let spool = MergeSpool(access.context) { [maySpool] in
                maySpool && operation.scanSnapshots.withLock { $0.contains { $0.isBound && !$0.isEnded } }
            }
            do throws(DocumentError) {
                let results = aggregate.pipeline.stream(over: aggregate.ownInput ?? aggregate.input, access: access, spool: spool)
                return _ = try await results.collect()
            } catch {
                guard !spool.hasOutput, spool.hasFailed || error.restartsScan(counting: &restartCount) else { throw error }
                // A result that is too large for the spool is written as it comes.
                if spool.hasFailed { maySpool = false }
            }
            try operation.checkDeadline()
            for snapshot in operation.scanSnapshots.withLock({ exchange(&$0, with: []) }) { snapshot.end() }
            operation.releaseMemory()
            aggregate = try await invocation.parse { () throws(DocumentError) in try Aggregate(invocation) }
        }
    }
}
