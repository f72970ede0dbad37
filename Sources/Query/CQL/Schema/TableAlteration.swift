// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// `ALTER TABLE`: a table and a change in, the changed table out.
struct TableAlteration {
    private let table: TableSchema
    /// Microseconds since 1970.
    private let now: Int64
    /// Those that new columns may have.
    private let types: UserTypes
    private let hasViews: Bool

    init(_ table: TableSchema, now: Int64, types: UserTypes = .none, hasViews: Bool = false) {
        self.hasViews = hasViews
        self.table = table
        self.now = now
        self.types = types
    }

    /// The changed table; nil when the change leaves it as it is.
    func apply(_ change: AlterTableStatement.Change) throws(CQLError) -> TableSchema? {
        switch change {
        case .addColumns(let columns, let ifNotExists):
            return try add(columns, ifNotExists)?.constraining(columns.filter { table.column($0.name.name) == nil })
        case .constrain(let name, let definitions, let ifExists):
            guard let column = table.column(name.name) else {
                if ifExists { return nil }
                throw .invalid("Column '\(name.name)' doesn't exist on table '\(table.name)'")
            }
            let changed: TableSchema = try table.constraining(column, by: definitions)
            return changed.options == table.options ? nil : changed
        case .dropColumns(let names, let ifExists, let timestamp):
            return try drop(names, ifExists, at: try time(timestamp))
        case .renameColumns(let renamings, let ifExists): return try rename(renamings, ifExists)
        case .alterType: throw .invalid("Altering column types is no longer supported")
        case .mask: return nil  // `MaskPlanner` applies it.
        case .dropCompactStorage:
            guard table.isCompact else {
                throw .invalid("Cannot DROP COMPACT STORAGE on table without COMPACT STORAGE")
            }
            return table.changing(isCompact: false)
        case .setProperties(let list):
            let properties = try PropertyList(list)
            let options = try TableOptions(properties, previous: table.options)
            if try properties.string("id") != nil { throw .configuration("Cannot alter table id.") }
            if table.isCounter, options.defaultTimeToLive > 0 { throw .invalid(TableDefinition.countersDontExpire) }
            if table.isCounter { try options.refuseTracking(on: "a table with counters") }
            // A skipped index id makes replicas refuse the compare-and-sets that were planned for the old options.
            let isFenced: Bool = (options.cdc, options.isTransactional) != (table.options.cdc, table.options.isTransactional)
            return options == table.options ? nil : table.changing(options: options, nextIndexID: table.nextIndexID + (isFenced ? 1 : 0))
        }
    }

    private func add(
        _ definitions: [ColumnDefinition],
        _ ifNotExists: Bool
    ) throws(CQLError) -> TableSchema? {
        var columns = table.columns
        var names = Set(columns.map(\.name))
        var nextID = table.nextColumnID
        var dropped = table.droppedColumns
        for definition in definitions {
            let name = definition.name.name
            let type = try definition.resolvedType(types)
            guard names.insert(name).inserted else {
                if ifNotExists { continue }
                throw .invalid("Column with name '\(name)' already exists")
            }
            if table.isCompact { throw .invalid("Cannot add new column to a COMPACT STORAGE table") }
            if definition.isStatic, table.clustering.isEmpty {
                throw .invalid(TableDefinition.staticNeedsClustering)
            }
            if table.isCounter, type != .counter {
                throw .configuration(
                    "\(text): Cannot have a non counter column (\"\(name)\") in a counter table"
                )
            }
            if !table.isCounter, type == .counter {
                throw .configuration(
                    "\(text): Cannot have a counter column (\"\(name)\") in a non counter table"
                )
            }
            let kind: ColumnKind = definition.isStatic ? .static : .regular
            var id = nextID
            if type != .counter, let index = dropped.lastIndex(where: { $0.name == name }) {
                // Cells that are younger than the drop come back, unless views were built without them.
                let old = dropped[index]
                let hasSameCells: Bool = old.type == type.withoutUserTypes && old.type.isMultiCell == type.isMultiCell
                if old.droppedTime > now, old.droppedTime / 2 < now {
                    // A drop under a fast clock would hide the new column's writes. Still later times come from no clock.
                    dropped[index] = DroppedColumn(name: name, type: old.type, kind: old.kind, droppedTime: now, id: id)
                } else if !hasViews, hasSameCells, old.kind == kind {
                    id = old.id ?? id
                }
                dropped[index].id = id
            }
            columns.append(ColumnSchema(id: id, name: name, type: type, kind: kind))
            // Also for an id that comes back: recovery tells the later of two schemas by this number.
            nextID += 1
        }
        if nextID == table.nextColumnID { return nil }
        try TableDefinition.checkColumnCount(columns.count, text)
        guard nextID <= TableSchema.columnIDMax else {
            throw .invalid("Table '\(text)' would have had more than \(TableSchema.columnIDMax) columns; create a new table")
        }
        return table.changing(columns: columns, nextColumnID: nextID, droppedColumns: dropped)
    }

    /// When columns are dropped: now, or when the statement says that they were.
    private func time(_ timestamp: Literal?) throws(CQLError) -> Int64 {
        guard let timestamp else { return now }
        if let time = Int64(timestamp.text) { return time }
        throw .invalid("\(timestamp.position) the timestamp \(timestamp.text) doesn't fit in 64 bits")
    }

    private func drop(
        _ names: [Identifier],
        _ ifExists: Bool,
        at time: Int64
    ) throws(CQLError) -> TableSchema? {
        var gone: Set<String> = []
        var options: TableOptions = table.options
        var dropped: [DroppedColumn] = []
        // One that is named twice is dropped once.
        for name in names.map(\.name) where !gone.contains(name) {
            guard let column = table.column(name) else {
                if ifExists { continue }
                throw .invalid("Column \(name) was not found in table '\(text)'")
            }
            if column.isInKey { throw .invalid("Cannot drop PRIMARY KEY column \(name)") }
            // A dropped column is kept with a tuple for its type, and no tuple has a cell a field.
            if column.type.isUserDefined, column.type.isMultiCell {
                throw .invalid("Cannot drop non-frozen column \(name) of user type \(column.type)")
            }
            try requireNoIndex(on: column, "Cannot drop")
            gone.insert(name)
            // The id can come back with a new column of this name.
            options.constraints[column.id] = nil
            options.labels.remove(.column(column.id))
            let type = column.type.withoutUserTypes
            // What an earlier drop has hidden may be compacted away on some replicas, so it stays hidden on all.
            let latest = max(time, table.droppedColumns.last { $0.id == column.id }?.droppedTime ?? .min)
            let id = type == .counter ? nil : column.id
            dropped.append(DroppedColumn(name: name, type: type, kind: column.kind, droppedTime: latest, id: id))
        }
        if gone.isEmpty { return nil }
        let columns = table.columns.filter { !gone.contains($0.name) }
        dropped = table.droppedColumns.filter { !gone.contains($0.name) } + dropped
        // Its rows are there by their values, and it gets no other column.
        if table.isCompact, !columns.contains(where: { $0.kind == .regular }) {
            throw .invalid("Cannot drop the last column of COMPACT STORAGE table '\(text)' that isn't in its key")
        }
        return table.changing(columns: columns, options: options, droppedColumns: dropped)
    }

    private func rename(
        _ renamings: [AlterTableStatement.Renaming],
        _ ifExists: Bool
    ) throws(CQLError) -> TableSchema? {
        try SchemaPlanner.checkNames(renamings.count, in: "RENAME")
        var columns = table.columns
        for renaming in renamings {
            let (old, new) = (renaming.from.name, renaming.to.name)
            guard let index = columns.firstIndex(where: { $0.name == old }) else {
                if ifExists { continue }
                throw .invalid("Column \(old) was not found in table \(text)")
            }
            let column = columns[index]
            guard column.isInKey else { throw .invalid("Cannot rename non PRIMARY KEY column \(old)") }
            try requireNoIndex(on: column, "Can't rename")
            guard !columns.contains(where: { $0.name == new }) else {
                throw .invalid(
                    "Cannot rename column \(old) to \(new) in table '\(text)'; another column with"
                        + " that name already exists"
                )
            }
            columns[index] = ColumnSchema(
                id: column.id,
                name: new,
                type: column.type,
                kind: column.kind,
                position: column.position,
                isDescending: column.isDescending
            )
        }
        return columns == table.columns ? nil : table.changing(columns: columns)
    }

    private func requireNoIndex(on column: ColumnSchema, _ refusal: String) throws(CQLError) {
        let dependent = table.declaredIndexes.filter { $0.column == column.id }.map(\.name).joined(separator: ", ")
        guard !dependent.isEmpty else { return }
        throw .invalid("\(refusal) column \(column.name) because it has dependent secondary indexes (\(dependent))")
    }

    private var text: String { SchemaText.qualifiedName(table) }
}
