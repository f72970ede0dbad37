// SPDX-License-Identifier: Apache-2.0

internal import BSON
public import TholosClient

/// What an update or a replacement has done.
public struct TholosUpdateResult: Sendable, Equatable {
    /// How many documents matched the filter.
    public let matched: Int
    /// How many of them have changed.
    public let modified: Int
    /// The `_id` of the document that an upsert has inserted.
    public let upsertedID: TholosBSON?
}

extension TholosCollection {
    /// Inserts a document and returns its `_id`. Without one, it gets the `id` of an `Identifiable` value, or a new `TholosObjectID`.
    @discardableResult
    public func insert(_ element: Element) async throws(TholosError) -> TholosBSON { try await insert(contentsOf: [element])[0] }

    /// Inserts documents in their order, and returns their `_id`s. After a failure, those before it stay.
    @discardableResult
    public func insert(contentsOf elements: some Sequence<Element>) async throws(TholosError) -> [TholosBSON] {
        let isKeyedByID = self.isKeyedByID
        let documents = try elements.map { (element) throws(TholosError) in
            try checked { () throws(TholosError) in
                let fields = try Value(encoding: element).document(for: "\(Element.self)")
                let document = fields.identified(by: (isKeyedByID ? fields.plainID : nil) ?? .objectID(TholosObjectID().id))
                try DocumentSession.check(document)
                return document
            }
        }
        var rest = documents[...]
        while !rest.isEmpty {
            var size = 0
            let count = rest.prefix(1000).prefix { document in
                size += document.size
                return size <= 4 << 20
            }.count
            let batch = Array(rest.prefix(Swift.max(count, 1)))
            rest = rest.dropFirst(batch.count)
            let scope = OwnWrites.Scope.partitions(batch.map { CacheKey(id: $0["_id"] ?? .null).partition }, of: table)
            do throws(TholosError) {
                _ = try await run(
                    .init(body: ["insert": .string(name)], database: database, documents: batch, scope: scope, retry: .numbered)
                )
            } catch {
                guard isKeyedByID, error.reason == .duplicateKey else { throw error }
                let advice = "The id of \(Element.self) is its _id; if ids may repeat, use the collection's generatingKeys()"
                throw TholosError(error.kind, "\(error). \(advice)", reason: error.reason)
            }
        }
        return documents.map { TholosBSON($0["_id"] ?? .null) }
    }

    private var isKeyedByID: Bool { !generatesKeys && Element.self is any Identifiable.Type && Self.hasPlainID }

    /// Changes the first document that matches a filter. `update` has operators such as `$set`, or is a pipeline.
    @discardableResult
    public func updateOne(
        _ filter: TholosBSON,
        _ update: TholosBSON,
        upsert: Bool = false
    ) async throws(TholosError) -> TholosUpdateResult {
        try await self.update(filter, operators(update), upsert: upsert, isMany: false)
    }

    /// Changes all documents that match a filter. It is not retried once it was sent, and a failure may leave some changed.
    @discardableResult
    public func updateMany(
        _ filter: TholosBSON,
        _ update: TholosBSON,
        upsert: Bool = false
    ) async throws(TholosError) -> TholosUpdateResult {
        try await self.update(filter, operators(update), upsert: upsert, isMany: true)
    }

    /// Replaces the first document that matches a filter.
    ///
    /// A document whose key is its `id` moves to a new `id` in a transaction, unless the filter names `_id`.
    @discardableResult
    public func replaceOne(
        _ filter: TholosBSON,
        with element: Element,
        upsert: Bool = false
    ) async throws(TholosError) -> TholosUpdateResult {
        let document = try checked { () throws(TholosError) in
            let document = try Value(encoding: element).document(for: "\(Element.self)")
            guard let name = document.first?.name, name.utf8.first == UInt8(ascii: "$") else { return document }
            throw TholosError(.invalidArgument, "a replacement cannot begin with the field \(name); use updateOne for operators")
        }
        guard filter["_id"] == nil, isKeyedByID, let id = document.plainID else {
            return try await update(filter, .document(document), upsert: upsert, isMany: false)
        }
        if filter["id"] != TholosBSON(id), let key = try await derivedKey(matching: filter), key != id {
            guard try activeTransaction() != nil else {
                do {
                    return try await session.transaction { try await self.in($0).replaceOne(filter, with: element, upsert: upsert) }
                } catch {
                    throw error as? TholosError ?? .cancelled
                }
            }
            try await deleteOne(["_id": ["$eq": TholosBSON(key)]])
            try await insert(element)
            return TholosUpdateResult(matched: 1, modified: 1, upsertedID: nil)
        }
        // A stored document may have a generated `_id`, which cannot change. So only a new one gets the key.
        let result = try await update(filter, .document(document), upsert: false, isMany: false)
        if result.matched > 0 || !upsert { return result }
        return try await update(filter, .document(document.identified(by: id)), upsert: true, isMany: false)
    }

    /// The `_id` of the first document that matches a filter, if it equals that document's `id`.
    private func derivedKey(matching filter: TholosBSON) async throws(TholosError) -> Value? {
        let query = Value.document(try checked(filter, as: "filter"))
        let body: Document = ["find": .string(name), "filter": query, "projection": ["id": 1], "limit": 1]
        let found = try await cursor(.init(body: body, database: database)).take()
        return found?["_id"] == found?["id"] ? found?["_id"] : nil
    }

    /// Changes the first document that matches a filter, and returns it as the update left it; nil if none matches.
    public func findOneAndUpdate(
        _ filter: TholosBSON,
        _ update: TholosBSON,
        sort: TholosBSON = [:],
        upsert: Bool = false
    ) async throws(TholosError) -> Element? {
        let query = Value.document(try checked(filter, as: "filter"))
        let body: Document = [
            "findAndModify": .string(name), "query": query, "sort": .document(try checked(sort, as: "sort")),
            "update": try operators(update), "new": true, "upsert": .bool(upsert),
        ]
        return try await write(body, matching: query, isMany: false)["value"]?.decode(Element?.self) ?? nil
    }

    /// Deletes the first document that matches a filter, and returns whether there was one.
    @discardableResult
    public func deleteOne(_ filter: TholosBSON) async throws(TholosError) -> Bool { try await delete(filter, isMany: false) > 0 }

    /// Deletes all documents that match a filter, and returns their number. It is not retried once it was sent.
    @discardableResult
    public func deleteMany(_ filter: TholosBSON) async throws(TholosError) -> Int { try await delete(filter, isMany: true) }

    /// The server would take a document without operators for a replacement, and delete all other fields.
    private func operators(_ update: TholosBSON) throws(TholosError) -> Value {
        try checked { () throws(TholosError) in
            let value = try update.get()
            if value.type == .array || value.asDocument?.first?.name.hasPrefix("$") == true { return value }
            throw TholosError(.invalidArgument, "update: expected operators such as $set, got \(ExtendedJSON.excerpt(value))")
        }
    }

    private func update(
        _ filter: TholosBSON,
        _ change: Value,
        upsert: Bool,
        isMany: Bool
    ) async throws(TholosError) -> TholosUpdateResult {
        let query = Value.document(try checked(filter, as: "filter"))
        let statement: Value = ["q": query, "u": change, "upsert": .bool(upsert), "multi": .bool(isMany)]
        let reply = try await write(["update": .string(name), "updates": [statement]], matching: query, isMany: isMany)
        let upserted = reply["upserted"]?.asArray?.first?.asDocument?["_id"]
        return TholosUpdateResult(
            matched: upserted == nil ? Int(reply["n"]?.asExactInt64 ?? 0) : 0,
            modified: Int(reply["nModified"]?.asExactInt64 ?? 0),
            upsertedID: upserted.map { TholosBSON($0) }
        )
    }

    private func delete(_ filter: TholosBSON, isMany: Bool) async throws(TholosError) -> Int {
        let query = Value.document(try checked(filter, as: "filter"))
        let statement: Value = ["q": query, "limit": isMany ? 0 : 1]
        let reply = try await write(["delete": .string(name), "deletes": [statement]], matching: query, isMany: isMany)
        return Int(reply["n"]?.asExactInt64 ?? 0)
    }

    private func write(_ body: Document, matching filter: Value, isMany: Bool) async throws(TholosError) -> Document {
        var scope = OwnWrites.Scope.table(table)
        if let id = filter.asDocument?["_id"], id.isPlainOperand { scope = .partitions([CacheKey(id: id).partition], of: table) }
        return try await run(.init(body: body, database: database, scope: scope, retry: isMany ? .ifUnsent : .numbered))
    }
}

extension Document {
    /// The field `id`, if its value can be a key.
    fileprivate var plainID: Value? { self["id"].flatMap { [.null, .array].contains($0.type) ? nil : $0 } }

    /// With this `_id`, unless it has one.
    fileprivate func identified(by id: Value) -> Document {
        guard self["_id"] == nil else { return self }
        var builder = DocumentBuilder(capacity: size + 32)
        builder.append("_id", id)
        builder.append(contentsOf: self)
        return builder.finish()
    }
}
