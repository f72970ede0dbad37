// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Synchronization

/// Shows the plan of a command's query and, on request, what running it examined.
///
/// It never writes.
enum Explain {
    static let command = Command("explain", fields: ["verbosity"], run: run)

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
            service: invocation.service
        )
        return try await describe(inner, verbosity: verbosity)
    }

    static func describe(_ invocation: Invocation, verbosity: String) async throws(DocumentError) -> Document {
        let (stream, clock) = (try stream(of: invocation), invocation.operation.environment.clock)
        let start = clock.monotonicNanoseconds()
        try await stream.open(wanted: verbosity == "queryPlanner" ? 1 : stream.query.end ?? .max)
        let stage: Value = stream.source == nil ? "EOF" : stream.isTableLookup ? "CLUSTERED_IXSCAN" : "COLLSCAN"
        let winningPlan = stream.plan?.winningPlan ?? ["stage": stage]
        var reply = DocumentBuilder()
        reply.append("explainVersion", "1")
        let planner: Document = [
            "namespace": .string(try invocation.namespace().description),
            "parsedQuery": .document(stream.plan?.parsedQuery ?? stream.query.filter.source),
            "indexFilterSet": false, "winningPlan": .document(winningPlan), "rejectedPlans": [],
        ]
        reply.append("queryPlanner", .document(planner))
        if verbosity != "queryPlanner" {
            var count = 0
            while let batch = try await stream.next(wanted: .max) { count += batch.count }
            let mark = reply.begin("executionStats")
            reply.append("executionSuccess", true)
            reply.append("nReturned", .integer(count))
            reply.append("executionTimeMillis", .integer(Int((clock.monotonicNanoseconds() - start) / 1_000_000)))
            reply.append("totalKeysExamined", .integer(stream.scan?.keysExamined.load(ordering: .relaxed) ?? 0))
            reply.append("totalDocsExamined", .integer(stream.scan?.documentsExamined.load(ordering: .relaxed) ?? 0))
            reply.append("executionStages", .document(winningPlan))
            if verbosity == "allPlansExecution" { reply.append("allPlansExecution", []) }
            reply.end(mark)
        }
        reply.append("command", .document(invocation.arguments.body))
        return reply.finish()
    }

    private static func stream(of invocation: Invocation) throws(DocumentError) -> QueryStream {
        let query: Query
        switch invocation.arguments.owner {
        case "aggregate": return try Aggregate(invocation).input
        case "find": query = try ReadCommands.findQuery(invocation)
        case "count": query = try ReadCommands.countQuery(invocation)
        case "distinct": query = try Distinct.query(invocation)
        case "findAndModify": query = try FindAndModify.statement(invocation).selection
        case "update", "delete":
            let statements = try WriteCommands.statements(invocation)
            guard statements.count == 1 else {
                throw DocumentError(.invalidLength, "explain takes one statement, got \(statements.count)")
            }
            query = try statements[0].get().selection
        case let name: throw DocumentError(.illegalOperation, "\(name) cannot be explained")
        }
        return QueryStream(query, on: try invocation.service.catalog.source(try invocation.namespace()), invocation.operation)
    }
}
