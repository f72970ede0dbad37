// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Synchronization

/// Shows the plan of a command's query and, on request, what running it examined.
///
/// It never writes.
enum Explain {
    static let command = Command("explain", needs: .login, fields: ["verbosity"], run: run)

    private static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let arguments = invocation.arguments
        let verbosity = try arguments.string("verbosity") ?? "allPlansExecution"
        guard ["queryPlanner", "executionStats", "allPlansExecution"].contains(verbosity) else {
            throw DocumentError(.badValue, "verbosity is queryPlanner, executionStats or allPlansExecution, got '\(verbosity)'")
        }
        var body = DocumentBuilder()
        body.append(contentsOf: try arguments.require("explain", arguments.document("explain")))
        body.append("$db", .string(invocation.database))
        if let limit = arguments.body.field("maxTimeMS") { body.append(limit) }
        let inner = try Invocation(
            CommandRequest(body: body.finish()),
            connection: invocation.connection,
            runtime: invocation.service,
            outer: invocation.operation
        )
        do throws(DocumentError) {
            return try await describe(inner, verbosity: verbosity)
        } catch {
            guard inner.command.isWrite, let namespace = try? inner.namespace() else { throw error }
            throw inner.operation.withholdingValues(error, of: namespace)
        }
    }

    static func describe(_ invocation: Invocation, verbosity: String) async throws(DocumentError) -> Document {
        let statement = try await invocation.parse { () throws(DocumentError) in try Self.statement(of: invocation) }
        let clock = invocation.service.clock
        // Explaining a write only reads, and so also works on a CQL table or a view, where the write itself would reveal nothing.
        if statement != nil, case let namespace = try invocation.namespace() {
            switch try invocation.service.catalog.source(namespace) {
            case .table, .view: try invocation.permissions?.require(.read, on: namespace)
            case .collection, nil: break
            }
        }
        let (aggregate, stream) = try await invocation.parse { () throws(DocumentError) in
            let aggregate = invocation.arguments.owner == "aggregate" ? try Aggregate(invocation) : nil
            let stream = if let aggregate { aggregate.input } else { try Self.stream(of: invocation, statement: statement) }
            return (aggregate, stream)
        }
        let later = aggregate?.observedStages() ?? []
        let (start, executes) = (clock.monotonicNanoseconds(), verbosity != "queryPlanner")
        var counts = Document()
        let isCount: Bool = invocation.arguments.owner == "count"
        let stored: Int? = isCount ? try await stream.countWithoutScan(isExact: false, invocation.operation) : nil
        if let stored {
            counts = ["nReturned": 0, "nCounted": .integer(stored)]
        } else if executes {
            counts = try await execute(stream, output: later.last?.stage, statement, invocation)
        } else if let fold = isCount
            ? try GroupFold(["_id": .null, "n": ["$sum": 1]], context: stream.query.context) : aggregate?.fold
        {
            _ = try await stream.start(folding: fold)
        }
        // The first page shows whether the indexes can serve the plan.
        if stored == nil { try await stream.open(wanted: 1) }
        let time = Int((clock.monotonicNanoseconds() - start) / 1_000_000)
        func plan(hasCounts: Bool) -> Value {
            if let name = aggregate?.searchIndexName { return ["stage": "SEARCH", "indexName": name] }
            if stored != nil { return .document(Document.joined(["stage": "RECORD_STORE_FAST_COUNT"], hasCounts ? counts : [:])) }
            return .document(stages(PlanReport(stream: stream, hasCounts: hasCounts), counts, statement, invocation))
        }
        var reply = DocumentBuilder()
        reply.append("explainVersion", "1")
        let namespace = if let aggregate { aggregate.namespace } else { try invocation.namespace() }
        let cursor: Document = try await invocation.operation.run { () throws(DocumentError) in
            // Printing the bounds of a long filter takes longer than planning it.
            try charge(4 * (invocation.arguments.body.size + stream.query.filter.source.size))
            let planner: Document = [
                "namespace": .string(namespace.description),
                "parsedQuery": .document(stream.plan?.parsedQuery ?? stream.query.filter.source),
                "indexFilterSet": false, "winningPlan": plan(hasCounts: false),
                "rejectedPlans": .array(stream.rejected.map { .document($0.explanation) }),
            ]
            var cursor: Document = ["queryPlanner": .document(planner)]
            if executes {
                let statistics: Document = [
                    "executionSuccess": true, "nReturned": counts["nReturned"] ?? 0, "executionTimeMillis": .integer(time),
                    "totalKeysExamined": .integer(stream.keysExamined),
                    "totalDocsExamined": .integer(stream.documentsExamined),
                    "executionStages": plan(hasCounts: true),
                ]
                if verbosity == "allPlansExecution", !stream.rejected.isEmpty {
                    invocation.service.warn("allPlansExecution of explain has no effect beyond executionStats; see rejectedPlans")
                }
                let others: Document = verbosity == "allPlansExecution" ? ["allPlansExecution": []] : Document()
                // A search reads through its own stage, whose keys and documents are not counted.
                let known: Document =
                    aggregate?.searchIndexName == nil
                    ? statistics : Document(statistics.filter { !$0.name.hasSuffix("Examined") }.map { ($0.name, $0.value) })
                cursor = Document.joined(cursor, ["executionStats": .document(Document.joined(known, others))])
            }
            return cursor
        }
        reply.append(contentsOf: cursor)
        if !later.isEmpty {
            let stages = later.enumerated().map { place, entry -> Value in
                let (stage, folded): (ObservedStage, Document) = (
                    entry.stage, place == 0 && stream.isFolded ? ["onShards": true] : [:]
                )
                let counts = Document.joined(["nReturned": .integer(stage.returnedCount)], PlanReport.fields(stage.spills))
                return .document(Document.joined(stage.specification, folded, executes ? counts : [:], entry.queries.fields))
            }
            reply.append("stages", .array([["$cursor": .document(cursor)]] + stages))
        }
        reply.append("command", .document(invocation.arguments.body))
        reply.append("serverInfo", ["version": .string(ServerCommands.versionText)])
        return reply.finish()
    }

    /// Adds the stages that the command puts on top of its scan.
    private static func stages(
        _ report: PlanReport,
        _ counts: Document,
        _ statement: WriteStatement?,
        _ invocation: Invocation
    ) -> Document {
        switch (statement?.action, invocation.arguments.owner) {
        case (.update, _): return report.stage("UPDATE", counts: counts, over: report.scan)
        case (.delete, _): return report.stage("DELETE", counts: counts, over: report.scan)
        case (nil, "count"): return report.stage("COUNT", counts: counts, over: report.scan)
        case (nil, let command):
            guard command == "find", report.stream.source != nil, report.stream.query.filter.idKey == nil,
                let projection = invocation.arguments.body["projection"], projection != [:]
            else { return report.query }
            return report.stage("PROJECTION_DEFAULT", ["transformBy": projection], over: report.query)
        }
    }

    /// Runs the query as its command would, and gives the counts of the top stage.
    ///
    /// - Parameter output: the last stage of a pipeline.
    private static func execute(
        _ stream: QueryStream,
        output: (any DocumentStream)?,
        _ statement: WriteStatement?,
        _ invocation: Invocation
    ) async throws(DocumentError) -> Document {
        if invocation.arguments.owner == "count" {
            return ["nReturned": 0, "nCounted": .integer(try await stream.count(context: stream.query.context))]
        }
        var (found, changed) = (0, 0)
        while let batch = try await (output ?? stream).next(wanted: .max) {
            found += batch.count
            guard case .update(let update, _) = statement?.action else { continue }
            changed += try await stream.query.context.compactMap(batch) {
                try update.apply(to: $0, matchedBy: stream.query.filter).isModified ? () : nil
            }.count
        }
        let returned: Value = invocation.arguments.owner == "findAndModify" ? .integer(found) : 0
        switch statement?.action {
        case .update(_, let isUpsert):
            return [
                "nReturned": returned, "nMatched": .integer(found),
                "nWouldModify": .integer(changed), "nWouldUpsert": isUpsert && found == 0 ? 1 : 0,
            ]
        case .delete: return ["nReturned": returned, "nWouldDelete": .integer(found)]
        case nil: return ["nReturned": .integer(stream.returnedCount)]
        }
    }

    /// Nil for a command that does not write.
    private static func statement(of invocation: Invocation) throws(DocumentError) -> WriteStatement? {
        if invocation.arguments.owner == "findAndModify" { return try FindAndModify.statement(invocation) }
        guard ["update", "delete"].contains(invocation.arguments.owner) else { return nil }
        let statements = try WriteCommands.statements(WriteCommands.statementDocuments(invocation)[...], invocation)
        guard statements.count == 1 else {
            throw DocumentError(.invalidLength, "explain takes one statement, got \(statements.count)")
        }
        return try statements[0].get()
    }

    private static func stream(of invocation: Invocation, statement: WriteStatement?) throws(DocumentError) -> QueryStream {
        var query: Query
        switch invocation.arguments.owner {
        case "find": query = try ReadCommands.findQuery(invocation)
        case "count": query = try ReadCommands.countQuery(invocation)
        case "distinct": query = try Distinct.query(invocation)
        case let name:
            guard let statement else { throw DocumentError(.illegalOperation, "\(name) cannot be explained") }
            query = statement.selection
        }
        let source: Catalog.Source? = try invocation.service.catalog.source(try invocation.namespace())
        if invocation.arguments.owner == "find" {
            if case .view(let view) = source { try view.check(find: invocation.arguments, context: query.context) }
            // A tailable cursor uses no index.
            if invocation.arguments.value("tailable") == true, try TailScan(query, on: source, invocation) != nil {
                query.hint = ["$natural": 1]
            }
        }
        return QueryStream(query, on: source, invocation.operation)
    }
}
