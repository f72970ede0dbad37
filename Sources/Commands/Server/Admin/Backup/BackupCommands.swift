// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
import CQL
internal import ControlPlane
internal import Documents
import Foundation
import Model
internal import Node
import Storage

/// The node's side of `tholos admin backup` and `restore`.
///
/// One admin port serves for a whole cluster.
enum BackupCommands {
    typealias Argument = AdminCommandDescription.Argument

    static let table: Argument = Argument("table", .text, "The table's encoded schema, in base64.")
    static let keyspaces: Argument = Argument("keyspaces", .texts, "The keyspaces. Default: all.")
    private static let block: Argument = Argument("block", .text, "Compressed mutations, as bytes behind the JSON.")
    private static let unit: Argument = Argument("unit", .flag, "Has no effect.")
    private static let hidden: Argument =
        Argument("hidden", .flag, "Include temporary collections, and dropped ones that are kept for the history.")
    private static let sizes: Argument = Argument("sizes", .flag, "Include the bytes that this node has of each table.")
    private static let dryRun: Argument = Argument("dry_run", .flag, "Only check.")
    private static let schema: Argument = Argument("schema", .text, "The encoded schema edits, in base64.")
    static let id: Argument = Argument("id", .text, "The backup's id.")
    static let session: Argument = Argument("session", .text, "The answer's session of restorefiles.")
    static let replace: Argument = Argument("replace", .flag, "Fill staging tables, which then replace the existing ones.")

    static let all: [NodeCommand] =
        own + HistoryCommands.all + FileBackupCommands.all + FileRestoreCommands.all + DirectCommands.all
    private static let own: [NodeCommand] = [
        .backupStep(BackupStep.ReadSchema.self, "Return the schema for a backup.", [keyspaces, hidden, sizes], run: schema),
        .backupStep(
            BackupStep.ReadRows.self,
            "Return the next rows of a table for a backup.",
            [
                table, Argument("from", .text, "The previous answer's next. Default: the start of the table."),
                Argument("until", .text, "The last token to read. Default: the end of the table."),
                Argument("consistency", .text, "The consistency level. Default: ALL."),
            ],
            needs: { (.select, [$0.encodedTable.map { .keyspace($0.keyspace) } ?? .allKeyspaces]) },
            run: rows
        ),
        // Whoever may take a backup may report it.
        .backupStep(
            BackupStep.Record.self,
            "Record a completed backup for the metrics, if it covers all keyspaces.",
            [
                keyspaces, Argument("age", .text, "The seconds since it began."),
                Argument("follow", .flag, "Record instead how far behind backup --follow is, for any keyspaces."),
                Argument("partial", .flag, "It lacks something, so only remember its id."),
                Argument("notes", .texts, "For doctor: a sentence about each table that is not followed, beginning with its name."),
                id,
            ]
        ) { request, _, context in try record(request, context) },
        .restoreStep(
            RestoreStep.Begin.self,
            "Check a backup's schema for conflicts, and create what is missing.",
            [
                schema, id, Argument("merge", .flag, "Accept tables that contain data."), dryRun,
                Argument("renamed", .flag, "The names are new, so check them too."), replace,
                Argument("original", .text, "The schema under its saved names, whose later masks the new tables get."),
            ]
        ) { request, arguments, context in
            let restore: Restore = try Restore(request.schema, originals: request.original, request.identity, context)
            if request.renamed { try restore.checkNames() }
            var start = try await restore.begin(RestoreCheck(isDryRun: request.dryRun, merges: request.merge))
            start.takesFiles = FileRestoreCommands.takesFiles(arguments, context.node)
            return start
        },
        .restoreStep(
            RestoreStep.SendRows.self,
            "Write a block of a backup.",
            [table, id, replace, block, unit, session],
            run: Restore.load
        ),
        .restoreStep(
            RestoreStep.Finish.self,
            "Check unique indexes, and mark a restore as complete.",
            [
                schema, id, replace,
                Argument("latest_writes", .texts, "Return the latest timestamp in each of these KEYSPACE.TABLE."),
            ]
        ) { request, _, context in
            var end = try await Restore(request.schema, originals: nil, request.identity, context).finish()
            if !request.latestWrites.isEmpty {
                end.latestWrites = await ClusterSnapshots.latestWrites(in: request.latestWrites, context)
            }
            return end
        },
        .restoreStep(
            RestoreStep.Roles.self,
            "Create the roles of a backup that are missing.",
            [
                schema, dryRun, Argument("names", .texts, "Only these roles. Default: all."),
                Argument("replace", .flag, "Replace existing roles too, except the caller's."),
                Argument("created", .texts, "The tables that the restore creates. Existing roles get their grants on them back."),
                Argument("grants_only", .flag, "Create and replace no role."),
            ]
        ) { try await RoleRestore($0, by: $1.principal, $2).run() },
    ]

    /// An answer has about this many bytes of rows.
    private static let answerSize: Int = 1 << 20
    /// An answer ends after this many pages, even if they were empty.
    private static let pagesMax: Int = 256

    private static func schema(
        _ request: BackupStep.ReadSchema,
        _ arguments: AdminArguments,
        _ context: AdminContext
    ) async throws -> BackupSchema {
        let (names, schema): ([String], Schema) = (request.keyspaces, context.node.schema)
        for name in names {
            _ = try context.tables(keyspace: name)
            guard !SchemaText.systemKeyspaces.contains(name) else {
                throw AdminFailure(.badRequest, "\(name) is a system keyspace, which each cluster creates itself; leave it out")
            }
        }
        var encoded: ByteWriter = ByteWriter()
        var statements: [String] = []
        let includesHidden = request.hidden
        for (name, var keyspace) in schema.visibleKeyspaces.sorted(by: { $0.key < $1.key }) {
            guard names.isEmpty ? !SchemaText.systemKeyspaces.contains(name) : names.contains(name) else { continue }
            let saved = keyspace.tables.filter { name, table in
                // A restore rebuilds the other hidden tables from the documents.
                if CollectionTables.isHidden(table) { return includesHidden && table.isDroppedCollection }
                return includesHidden || !CollectionTables.isTemporary(table) && !TableSchema.isStaging(name: name)
            }
            // The backup lacks the table that tells an older database from one with a chosen replication.
            if keyspace.followsNodes, context.node.proxy.isEnabled(.automaticReplication) {
                keyspace.replication = keyspace.replication.with(isAutomatic: true)
            }
            keyspace.tables = PersistentMap(saved)
            for edit in keyspace.edits { edit.encode(to: &encoded) }
            statements += [SchemaText.keyspace(keyspace)] + keyspace.typesInOrder.map { SchemaText.type($0) }
            for table in keyspace.tables.values.sorted(by: { $0.name < $1.name }) where table.view == nil {
                statements.append(SchemaText.table(table))
                statements += table.declaredIndexes.filter { $0.definition == nil }.map { SchemaText.index($0, of: table) }
                statements += keyspace.views(of: table).map { SchemaText.view($0, of: table) }
            }
        }
        var answer = BackupSchema(schema: encoded.array.base64, statements: statements.map { $0 + "\n\n" }.joined())
        if !includesHidden { answer.cluster = await context.clusterIdentity() }
        if request.sizes {
            let measures = await context.measures()
            answer.sizes = schema.tables.filter { names.isEmpty || names.contains($0.keyspace) }.reduce(into: [String: Int]()) {
                sizes,
                table in
                sizes[table.id.description] = measures[table.storageID].map { $0.size + $0.memtableRowBytes }
            }
        }
        answer.histories = context.documents.databasesWithHistory(among: names)
        // Whoever has a password's verifier can guess the password offline.
        if names.isEmpty, context.node.privileges(of: arguments.principal).isSuperuser {
            answer.roles = Schema(schema.roles.all.map(SchemaEdit.putRole)).encoded.base64
        }
        let reason: String = names.isEmpty ? "only a superuser's backup does" : "only a backup that names no keyspaces does"
        answer.warnings =
            answer.roles != nil || schema.roles.isEmpty ? [] : ["the backup holds no users, roles or grants; \(reason)"]
        return answer
    }

    /// The table that a backup has asked for, perhaps under a new name.
    static func unchangedTable(_ saved: TableSchema, on node: Node) throws -> TableSchema {
        guard let table = node.schema.table(storageID: saved.storageID), table.columns == saved.columns,
            // The permission was checked on the keyspace that the request claims.
            table.keyspace == saved.keyspace,
            !SchemaText.systemKeyspaces.contains(table.keyspace)
        else { throw AdminFailure(.failed, "\(saved.qualifiedName) was altered, truncated or dropped during the backup") }
        return table
    }

    private static func rows(
        _ request: BackupStep.ReadRows,
        _ arguments: AdminArguments,
        _ context: AdminContext
    ) async throws -> BackupRows {
        let saved: TableSchema = request.table.schema
        let table = try unchangedTable(saved, on: context.node)
        guard context.documents.showsStoredRows(of: table, to: arguments.principal) else {
            throw AdminFailure(.failed, "\(saved.qualifiedName) was dropped, and had masked columns; grant UNMASK on its keyspace")
        }
        let name: String = request.consistency ?? "ALL"
        guard let level = Consistency(name: name), [.all, .quorum, .localQuorum, .one, .localOne].contains(level) else {
            let levels = "ALL, QUORUM, LOCAL_QUORUM, ONE or LOCAL_ONE"
            throw AdminFailure(.badRequest, "consistency: expected \(levels), got \(AdminService.quoted(name))")
        }
        var next: [UInt8]? = request.from?.bytes ?? RowExport.start
        guard next?.count ?? 0 >= RowExport.start.count else {
            throw AdminFailure(.badRequest, "from: expected the previous answer's next")
        }
        var export = RowExport(table, at: level, on: context.node)
        if let last = request.until.map({ Token($0) }) {
            guard next?.withView({ Key.token(of: $0) <= last }) == true else {
                throw AdminFailure(.badRequest, "until: expected a token at or after from, got \(last)")
            }
            export.lastToken = last
        }
        var mutation: [UInt8] = []
        var rowCount: Int = 0
        for _ in 0..<pagesMax where mutation.count < answerSize {
            guard let key = next else { break }
            do throws(ProxyError) {
                let page: RowExport.Page = try await export.page(from: key)
                mutation += page.mutation
                rowCount += page.rowCount
                next = page.next
            } catch {
                // A replica may drop the table before this node does, whose schema tells the tool what happened.
                for _ in 0..<100 where error.kind == .tableDropped && context.node.schema.table(storageID: table.storageID) != nil {
                    await context.wait(milliseconds: 50)
                }
                let advice: String = error.kind == .unavailable ? "; start the nodes that are down, or lower --consistency" : ""
                throw AdminFailure(.failed, "cannot read \(table.qualifiedName) at \(level): \(error)\(advice)")
            }
        }
        // The next `backuptime` must cover these rows, of which some may not be acknowledged yet.
        if table.collection != nil, TrackedKeyspace(table.keyspace, in: context.node.schema) != nil {
            context.node.clock.raise(to: TrackedKeyspace.latestTimestamp(in: mutation, of: table))
        }
        return BackupRows(blocks: try blocks(of: mutation, table.qualifiedName), rows: rowCount, next: next?.base64)
    }

    /// Splits a mutation, since a row can be larger than a request of the restore.
    static func blocks(of mutation: [UInt8], _ name: String) throws -> [String] {
        do { return try mutation.withView { try MutationReader.parts(of: $0, sizeMax: 2 * answerSize) }.map(\.base64) } catch {
            throw AdminFailure(.failed, "cannot read \(name): \(error)")
        }
    }

    private static func record(_ request: BackupStep.Record, _ context: AdminContext) throws -> BackupDone {
        guard UInt32(exactly: request.age) != nil else { throw AdminFailure(.badRequest, "age: expected a number of seconds") }
        let (names, follows): ([String], Bool) = (request.keyspaces, request.follow)
        var answer = BackupDone()
        let hasAll: Bool =
            names.isEmpty || SchemaText.systemKeyspaces.union(names).isSuperset(of: context.node.schema.visibleKeyspaces.keys)
        answer.recorded = follows || hasAll && !request.partial
        if answer.recorded { try (follows ? context.followedBackup : context.lastBackup).record(age: request.age) }
        if follows { context.followedBackup.keep(request.notes, about: names) }
        answer.ids = try request.id.map { try context.lastBackup.remember($0.digits) }
        return answer
    }
}

extension AdminContext {
    func clusterIdentity() async -> ClusterIdentity {
        let ids = await node.clusterIDs().map(\.description)
        var identity = ClusterIdentity(name: system.clusterName, ids: ids, folders: await ClusterReports.folders(node))
        identity.hostNames = HostName.own.map { [node.hostID.description: $0] }
        return identity
    }
}

extension [UInt8] {
    var base64: String { Data(self).base64EncodedString() }
}
