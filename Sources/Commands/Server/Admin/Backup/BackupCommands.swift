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
/// The tool holds the files and the node keeps no state between requests, so one admin port serves for a whole cluster.
enum BackupCommands {
    private typealias Argument = AdminCommandDescription.Argument

    private static let table: Argument = Argument("table", .text, "The table's encoded schema, in base64.")
    private static let schema: Argument = Argument("schema", .text, "The encoded schema edits, in base64.")
    private static let id: Argument = Argument("id", .text, "The backup's id.")
    private static let replace: Argument = Argument("replace", .flag, "Fill staging tables, which then replace the existing ones.")

    static let all: [NodeCommand] = own + HistoryCommands.all

    private static let own: [NodeCommand] = [
        NodeCommand(
            "backupschema",
            .look,
            "Return the schema for a backup.",
            [
                Argument("keyspaces", .texts, "The keyspaces. Default: all."),
                Argument("hidden", .flag, "Include temporary collections, and dropped ones that are kept for the history."),
            ],
            needs: NodeCommand.onKeyspaces(.select)
        ) {
            (arguments, context) throws(AdminFailure) in try await schema(arguments, context)
        },
        NodeCommand(
            "backuprows",
            .look,
            "Return the next rows of a table for a backup.",
            [
                table, Argument("from", .text, "The previous answer's next. Default: the start of the table."),
                Argument("consistency", .text, "The consistency level. Default: ALL."),
            ],
            needs: { (.select, [$0.encodedTable.map { .keyspace($0.keyspace) } ?? .allKeyspaces]) }
        ) { (arguments, context) throws(AdminFailure) in try await rows(arguments, context) },
        // Whoever may take a backup may report it.
        NodeCommand(
            "backupdone",
            .look,
            "Record a completed backup for the metrics, if it covers all keyspaces.",
            [
                Argument("keyspaces", .texts, "The keyspaces. Default: all."),
                Argument("age", .text, "The seconds since it began."),
                Argument("follow", .flag, "Record instead how far behind backup --follow is, for any keyspaces."),
                Argument("notes", .texts, "For doctor: a sentence about each table that is not followed, beginning with its name."),
                id,
            ],
            needs: NodeCommand.onKeyspaces(.select)
        ) { (arguments, context) throws(AdminFailure) in try record(arguments, context) },
        NodeCommand(
            "restoreschema",
            .change,
            "Check a backup's schema for conflicts, and create what is missing.",
            [
                schema, id, Argument("merge", .flag, "Accept tables that contain data."), Argument("dry_run", .flag, "Only check."),
                Argument("renamed", .flag, "The names are new, so check them too."), replace,
                Argument("original", .text, "The schema under its saved names, whose later masks the new tables get."),
            ],
            needs: NodeCommand.restoring
        ) { (arguments, context) throws(AdminFailure) in
            let restore: Restore = try Restore(arguments, context)
            if arguments.flag("renamed", default: false) { try restore.checkNames() }
            let merges = arguments.flag("merge", default: false)
            return try await restore.begin(RestoreCheck(isDryRun: arguments.flag("dry_run", default: false), merges: merges))
        },
        NodeCommand(
            "restorerows",
            .change,
            "Write a block of a backup.",
            [table, id, replace, Argument("block", .text, "A mutation, in base64.")],
            needs: NodeCommand.restoring
        ) {
            (arguments, context) throws(AdminFailure) in try await Restore.load(arguments, context)
        },
        NodeCommand(
            "restorefinish",
            .change,
            "Check unique indexes, and mark a restore as complete.",
            [schema, id, replace],
            needs: NodeCommand.restoring
        ) {
            (arguments, context) throws(AdminFailure) in try await Restore(arguments, context).finish()
        },
        NodeCommand(
            "restoreroles",
            .change,
            "Create the roles of a backup that are missing.",
            [
                schema, Argument("dry_run", .flag, "Only check."), Argument("names", .texts, "Only these roles. Default: all."),
                Argument("replace", .flag, "Replace existing roles too, except the caller's."),
                Argument("created", .texts, "The tables that the restore creates. Existing roles get their grants on them back."),
                Argument("grants_only", .flag, "Create and replace no role."),
            ],
            needs: NodeCommand.restoring
        ) { (arguments, context) throws(AdminFailure) in try await RoleRestore(arguments, context).run() },
    ]

    /// An answer has about this many bytes of rows.
    private static let answerSize: Int = 1 << 20
    /// An answer ends after this many pages, even if they were empty.
    private static let pagesMax: Int = 256

    private static func schema(_ arguments: AdminArguments, _ context: AdminContext) async throws(AdminFailure) -> BackupSchema {
        let (names, schema): ([String], Schema) = (arguments.texts("keyspaces"), context.node.schema)
        for name in names {
            _ = try context.tables(keyspace: name)
            guard !SchemaText.systemKeyspaces.contains(name) else {
                throw AdminFailure(.badRequest, "\(name) is a system keyspace, which each cluster creates itself; leave it out")
            }
        }
        var encoded: ByteWriter = ByteWriter()
        var statements: [String] = []
        let includesHidden = arguments.flag("hidden", default: false)
        for (name, var keyspace) in schema.visibleKeyspaces.sorted(by: { $0.key < $1.key }) {
            guard names.isEmpty ? !SchemaText.systemKeyspaces.contains(name) : names.contains(name) else { continue }
            let saved = keyspace.tables.filter { name, table in
                // A restore rebuilds the other hidden tables from the documents.
                if CollectionTables.isHidden(table) { return includesHidden && table.isDroppedCollection }
                return includesHidden || !CollectionTables.isTemporary(table) && !TableSchema.isStaging(name: name)
            }
            keyspace.tables = PersistentMap(saved)
            for edit in keyspace.edits { edit.encode(to: &encoded) }
            statements += [SchemaText.keyspace(keyspace)] + keyspace.typesInOrder.map { SchemaText.type($0) }
            for table in keyspace.tables.values.sorted(by: { $0.name < $1.name }) where table.view == nil {
                statements.append(SchemaText.table(table))
                statements += table.indexes.filter { $0.definition == nil }.map { SchemaText.index($0, of: table) }
                statements += keyspace.views(of: table).map { SchemaText.view($0, of: table) }
            }
        }
        var answer: BackupSchema = BackupSchema(
            schema: Data(encoded.array).base64EncodedString(),
            statements: statements.map { $0 + "\n\n" }.joined()
        )
        if !includesHidden { answer.cluster = await context.clusterIdentity() }
        answer.histories = context.documents.databasesWithHistory(among: names)
        // Whoever has a password's verifier can guess the password offline.
        if names.isEmpty, context.node.privileges(of: arguments.principal).isSuperuser {
            answer.roles = Data(Schema(schema.roles.all.map(SchemaEdit.putRole)).encoded).base64EncodedString()
        }
        let reason: String = names.isEmpty ? "only a superuser's backup does" : "only a backup that names no keyspaces does"
        answer.warnings =
            answer.roles != nil || schema.roles.isEmpty ? [] : ["the backup holds no users, roles or grants; \(reason)"]
        return answer
    }

    private static func rows(_ arguments: AdminArguments, _ context: AdminContext) async throws(AdminFailure) -> BackupRows {
        let saved: TableSchema = try arguments.decoded("table", TableSchema.decode)
        guard let table = context.node.schema.table(storageID: saved.storageID), table.columns == saved.columns,
            // The permission was checked on the keyspace that the request claims.
            table.keyspace == saved.keyspace,
            !SchemaText.systemKeyspaces.contains(table.keyspace)
        else { throw AdminFailure(.failed, "\(saved.qualifiedName) was altered, truncated or dropped during the backup") }
        guard context.documents.showsStoredRows(of: table, to: arguments.principal) else {
            throw AdminFailure(.failed, "\(saved.qualifiedName) was dropped, and had masked columns; grant UNMASK on its keyspace")
        }
        let name: String = arguments.text("consistency") ?? "ALL"
        guard let level = Consistency(name: name), [.all, .quorum, .localQuorum, .one, .localOne].contains(level) else {
            throw AdminFailure(
                .badRequest,
                "consistency: expected ALL, QUORUM, LOCAL_QUORUM, ONE or LOCAL_ONE, got \(AdminService.quoted(name))"
            )
        }
        var next: [UInt8]? = arguments.text("from") == nil ? RowExport.start : try arguments.bytes("from")
        guard next?.count ?? 0 >= RowExport.start.count else {
            throw AdminFailure(.badRequest, "from: expected the previous answer's next")
        }
        let export: RowExport = RowExport(table, at: level, on: context.node)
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
        return BackupRows(
            blocks: try blocks(of: mutation, table.qualifiedName),
            rows: rowCount,
            next: next.map { Data($0).base64EncodedString() }
        )
    }

    /// Splits a mutation, since a row can be larger than a request of the restore.
    static func blocks(of mutation: [UInt8], _ name: String) throws(AdminFailure) -> [String] {
        do throws(MalformedBytes) {
            let blocks: [[UInt8]] = try mutation.withView { (view) throws(MalformedBytes) in
                try MutationReader.parts(of: view, sizeMax: 2 * answerSize)
            }
            return blocks.map { Data($0).base64EncodedString() }
        } catch {
            throw AdminFailure(.failed, "cannot read \(name): \(error)")
        }
    }

    private static func record(_ arguments: AdminArguments, _ context: AdminContext) throws(AdminFailure) -> BackupDone {
        guard let age = arguments.text("age").flatMap({ UInt32($0) }) else {
            throw AdminFailure(.badRequest, "age: expected a number of seconds")
        }
        let names = arguments.texts("keyspaces")
        let follows = arguments.flag("follow", default: false)
        var answer = BackupDone()
        answer.recorded =
            follows || names.isEmpty
            || SchemaText.systemKeyspaces.union(names).isSuperset(of: context.node.schema.visibleKeyspaces.keys)
        if answer.recorded { try (follows ? context.followedBackup : context.lastBackup).record(age: Int64(age)) }
        if follows { context.followedBackup.keep(arguments.texts("notes"), about: names) }
        if arguments.text("id") != nil { answer.ids = try context.lastBackup.remember(Restore.mark(arguments)) }
        return answer
    }
}

extension AdminContext {
    func clusterIdentity() async -> ClusterIdentity {
        var identity = ClusterIdentity(
            name: system.clusterName,
            ids: await node.clusterIDs().map(\.description),
            folders: await ClusterReports.folders(node)
        )
        identity.hostNames = HostName.own.map { [node.hostID.description: $0] }
        return identity
    }
}

extension AdminArguments {
    /// A required argument in base64.
    func bytes(_ name: String) throws(AdminFailure) -> [UInt8] {
        guard let data = text(name).flatMap({ Data(base64Encoded: $0) }) else {
            throw AdminFailure(.badRequest, "\(name): expected base64")
        }
        return Array(data)
    }

    /// An argument with encoded schema edits.
    func savedSchema(_ name: String = "schema") throws(AdminFailure) -> Schema {
        let encoded = try bytes(name)
        do { return try Schema(encoded) } catch { throw AdminFailure(.badRequest, "\(name): \(error)") }
    }

    func decoded<Value>(_ name: String, _ decode: (inout ByteReader) throws(MalformedBytes) -> Value) throws(AdminFailure) -> Value
    {
        try bytes(name).withView { (view) throws(AdminFailure) in
            var reader: ByteReader = ByteReader(view)
            do throws(MalformedBytes) {
                return try decode(&reader)
            } catch {
                throw AdminFailure(.badRequest, "\(name): \(error)")
            }
        }
    }
}
