// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model

/// The `index` field of `collMod`: hides an index or changes its TTL.
///
/// Neither changes its terms.
struct IndexChange: Sendable {
    private let selector: IndexSelector
    private let isHidden: Bool?
    private let expireAfterSeconds: Int?

    init(_ document: Document) throws(DocumentError) {
        let arguments = Arguments(document, of: "collMod.index")
        let conversions = ["unique", "prepareUnique", "forceNonUnique"]
        try arguments.allow(only: Set(["name", "keyPattern", "hidden", "expireAfterSeconds"] + conversions))
        switch (try arguments.string("name"), try arguments.document("keyPattern")) {
        case (let name?, nil): selector = .name(name)
        case (nil, let key?): selector = .keyPattern(key)
        default: throw DocumentError(.invalidOptions, "collMod.index needs either name or keyPattern")
        }
        for name in conversions where try arguments.flag(name) != nil {
            throw DocumentError(.notImplemented, "collMod.index.\(name) is not supported; create a new index and drop the old one")
        }
        isHidden = try arguments.flag("hidden")
        expireAfterSeconds = try arguments.integer("expireAfterSeconds").map { min($0, Int(Int32.max)) }
        guard isHidden != nil || expireAfterSeconds != nil else {
            throw DocumentError(.invalidOptions, "collMod.index needs hidden or expireAfterSeconds")
        }
        if let seconds = expireAfterSeconds, seconds < 0 {
            throw DocumentError(.invalidOptions, "expireAfterSeconds must be 0 or more, got \(seconds)")
        }
    }

    /// The collection's table with the changed index, and the fields for the reply.
    func apply(to collection: Collection) throws(DocumentError) -> (table: TableSchema, reply: Document) {
        let index = try selector.find(in: collection)
        let old = index.definition
        var new = old
        var reply = DocumentBuilder()
        if let seconds = expireAfterSeconds {
            guard !old.isID, !old.isCompound else {
                throw DocumentError(.invalidOptions, "only an index on one field other than _id can have expireAfterSeconds")
            }
            if let before = old.expireAfterSeconds { reply.append("expireAfterSeconds_old", .int64(Int64(before))) }
            reply.append("expireAfterSeconds_new", .int64(Int64(seconds)))
            new = try new.changing("expireAfterSeconds", to: .integer(seconds))
        }
        guard isHidden == nil || !old.isID else { throw DocumentError(.badValue, "the index _id_ cannot be hidden") }
        if let isHidden, isHidden != old.isHidden {
            reply.append("hidden_old", .bool(old.isHidden))
            reply.append("hidden_new", .bool(isHidden))
            new = try new.changing("hidden", to: .bool(isHidden))
        }
        let changed = CollectionTables.index(new, id: index.schema.id)
        let table = collection.table
        return (table.changing(indexes: table.indexes.map { $0.id == changed.id ? changed : $0 }), reply.finish())
    }
}
