// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import BSON
import Bytes
import CQL
internal import Documents
import Model
internal import Node
import Storage

/// The steps of `tholos admin restore`: `begin`, `load` for each block, and `finish`.
///
/// From `begin` to `finish`, each table has the backup's id in its option `extensions`. That shows users an incomplete restore, and lets a
/// second run tell its own rows from others.
struct BackupRestore: Sendable {
    private static let markName: String = "restore_in_progress"

    private let saved: Schema
    private let mark: String
    private let target: RestoreTarget

    private var node: Node { target.context.node }

    init(_ arguments: AdminArguments, _ context: AdminContext) throws(AdminFailure) {
        var schema: Schema = try arguments.savedSchema()
        for table in schema.tables where table.collection != nil {
            schema.apply(.putTable(CollectionTables.renewingCollations(of: table)), version: schema.version)
        }
        saved = schema
        mark = try Self.mark(arguments)
        target = RestoreTarget(context: context)
        if let name = saved.keyspaceNames.first(where: SchemaText.systemKeyspaces.contains) {
            throw AdminFailure(.badRequest, "\(name) is a system keyspace and cannot be restored")
        }
    }

    private static func mark(_ arguments: AdminArguments) throws(AdminFailure) -> String {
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
        let obstacles: [String] = target.obstacles(toWriting: Set(saved.keyspaceNames), in: plan.schema)
        var conflicts: [String] = plan.conflicts + obstacles
        for translation in plan.translations where !merges && obstacles.isEmpty {
            guard let table = schema.table(id: translation.target.id), table.options.extensions[Self.markName] != mark else {
                continue
            }
            do throws(ProxyError) {
                if try await RowExport(table, at: .all, on: node).isEmpty() { continue }
                conflicts.append("\(table.qualifiedName) already contains data; drop or truncate it, or pass --merge")
            } catch {
                conflicts.append("cannot read \(table.qualifiedName): \(error)")
            }
        }
        guard conflicts.isEmpty else { throw AdminFailure(.conflicts(conflicts)) }
        if !isDryRun {
            try await target.changeSchema { (schema) throws(RestoreError) in try self.plan(into: schema).checkedEdits() }
        }
        return RestoreStep(warnings: plan.warnings)
    }

    private func plan(into schema: Schema) -> RestorePlan {
        target.plan(into: schema) { plan in
            for keyspace in saved.keyspaceNames.compactMap({ saved.keyspaces[$0] }) { plan.add(keyspace, cluster: target.fit) }
            for table in plan.translations.map(\.target) where table.options.extensions[Self.markName] != mark {
                plan.apply(Self.marking(table, with: mark))
            }
        }
    }

    private static func marking(_ table: TableSchema, with mark: String?) -> SchemaEdit {
        var options: TableOptions = table.options
        options.extensions[markName] = mark
        return .putTable(table.changing(options: options))
    }

    static func load(_ arguments: AdminArguments, _ context: AdminContext) async throws(AdminFailure) -> RestoreStep {
        let source: TableSchema = try arguments.decoded("table", TableSchema.decode)
        let table: TableSchema = try markedTable(for: source, mark(arguments), in: context.node.schema)
        let block: [UInt8] = try arguments.bytes("block")
        do throws(RestoreError) {
            var loader = try RowLoader(RowTranslation(from: source, to: table), on: context.node)
            try await loader.load(block)
            return RestoreStep(warnings: loader.needsRepair ? [RestoreTarget.repairWarning(for: table.keyspace)] : [])
        } catch {
            throw AdminFailure(error)
        }
    }

    private static func markedTable(for source: TableSchema, _ mark: String, in schema: Schema) throws(AdminFailure) -> TableSchema
    {
        guard let table = schema.table(source.keyspace, source.name), table.options.extensions[markName] == mark else {
            throw AdminFailure(.failed, "\(source.qualifiedName) was dropped, or taken over by another restore")
        }
        return table
    }

    /// The answer's warnings are unique indexes that had to be dropped.
    func finish() async throws(AdminFailure) -> RestoreStep {
        let tables: [TableSchema] = try saved.tables.filter { $0.view == nil }.map { (source) throws(AdminFailure) in
            try Self.markedTable(for: source, mark, in: node.schema)
        }
        try await target.restartHistories(of: tables)
        let violations: [String] = try await target.rebuildUniqueIndexes(of: tables)
        try await target.changeSchema { schema in tables.compactMap { schema.table(id: $0.id) }.map { Self.marking($0, with: nil) }
        }
        return RestoreStep(warnings: violations)
    }
}
