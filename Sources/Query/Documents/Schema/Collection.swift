// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Synchronization

/// A collection in one state of the schema, with its definitions parsed.
final class Collection: Sendable {
    final class Index: Sendable {
        let schema: IndexSchema
        let definition: IndexDefinition
        /// The table of claims of a unique index other than `_id_`.
        let claims: TableSchema?
        /// Makes the terms of most documents cheaply.
        let plainKey: PlainKey?
        /// Whether other libraries than this node's have made its terms.
        let isOutdated: Bool
        /// The node that is filling its claims after a change of ICU.
        let rebuilder: UUID?
        /// The node whose command has begun to fill its claims, if that is known.
        let builder: UUID?
        /// Whether no build of it has been acknowledged yet, so that the one that added it may still remove it.
        let isPending: Bool
        /// False while existing documents are still being checked against a new unique index.
        let isUniquenessChecked: Bool
        /// The fields that scans have found to be multikey, a bit for each.
        ///
        /// Only a cache: scans verify what plans assume.
        let multikeyFields = Atomic<UInt32>(0)
        /// How many queries of this node have chosen it since `loadTime`.
        let uses = Atomic<Int64>(0)

        init(schema: IndexSchema, definition: IndexDefinition, claims: TableSchema?, isPending: Bool) {
            self.schema = schema
            self.isPending = isPending
            self.definition = definition
            self.claims = claims
            plainKey = PlainKey(definition)
            isOutdated = definition.isOutdated
            rebuilder = claims.flatMap(CollectionTables.rebuilder)
            builder = claims.flatMap { CollectionTables.definition(of: $0)["builder"]?.asString }.flatMap { UUID($0) }
            isUniquenessChecked = claims.map { CollectionTables.definition(of: $0)["complete"] == true } ?? true
        }

        /// Whether `CollationRebuild` has yet to make it usable on this node.
        var awaitsRebuild: Bool { isOutdated || rebuilder != nil }
    }

    let namespace: Namespace
    let table: TableSchema
    /// The database's table of receipts for retried writes.
    let receipts: TableSchema
    /// The database's history, if it is tracked. Every write of a document adds a row to it.
    let history: TableSchema?
    /// As `listCollections` shows them.
    let options: Document
    /// The default of commands and new indexes.
    let collation: Collation?
    /// That or the collation of a unique index, if ICU lacks its locale. No write can be checked then.
    let missingCollation: Collation?
    let validator: DocumentValidator?
    let capped: CappedCollection?
    /// The name of the copy that a rename into another database is making.
    ///
    /// A write cancels that rename.
    let movingTo: String?
    /// False if a write must call `Catalog.makeWritable` first.
    let isWritable: Bool
    /// `_id_` is the first.
    let indexes: [Index]
    /// Those with claims.
    let uniqueIndexes: [Index]
    /// Each with the table's indexes of its vector fields.
    let searchIndexes: [(index: SearchIndex, parts: [IndexSchema])]
    /// When the definitions were parsed, in milliseconds since 1970.
    let loadTime: Int64
    /// That of the schema from which they were parsed.
    let epoch: UInt64
    let timeSeries: TimeSeries?
    let keepsInsertionOrder: Bool
    /// Whether it keeps insertion order, or is capped and has the positions of its documents as their record ids.
    let hasRecordIDs: Bool
    /// What a node adds to the record ids of new documents, so that they follow restored ones.
    let recordIDOffset: Int64

    init(_ table: TableSchema, in schema: Schema, loadTime: Int64 = 0) throws(DocumentError) {
        self.loadTime = loadTime
        epoch = schema.epoch
        let namespace = try Namespace(database: table.keyspace, collection: table.name)
        let definition = CollectionTables.definition(of: table)
        guard !table.isDocumentView else { throw DocumentError.notCollection(namespace) }
        let unreadable = DocumentError.unreadable(namespace)
        guard definition["v"] == CollectionTables.version,
            let receipts = schema.table(table.keyspace, CollectionTables.receiptsName)
        else { throw unreadable }
        try CollectionTables.checkIndexesAreSupported(of: table)
        self.namespace = namespace
        self.table = table
        self.receipts = receipts
        let tracked = table.id == receipts.id ? nil : TrackedKeyspace(table.keyspace, in: schema)
        history = tracked?.history.isStoppingHistory == true ? nil : tracked?.history
        options = definition["options"]?.asDocument ?? Document()
        collation = try Collation.ofCollection(options: options)
        validator = try DocumentValidator(namespace, options: options)
        movingTo = definition["movingTo"]?.asString
        capped = try CappedCollection(table, options: options, in: schema)
        timeSeries = try TimeSeries(options: options)
        keepsInsertionOrder = table.keepsInsertionOrder
        hasRecordIDs = table.hasRecordIDs
        recordIDOffset = table.recordIDOffset
        searchIndexes = try SearchIndex.all(of: table).map { ($0, $0.parts(in: table)) }
        indexes = try table.listedIndexes.map { (index) throws(DocumentError) in
            guard let definition = index.definition.flatMap(IndexDefinition.init(stored:)) else { throw unreadable }
            let claims = schema.table(table.keyspace, CollectionTables.claimsName(of: table, index: index.id))
            return Index(schema: index, definition: definition, claims: claims, isPending: table.isPending(index: index.id))
        }
        uniqueIndexes = indexes.filter { $0.claims != nil }
        missingCollation = ([collation] + uniqueIndexes.map(\.definition.collation)).compactMap { $0 }.first(where: \.isMissing)
        isWritable =
            movingTo == nil && table.load == nil && missingCollation == nil
            && (history == nil ? capped == nil : !CatalogEvents.precede(table, in: schema))
    }

    /// The same collection for a query that may use some internal indexes too.
    init(_ other: Collection, adding extra: [Index]) {
        (namespace, table, receipts, history) = (other.namespace, other.table, other.receipts, other.history)
        (options, collation, missingCollation) = (other.options, other.collation, other.missingCollation)
        (validator, capped, movingTo, isWritable) = (other.validator, other.capped, other.movingTo, other.isWritable)
        (indexes, uniqueIndexes, searchIndexes) = (other.indexes + extra, other.uniqueIndexes, other.searchIndexes)
        (loadTime, epoch, timeSeries) = (other.loadTime, other.epoch, other.timeSeries)
        (keepsInsertionOrder, hasRecordIDs, recordIDOffset) = (other.keepsInsertionOrder, other.hasRecordIDs, other.recordIDOffset)
    }

    /// Whether ids that differ in their bytes can be equal. The measurements of a time series need no unique `_id`.
    var collatesIDs: Bool { collation != nil && timeSeries == nil }

    /// Refuses a write that needs a `missingCollation`.
    func requireCollations() throws(DocumentError) {
        guard let missingCollation else { return }
        let remedy: String =
            missingCollation === collation ? "copy the documents to a new collection" : "drop the unique index that has it"
        throw DocumentError(.operationFailed, "\(namespace) cannot be written: \(missingCollation.absence); \(remedy)")
    }

    /// How many queries have chosen an index, or a hidden one that clients take for it.
    func uses(of index: Index) -> Int64 {
        indexes.filter { $0 === index || index.definition.isID && $0.schema.isCollatedID }.reduce(0) {
            $0 + $1.uses.load(ordering: .relaxed)
        }
    }

    func index(named name: String) -> Index? { indexes.first { $0.definition.name.utf8.elementsEqual(name.utf8) } }
}

extension IndexDefinition {
    /// Whether new duplicates are refused while old ones may remain: the first step of making an index unique.
    var isPreparingUnique: Bool { specification["prepareUnique"] == true }

    var hasClaims: Bool { (isUnique || isPreparingUnique) && !isID }
}
