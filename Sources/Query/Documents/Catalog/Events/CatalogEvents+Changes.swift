// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Lists the events of a schema change in that change, and later writes them to the history.
extension CatalogEvents {
    /// How long the mark of written events is kept, in seconds.
    private static let receiptLifetime: UInt32 = 7 * 86_400

    /// The databases that have any.
    static func unfinished(_ catalog: Catalog) -> [String] {
        let schema = catalog.node.schema
        return catalog.locksWithEvents.tables(in: schema).map(\.keyspace).filter { !pending(in: $0, schema).isEmpty }
    }

    // MARK: Planning

    /// The edits with which a change keeps the histories, and lists its events.
    ///
    /// - Parameter others: more events, by database.
    static func adding(
        to edits: [SchemaEdit],
        events others: [String: [Value]] = [:],
        in schema: Schema,
        _ catalog: Catalog
    ) -> [SchemaEdit] {
        var edits: [SchemaEdit] = edits
        var databases: Set<String> = Set(others.keys)
        for edit in edits {
            if case .dropTable(let database, _) = edit { databases.insert(database) }
            if case .putTable(let table) = edit { databases.insert(table.keyspace) }
            if case .dropKeyspace(let database) = edit { databases.insert(database) }
        }
        for database in databases.sorted() {
            let isDropped: Bool = edits.contains { if case .dropKeyspace(database) = $0 { true } else { false } }
            guard let locks = TrackedKeyspace(database, in: schema)?.locks else {
                let dropsTable = edits.contains { if case .dropTable(database, _) = $0 { true } else { false } }
                if isDropped || dropsTable { edits += History.losingEvents(of: database, in: schema) }
                continue
            }
            if isDropped { edits = emptying(database, in: schema) }
            // A restore drops the CQL tables that it replaces.
            let drops = edits.filter { if case .dropTable = $0 { true } else { false } }
            let marks = drops.compactMap { HistoryAccessMark.key(for: $0, in: database, schema) }
            let definitions: [Value] =
                FormerDefinitions.events(of: edits, in: database, schema)
                + DefinitionEvents.of(edits, in: database, schema) + TableEvents.of(&edits, in: database, schema)
            var (events, tables): ([Value], [Value]) = hideDropped(of: database, in: &edits, schema)
            tables += DroppedCollections.keepingTables(of: database, in: &edits, schema)
            // A stream must fail on a restore before the rename or drop of its swap ends it in order.
            events = (others[database] ?? []) + events + definitions
            if isDropped, schema.keyspaces[database]?.tables.values.allSatisfy(CollectionTables.isHidden) == false {
                events.append(["operationType": "dropDatabase", "ns": ["db": .string(database)]])
            }
            edits += recording(events, tables: tables, marks: marks, in: locks, schema, catalog)
        }
        return edits
    }

    /// The same for a statement of CQL, whose `DROP KEYSPACE` deletes the history.
    static func addingTableEvents(to edits: [SchemaEdit], in schema: Schema, _ catalog: Catalog) -> [SchemaEdit] {
        var edits: [SchemaEdit] = edits
        guard let database = edits.compactMap(\.tableKeyspace).last,
            let locks = TrackedKeyspace(database, in: schema)?.locks
        else { return edits }
        let marks = edits.compactMap { HistoryAccessMark.key(for: $0, in: database, schema) }
        let events = FormerDefinitions.events(of: edits, in: database, schema) + TableEvents.of(&edits, in: database, schema)
        guard !events.isEmpty else { return edits + recording([], tables: [], marks: marks, in: locks, schema, catalog) }
        if schema.table(database, CollectionTables.receiptsName) == nil {
            edits.append(.putTable(CollectionTables.receipts(of: database, id: catalog.newID())))
        }
        let tables = DroppedCollections.keepingTables(of: database, in: &edits, schema)
        return edits + recording(events, tables: tables, marks: marks, in: locks, schema, catalog)
    }

    /// The edit of `$locks` that sets a change's marks and lists it as pending, if it needs either.
    private static func recording(
        _ events: [Value],
        tables: [Value],
        marks: [String],
        in locks: TableSchema,
        _ schema: Schema,
        _ catalog: Catalog
    ) -> [SchemaEdit] {
        let marked = HistoryAccessMark.marking(locks, with: marks, at: catalog.node.clock.now(), in: schema)
        guard !events.isEmpty || !tables.isEmpty else { return marks.isEmpty ? [] : [.putTable(marked)] }
        var fields: [(String, Value)] = [
            ("id", .string(catalog.newID().digits)), ("events", .array(events)), ("tables", .array(tables)),
        ]
        if !marks.isEmpty { fields.append(("marks", .array(marks.map { .string($0) }))) }
        return [listing(pending(in: locks.keyspace, schema) + [CatalogEvents(stored: Document(fields))], in: marked)]
    }

    /// What `dropKeyspace` does, but to the hidden tables that outlast a database.
    static func emptying(_ database: String, in schema: Schema) -> [SchemaEdit] {
        let tables: [TableSchema] = schema.keyspaces[database]?.tables.values.filter { !CollectionTables.isHidden($0) } ?? []
        return revokingGrants(on: database, in: schema)
            + tables.sorted { $0.name < $1.name }.flatMap { Catalog.dropping($0, in: schema) }
    }

    static func revokingGrants(on database: String, in schema: Schema) -> [SchemaEdit] {
        schema.roles.all.compactMap { role in
            var changed: RoleSchema = role
            changed.grants = role.grants.filter { $0.key.keyspace != database }
            return changed == role ? nil : .putRole(changed)
        }
    }

    /// Fences the collections that the edits drop or rename, and returns their events and the hidden names of the dropped ones.
    private static func hideDropped(
        of database: String,
        in edits: inout [SchemaEdit],
        _ schema: Schema
    ) -> (events: [Value], tables: [Value]) {
        func namespace(_ table: TableSchema) -> Value { ["db": .string(database), "coll": .string(table.name)] }
        var (removed, put): ([TableSchema], [(index: Int, table: TableSchema)]) = ([], [])
        for (index, edit) in edits.enumerated() {
            if case .dropTable(database, let name) = edit, let table = schema.table(database, name), table.isVisibleCollection {
                removed.append(table)
            }
            if case .putTable(let table) = edit, table.keyspace == database { put.append((index, table)) }
        }
        var (events, tables, claims): ([Value], [Value], Set<String>) = ([], [], [])
        for table in removed {
            if let (index, renamed) = put.first(where: { $0.table.id == table.id }) {
                edits[index] = .putTable(renamed.changing(nextIndexID: renamed.nextIndexID + 1))
                let target: [(String, Value)] = removed.filter { $0.name == renamed.name }.map { ("dropTarget", $0.uuid) }
                events.append([
                    "operationType": "rename", "collectionUUID": table.uuid, "ns": namespace(table), "to": namespace(renamed),
                    "operationDescription": .document(Document([("to", namespace(renamed))] + target)),
                ])
                continue
            }
            let name: String = DroppedCollections.prefix + table.id.digits
            edits.append(.putTable(table.changing(name: name, nextIndexID: table.nextIndexID + 1)))
            tables.append(.string(name))
            claims.formUnion(CollectionTables.claims(of: table, in: schema).map(\.name))
            // As in MongoDB, the event of a rename stands for the drop of its target too.
            guard !put.contains(where: { $0.table.name == table.name }) else { continue }
            events.append(["operationType": "drop", "collectionUUID": table.uuid, "ns": namespace(table)])
        }
        edits.removeAll { if case .dropTable(database, let name) = $0 { claims.contains(name) } else { false } }
        return (events, tables)
    }

    private static func listing(_ pending: [CatalogEvents], in locks: TableSchema) -> SchemaEdit {
        let others: [(String, Value)] = CollectionTables.definition(of: locks).filter { $0.name != "pending" }.map {
            ($0.name, $0.value)
        }
        let list: [(String, Value)] = pending.isEmpty ? [] : [("pending", .array(pending.map { .document($0.stored) }))]
        let isSilent: Bool = pending.flatMap(\.events).allSatisfy { $0[HistoryRecord.silentMark] != nil }
        let marked: TableSchema = isSilent ? locks : locks.marking(noCatalogEvents: false)
        return .putTable(marked.changing(collection: Document(others + list).array))
    }

    // MARK: Finishing

    /// Writes the pending events of a database, and retires its dropped collections.
    static func finish(in database: String, _ catalog: Catalog) async throws(DocumentError) {
        let (schema, proxy): (Schema, StorageProxy) = (catalog.node.schema, catalog.node.proxy)
        let pending: [CatalogEvents] = pending(in: database, schema)
        guard !pending.isEmpty, let tracked = TrackedKeyspace(database, in: schema),
            let receipts = schema.table(database, CollectionTables.receiptsName)
        else { return }
        var failure: DocumentError?
        var closed: Int64 = 0
        do throws(ProxyError) {
            // This waits for the writes that were accepted before the change. The events then get later times than those.
            if !catalog.node.environment.planted.contains(.dropWithoutDrain) { try await proxy.drain(database) }
            for events in pending {
                _ = try await proxy.currentTime(in: database)
                try await events.write(to: tracked, receipts: receipts, proxy)
            }
            // And the writes that follow get later times than the events.
            closed = try await proxy.currentTime(in: database)
            try await proxy.close(closed, in: database)
        } catch {
            failure = DocumentError(error)
        }
        // On a full disk, the drop must make the room for its event.
        if let failure, failure.code != .outOfDiskSpace { throw failure }
        let written: Set<String> = failure == nil ? Set(pending.map(\.id)) : []
        let isDiskFull = catalog.node.tasks.admissions.contains(where: \.isDiskFull)
        let keepsRows = TrackedKeyspace(database, in: schema) != nil
        let end: Int64? = failure == nil && !isDiskFull && keepsRows ? catalog.node.clock.now() : nil
        try await catalog.commit { [closed] schema in
            let dropped: [TableSchema] = pending.flatMap(\.tables).compactMap { schema.table(database, $0) }
            let drops: [SchemaEdit] = DroppedCollections.retiring(dropped, at: end, in: schema)
            let listed: [CatalogEvents] = Self.pending(in: database, schema)
            let left: [CatalogEvents] = listed.filter { !written.contains($0.id) }
            guard left.count < listed.count, let locks = TrackedKeyspace(database, in: schema)?.locks else { return drops }
            let marks = listed.filter { written.contains($0.id) }.flatMap(\.marks)
            return drops + [listing(left, in: HistoryAccessMark.marking(locks, with: marks, at: closed, in: schema))]
        }
        if let failure { throw failure }
    }

    /// One compare-and-set, which a close waits for, and whose receipt lets only one attempt write.
    private func write(to tracked: TrackedKeyspace, receipts: TableSchema, _ proxy: StorageProxy) async throws(ProxyError) {
        let id: [UInt8] = Array(id.utf8)
        let partition: [UInt8] = DocumentRow.key(id)
        var writer: ByteWriter = ByteWriter(capacity: 128)
        partition.withView { writer.append($0.prefix($0.count - 1)) }
        id.withView { Key.appendComponent($0, type: .blob, descending: false, to: &writer) }
        writer.append(Key.endRow)
        let (key, history): ([UInt8], TableSchema) = (writer.array, tracked.history)
        // The first row only makes the update a tracked one.
        let update = CompareAndSet<Bool>([RowKey(tracked.locks, key), RowKey(receipts, key)], isDeletion: true) { rows, timestamp in
            guard (try? DocumentRow(rows[1]))?.document == nil else { return .keep(false) }
            var mutation: RowMutation = RowMutation(timestamp: timestamp)
            for (index, event) in events.enumerated() {
                let group: (id: [UInt8], index: Int) = (id, index)
                mutation.record(
                    .other,
                    before: nil,
                    after: nil,
                    details: event,
                    group: group,
                    wallTime: proxy.recordedWallTime,
                    besides: partition,
                    of: history,
                    in: history
                )
            }
            mutation.put(Document(), at: key, in: receipts, lifetime: Self.receiptLifetime)
            return .write(mutation.bytes, true)
        }
        var failures: Int = 0
        while case .failure(let error) = await proxy.compareAndSet([update], options: UpdateOptions())[0] {
            failures += 1
            guard error.isWorthRepeating(failures: failures) else { throw error }
        }
    }
}

extension TableSchema {
    private static let noCatalogEventsKey: String = "noCatalogEvents"

    /// Of `$locks`: whether it is known that no collection or table with `cdc` has come or gone since the history began.
    var hasNoCatalogEvents: Bool { options.extensions[Self.noCatalogEventsKey] != nil }

    func marking(noCatalogEvents: Bool) -> TableSchema {
        var options = options
        options.extensions[Self.noCatalogEventsKey] = noCatalogEvents ? "" : nil
        return changing(options: options)
    }
}

extension SchemaEdit {
    /// The keyspace of the table or type that it puts or drops.
    fileprivate var tableKeyspace: String? {
        switch self {
        case .putTable(let table): table.keyspace
        case .putType(let type): type.keyspace
        case .dropTable(let keyspace, _), .dropType(let keyspace, _): keyspace
        default: nil
        }
    }
}
