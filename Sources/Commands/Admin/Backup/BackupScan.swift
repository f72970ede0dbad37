// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Environment
import Foundation
import Model

/// Saves the tables of a cluster whose schema may change meanwhile.
///
/// If a table is dropped, replaced, truncated or altered before it is saved, another round reads the schema again and saves
/// what is new in it. The backup gets the schema of the last round.
struct BackupScan {
    private struct Saved {
        let table: TableSchema
        let rows: Int
        let data: BlockFile.Summary
        /// Where the scan continues; nil at the end of the table.
        var next: String?

        func fits(_ other: TableSchema) -> Bool { table.storageID == other.storageID && table.columns == other.columns }
    }

    private static let roundsMax: Int = 5

    private let client: AdminClient
    private let output: BackupFolder
    private var consistency: String
    /// Whether no level was asked for, so that `all` gives way to `quorum` when it cannot be met.
    private let isLevelAutomatic: Bool
    /// Empty for all.
    private let keyspaces: [String]
    private let first: Schema
    private var latest: (answer: BackupSchema, schema: Schema)
    /// By table id.
    private var saved: [Model.UUID: Saved] = [:]
    /// Nil if the node is too old, or the consistency level is too low for a copy to have every earlier write.
    private var history: BackupHistory?
    /// The databases that the last round could not save as of one time.
    private var unfinished: Set<String> = []
    /// When the first run began, in seconds since 1970.
    private(set) var started: Int64 = SystemClock().secondsSinceEpoch()
    /// The size of what was kept of an interrupted run.
    private(set) var resumedBytes: Int = 0

    init(_ keyspaces: [String], at level: String?, from client: AdminClient, to output: BackupFolder) async throws {
        (self.keyspaces, self.client, self.output) = (keyspaces, client, output)
        consistency = level ?? "all"
        isLevelAutomatic = level == nil
        latest = try await Self.schema(of: keyspaces, client)
        first = latest.schema
        if latest.answer.histories != nil, ["all", "quorum"].contains(consistency) {
            history = BackupHistory(keyspaces, from: client, to: output)
        }
    }

    /// Keeps the copies of an interrupted run that are still valid, and removes its other files.
    mutating func resume(from earlier: BackupCheckpoint?) async throws {
        var own = checkpoint()
        if isLevelAutomatic, earlier?.consistency == "quorum" { own.consistency = "quorum" }
        if let earlier, own.canResume(earlier) {
            for entry in earlier.copies {
                guard let table = try? entry.decodedTable() else { continue }
                let copy: Saved = Saved(table: table, rows: entry.rows, data: entry.data, next: entry.next)
                guard let current = first.table(id: table.id), copy.fits(current), current.name == table.name,
                    try copy.next == nil
                        ? output.size(of: table) == copy.data.bytes : output.writer(for: table, after: copy.data) != nil
                else { continue }
                saved[table.id] = copy
            }
        }
        let tables: [Model.UUID: TableSchema] = saved.mapValues(\.table)
        try output.clear(keeping: Array(tables.values))
        guard let earlier, !saved.isEmpty else { return }
        let uncovered: Set<String> = try await history?.resume(from: earlier.historyStart, tables) ?? []
        forgetCollections(of: uncovered)
        resumedBytes = saved.values.reduce(0) { $0 + $1.data.bytes }
        guard !saved.isEmpty else { return }
        started = earlier.started
        consistency = earlier.consistency
    }

    private func checkpoint(with partial: Saved? = nil) -> BackupCheckpoint {
        let copies: [Saved] = (Array(saved.values) + [partial].compactMap { $0 }).filter {
            $0.data.bytes >= BackupCheckpoint.tableSizeMin
        }
        return BackupCheckpoint(
            keyspaces: keyspaces,
            consistency: consistency,
            started: started,
            historyStart: history?.start,
            copies: copies.sorted { $0.table.title < $1.table.title }.map {
                BackupCheckpoint.Copy(table: BackupCheckpoint.Copy.encoded($0.table), rows: $0.rows, data: $0.data, next: $0.next)
            }
        )
    }

    mutating func saveTables(_ progress: ProgressText) async throws {
        for round in 1...Self.roundsMax {
            if round > 1 { latest = try await currentSchema() }
            forgetCollections(of: try await catchUp())
            let tables: [TableSchema] = latest.schema.baseTables.filter { copy(of: $0) == nil }
            var isComplete: Bool = true
            for (index, table) in tables.enumerated() {
                let partial: Saved? = saved.removeValue(forKey: table.id).flatMap { $0.fits(table) ? $0 : nil }
                // No checkpoint may refer to a file that is being replaced.
                try output.store.save(checkpoint(with: partial))
                do {
                    saved[table.id] = try await save(table, after: partial) { rows in
                        progress.value = "Backing up \(table.title), table \(index + 1) of \(tables.count): \(rows) rows"
                    }
                } catch AdminError.refused(let failure) {
                    let current: TableSchema? = try await currentSchema().schema.table(storageID: table.storageID)
                    guard current?.columns != table.columns else { throw AdminError.refused(failure) }
                    isComplete = false
                }
            }
            try output.store.save(checkpoint())
            let started: Set<String> = try await catchUp()
            unfinished = started.union(try await databasesWithSkippedWrites())
            if isComplete, unfinished.isEmpty { return }
            if round < Self.roundsMax { forgetCollections(of: started) }
        }
    }

    /// Returns the databases whose history has started since the last call.
    private mutating func catchUp() async throws -> Set<String> {
        let tables: [Model.UUID: TableSchema] = saved.mapValues(\.table)
        return try await history?.catchUp(tables) ?? []
    }

    /// Makes the next round save the collections of some databases again.
    private mutating func forgetCollections(of databases: Set<String>) {
        saved = saved.filter { $0.value.table.collection == nil || !databases.contains($0.value.table.keyspace) }
    }

    /// The databases with a new collection that may hold a part of a saved transaction.
    private func databasesWithSkippedWrites() async throws -> [String] {
        guard let ids = history?.skipped.filter({ saved[$0] == nil }), !ids.isEmpty else { return [] }
        let current: Schema = try await currentSchema().schema
        return ids.compactMap { current.table(id: $0)?.keyspace }
    }

    private var atomicityWarnings: [String] {
        func warnings(_ databases: some Sequence<String>, _ reason: String) -> [String] {
            databases.sorted().map { "the backup of \($0) is not atomic, and may hold parts of transactions: \(reason)" }
        }
        guard let history else { return warnings(latest.answer.histories ?? [], "use --consistency all or quorum") }
        return warnings(history.incomplete, "its history was trimmed or dropped meanwhile; see document_history_retention")
            + warnings(unfinished.subtracting(history.incomplete), "it got new collections each time it was read")
    }

    /// Writes the schema of the saved tables and the manifest.
    func commit(id: Model.UUID) throws -> (BackupManifest, Schema) {
        var schema: Schema = latest.schema
        var warnings: [String] = latest.answer.warnings ?? ["the backup holds no users, roles or grants; upgrade the node"]
        for table in first.baseTables where schema.table(id: table.id) == nil && schema.table(table.keyspace, table.name) == nil {
            warnings.append("\(table.title) is not in the backup: it was dropped or moved to another database meanwhile")
        }
        for table in schema.baseTables where copy(of: table) == nil {
            // A collection that is replaced again and again may have been saved in an earlier round.
            if table.collection != nil, let earlier = replacedCopy(named: table.title) {
                schema.apply(.putTable(earlier), version: schema.version)
                continue
            }
            for each in (schema.keyspaces[table.keyspace]?.views(of: table) ?? []) + [table] {
                schema.apply(.dropTable(keyspace: each.keyspace, name: each.name), version: schema.version)
            }
            warnings.append("\(table.title) is not in the backup: it was replaced, truncated or altered each time it was read")
        }
        var encoded: ByteWriter = ByteWriter()
        for edit in schema.edits { edit.encode(to: &encoded) }
        var manifest: BackupManifest = try output.write(
            schema: encoded.array,
            statements: latest.answer.statements,
            id: id,
            created: Date(timeIntervalSince1970: Double(started)).formatted(.iso8601)
        )
        for table in schema.baseTables where table.options.isTransactional {
            warnings.append("the backup of \(table.title) is not atomic: it may hold parts of CQL transactions that ran meanwhile")
        }
        if isLevelAutomatic, consistency != "all" {
            warnings.append("some replicas did not answer, so the backup may lack writes that fewer than a majority acknowledged")
        }
        manifest.warnings = warnings + atomicityWarnings
        manifest.changes = try history?.finish()
        if manifest.changes != nil { manifest.format = BackupManifest.currentFormat }
        for table in schema.baseTables {
            guard let copy = copy(of: table) else { continue }
            try output.move(copy.table, to: table)
            manifest.tables[BackupFolder.fileName(of: table)] = BackupManifest.Table(
                keyspace: table.keyspace,
                name: table.name,
                rows: copy.rows,
                data: copy.data
            )
        }
        try output.commit(manifest)
        return (manifest, schema)
    }

    /// The saved rows of a table, perhaps from before a rename.
    private func copy(of table: TableSchema) -> Saved? {
        saved[table.id].flatMap { $0.fits(table) && $0.next == nil ? $0 : nil }
    }

    private func replacedCopy(named title: String) -> TableSchema? {
        saved.values.map(\.table).first { $0.title == title && $0.collection != nil && latest.schema.table(id: $0.id) == nil }
    }

    private mutating func save(_ table: TableSchema, after partial: Saved?, progress: (_ rows: Int) -> Void) async throws -> Saved {
        let resumed: BlockFile.Writer? = try partial.flatMap { try output.writer(for: table, after: $0.data) }
        var writer: BlockFile.Writer = try resumed ?? output.writer(for: table)
        var arguments: [String: AdminRequest.Value] = ["table": .encoded(table.encode)]
        var rows: Int = 0
        if resumed != nil, let partial { (rows, arguments["from"]) = (partial.rows, partial.next.map { .text($0) }) }
        repeat {
            progress(rows)
            let page: BackupRows = try await readPage(arguments)
            for block in page.blocks { try writer.append(Self.bytes(block)) }
            rows += page.rows
            arguments["from"] = page.next.map { .text($0) }
            if let next = page.next {
                try writer.file.flushIfFull { checkpoint(with: Saved(table: table, rows: rows, data: writer.summary, next: next)) }
            }
        } while arguments["from"] != nil
        return Saved(table: table, rows: rows, data: try writer.finish())
    }

    private mutating func readPage(_ arguments: [String: AdminRequest.Value]) async throws -> BackupRows {
        var arguments = arguments
        arguments["consistency"] = .text(consistency)
        do throws(AdminError) {
            return try await client.call("backuprows", arguments)
        } catch {
            guard case .refused = error, isLevelAutomatic, consistency == "all" else { throw error }
            // A failure with another cause, such as a dropped table, repeats itself here and leaves the level as it is.
            arguments["consistency"] = .text("quorum")
            let page: BackupRows = try await client.call("backuprows", arguments)
            consistency = "quorum"
            return page
        }
    }

    /// The schema as it is now, in which named keyspaces may be missing.
    private func currentSchema() async throws -> (answer: BackupSchema, schema: Schema) {
        guard !keyspaces.isEmpty else { return try await Self.schema(of: [], client) }
        var answer: BackupSchema = latest.answer
        answer.statements = ""
        var edits: [SchemaEdit] = []
        for name in Set(keyspaces).sorted() {
            do {
                let part: (answer: BackupSchema, schema: Schema) = try await Self.schema(of: [name], client)
                answer.statements += part.answer.statements
                edits += part.schema.edits
            } catch AdminError.refused(let failure) where failure.kind == .badRequest {
                continue
            }
        }
        return (answer, Schema(edits: edits, epoch: 0, version: first.version))
    }

    private static func schema(of keyspaces: [String], _ client: AdminClient) async throws -> (answer: BackupSchema, schema: Schema)
    {
        let answer: BackupSchema = try await client.call("backupschema", ["keyspaces": .texts(keyspaces)])
        return (answer, try Schema(bytes(answer.schema) + bytes(answer.roles ?? "")))
    }

    static func bytes(_ base64: String) throws(AdminFailure) -> [UInt8] {
        guard let data = Data(base64Encoded: base64) else { throw AdminFailure(.failed, "the node's answer is not base64") }
        return Array(data)
    }
}
