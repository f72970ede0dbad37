// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
package import Model
internal import Node

/// Notes in a database's history that a restore has written rows of one table, which have no records.
///
/// Snapshots and streams of that table fail on it. Those of other tables go on.
package struct RestoreEvent: Sendable {
    static let type: String = "restore"
    /// Set if the table is new, so that no consumer has a copy of it.
    private static let newField: String = "newCollection"
    /// Set if the restore has created the table, perhaps in the place of another one.
    static let createdField: String = "created"

    package enum Kind: Sendable {
        case created, replaced, merged
    }

    package let table: TableSchema
    package let kind: Kind

    /// Nil for a table whose writes are in no history.
    package init?(_ table: TableSchema, _ kind: Kind) {
        guard table.isVisibleCollection || table.options.recordsChanges else { return nil }
        self.table = table
        self.kind = kind
    }

    package var keyspace: String { table.keyspace }

    var fields: Value {
        let fields: Document = [
            "operationType": .string(Self.type), "collectionUUID": table.uuid,
            "ns": ["db": .string(table.keyspace), "coll": .string(table.name)],
            Self.createdField: .bool(kind != .merged), Self.newField: .bool(kind == .created),
        ]
        let isShown: Bool = table.collection != nil || table.options.cdc
        return isShown ? .document(fields) : TableEvents.silenced(.document(fields))
    }

    /// Throws if a stream that reaches this record would otherwise skip writes. `collection` is the stream's, if it has one.
    static func check(_ record: HistoryRecord, for collection: String?) throws(DocumentError) {
        guard record.kind == .other, let event = record.details, event["operationType"] == .string(type),
            collection != nil || event[newField] != true
        else { return }
        throw ChangeLog.lost("\(ExtendedJSON.text(event["ns"] ?? .null)) was restored, and restored rows have no events")
    }
}

extension CollectionTables {
    /// The names of a collection's indexes that have an option, such as `unique`.
    package static func indexes(of table: TableSchema, with option: String) -> [String] {
        table.indexes.compactMap { $0.definition.flatMap(IndexDefinition.init(stored:)) }
            .filter { !$0.isID && $0.specification[option] != nil }.map(\.shownName)
    }

    /// What messages call an index that a client has given a collection, such as "search index default"; nil for any other.
    package static func title(of index: IndexSchema) -> String? {
        if let name = SearchIndex.stored(index.definition)?["name"]?.asString { return "search index \(name)" }
        guard let definition = index.definition.flatMap(IndexDefinition.init(stored:)), !definition.isID else { return nil }
        return "index \(definition.shownName)"
    }

    /// The names of the indexes that cannot hold every small document, as a compound one cannot hold parallel arrays.
    package static func refusingIndexes(of table: TableSchema) -> [String] {
        table.indexes.compactMap { $0.definition.flatMap(IndexDefinition.init(stored:)) }.filter { $0.mayRefuse(size: 0) }.map(
            \.name
        )
    }

    /// The edits that drop a table with the hidden tables of its indexes.
    package static func dropping(_ table: TableSchema, in schema: Schema) -> [SchemaEdit] { Catalog.dropping(table, in: schema) }
}
