// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
package import Model
internal import Node
internal import Storage

/// The tables behind collections (docs/internals/formats/documents.md).
///
/// All keep a BSON document in the column `doc`.
///
/// The names of hidden tables begin with `$`, which neither language allows.
package enum CollectionTables {
    static let version: Value = 1
    /// Of the definition of a view, which a node that knows only version 1 must not take for a collection.
    static let viewVersion: Value = 2
    static let receiptsName: String = TableSchema.receiptsName
    static let documentColumn: UInt32 = 2
    static let originColumn: UInt32 = 3
    static let positionColumn: UInt32 = 4

    /// For `NodeOptions`: computes the terms of collections' indexes.
    ///
    /// An index with the sort keys of another ICU gets none, so that its postings never mix two versions.
    package static let extractors: TermExtractorFactory = { definition in
        if definition == HistoryExtractor.definition { return HistoryExtractor() }
        if definition == HistoryTableExtractor.definition { return HistoryTableExtractor() }
        if definition == PositionExtractor.definition { return PositionExtractor() }
        if definition == IndexSchema.recordIndexDefinition { return RecordExtractor() }
        if let words = SearchExtractor(definition) { return words }
        if let vectors = VectorExtractor(definition) { return vectors }
        if let filter = SearchFilter(stored: definition) { return SearchFilterExtractor(filter, Extractor(filter.definition)) }
        guard let index = IndexDefinition(stored: definition), !index.isOutdated else { return nil }
        return index.isWordIndex ? TextExtractor(definition: index) : Extractor(index)
    }

    private final class Survey: CellSurvey {
        private var fields: FieldSurvey

        init(_ keys: [CoveredKey?]) { fields = FieldSurvey(keys) }

        var traits: [UInt64] { fields.traits }

        func add(_ cell: ByteView) { fields.add(RecordKey.split(cell).document) }
    }

    private final class Extractor: CoveringExtractor, IDExtractor {
        lazy var coveredKey: CoveredKey? = CoveredKey(definition)
        let definition: IndexDefinition
        let plainKey: PlainKey?
        /// Whether a document's key in the index is its partition key.
        let isID: Bool
        private var term: ByteWriter = ByteWriter(capacity: 0)

        init(_ definition: IndexDefinition) {
            self.definition = definition
            plainKey = PlainKey(definition)
            isID = definition.isID && definition.collation == nil
        }

        func isWholeKey(_ prefix: ByteView) -> Bool { plainKey?.isWhole(prefix) ?? false }

        func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
            if isID { terms.bytes.append(partitionKey) }
            if isID || plainKey?.append(of: RecordKey.split(cell).document, to: &terms.bytes) == true {
                if definition.hasRecordKeys { InsertionOrder.appendKey(of: cell, to: &terms.bytes) }
                return terms.append(partitionKey)
            }
            let left: Int? = Work.limit(to: terms.credit) {
                terms.multikeyFields = forEachKey(of: cell) { key in
                    // This is for its posting, which has the partition key twice.
                    guard Work.charge(32 + (key.count + 2 * partitionKey.count) / 4) else { return }
                    terms.bytes.append(key)
                    terms.append(partitionKey)
                }
                return Work.credit ?? 0
            }
            if let left { terms.credit = left } else { terms.abandon() }
        }

        func forEachKey(of cell: ByteView, _ body: (ByteView) -> Void) -> UInt32 {
            let document = Document(borrowing: RecordKey.split(cell).document)
            guard definition.hasRecordKeys else { return definition.extractTerms(from: document, body) }
            return definition.extractTerms(from: document) { key in
                term.removeAll(keepingAtMost: 4096)
                term.append(key)
                InsertionOrder.appendKey(of: cell, to: &term)
                body(term.view)
            }
        }

        func makeSurvey(for indexes: [any CoveringExtractor]) -> any CellSurvey {
            Survey(indexes.map { ($0 as? Extractor)?.coveredKey })
        }

        func rebuild(fields: UInt32, from term: ByteView, traits: UInt64, into cell: inout ByteWriter) -> Bool {
            coveredKey?.rebuild(fields: fields, from: term, traits: traits, into: &cell) ?? false
        }
    }

    /// The hidden tables that the collections of a schema need and it lacks: a recovery finds none that had no SSTable.
    package static func missingTables(in schema: Schema, newID: () -> UUID) -> [TableSchema] {
        let collections = schema.tables.filter { $0.collection != nil && !isHidden($0) }
        var needed = Set(collections.map(\.keyspace)).sorted().map { receipts(of: $0, id: newID()) }
        for table in collections {
            if table.isCapped { needed.append(CappedCollection.headTable(of: table, id: newID())) }
            for index in table.indexes {
                guard let definition = index.definition.flatMap(IndexDefinition.init(stored:)) else { continue }
                if definition.hasClaims { needed.append(claims(of: table, index: index.id, id: newID())) }
            }
        }
        // A tracked database has both of these.
        for table in schema.tables where table.collection != nil {
            if table.name == TrackedKeyspace.historyName { needed.append(locks(of: table.keyspace, id: newID())) }
            if table.name == TrackedKeyspace.locksName { needed.append(history(of: table.keyspace, id: newID())) }
        }
        for keyspace in Set(schema.tables.filter(\.options.isTracked).map(\.keyspace)).sorted() {
            let shared: [TableSchema] = [
                locks(of: keyspace, id: newID()), history(of: keyspace, id: newID()), receipts(of: keyspace, id: newID()),
            ]
            needed += shared.filter { table in !needed.contains { $0.keyspace == keyspace && $0.name == table.name } }
        }
        return needed.filter { schema.table($0.keyspace, $0.name) == nil }
    }

    package static func isHidden(_ table: TableSchema) -> Bool { table.name.utf8.first == UInt8(ascii: "$") }

    /// Refuses a name that `create` would refuse.
    package static func checkName(of table: TableSchema) throws(DocumentError) {
        try Namespace(database: table.keyspace, collection: table.name).checkCreatable()
    }

    /// The claims of a collection's unique indexes, and the head of a capped one; none for any other table.
    package static func claims(of table: TableSchema, in schema: Schema) -> [TableSchema] {
        table.indexes.compactMap { schema.table(table.keyspace, claimsName(of: table, index: $0.id)) }
    }

    /// The receipts, locks and history that a collection shares with the others of its database; none for any other table.
    package static func shared(by table: TableSchema, in schema: Schema) -> [TableSchema] {
        guard table.collection != nil, !table.isDocumentView, !isHidden(table) else { return [] }
        return [receiptsName, TrackedKeyspace.locksName, TrackedKeyspace.historyName].compactMap {
            schema.table(table.keyspace, $0)
        }
    }

    static func definition(of table: TableSchema) -> Document {
        table.collection?.withView { try? Document(validating: $0) } ?? Document()
    }

    static func options(of table: TableSchema) -> Document { definition(of: table)["options"]?.asDocument ?? Document() }

    static func definition(viewOptions: Document) -> [UInt8] {
        (["v": viewVersion, "options": .document(viewOptions)] as Document).array
    }

    static func definition(options: Document) -> [UInt8] { (["v": version, "options": .document(options)] as Document).array }

    static func claimsDefinition(isComplete: Bool) -> [UInt8] { (["v": version, "complete": .bool(isComplete)] as Document).array }

    /// For incomplete claims that a node has begun to fill.
    static func claimsDefinition(builder: UUID) -> [UInt8] {
        (["v": version, "complete": false, "builder": .string(builder.description)] as Document).array
    }

    /// The node that is filling a table of claims after a change of ICU.
    static func rebuilder(of claims: TableSchema) -> UUID? { definition(of: claims)["rebuilder"]?.asString.flatMap { UUID($0) } }

    /// A saved table for a restore that writes its rows, and so builds its indexes with this node's ICU.
    package static func renewingCollations(of table: TableSchema) -> TableSchema {
        table.changing(
            indexes: table.indexes.map { saved in
                guard let definition = saved.definition.flatMap(IndexDefinition.init(stored:)), definition.isOutdated else {
                    return saved
                }
                return index(definition.renewed, id: saved.id)
            }
        )
    }

    static func claimsName(of collection: TableSchema, index: UInt32) -> String { "$claims.\(collection.id.digits).\(index)" }

    static func collection(_ namespace: Namespace, id: UUID, options: Document) -> TableSchema {
        guard options["viewOn"] == nil else {
            return table(namespace.database, namespace.collection, id: id, definition(viewOptions: options))
        }
        let origin = ColumnSchema(id: originColumn, name: "origin", type: .blob, kind: .regular)
        let plain = table(namespace.database, namespace.collection, id: id, definition(options: options), extra: [origin])
            .changing(indexes: [index(IndexDefinition.id, id: 1)], nextIndexID: 2)
        return options["capped"] == true ? CappedCollection.addingPositions(to: plain) : plain
    }

    static func receipts(of database: String, id: UUID) -> TableSchema {
        let statement = ColumnSchema(id: 3, name: "statement", type: .blob, kind: .clustering)
        // Receipts expire by themselves and are never deleted, so nothing can come back when they are purged.
        return table(database, receiptsName, id: id, definition(options: Document()), extra: [statement], grace: 3600)
            .with(recordsReplicationChoice: true)
    }

    static func locks(of database: String, id: UUID) -> TableSchema {
        let locked: ColumnSchema = ColumnSchema(id: 3, name: "locked", type: .blob, kind: .clustering)
        return table(database, TrackedKeyspace.locksName, id: id, definition(options: Document()), extra: [locked])
    }

    /// - Parameter horizon: nil while earlier writes may still be applied without a history row.
    static func history(of database: String, id: UUID, horizon: Int64? = nil) -> TableSchema {
        let write: ColumnSchema = ColumnSchema(id: 3, name: "write", type: .blob, kind: .clustering)
        let order: IndexSchema = IndexSchema(
            id: History.indexID,
            name: "$\(History.indexID)",
            column: documentColumn,
            part: .whole,
            definition: HistoryExtractor.definition
        )
        return table(database, TrackedKeyspace.historyName, id: id, historyDefinition(horizon: horizon), extra: [write])
            .changing(indexes: [order], nextIndexID: History.indexID + 1)
    }

    /// A history that gets records of version 2 from now on.
    static func keepingDeltas(_ history: TableSchema) -> TableSchema {
        let id = History.tableIndexID
        let byTable = IndexSchema(
            id: id,
            name: "$\(id)",
            column: documentColumn,
            part: .whole,
            definition: HistoryTableExtractor.definition
        )
        return history.changing(indexes: history.indexes + [byTable], nextIndexID: id + 1)
    }

    static func historyDefinition(horizon: Int64?) -> [UInt8] {
        (horizon.map { ["v": version, "horizon": .int64($0)] as Document } ?? ["v": version]).array
    }

    static func claims(of collection: TableSchema, index: UInt32, id: UUID, isComplete: Bool = false) -> TableSchema {
        table(collection.keyspace, claimsName(of: collection, index: index), id: id, claimsDefinition(isComplete: isComplete))
    }

    /// CQL's index names are unique in a keyspace, so MongoDB's name is in the definition only.
    static func index(_ definition: IndexDefinition, id: UInt32, options: [String: String] = [:]) -> IndexSchema {
        var options = definition.hasRecordKeys ? options.merging(InsertionOrder.indexOptions) { $1 } : options
        if definition.isWordIndex { options[IndexSchema.wordsOption] = "1" }
        if definition.isCollatedID { options[IndexSchema.collatedIDOption] = "true" }
        if definition.isOrdinaryID { options[IndexSchema.ordinaryIDOption] = "true" }
        return IndexSchema(
            id: id,
            name: "$\(id)",
            column: documentColumn,
            part: .whole,
            options: options,
            definition: definition.stored
        )
    }

    private static func table(
        _ database: String,
        _ name: String,
        id: UUID,
        _ definition: [UInt8],
        extra: [ColumnSchema] = [],
        grace: Int32? = nil
    ) -> TableSchema {
        var options = TableOptions()
        options.allowAutoSnapshot = false
        options.compression["chunk_length_in_kb"] = "4"
        if let grace { options.gcGraceSeconds = grace }
        let columns = [
            ColumnSchema(id: 1, name: "id", type: .blob, kind: .partitionKey),
            ColumnSchema(id: documentColumn, name: "doc", type: .blob, kind: .regular),
        ]
        return TableSchema(
            id: id,
            keyspace: database,
            name: name,
            columns: columns + extra,
            nextColumnID: 4,
            options: options,
            collection: definition
        )
    }
}

extension TableSchema {
    /// Whether it is a collection that clients can write to: no view, and no hidden table.
    var isVisibleCollection: Bool { collection != nil && !isDocumentView && !CollectionTables.isHidden(self) }

    /// Whether its writes are tracked once its keyspace is.
    var needsHistory: Bool { isVisibleCollection || options.isTracked && !isDroppedCollection }
}
