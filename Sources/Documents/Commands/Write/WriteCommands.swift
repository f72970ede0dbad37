// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery

/// `insert`, `update` and `delete`: batches of statements with an error for each.
enum WriteCommands {
    static let all: [Command] = [
        Command("insert", fields: shared.union(["documents"]), isWrite: true, run: insert),
        Command("update", fields: shared.union(["updates", "let"]), isWrite: true, run: modify),
        Command("delete", fields: shared.union(["deletes", "let"]), isWrite: true, run: modify),
        FindAndModify.command,
    ]

    static let batchSizeMax = 100_000
    private static let shared: Set<String> = [
        "ordered", "bypassDocumentValidation", "bypassEmptyTsReplacement", "stmtId", "stmtIds",
    ]
    private static let updateFields: Set<String> = ["q", "u", "c", "upsert", "multi", "arrayFilters", "hint", "collation", "sort"]
    private static let deleteFields: Set<String> = ["q", "limit", "hint", "collation"]

    private static func insert(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let runner = try runner(invocation)
        let keeps = try invocation.arguments.flag("bypassEmptyTsReplacement") ?? false
        return reply(try await runner.insert(try batch("documents", invocation), keepsEmptyTimestamps: keeps), isUpdate: false)
    }

    private static func modify(_ invocation: Invocation) async throws(DocumentError) -> Document {
        reply(try await runner(invocation).run(try statements(invocation)), isUpdate: invocation.arguments.owner == "update")
    }

    /// The statements of an `update` or `delete`.
    static func statements(_ invocation: Invocation) throws(DocumentError) -> [Result<WriteStatement, DocumentError>] {
        let isUpdate = invocation.arguments.owner == "update"
        return try batch(isUpdate ? "updates" : "deletes", invocation).map { (document) throws(DocumentError) in
            isUpdate
                ? try updateStatement(Arguments(document, of: "update.updates"), invocation)
                : try deleteStatement(Arguments(document, of: "delete.deletes"), invocation)
        }
    }

    /// A wrong shape fails the command; a wrong filter or update fails its statement.
    private static func updateStatement(
        _ arguments: Arguments,
        _ invocation: Invocation
    ) throws(DocumentError) -> Result<WriteStatement, DocumentError> {
        try arguments.allow(only: updateFields)
        let filter = try arguments.require("q", arguments.document("q"))
        let specification = try arguments.require("u", arguments.value("u"))
        guard specification.type == .document || specification.type == .array else {
            throw DocumentError(.failedToParse, "an update is a document or a pipeline, got \(specification.type.name)")
        }
        let (isMulti, isUpsert) = try (arguments.bool("multi") ?? false, arguments.bool("upsert") ?? false)
        let (arrayFilters, constants, sort) = try (
            arguments.documents("arrayFilters"), arguments.document("c"), arguments.document("sort")
        )
        try requireSingle(isMulti: isMulti, invocation)
        return Result { () throws(DocumentError) in
            var context = try invocation.context(for: arguments)
            guard constants == nil || specification.type == .array else { throw DocumentError(51198, "c needs a pipeline update") }
            for constant in constants ?? Document() { context.variables[constant.name] = constant.value }
            let query = try Query(filter: filter, sort: sort, hint: arguments.value("hint"), context: context)
            var update = try Update(specification, arrayFilters: arrayFilters ?? [], context: context)
            update.keepsEmptyTimestamps = try invocation.arguments.flag("bypassEmptyTsReplacement") ?? false
            guard !isMulti || !update.isReplacement else { throw DocumentError(.failedToParse, "multi needs update operators") }
            guard !isMulti || sort == nil else { throw DocumentError(.failedToParse, "multi cannot be combined with sort") }
            return WriteStatement(query: query, action: .update(update, isUpsert: isUpsert), isMulti: isMulti)
        }
    }

    private static func deleteStatement(
        _ arguments: Arguments,
        _ invocation: Invocation
    ) throws(DocumentError) -> Result<WriteStatement, DocumentError> {
        try arguments.allow(only: deleteFields)
        let filter = try arguments.require("q", arguments.document("q"))
        let limit = try arguments.require("limit", arguments.body["limit"]).asDouble ?? 0
        guard limit == 0 || limit == 1 else { throw DocumentError(.failedToParse, "a delete's limit is 0 or 1, got \(limit)") }
        try requireSingle(isMulti: limit == 0, invocation)
        return Result { () throws(DocumentError) in
            let query = try Query(filter: filter, hint: arguments.value("hint"), context: try invocation.context(for: arguments))
            return WriteStatement(query: query, action: .delete, isMulti: limit == 0)
        }
    }

    private static func requireSingle(isMulti: Bool, _ invocation: Invocation) throws(DocumentError) {
        guard !isMulti || invocation.operation.retry == nil else {
            throw DocumentError(.invalidOptions, "a statement on many documents is not retryable; send it without txnNumber")
        }
    }

    private static func runner(_ invocation: Invocation) throws(DocumentError) -> StatementRunner {
        let isOrdered = try invocation.arguments.bool("ordered") ?? true
        return StatementRunner(namespace: try invocation.namespace(), operation: invocation.operation, isOrdered: isOrdered)
    }

    private static func batch(_ name: String, _ invocation: Invocation) throws(DocumentError) -> [Document] {
        let documents = try invocation.arguments.require(name, invocation.documents(name))
        guard (1...batchSizeMax).contains(documents.count) else {
            throw DocumentError(.invalidLength, "a write batch has 1 to \(batchSizeMax) statements, got \(documents.count)")
        }
        return documents
    }

    private static func reply(_ outcomes: [StatementRunner.Outcome], isUpdate: Bool) -> Document {
        var total = WriteResult()
        var (upserted, errors): ([Value], [Value]) = ([], [])
        var errorBytes = 0
        for (index, outcome) in outcomes.enumerated() {
            switch outcome {
            case .success(let result):
                total.count += result.count
                total.modified += result.modified
                if let id = result.upsertedID { upserted.append(["index": .integer(index), "_id": id]) }
            case .failure(let error):
                var entry = DocumentBuilder()
                entry.append("index", .integer(index))
                entry.append("code", .int32(error.code.number))
                // The reply of 100,000 errors must still fit a message.
                entry.append("errmsg", .string(errorBytes < 4 << 20 ? error.shortMessage : ""))
                if errorBytes < 4 << 20 { entry.append(contentsOf: error.details) }
                errorBytes += entry.size
                errors.append(.document(entry.finish()))
            }
        }
        var reply = DocumentBuilder()
        reply.append("n", .integer(total.count))
        if !upserted.isEmpty { reply.append("upserted", .array(upserted)) }
        if !errors.isEmpty { reply.append("writeErrors", .array(errors)) }
        if isUpdate { reply.append("nModified", .integer(total.modified)) }
        return reply.finish()
    }
}
