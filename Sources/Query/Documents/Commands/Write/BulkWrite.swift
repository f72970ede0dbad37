// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model

/// `bulkWrite`: inserts, updates and deletes in any collections, with a cursor over their results.
struct BulkWrite {
    static let command = Command(
        "bulkWrite",
        needs: .bulkWrite,
        fields: WriteCommands.options.union(["ops", "nsInfo", "cursor", "errorsOnly", "let"]),
        isAdminOnly: true,
        isWrite: true
    ) { (invocation) throws(DocumentError) in
        try await invocation.operation.run { () throws(DocumentError) in try BulkWrite(invocation) }.run()
    }

    private static let updateFields = StatementParser.updateOptions.union(["update", "filter", "updateMods", "constants"])
    private static let deleteFields: Set<String> = ["delete", "filter", "multi", "hint", "collation"]

    private enum Kind: String {
        case insert, update, delete
    }

    /// Consecutive operations of one kind on one collection, which run as a batch.
    private struct Group {
        let kind: Kind
        /// The position in `nsInfo`.
        let target: Int
        /// The position of the first in `ops`.
        let start: Int
        var documents: [Document] = []
        var statements: [StatementParser.Parsed] = []
    }

    private let invocation: Invocation
    private let parser: StatementParser
    private let isOrdered: Bool
    private var targets: [(namespace: Namespace, id: Value?)] = []

    private init(_ invocation: Invocation) throws(DocumentError) {
        self.invocation = invocation
        parser = try StatementParser(invocation)
        isOrdered = try invocation.arguments.bool("ordered") != false || invocation.step != nil
        for document in try invocation.arguments.require("nsInfo", invocation.documents("nsInfo")) {
            try charge(64)
            let entry = Arguments(document, of: "bulkWrite.nsInfo")
            try entry.allow(only: ["ns", "collectionUUID"])
            let namespace = try Namespace(entry.require("ns", entry.string("ns")))
            try namespace.checkCreatable()
            targets.append((namespace, entry.value("collectionUUID")))
        }
    }

    private func groups(of operations: ArraySlice<Document>) throws(DocumentError) -> [Group] {
        var groups: [Group] = []
        for position in operations.indices { try add(operations[position], at: position, to: &groups) }
        return groups
    }

    private func add(_ document: Document, at position: Int, to groups: inout [Group]) throws(DocumentError) {
        let entry = Arguments(document, of: "bulkWrite.ops")
        let name = document.first?.name ?? ""
        guard let kind = Kind(rawValue: name) else {
            throw DocumentError(.unknownField, "bulkWrite.ops.\(position) must begin with insert, update or delete")
        }
        let target = try entry.require(name, entry.count(name))
        guard target < targets.count else {
            throw DocumentError(
                .badValue,
                "bulkWrite.ops.\(position) names nsInfo.\(target), but nsInfo has \(targets.count) entries"
            )
        }
        if groups.last?.kind != kind || groups.last?.target != target {
            groups.append(Group(kind: kind, target: target, start: position))
        }
        let last = groups.count - 1
        switch kind {
        case .insert:
            try entry.allow(only: ["insert", "document"])
            groups[last].documents.append(try entry.require("document", entry.document("document")))
        case .update:
            try entry.allow(only: Self.updateFields)
            let parsed = try parser.updateStatement(
                entry,
                names: .init(filter: "filter", update: "updateMods", constants: "constants")
            )
            groups[last].statements.append(parsed)
        case .delete:
            try entry.allow(only: Self.deleteFields)
            let parsed = try parser.deleteStatement(entry, filterName: "filter", isMulti: entry.bool("multi") ?? false)
            groups[last].statements.append(parsed)
        }
    }

    private func run() async throws(DocumentError) -> Document {
        let errorsOnly = try invocation.arguments.bool("errorsOnly") ?? false
        let cursorOptions = Arguments(try invocation.arguments.document("cursor") ?? Document(), of: "bulkWrite.cursor")
        try cursorOptions.allow(only: ["batchSize"])
        let batchSize = try cursorOptions.count("batchSize") ?? .max
        var totals = Totals()
        var results: [Document] = []
        try await invocation.run(WriteCommands.batch("ops", invocation), parse: groups) { (groups) throws(DocumentError) in
            for group in groups {
                for (offset, outcome) in try await run(group).enumerated() {
                    totals.add(outcome, group.kind)
                    if outcome.isFailure || !errorsOnly {
                        results.append(Self.result(outcome, group.kind, at: group.start + offset))
                    }
                }
                if isOrdered, totals.errors > 0 { return false }
            }
            return true
        }
        let cursor = Cursor(ArrayStream(results), namespace: "admin.$cmd.bulkWrite", limit: results.count, invocation)
        var reply = DocumentBuilder()
        reply.append(contentsOf: try await invocation.service.cursors.open(cursor, batchSize: batchSize))
        reply.append(contentsOf: totals.fields)
        return reply.finish()
    }

    private func run(_ group: Group) async throws(DocumentError) -> [StatementRunner.Outcome] {
        let (namespace, id) = targets[group.target]
        if let id, try invocation.service.catalog.collection(namespace).map({ .binary(subtype: 4, $0.table.id.bytes) }) != id {
            let error = DocumentError(361, "the collection \(namespace) does not have the UUID \(ExtendedJSON.excerpt(id))")
            invocation.operation.transaction?.failure = error
            return Array(repeating: .failure(error), count: isOrdered ? 1 : group.documents.count + group.statements.count)
        }
        let runner = StatementRunner(
            namespace: namespace,
            operation: invocation.operation,
            isOrdered: isOrdered,
            firstPosition: group.start
        )
        guard group.kind == .insert else { return try await runner.run(group.statements) }
        return try await runner.insert(group.documents, keepsEmptyTimestamps: parser.keepsEmptyTimestamps)
    }

    private static func result(_ outcome: StatementRunner.Outcome, _ kind: Kind, at position: Int) -> Document {
        var entry = DocumentBuilder()
        entry.append("ok", outcome.isFailure ? 0.0 : 1.0)
        entry.append("idx", .integer(position))
        if case .failure(let error) = outcome { entry.append(contentsOf: error.fields) }
        let result = (try? outcome.get()) ?? WriteResult()
        entry.append("n", .integer(result.count))
        if kind == .update { entry.append("nModified", .integer(result.modified)) }
        if let id = result.upsertedID { entry.append("upserted", ["_id": id]) }
        return entry.finish()
    }

    private struct Totals {
        var errors = 0
        var inserted = 0
        var matched = 0
        var modified = 0
        var upserted = 0
        var deleted = 0

        mutating func add(_ outcome: StatementRunner.Outcome, _ kind: Kind) {
            guard case .success(let result) = outcome else { return errors += 1 }
            modified += result.modified
            switch kind {
            case .insert: inserted += result.count
            case .update where result.upsertedID != nil: upserted += 1
            case .update: matched += result.count
            case .delete: deleted += result.count
            }
        }

        var fields: Document {
            [
                "nErrors": .integer(errors), "nInserted": .integer(inserted), "nMatched": .integer(matched),
                "nModified": .integer(modified), "nUpserted": .integer(upserted), "nDeleted": .integer(deleted),
            ]
        }
    }
}
