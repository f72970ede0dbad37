// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A table: its columns and options. Immutable; a change makes a new one.
package final class TableSchema: Sendable {
    /// Names the table for good: a table that is dropped and made again under its name has another id.
    package let id: UUID
    /// Names the table's data in the commit log, the manifest and the file names. TRUNCATE gives the
    /// table a new one, so that what was written before can't come back from the log.
    package let storageID: UUID
    package let keyspace: String
    package let name: String
    /// All columns: partition key, clustering columns, then statics and regulars by name.
    package let columns: [ColumnSchema]
    /// The id that the next added column gets.
    package let nextColumnID: UInt32
    package let options: TableOptions
    package let droppedColumns: [DroppedColumn]
    /// The secondary indexes, in the order of their ids.
    package let indexes: [IndexSchema]
    /// The id that the next index gets.
    package let nextIndexID: UInt32
    /// What makes it a materialized view; nil for other tables. Its columns have the ids of the base table's.
    package let view: ViewDefinition?
    /// Whether it was made `WITH COMPACT STORAGE`. It is stored as all others are, and only behaves as such a table.
    package let isCompact: Bool
    /// The document layer's definition of a collection or of one of its hidden tables; nil for tables of CQL. Opaque here.
    package let collection: [UInt8]?
    /// Names the table's folder, with `storageID`. Safe in a path, and kept when the table is renamed.
    package let folderName: String
    /// A view has those of its base table.
    package let masks: ColumnMasks

    /// The partition key's columns, in order.
    package let partitionKey: [ColumnSchema]
    /// The clustering columns, in order.
    package let clustering: [ColumnSchema]
    /// The static columns, by name.
    package let statics: [ColumnSchema]
    /// The regular columns, by name.
    package let regulars: [ColumnSchema]
    private let indexByName: [String: Int]
    private let indexByID: [UInt32: Int]
    /// The binary form, when somebody has asked for it.
    let encoding = AtomicLazyReference<TableEncoding>()
    /// Whether its columns, but those of the key, are counters.
    package let isCounter: Bool
    /// When its deletions may be purged.
    package let purging: PurgeRule
    /// By column id, whether cells of the column count. Those of dropped columns don't, though files have them until they are
    /// compacted. Each read of a replica wants it.
    package let holdsColumn: [Bool]
    package let dropTimes: DropTimes
    /// The ids of the key columns whose written values rows may hold in cells (`OriginalKey`).
    package let decimalKeyColumns: [UInt32]
    /// Whether readers must apply `dropTimes` or `decimalKeyColumns`.
    package let needsFullDecoding: Bool
    /// Every write asks, and so must not count a reference to the options.
    package let hasConstraints: Bool

    /// A table of `columns` in any order; positions of key columns must be complete.
    package init(
        id: UUID,
        storageID: UUID? = nil,
        keyspace: String,
        name: String,
        columns: [ColumnSchema],
        nextColumnID: UInt32,
        options: TableOptions = TableOptions(),
        droppedColumns: [DroppedColumn] = [],
        indexes: [IndexSchema] = [],
        nextIndexID: UInt32 = 1,
        view: ViewDefinition? = nil,
        isCompact: Bool = false,
        collection: [UInt8]? = nil,
        folderName: String? = nil,
        masks: ColumnMasks = ColumnMasks()
    ) {
        let keyOrder = { (a: ColumnSchema, b: ColumnSchema) in a.position < b.position }
        let nameOrder = { (a: ColumnSchema, b: ColumnSchema) in
            a.name.utf8.lexicographicallyPrecedes(b.name.utf8)
        }
        self.id = id
        self.storageID = storageID ?? id
        self.keyspace = keyspace
        self.name = name
        self.nextColumnID = nextColumnID
        self.options = options
        hasConstraints = !options.constraints.isEmpty
        self.droppedColumns = droppedColumns
        self.indexes = indexes
        self.nextIndexID = nextIndexID
        self.view = view
        self.isCompact = isCompact
        self.collection = collection
        self.folderName = FolderName.safe(folderName ?? name)
        self.masks = masks.restricted(to: columns)
        isCounter = columns.contains { $0.type == .counter }
        self.partitionKey = columns.filter { $0.kind == .partitionKey }.sorted(by: keyOrder)
        self.clustering = columns.filter { $0.kind == .clustering }.sorted(by: keyOrder)
        self.statics = columns.filter { $0.kind == .static }.sorted(by: nameOrder)
        self.regulars = columns.filter { $0.kind == .regular }.sorted(by: nameOrder)
        self.columns = partitionKey + clustering + statics + regulars
        purging = PurgeRule(options)
        // A view has no cells of dropped columns, and some of columns that it doesn't show.
        var holds = [Bool](repeating: view != nil, count: Int(nextColumnID))
        for column in columns where Int(column.id) < holds.count { holds[Int(column.id)] = true }
        holdsColumn = holds
        dropTimes = DropTimes(droppedColumns, holdsColumn: holds)
        // A view's partition key may have clustering columns of its base table.
        decimalKeyColumns = (view == nil ? clustering : partitionKey + clustering).filter(\.type.hasDecimal).map(\.id)
        needsFullDecoding = dropTimes.affectsReads || !decimalKeyColumns.isEmpty
        self.indexByID = Dictionary(self.columns.enumerated().map { ($1.id, $0) }, uniquingKeysWith: { first, _ in first })
        self.indexByName = Dictionary(
            self.columns.enumerated().map { ($1.name, $0) },
            uniquingKeysWith: { first, _ in first }
        )
    }

    /// The column of a name; nil if there is none.
    package func column(_ name: String) -> ColumnSchema? {
        indexByName[name].map { columns[$0] }
    }

    /// The column of an id; nil if there is none.
    package func column(id: UInt32) -> ColumnSchema? { indexByID[id].map { columns[$0] } }

    /// The index of a name; nil if there is none.
    package func index(_ name: String) -> IndexSchema? { indexes.first { $0.name == name } }

    /// Whether a row that was inserted is there without any value, too. In a table of COMPACT STORAGE rows are there by
    /// their values alone, unless it has no columns for them.
    package var keepsEmptyRows: Bool { !isCompact || regulars.isEmpty }

    /// The same table with some parts changed.
    ///
    /// To rename a table, drop its old name and put the renamed one in one change: its ids stay, and so do its rows.
    package func changing(
        id: UUID? = nil,
        keyspace: String? = nil,
        name: String? = nil,
        storageID: UUID? = nil,
        columns: [ColumnSchema]? = nil,
        nextColumnID: UInt32? = nil,
        options: TableOptions? = nil,
        droppedColumns: [DroppedColumn]? = nil,
        indexes: [IndexSchema]? = nil,
        nextIndexID: UInt32? = nil,
        isCompact: Bool? = nil,
        collection: [UInt8]? = nil,
        masks: ColumnMasks? = nil,
        view: ViewDefinition? = nil,
        folderName: String? = nil
    ) -> TableSchema {
        TableSchema(
            id: id ?? self.id,
            storageID: storageID ?? self.storageID,
            keyspace: keyspace ?? self.keyspace,
            name: name ?? self.name,
            columns: columns ?? self.columns,
            nextColumnID: nextColumnID ?? self.nextColumnID,
            options: options ?? self.options,
            droppedColumns: droppedColumns ?? self.droppedColumns,
            indexes: indexes ?? self.indexes,
            nextIndexID: nextIndexID ?? self.nextIndexID,
            view: view ?? self.view,
            isCompact: isCompact ?? self.isCompact,
            collection: collection ?? self.collection,
            folderName: folderName ?? self.folderName,
            masks: masks ?? self.masks
        )
    }
}
