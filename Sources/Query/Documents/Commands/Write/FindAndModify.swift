// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Synchronization

/// Updates or deletes one document and returns it.
enum FindAndModify {
    static let command = Command(
        "findAndModify",
        "findandmodify",
        needs: .collection(.read, .write),
        fields: [
            "query", "sort", "remove", "update", "new", "fields", "upsert", "bypassDocumentValidation", "bypassEmptyTsReplacement",
            "collation", "arrayFilters", "hint", "let", "stmtId",
        ],
        isWrite: true,
        run: run
    )

    private static func run(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let runner = StatementRunner(namespace: try invocation.namespace(), operation: invocation.operation)
        let statement = try await invocation.parse { () throws(DocumentError) in try Self.statement(invocation) }
        invocation.operation.memory.returnsDocuments.store(true, ordering: .relaxed)
        let result = try await runner.run(.success(statement)).get()
        var reply = DocumentBuilder(capacity: 128 + (result.image?.size ?? 0))
        let summary = reply.begin("lastErrorObject")
        reply.append("n", .integer(result.count))
        if case .update = statement.action { reply.append("updatedExisting", .bool(result.count > 0 && result.upsertedID == nil)) }
        if let id = result.upsertedID { reply.append("upserted", id) }
        reply.end(summary)
        reply.append("value", result.image.map(Value.document) ?? .null)
        return reply.finishReply()
    }

    static func statement(_ invocation: Invocation) throws(DocumentError) -> WriteStatement {
        let (arguments, context) = (invocation.arguments, try invocation.context())
        let parser = try StatementParser(invocation)
        try parser.checkOptions(arguments, isMulti: false)
        let query = try Query(
            filter: arguments.document("query"),
            sort: arguments.document("sort"),
            hint: arguments.value("hint"),
            context: context
        )
        let (isNew, isUpsert) = try (arguments.flag("new") ?? false, arguments.flag("upsert") ?? false)
        let (specification, arrayFilters) = (arguments.body["update"], try arguments.documents("arrayFilters"))
        let action: WriteStatement.Action
        if try arguments.flag("remove") == true {
            guard specification == nil, !isNew, !isUpsert, arrayFilters == nil else {
                throw DocumentError(.failedToParse, "remove cannot be combined with update, new, upsert or arrayFilters")
            }
            action = .delete
        } else {
            guard let specification, specification.type == .document || specification.type == .array else {
                throw DocumentError(.failedToParse, "findAndModify needs remove: true, or a document or pipeline as update")
            }
            let update = try parser.update(specification, arrayFilters: arrayFilters, query: query, isUpsert: isUpsert)
            action = .update(update, isUpsert: isUpsert)
        }
        let fields = try arguments.document("fields")
        guard
            !isNew || fields?.contains(where: { $0.nameBytes.buffer.last == UInt8(ascii: "$") && $0.name.hasSuffix(".$") }) != true
        else {
            throw DocumentError(.badValue, "a positional projection needs the document that the filter matched; leave out new")
        }
        let projection = try query.projection(fields)
        return WriteStatement(query: query, action: action, image: isNew ? .after : .before, projection: projection)
    }
}
