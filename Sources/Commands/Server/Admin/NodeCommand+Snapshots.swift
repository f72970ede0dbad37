// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQL
internal import Documents
internal import Environment
import Model
internal import Node
import Storage

/// Snapshots: made, listed, taken away.
extension NodeCommand {
    private static let keyspaces = BackupCommands.keyspaces
    private static let onCluster = AdminCommandDescription.Argument("cluster", .flag, "Do it on every node.")

    static let snapshotCommands = [
        NodeCommand(
            "snapshot",
            .change,
            "Take a snapshot of this node's tables.",
            [
                .init("name", .text, "The snapshot's name. Default: the time in milliseconds."),
                keyspaces,
                onCluster,
                .init("tables", .texts, "Only these tables; needs exactly one keyspace."),
            ]
        ) { try await take($0, $1) },
        NodeCommand("listsnapshots", .look, "List snapshots and their sizes.") { try await list($1) },
        NodeCommand(
            "restoresnapshot",
            .change,
            "Restore a snapshot of this node.",
            [
                .init("name", .text, "The snapshot's name."), keyspaces, onCluster, .init("dry_run", .flag, "Only check."),
                .init("allow_inexact", .flag, "Go on although rows may be missing, deleted ones may return, or a transaction may be cut."),
                .init("merge", .flag, "Let later writes, deletions and definitions win."),
                .init("replace", .flag, "Replace the existing tables, on every node."),
            ],
            needs: restoring
        ) { try await restore($0, $1) },
        NodeCommand(
            "clearsnapshot",
            .change,
            "Delete snapshots.",
            [
                .init("name", .text, "Delete the snapshots with this name."),
                .init("all", .flag, "Delete all snapshots."),
                keyspaces,
                onCluster,
            ]
        ) { try await clear($0, $1) },
    ]

    private static func take(_ arguments: AdminArguments, _ context: AdminContext) async throws -> SnapshotMade {
        let milliseconds = context.node.environment.clock.microsecondsSinceEpoch() / 1000
        let name = arguments.text("name") ?? String(milliseconds)
        try check(name)
        let (keyspaces, names) = (arguments.texts("keyspaces"), arguments.texts("tables"))
        if !names.isEmpty, keyspaces.count != 1 {
            throw AdminFailure(.badRequest, "--table needs exactly one keyspace, got \(keyspaces.count)")
        }
        let cluster: ClusterSnapshots? = arguments.flag("cluster") ? try ClusterSnapshots(context) : nil
        let take = cluster?.take ?? context.takeSnapshot
        var (made, span) = try await take(name, keyspaces, names, SnapshotAttempt(isRepetition: false))
        for _ in 0..<2 where span.isTorn && cluster?.holdsCommits != false {
            (made, span) = try await take(name, keyspaces, names, SnapshotAttempt(isRepetition: true))
        }
        let advice: String = cluster == nil && !context.node.proxy.isAlone ? "with --cluster" : "while they pause"
        made.warnings? += span.warnings.map { "\($0); clear it, and take it again \(advice)" }
        if span.isTorn { made.isPartial = true }
        guard cluster == nil else { return made }
        let foreign = (keyspaces.isEmpty ? context.node.schema.visibleKeyspaces.keys.sorted() : keyspaces)
            .filter { context.node.coordinator?.view.replicas(ofForeign: $0).isEmpty == false }
        made.warnings? += foreign.map {
            "the snapshot has no rows of \(AdminService.quoted($0)), since only other nodes hold them; pass --cluster"
        }
        return made
    }

    /// A node without rows of a table takes no snapshot at its drop, so the list also names those that only other nodes have.
    private static func list(_ context: AdminContext) async throws -> SnapshotList {
        let own = try await context.snapshots()
        var list = SnapshotList(snapshots: own.map { entry($0, context) })
        var known = Set(own.filter(\.isAutomatic).map(\.tableFolderName))
        let warnings = await ClusterReports.automaticSnapshots(context.node).filter { known.insert($0.tableFolder).inserted }.map {
            "only other nodes have the snapshot \($0.name) of \(AdminService.quoted($0.keyspace)); restoresnapshot needs --cluster"
        }
        if !warnings.isEmpty { list.warnings = warnings }
        return list
    }

    /// What makes a table that can take the files.
    static func statements(of table: TableSchema) -> String {
        guard table.collection == nil else { return "-- A collection of documents; restoresnapshot creates it.\n" }
        var all = table.userTypes.map { SchemaText.type($0, ifNotExists: true) }
        all.append(SchemaText.table(table, withInternals: true))
        all += table.declaredIndexes.sorted { $0.name < $1.name }.map { SchemaText.index($0, of: table) }
        return all.joined(separator: "\n") + "\n"
    }

    fileprivate static func check(_ name: String) throws {
        guard !Snapshots.isName(name) else { return }
        throw AdminFailure(
            .badRequest,
            "\(AdminService.quoted(name)) is not a valid snapshot name: use 1 to 128 letters, "
                + "digits, \"-\", \"_\" and \".\", without a leading \".\" or a trailing \".tmp\""
        )
    }

    private static func clear(_ arguments: AdminArguments, _ context: AdminContext) async throws -> SnapshotList {
        let name = arguments.text("name")
        guard (name == nil) == arguments.flag("all") else {
            throw AdminFailure(.badRequest, "clearsnapshot needs either name or all: true")
        }
        if let name { try check(name) }
        let keyspaces = Set(arguments.texts("keyspaces"))
        let cleared =
            arguments.flag("cluster")
            ? try await ClusterSnapshots(context).clear(name, keyspaces) : try await clearSnapshots(name, keyspaces, context)
        if let name, cleared.snapshots.isEmpty { try await refuse(name, keyspaces, context) }
        return cleared
    }

    static func clearSnapshots(_ name: String?, _ keyspaces: Set<String>, _ context: AdminContext) async throws -> SnapshotList {
        let cleared = try await context.onSnapshots { try $0.clear(name, keyspaces: keyspaces.isEmpty ? nil : keyspaces) }
        return SnapshotList(snapshots: cleared.map { entry($0, context) })
    }

    /// Says that there is no such snapshot, and which there are.
    private static func refuse(_ name: String, _ keyspaces: Set<String>, _ context: AdminContext) async throws -> Never {
        if let table = keyspaces.sorted().first(where: { $0.contains(".") }) {
            let keyspace = table.prefix { $0 != "." }
            throw AdminFailure(
                .badRequest,
                "\(AdminService.quoted(table)) names a table, but this command takes only keyspaces; pass \(AdminService.quoted(String(keyspace)))"
            )
        }
        let names = Set(try await context.snapshots().map(\.name)).sorted().joined(separator: ", ")
        throw AdminFailure(
            .badRequest,
            "there is no snapshot \(AdminService.quoted(name))"
                + (keyspaces.isEmpty ? "" : " of \(keyspaces.sorted().joined(separator: ", "))")
                + (names.isEmpty ? "; there are none" : "; there are: \(names)")
        )
    }

    private static func restore(_ arguments: AdminArguments, _ context: AdminContext) async throws -> SnapshotRestored {
        let begin = context.node.environment.clock.monotonicNanoseconds()
        let name = arguments.text("name") ?? ""
        let keyspaces = Set(arguments.texts("keyspaces"))
        var request = SnapshotRestore.Request(name: name, keyspaces: keyspaces, isDryRun: arguments.flag("dry_run"))
        request.allowsInexact = arguments.flag("allow_inexact")
        request.merges = arguments.flag("merge")
        let replaces = arguments.flag("replace")
        if replaces, request.merges { throw AdminFailure(.badRequest, "--merge and --replace exclude each other") }
        if replaces { request.stagingMark = context.newID().digits }
        request.isClusterWide = replaces || arguments.flag("cluster")
        var restored =
            request.isClusterWide
            ? try await ClusterSnapshots(context, replaces: replaces).restore(request)
            : try await SnapshotRestore(snapshots: SavedTable.all(for: request, context), request: request, context: context).run()
        guard !restored.tables.isEmpty else { try await refuse(name, keyspaces, context) }
        restored.milliseconds = context.millisecondsSince(begin)
        return restored
    }

    /// A moment as ISO 8601 has it, in UTC.
    static func timeText(_ microseconds: Int64) -> String { TimestampText.iso(milliseconds: microseconds / 1000) }

    private static func entry(_ facts: SnapshotFacts, _ context: AdminContext) -> SnapshotList.Snapshot {
        SnapshotList.Snapshot(
            name: facts.name,
            keyspace: facts.keyspace,
            table: facts.table,
            ownSize: facts.ownSize,
            size: facts.size,
            createdAt: facts.createdAt.map { timeText($0) },
            expiresAt: context.node.expiry(of: facts).map { timeText($0) },
            folder: facts.folder
        )
    }
}

extension AdminContext {
    func snapshotTables(_ keyspaces: [String], _ names: [String]) throws -> [Snapshots.Table] {
        let chosen: [String?] = keyspaces.isEmpty ? [nil] : Set(keyspaces).sorted()
        var tables = try chosen.flatMap { try self.tables(keyspace: $0, names: names) }
        if !names.isEmpty, let view = tables.first(where: { $0.view != nil }) {
            throw AdminFailure(.badRequest, "\(view.qualifiedName) is a materialized view; take a snapshot of its base table")
        }
        // They are made of the others.
        tables.removeAll { $0.view != nil || CollectionTables.isHidden($0) }
        if names.isEmpty { tables.removeAll { CollectionTables.isTemporary($0) || TableSchema.isStaging(name: $0.name) } }
        return tables.map { Snapshots.Table(schema: $0, statements: NodeCommand.statements(of: $0)) }
    }

    func takeSnapshot(
        _ name: String,
        _ keyspaces: [String],
        _ names: [String],
        _ attempt: SnapshotAttempt
    ) async throws -> (SnapshotMade, SnapshotSpan) {
        try NodeCommand.check(name)
        let parts: [Snapshots.Table] = try snapshotTables(keyspaces, names)
        let tables: [TableSchema] = parts.map(\.schema)
        let error = await completion { node.takeSnapshot(name, of: parts, attempt: attempt, done: $0) }
        if case .snapshot(.exists) = error { throw AdminFailure(.badRequest, "\(error.map { "\($0)" } ?? "")") }
        if let error { throw AdminFailure(.failed, error.description) }
        var made = SnapshotMade(name: name, tables: tables.map { "\($0.keyspace).\($0.name)" })
        let ids = Set(tables.map(\.storageID))
        let saved: [SnapshotContents] = try await onSnapshots { store in
            try store.list().filter { $0.name == name }.compactMap { try? store.contents(of: $0) }
                .filter { ids.contains($0.table.storageID) }
        }
        made.warnings = saved.flatMap { $0.missingFilesWarnings + $0.unfinishedRestoreWarnings }
        if made.warnings?.isEmpty == false { made.isPartial = true }
        return (made, SnapshotSpan(saved.map(\.span)))
    }

    /// All snapshots.
    func snapshots() async throws(AdminFailure) -> [SnapshotFacts] {
        do { return try await onSnapshots { try $0.list() } } catch { throw AdminFailure(error) }
    }

    /// Runs `body` on a reading thread: it may wait for a copy of files, which must not hold up log syncs.
    func onSnapshots<R: Sendable>(_ body: @escaping @Sendable (Snapshots) throws -> R) async throws -> R {
        try await node.readingFiles { [snapshots = node.snapshots] _ in try body(snapshots) }
    }
}
