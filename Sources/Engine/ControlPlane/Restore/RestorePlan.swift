// SPDX-License-Identifier: Apache-2.0

package import Model
package import Node
internal import Storage

/// The schema edits that a restore needs, and every conflict that forbids it.
///
/// Planning changes nothing.
///
/// Missing keyspaces, types, tables, indexes and views are created. Existing ones keep their options.
package struct RestorePlan {
    package private(set) var edits: [SchemaEdit] = []
    /// The schema after the edits.
    package private(set) var schema: Schema
    /// One for each saved table that holds rows.
    package private(set) var translations: [RowTranslation] = []
    /// Each says what to do.
    package private(set) var conflicts: [String] = []
    package private(set) var warnings: [String] = []
    private let newID: () -> UUID
    private let reusesIDs: Bool

    /// - Parameter reusesIDs: whether a new table gets the saved one's id, if that is free.
    package init(into schema: Schema, reusesIDs: Bool = true, newID: @escaping () -> UUID) {
        self.schema = schema
        self.reusesIDs = reusesIDs
        self.newID = newID
    }

    /// Creates a saved keyspace without its contents, unless it exists.
    package mutating func create(_ saved: KeyspaceSchema, cluster: ReplicationFit) {
        guard !schema.hasKeyspace(saved.name) else { return }
        if let twin = schema.visibleKeyspaces.keys.sorted().first(where: { $0.lowercased() == saved.name.lowercased() }),
            saved.tables.values.contains(where: { $0.collection != nil })
        {
            return conflicts.append(
                "the database \(saved.name) differs from the existing \(twin) only in case; choose another name with --as"
            )
        }
        var replication = cluster.adapted(saved.replication.withoutMarks)
        if saved.replication.isAutomatic, let automatic = cluster.automatic {
            replication = automatic.options(replacing: saved.replication.withoutMarks)
        } else if replication != saved.replication.withoutMarks {
            warnings.append(
                "\(saved.name) gets the replication \(ReplicationFit.text(replication)), because this cluster cannot serve the saved "
                    + ReplicationFit.text(saved.replication)
            )
        }
        if saved.replication.colocation != nil {
            // The saved token was chosen for another ring or another load.
            replication = replication.with(colocation: .requested)
        }
        apply(.putKeyspace(name: saved.name, replication: replication, durableWrites: saved.durableWrites))
        for edit in schema.keyspaces[saved.name]?.recordingReplicationChoice ?? [] { apply(edit) }
    }

    /// Adds a keyspace of a backup.
    package mutating func add(_ saved: KeyspaceSchema, cluster: ReplicationFit) {
        create(saved, cluster: cluster)
        guard schema.hasKeyspace(saved.name) else { return }
        if let warning = cluster.warning(about: schema.keyspaces[saved.name]?.replication ?? [:]) {
            warnings.append("\(saved.name) \(warning)")
        }
        add(types: saved.types.values.sorted { $0.name < $1.name })
        if !saved.labels.isEmpty, schema.keyspaces[saved.name]?.labels.isEmpty == true {
            apply(.putLabels(keyspace: saved.name, saved.labels))
        }
        let tables: [TableSchema] = saved.tables.values.sorted { $0.name < $1.name }
        for table in tables where table.view == nil {
            // A table that is older than the others may have another type of the same name.
            add(types: table.userTypes)
            guard let translation = add(table, named: table.name, isSnapshot: false) else { continue }
            warnings += translation.dropWarnings
            for view in saved.views(of: table) { add(view: view, translation) }
        }
    }

    /// Adds the table of a snapshot, whose keyspace must exist.
    package mutating func add(snapshot table: TableSchema) {
        guard schema.hasKeyspace(table.keyspace) else {
            return conflicts.append("the keyspace \(table.keyspace) does not exist; create it first")
        }
        add(types: table.userTypes)
        _ = add(table, named: Self.presentName(of: table, in: schema), isSnapshot: true)
    }

    /// A collection may have been renamed since. A hidden name means that it was dropped, and is kept for the history.
    package static func presentName(of table: TableSchema, in schema: Schema) -> String {
        let renamed: String? = table.collection == nil ? nil : schema.table(id: table.id)?.name
        return renamed.flatMap { $0.hasPrefix("$") ? nil : $0 } ?? table.name
    }

    /// Gives each target and its views the masks of the saved rows that it lacks, since it may be a table that an application created.
    ///
    /// The saved table itself stays as it is: its mask was removed on purpose, and its readers see these rows already.
    package mutating func addMasks() {
        for translation in translations where translation.source.storageID != translation.target.storageID {
            guard let table = schema.table(id: translation.target.id) else { continue }
            let wanted = translation.source.masks
            var masks = table.masks
            for (old, new) in translation.columnIDs where masks.byColumn[new] == nil { masks.byColumn[new] = wanted.byColumn[old] }
            if masks == table.masks { continue }
            if masks.secret.isEmpty { masks.secret = wanted.secret }
            let masked = table.changing(masks: masks)
            apply(.putTable(masked))
            for view in schema.keyspaces[table.keyspace]?.views(of: table) ?? [] { apply(.putTable(view.following(masked))) }
        }
    }

    /// Whether the SSTables of `translation.source` can become the target's unchanged.
    package func canLink(_ translation: RowTranslation) -> Bool {
        translation.source.id == translation.target.id && translation.target.agrees(with: translation.source)
            && !schema.hasViews(of: translation.target) && translation.columnIDs.allSatisfy { $0.key == $0.value }
    }

    package mutating func apply(_ edit: SchemaEdit) {
        edits.append(edit)
        schema.apply(edit, version: schema.version)
    }

    /// The edits, unless there are conflicts.
    package func checkedEdits() throws(RestoreError) -> [SchemaEdit] {
        guard conflicts.isEmpty else { throw .conflicts(conflicts) }
        return edits
    }

    private mutating func add(types: [UserType]) {
        for type in types {
            let known: [String: UserType] = schema.keyspaces[type.keyspace]?.types ?? [:]
            guard let existing = known[type.name] else {
                apply(.putType(known.values.reduce(type) { $0.replacing($1) }))
                continue
            }
            // Fields are stored by position. They can be renamed, but not moved.
            let isReordered: Bool = type.fields.enumerated().contains { index, field in
                existing.fields.firstIndex { $0.name == field.name }.map { $0 != index } ?? false
            }
            let fields = type.fields.map { "\($0.name) \($0.type)" }.joined(separator: ", ")
            let warning = "the type \(type.keyspace).\(type.name) keeps its present fields, not the saved ones (\(fields))"
            if isReordered || !existing.agrees(with: type) {
                conflicts.append(
                    "the type \(type.keyspace).\(type.name) lacks the saved fields (\(fields)); drop it with its tables, or alter it"
                )
            } else if existing != type {
                warnings.append(warning)
            }
        }
    }

    private mutating func add(_ saved: TableSchema, named name: String, isSnapshot: Bool) -> RowTranslation? {
        do throws(RestoreError) {
            var table: TableSchema
            var isLater: Bool = false
            if let existing = schema.table(saved.keyspace, name) {
                // A table that an older snapshot has created may have got a saved column again, under another id.
                let isRenumbered = (saved.statics + saved.regulars).contains { column in
                    existing.column(column.name)?.id ?? column.id != column.id
                        && !existing.droppedColumns.contains { $0.name == column.name }
                }
                isLater = isSnapshot && existing.id == saved.id && existing.agrees(with: saved) && !isRenumbered
                let translation: RowTranslation = try RowTranslation(from: saved, to: existing, byID: isLater)
                // Ids that the snapshot's files use must not be given to later columns and indexes.
                let columnID = max(existing.nextColumnID, saved.nextColumnID)
                let indexID = max(existing.nextIndexID, saved.nextIndexID)
                table = isLater ? existing.changing(nextColumnID: columnID, nextIndexID: indexID) : try addingIndexes(translation)
                let isLoaded = table.options.extensions[LoadedFiles.mark] != nil
                if isLoaded { table = Self.endingLoad(of: table, mayBeWithinUnit: true) }
                if isLoaded || table.nextColumnID != existing.nextColumnID || table.nextIndexID != existing.nextIndexID {
                    apply(.putTable(table))
                }
            } else {
                for index in saved.indexes { try requireFreeName(of: index, in: saved) }
                table = Self.unlocking(Self.endingLoad(of: copy(of: saved), mayBeWithinUnit: false))
                apply(.putTable(table))
            }
            let translation: RowTranslation = try RowTranslation(from: saved, to: table, byID: isLater)
            translations.append(translation)
            return translation
        } catch {
            conflicts.append(error.description)
            return nil
        }
    }

    /// The `import --append` that a backup has seen at work holds no lock on the restored table, and no backup records that.
    private static func unlocking(_ table: TableSchema) -> TableSchema {
        var options = table.options
        options.extensions["tholos.import.append"] = nil
        options.extensions[CopyMark.copyKey] = nil
        options.isRecordedForBackups = false
        return options == table.options ? table : table.changing(options: options)
    }

    /// A bulk load counts on being its collection's only writer, and would overwrite restored documents.
    private static func endingLoad(of table: TableSchema, mayBeWithinUnit: Bool) -> TableSchema {
        var options = table.options
        guard options.extensions.removeValue(forKey: LoadedFiles.mark) != nil else { return table }
        if mayBeWithinUnit { options.extensions[LoadedFiles.brokenMark] = "true" }
        return table.changing(options: options)
    }

    /// The target with the saved indexes that it lacks.
    private func addingIndexes(_ translation: RowTranslation) throws(RestoreError) -> TableSchema {
        let saved: TableSchema = translation.source
        var table: TableSchema = translation.target
        guard saved.collection == table.collection else {
            throw RestoreError("the collection \(table.qualifiedName) has other options than the saved one; drop it")
        }
        // A collection gets its implied indexes by itself, in the form that suits its documents.
        let indexes = translation.savedIndexes.filter { !$0.isImplied }
        let hasOtherIndexes: Bool = table.indexes.contains { own in !own.isImplied && !indexes.contains { $0.isDefined(as: own) }
        }
        for index in indexes {
            guard let column = translation.columnIDs[index.column] else { continue }
            let similar = table.indexes.filter { $0.column == column && $0.part == index.part }
            if similar.contains(where: { $0.isDefined(as: index) }) { continue }
            // The names and keys of a collection's indexes are opaque here, and must not clash.
            if table.collection != nil, hasOtherIndexes {
                throw RestoreError("the collection \(table.qualifiedName) has other indexes than the saved one; drop them")
            }
            try requireFreeName(of: index, in: table)
            let added: IndexSchema = IndexSchema(
                id: table.nextIndexID,
                name: index.definition == nil ? index.name : "$\(table.nextIndexID)",
                column: column,
                part: index.part,
                implementation: index.implementation,
                options: index.options,
                definition: index.definition
            )
            table = table.changing(indexes: table.indexes + [added], nextIndexID: added.id + 1)
        }
        return table
    }

    /// The name of a CQL index is unique in its keyspace.
    private func requireFreeName(of index: IndexSchema, in table: TableSchema) throws(RestoreError) {
        guard index.definition == nil, let tables = schema.keyspaces[table.keyspace]?.tables.values else { return }
        guard let other = tables.first(where: { $0.index(index.name) != nil && !$0.name.hasPrefix("$") }) else { return }
        throw RestoreError(
            "the saved index \(index.name) of \(table.qualifiedName) has the name of an index of \(other.qualifiedName); drop that"
        )
    }

    /// A view's columns and conditions use the column ids of its base table.
    private mutating func add(view saved: TableSchema, _ base: RowTranslation) {
        guard let definition = saved.view else { return }
        let conditions: [ViewCondition] = definition.conditions.compactMap { condition in
            base.columnIDs[condition.column].map { ViewCondition(column: $0, test: condition.test, values: condition.values) }
        }
        let columns = saved.columns.compactMap { column in base.columnIDs[column.id].map { column.changing(id: $0) } }
        let query = ViewDefinition(base: base.target.id, hasAllColumns: definition.hasAllColumns, conditions: conditions)
        let view = copy(of: saved.changing(columns: columns, view: query)).following(base.target)
        guard let existing = schema.table(saved.keyspace, saved.name) else { return apply(.putTable(view)) }
        if existing.view?.base != base.target.id || existing.columns != view.columns
            || Set(existing.view?.conditions ?? []) != Set(conditions)
        {
            conflicts.append("\(existing.qualifiedName) differs from the saved materialized view; drop it")
        }
    }

    /// A new table with a saved definition.
    ///
    /// Its storage id is new, so that no commit log brings older writes back.
    private func copy(of saved: TableSchema) -> TableSchema {
        saved.changing(id: reusesIDs && schema.table(id: saved.id) == nil ? saved.id : newID(), storageID: newID())
            .replacing(saved.userTypes.compactMap { schema.keyspaces[saved.keyspace]?.types[$0.name] })
    }
}
