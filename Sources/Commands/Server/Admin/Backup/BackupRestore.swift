// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import BSON
import Bytes
import CQL
internal import ControlPlane
internal import Documents
import Model
internal import Node
import Storage

/// The steps of `tholos admin restore`: `begin`, `load` for each block, and `finish`.
///
/// From `begin` to `finish`, each table has the backup's id in its option `extensions`. That shows users an incomplete restore, and lets a
/// second run tell its own rows from others.
struct BackupRestore: Sendable {
    /// The key in the `extensions` of a table that the unfinished restore has created.
    private static let createdMark: String = "restore_created_table"

    private let saved: Schema
    private let mark: String
    private let target: RestoreTarget
    /// Set with `--replace`.
    private let replacement: Replacement?

    private var node: Node { target.context.node }

    init(_ arguments: AdminArguments, _ context: AdminContext) throws(AdminFailure) {
        var schema = try arguments.savedSchema()
        let originals = try arguments.text("original") == nil ? schema : arguments.savedSchema("original")
        for table in schema.tables where table.view == nil {
            // With --as, only its storage id still names the original.
            let masks = context.node.masks(restoring: originals.table(storageID: table.storageID) ?? table)
            if masks != table.masks { schema.apply(.putTable(table.changing(masks: masks)), version: schema.version) }
        }
        try self.init(schema, mark: Self.mark(arguments), replaces: arguments.flag("replace", default: false), context)
    }

    init(_ schema: Schema, mark: String, replaces: Bool, _ context: AdminContext) throws(AdminFailure) {
        var schema = schema
        for table in schema.tables where table.collection != nil {
            schema.apply(.putTable(CollectionTables.renewingCollations(of: table)), version: schema.version)
        }
        saved = schema
        self.mark = mark
        target = RestoreTarget(context: context)
        replacement = replaces ? Replacement(saved: schema, target: target) : nil
        guard replacement == nil || context.node.proxy.isEnabled(.restoreEvents) else {
            throw AdminFailure(
                .failed,
                "--replace needs feature level 4; run 'tholos admin raisefeaturelevel' once all nodes are upgraded, or pass --as"
            )
        }
        if let name = saved.keyspaceNames.first(where: SchemaText.systemKeyspaces.contains) {
            throw AdminFailure(.badRequest, "\(name) is a system keyspace and cannot be restored")
        }
    }

    static func mark(_ arguments: AdminArguments) throws(AdminFailure) -> String {
        guard let id = arguments.text("id").flatMap({ UUID($0) }) else { throw AdminFailure(.badRequest, "id: expected a UUID") }
        return id.digits
    }

    /// Refuses names that no client could create.
    func checkNames() throws(AdminFailure) {
        for keyspace in saved.keyspaces.values {
            let collections: [TableSchema] = keyspace.tables.values.filter { $0.collection != nil }
            do throws(DocumentError) {
                for table in collections { try CollectionTables.checkName(of: table) }
            } catch {
                throw AdminFailure(.badRequest, error.message)
            }
            var names: [String] = keyspace.tables.values.filter { $0.collection == nil }.map(\.name)
            if collections.isEmpty || !names.isEmpty { names.append(keyspace.name) }
            if let name = names.first(where: { !SchemaPlanner.isValid(name: $0) }) {
                throw AdminFailure(
                    .badRequest,
                    "invalid name \(AdminService.quoted(name)): CQL takes 1 to 48 letters, digits and '_'"
                )
            }
        }
    }

    /// Checks for conflicts.
    ///
    /// If there are none, creates what is missing in one schema change.
    func begin(merges: Bool, isDryRun: Bool) async throws(AdminFailure) -> RestoreStep {
        let schema: Schema = node.schema
        let plan: RestorePlan = self.plan(into: schema)
        let merged = plan.translations.filter { schema.table(id: $0.target.id).map(isMarked) == false }
        let existing = merged.compactMap { schema.table(id: $0.target.id) }
        let check = RestoreCheck(plan, written: Set(saved.keyspaceNames), merged: merged, previewsMerge: isDryRun && merges, target)
        var conflicts = check.conflicts + (replacement?.conflicts(in: schema) ?? [])
        for table in existing where !merges && target.obstacles(toWriting: [table.keyspace], in: schema).isEmpty {
            do throws(ProxyError) {
                if try await RowExport(table, at: .all, on: node).isEmpty() { continue }
                conflicts.append(
                    "\(table.qualifiedName) already contains data or deletions; pass --replace to restore in its place, or --as to "
                        + "restore beside it (without --at, --merge lets its newer writes and deletions win)"
                )
            } catch {
                conflicts.append("cannot read \(table.qualifiedName): \(error)")
            }
        }
        for table in existing where !merges && conflicts.isEmpty && target.endsHistory(table) {
            conflicts.append(
                "\(table.qualifiedName) exists, and below feature level 4 a restore into it deletes the history of its database; "
                    + "pass --as with a new name, or --merge"
            )
        }
        guard conflicts.isEmpty else { throw AdminFailure(.conflicts(conflicts)) }
        var step = RestoreStep(warnings: check.warnings)
        step.clusterIds = await node.clusterIDs().map(\.description)
        step.details = [:]
        for source in saved.tables {
            guard let table = try? filledTable(for: source, in: plan.schema) else { continue }
            step.details?[source.qualifiedName] = target.details(of: table, savedAs: source, replaces: replacement != nil)
        }
        step.existing = saved.tables.filter { schema.table($0.keyspace, $0.name).map(isMarked) == false }.map(\.qualifiedName)
        step.expiring = saved.tables.filter { !CollectionTables.indexes(of: $0, with: "expireAfterSeconds").isEmpty }.map(
            \.qualifiedName
        )
        guard !isDryRun else { return step }
        try await trackNewDatabases(of: plan)
        // Also before the rows, since the restore may stop halfway.
        try await target.noteMerge(into: existing)
        try await target.changeSchema { (schema) throws(RestoreError) in try self.plan(into: schema).checkedEdits() }
        return step
    }

    /// A stream over all databases would fail on one that has collections and no history.
    private func trackNewDatabases(of plan: RestorePlan) async throws(AdminFailure) {
        guard !target.context.documents.databasesWithHistory(among: ["admin"]).isEmpty else { return }
        let keyspaces = plan.edits.filter { if case .putKeyspace = $0 { true } else { false } }
        try await target.changeSchema { schema in
            keyspaces.flatMap { (edit) -> [SchemaEdit] in
                guard case .putKeyspace(let name, _, _) = edit, !schema.hasKeyspace(name) else { return [] }
                return [edit] + (schema.keyspaces[name]?.endingPlaceholder ?? [])
            }
        }
        for name in Set(saved.tables.filter { $0.collection != nil || $0.options.isTracked }.map(\.keyspace)).sorted() {
            do throws(DocumentError) {
                try await target.context.documents.trackFromCreation(name)
            } catch {
                throw AdminFailure(.failed, "cannot start the history of \(name): \(error.message)")
            }
        }
    }

    private func plan(into schema: Schema) -> RestorePlan {
        let filled = replacement?.staged ?? saved
        return target.plan(into: replacement?.revertingTypes(in: schema) ?? schema, reusesIDs: replacement == nil) { plan in
            // Another restore has left these.
            for table in filled.tables.compactMap({ schema.table($0.keyspace, $0.name) })
            where replacement != nil && table.view == nil && !isMarked(table) {
                for edit in Replacement.dropping(table, in: schema) { plan.apply(edit) }
            }
            for keyspace in filled.keyspaceNames.compactMap({ filled.keyspaces[$0] }) { plan.add(keyspace, cluster: target.fit) }
            for table in plan.translations.map(\.target) {
                let isCreated = schema.table(id: table.id) == nil
                if isCreated || !isMarked(table) { plan.apply(.putTable(Self.marking(table, with: mark, isCreated: isCreated))) }
            }
            plan.addMasks(\.masks)
        }
    }

    private func isMarked(_ table: TableSchema) -> Bool { table.options.extensions[TableSchema.restoreMark] == mark }

    private static func marking(_ table: TableSchema, with mark: String?, isCreated: Bool = false) -> TableSchema {
        var options: TableOptions = table.options
        options.extensions[TableSchema.restoreMark] = mark
        options.extensions[createdMark] = isCreated ? "01" : nil
        return table.changing(options: options)
    }

    static func load(_ arguments: AdminArguments, _ context: AdminContext) async throws(AdminFailure) -> RestoreStep {
        let source: TableSchema = try arguments.decoded("table", TableSchema.decode)
        let mark = try mark(arguments)
        let block: [UInt8] = try arguments.bytes("block")
        do throws(RestoreError) {
            let isStaged = arguments.flag("replace", default: false)
            let table = try markedTable(for: source, mark, isStaged: isStaged, in: context.node.schema)
            var loader = try RowLoader(RowTranslation(from: source, to: table), on: context.node)
            try await loader.load(block)
            return RestoreStep(warnings: loader.needsRepair ? [RestoreTarget.repairWarning(for: table.keyspace)] : [])
        } catch {
            throw AdminFailure(error)
        }
    }

    static func markedTable(
        for source: TableSchema,
        _ mark: String,
        isStaged: Bool,
        in schema: Schema
    ) throws(RestoreError) -> TableSchema {
        let name = isStaged ? TableSchema.stagingName(for: source.name) : source.name
        guard let table = schema.table(source.keyspace, name), table.options.extensions[TableSchema.restoreMark] == mark else {
            throw .refused("\(source.keyspace).\(name) was dropped, or taken over by another restore")
        }
        return table
    }

    private func filledTable(for source: TableSchema, in schema: Schema) throws(RestoreError) -> TableSchema {
        try Self.markedTable(for: source, mark, isStaged: replacement != nil, in: schema)
    }

    /// The answer's warnings are unique indexes that had to be dropped.
    func finish() async throws(AdminFailure) -> RestoreStep {
        let sources = saved.baseTables
        var violations: [String] = []
        for source in sources {
            let table: TableSchema
            do throws(RestoreError) { table = try filledTable(for: source, in: node.schema) } catch { throw AdminFailure(error) }
            violations += try await target.rebuildUniqueIndexes(of: [table], named: source.qualifiedName)
        }
        try await target.changeSchema(notingRestores: { (schema) throws(RestoreError) in
            if let replacement {
                return try replacement.swap(in: schema) { (source) throws(RestoreError) in
                    Self.marking(try filledTable(for: source, in: schema), with: nil)
                }
            }
            let tables = try sources.map { (source) throws(RestoreError) in try filledTable(for: source, in: schema) }
            let events = tables.compactMap { RestoreEvent($0, $0.options.extensions[Self.createdMark] == nil ? .merged : .created) }
            return (tables.map { .putTable(Self.marking($0, with: nil)) }, events)
        })
        var step = RestoreStep(warnings: violations)
        let views = saved.tables.filter { $0.view != nil }.compactMap { node.schema.table($0.keyspace, $0.name) }
        step.unbuilt = await target.awaitBuilds(of: views).map(\.qualifiedName)
        return step
    }
}
