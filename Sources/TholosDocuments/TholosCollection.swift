// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import MongoProtocol
public import TholosClient

extension TholosSession {
    /// A collection whose documents are values of `type`, or `TholosBSON` for any. Its first write creates it.
    public func collection<Element>(
        _ name: String,
        in database: String,
        of type: Element.Type = Element.self
    ) -> TholosCollection<Element> {
        TholosCollection(session: self, database: database, name: name)
    }

    /// Runs any MongoDB command, such as `create` with a validator, and returns its reply. It is never sent twice.
    @discardableResult
    public func run(_ command: TholosBSON, in database: String) async throws(TholosError) -> TholosBSON {
        let body = try command.get().document(for: "command")
        let reply = try await documentSession.run(.init(body: body, database: database, scope: .everything, retry: .ifUnsent))
        return TholosBSON(.document(reply.document))
    }
}

/// The documents of a collection, as `Codable` values.
///
/// A property has the field of exactly its name, and `_id` is the key. A property that is nil has no field. Filters, updates and
/// pipelines are MongoDB's. Reads and the writes of single documents are retried on other nodes, and no write is applied twice.
public struct TholosCollection<Element: Codable & Sendable>: Sendable {
    let session: TholosSession
    /// The name of its database.
    public let database: String
    /// Its name.
    public let name: String
    private(set) var transaction: TholosTransaction?

    var table: OwnWrites.Table { OwnWrites.Table(keyspace: database, name: name) }

    /// The same collection, with its reads and writes as part of a transaction.
    public func `in`(_ transaction: TholosTransaction) -> TholosCollection {
        var copy = self
        copy.transaction = transaction
        return copy
    }

    /// The documents that match a filter.
    ///
    /// - Parameters:
    ///   - filter: all documents by default.
    ///   - sort: fields with 1 for ascending and -1 for descending.
    ///   - projection: the fields to return or to leave out.
    ///   - skip: how many documents to leave out at the start.
    ///   - limit: the most documents to return, at least 1.
    /// - Returns: a sequence that runs the query when it is iterated.
    public func find(
        _ filter: TholosBSON = [:],
        sort: TholosBSON? = nil,
        projection: TholosBSON? = nil,
        skip: Int = 0,
        limit: Int? = nil
    ) -> TholosCursor<Element> {
        TholosCursor { () async throws(TholosError) in
            // The server would take 0 for no limit.
            if let limit, limit < 1 { throw TholosError(.invalidArgument, "limit: expected 1 or more, got \(limit)") }
            var fields: [(String, Value)] = [("find", .string(name)), ("filter", try filter.document(for: "filter"))]
            if let sort { fields.append(("sort", try sort.document(for: "sort"))) }
            if let projection { fields.append(("projection", try projection.document(for: "projection"))) }
            if skip != 0 { fields.append(("skip", .integer(skip))) }
            if let limit { fields.append(("limit", .integer(limit))) }
            return try await cursor(.init(body: Document(fields), database: database))
        }
    }

    /// The first document that matches a filter; nil if none does.
    public func findOne(_ filter: TholosBSON = [:], sort: TholosBSON? = nil) async throws(TholosError) -> Element? {
        try await find(filter, sort: sort, limit: 1).all().first
    }

    /// The document with this `_id`; nil if there is none.
    public func findOne(id: some Encodable) async throws(TholosError) -> Element? {
        try await document(id: Value(encoding: id))?.decode(Element.self)
    }

    func document(id: Value) async throws(TholosError) -> Value? {
        let filter: Value = ["_id": id.isPlainOperand ? id : ["$eq": id]]
        let reply = try await run(.init(body: ["find": .string(name), "filter": filter, "limit": 1], database: database))
        return DocumentCursor(reply).batch.first.map(Value.document)
    }

    /// The exact number of the documents that match a filter.
    public func count(_ filter: TholosBSON = [:]) async throws(TholosError) -> Int {
        try await aggregate([["$match": filter], ["$count": "n"]], as: [String: Int].self).all().first?["n"] ?? 0
    }

    /// The results of a pipeline, as values of `type`. It runs when they are iterated, also if it ends with `$out` or `$merge`.
    public func aggregate<Output>(_ pipeline: [TholosBSON], as type: Output.Type = Output.self) -> TholosCursor<Output> {
        TholosCursor { () async throws(TholosError) in
            let body: Document = ["aggregate": .string(name), "pipeline": try Value(encoding: pipeline), "cursor": [:]]
            let writes = pipeline.last.map { $0["$out"] != nil || $0["$merge"] != nil } ?? false
            return try await cursor(
                .init(body: body, database: database, scope: writes ? .everything : nil, retry: writes ? .ifUnsent : .always)
            )
        }
    }

    /// Creates an index unless it exists, and returns its name when it is built.
    ///
    /// `options` are further fields of MongoDB's index specification, such as `unique`, `expireAfterSeconds` and `name`.
    @discardableResult
    public func createIndex(_ keys: TholosBSON, options: TholosBSON = [:]) async throws(TholosError) -> String {
        let pattern = try keys.get().document(for: "keys")
        let given = try options.get().document(for: "options")
        let usualName = pattern.map { "\($0.name)_\($0.value.asString ?? ExtendedJSON.text($0.value))" }.joined(separator: "_")
        var index = DocumentBuilder()
        index.append("key", .document(pattern))
        index.append(contentsOf: given)
        if given["name"] == nil { index.append("name", .string(usualName)) }
        _ = try await run(
            .init(body: ["createIndexes": .string(name), "indexes": [.document(index.finish())]], database: database)
        )
        return given["name"]?.asString ?? usualName
    }

    /// Deletes the index of this name.
    public func dropIndex(_ index: String) async throws(TholosError) {
        _ = try await run(
            .init(body: ["dropIndexes": .string(name), "index": .string(index)], database: database, retry: .ifUnsent)
        )
    }

    /// Deletes the collection with its documents and indexes, if it exists.
    public func drop() async throws(TholosError) {
        _ = try await run(.init(body: ["drop": .string(name)], database: database, scope: .table(table), retry: .ifUnsent))
    }

    func run(_ command: DocumentSession.Command) async throws(TholosError) -> Document {
        if let transaction { return try await transaction.run(command).document }
        return try await session.documentSession.run(command).document
    }

    func cursor(_ command: DocumentSession.Command) async throws(TholosError) -> ServerCursor {
        try await ServerCursor(command, in: session.documentSession, transaction: transaction)
    }

    /// `feature` is for the error.
    func requireNoTransaction(for feature: String) throws(TholosError) {
        if transaction != nil { throw TholosError(.invalidArgument, "\(feature) cannot be part of a transaction") }
    }
}

extension Value {
    /// Whether a filter compares a field with it for equality, and takes nothing in it for an operator or a pattern.
    var isPlainOperand: Bool { ![.document, .array, .regex].contains(type) }
}
