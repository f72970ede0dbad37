// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import BSON
import CQL
import CQLProtocol
internal import Documents
internal import Environment
import Foundation
import Model
internal import Node
import Storage

/// Snapshots: made, listed, taken away.
extension NodeCommand {
    private static let keyspaces = AdminCommandDescription.Argument(
        "keyspaces",
        .texts,
        "Only these keyspaces; without it, all."
    )

    static let snapshotCommands = [
        NodeCommand(
            "snapshot",
            "Flush tables and keep their SSTables under a name.",
            [
                .init("name", .text, "What it is called; without it, the time in milliseconds."),
                keyspaces,
                .init("tables", .texts, "Only these tables of the one keyspace that is named."),
            ]
        ) { (arguments, context) throws(AdminFailure) in try await take(arguments, context) },
        NodeCommand("listsnapshots", "The snapshots that there are.") {
            (_, context) throws(AdminFailure) in
            SnapshotList(snapshots: try await context.snapshots().map { entry($0, context) })
        },
        NodeCommand(
            "restoresnapshot",
            "Put a snapshot's rows back into its tables, which are made anew if they were dropped.",
            [.init("name", .text, "What it is called."), keyspaces]
        ) { (arguments, context) throws(AdminFailure) in try await restore(arguments, context) },
        NodeCommand(
            "clearsnapshot",
            "Take snapshots away.",
            [
                .init("name", .text, "Those of this name; give it or all."),
                .init("all", .flag, "Those of any name."),
                keyspaces,
            ]
        ) { (arguments, context) throws(AdminFailure) in try await clear(arguments, context) },
    ]

    private static func take(
        _ arguments: AdminArguments,
        _ context: AdminContext
    ) async throws(AdminFailure) -> SnapshotMade {
        let milliseconds = context.node.environment.clock.microsecondsSinceEpoch() / 1000
        let name = arguments.text("name") ?? String(milliseconds)
        try check(name)
        let (keyspaces, names) = (arguments.texts("keyspaces"), arguments.texts("tables"))
        if !names.isEmpty, keyspaces.count != 1 {
            throw AdminFailure(
                .badRequest,
                "tables need one keyspace; \(keyspaces.count) are given"
            )
        }
        var tables: [TableSchema] = []
        if keyspaces.isEmpty { tables = try context.tables(keyspace: nil) }
        for keyspace in Set(keyspaces).sorted() {
            tables += try context.tables(keyspace: keyspace, names: names)
        }
        if !names.isEmpty, let view = tables.first(where: { $0.view != nil }) {
            let name = "\(view.keyspace).\(view.name)"
            throw AdminFailure(.badRequest, "\(name) is a materialized view; a snapshot of its table has all that there is")
        }
        // They are made of the others.
        tables.removeAll { $0.view != nil || CollectionTables.isHidden($0) }
        let parts = tables.map { Snapshots.Table(schema: $0, statements: statements(of: $0)) }
        let error = await withCheckedContinuation { continuation in
            context.node.takeSnapshot(name, of: parts) { continuation.resume(returning: $0) }
        }
        if case .snapshot(.exists) = error { throw AdminFailure(.badRequest, "\(error.map { "\($0)" } ?? "")") }
        if let error { throw AdminFailure(.failed, error.description) }
        return SnapshotMade(name: name, tables: tables.map { "\($0.keyspace).\($0.name)" })
    }

    /// What makes a table that can take the files.
    static func statements(of table: TableSchema) -> String {
        guard table.collection == nil else { return "-- A collection of documents; restoresnapshot creates it.\n" }
        var all = table.userTypes.map { SchemaText.type($0, ifNotExists: true) }
        all.append(SchemaText.table(table, withInternals: true))
        all += table.indexes.sorted { $0.name < $1.name }.map { SchemaText.index($0, of: table) }
        return all.joined(separator: "\n") + "\n"
    }

    private static func check(_ name: String) throws(AdminFailure) {
        guard !Snapshots.isName(name) else { return }
        throw AdminFailure(
            .badRequest,
            "\(AdminService.quoted(name)) can't be a snapshot's name: it is made of 1 to 128 letters, "
                + "digits, \"-\", \"_\" and \".\", and begins with another than \".\""
        )
    }

    private static func clear(
        _ arguments: AdminArguments,
        _ context: AdminContext
    ) async throws(AdminFailure) -> SnapshotList {
        let name = arguments.text("name")
        let isAll = arguments.flag("all", default: false)
        guard (name == nil) == isAll else {
            throw AdminFailure(
                .badRequest,
                "clearsnapshot takes a name, or all: true for snapshots of any name"
            )
        }
        if let name { try check(name) }
        let keyspaces = Set(arguments.texts("keyspaces"))
        let cleared = try await context.onSnapshots { (snapshots) throws(SnapshotError) in
            try snapshots.clear(name, keyspaces: keyspaces.isEmpty ? nil : keyspaces)
        }
        if let name, cleared.isEmpty { try await refuse(name, keyspaces, context) }
        return SnapshotList(snapshots: cleared.map { entry($0, context) })
    }

    /// Says that there is no such snapshot, and which there are.
    private static func refuse(
        _ name: String,
        _ keyspaces: Set<String>,
        _ context: AdminContext
    ) async throws(AdminFailure) -> Never {
        let names = Set(try await context.snapshots().map(\.name)).sorted().joined(separator: ", ")
        throw AdminFailure(
            .badRequest,
            "there is no snapshot \(AdminService.quoted(name))"
                + (keyspaces.isEmpty ? "" : " of \(keyspaces.sorted().joined(separator: ", "))")
                + (names.isEmpty ? "; there are none" : "; there are: \(names)")
        )
    }

    private static func restore(
        _ arguments: AdminArguments,
        _ context: AdminContext
    ) async throws(AdminFailure) -> SnapshotRestored {
        let begin = context.node.environment.clock.monotonicNanoseconds()
        let name = arguments.text("name") ?? ""
        let keyspaces = Set(arguments.texts("keyspaces"))
        // A table that was truncated since may have another of that name: the last one is meant.
        var latest: [String: SnapshotFacts] = [:]
        for facts in try await context.snapshots() where facts.name == name {
            guard keyspaces.isEmpty || keyspaces.contains(facts.keyspace) else { continue }
            let table = "\(facts.keyspace).\(facts.table)"
            let isLater = latest[table].map { $0.createdAt ?? 0 < facts.createdAt ?? 0 } ?? true
            if isLater { latest[table] = facts }
        }
        guard !latest.isEmpty else { try await refuse(name, keyspaces, context) }
        var restored = SnapshotRestored(tables: [], sstables: 0, milliseconds: 0)
        var problems: [String] = []
        for (table, facts) in latest.sorted(by: { $0.key < $1.key }) {
            let isThere = context.node.schema.table(facts.keyspace, facts.table) != nil
            let result = await withCheckedContinuation { continuation in
                context.node.restore(facts) { continuation.resume(returning: $0) }
            }
            switch result {
            case .success(let count): restored.sstables += count
            // A scrub may have kept it beside its table.
            case .failure(.ofView) where latest.count > 1: continue
            case .failure(let error):
                let done = restored.tables.isEmpty ? "" : "\(restored.tables.joined(separator: ", ")) is back, but then: "
                throw AdminFailure(.failed, "\(done)\(error)")
            }
            restored.tables.append(table)
            if let error = try await rebuildClaims(facts, context) { problems.append("\(table): \(error.message)") }
            if isThere { continue }
            context.clients.tell(SchemaNotice(.created, keyspace: facts.keyspace, target: .table(facts.table)))
        }
        guard problems.isEmpty else {
            throw AdminFailure(.failed, "the snapshot was restored, but " + problems.joined(separator: "; "))
        }
        restored.milliseconds = context.millisecondsSince(begin)
        return restored
    }

    /// Snapshots have no hidden tables, so a restored collection's are made from its documents. Returns why that failed.
    private static func rebuildClaims(
        _ facts: SnapshotFacts,
        _ context: AdminContext
    ) async throws(AdminFailure) -> DocumentError? {
        let table = try await context.onSnapshots { (snapshots) throws(SnapshotError) in try snapshots.contents(of: facts).table }
        guard table.collection != nil else { return nil }
        do throws(DocumentError) {
            try await context.documents.rebuildClaims(of: table.id, all: true)
            return nil
        } catch {
            return error
        }
    }

    /// A moment as ISO 8601 has it, in UTC.
    static func timeText(_ microseconds: Int64) -> String {
        let style = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
        return Date(timeIntervalSince1970: Double(microseconds) / 1e6).formatted(style)
    }

    private static func entry(_ facts: SnapshotFacts, _ context: AdminContext) -> SnapshotList.Snapshot {
        var expiry: Int64?
        if facts.isAutomatic, let created = facts.createdAt, let lifetime = context.node.options.autoSnapshots?.lifetime {
            expiry = created + lifetime * 1_000_000
        }
        return SnapshotList.Snapshot(
            name: facts.name,
            keyspace: facts.keyspace,
            table: facts.table,
            ownSize: facts.ownSize,
            size: facts.size,
            createdAt: facts.createdAt.map { timeText($0) },
            expiresAt: expiry.map { timeText($0) },
            folder: facts.folder
        )
    }
}

extension AdminContext {
    /// All snapshots.
    func snapshots() async throws(AdminFailure) -> [SnapshotFacts] {
        try await onSnapshots { (snapshots) throws(SnapshotError) in try snapshots.list() }
    }

    /// Runs `body` on a background thread.
    func onSnapshots<R: Sendable>(
        _ body: @escaping @Sendable (Snapshots) throws(SnapshotError) -> R
    ) async throws(AdminFailure) -> R {
        let result = await withCheckedContinuation { continuation in
            node.environment.background.execute { [snapshots = node.snapshots] in
                continuation.resume(
                    returning: Result { () throws(SnapshotError) in try body(snapshots) }
                )
            }
        }
        do throws(SnapshotError) {
            return try result.get()
        } catch {
            throw AdminFailure(.failed, error.description)
        }
    }
}
