// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Cluster
internal import Documents
internal import Environment
import Model
internal import Node
import Storage

/// Damaged SSTables written anew, with what can be read of them.
extension NodeCommand {
    static let scrubCommands = [
        NodeCommand(
            "scrub",
            .change,
            "Find damaged SSTables and rewrite their readable rows.",
            [
                keyspace, tables,
                .init("dry_run", .flag, "Only report damaged files and lost keys."),
                .init("skip_corrupted", .flag, "Scrub even if Paxos state is lost."),
                .init("snapshot", .flag, "Take a snapshot first. Default: true."),
            ],
            needs: onKeyspaces(.select)
        ) { (arguments, context) throws(AdminFailure) in try await scrub(arguments, context) }
    ]

    private static func scrub(
        _ arguments: AdminArguments,
        _ context: AdminContext
    ) async throws(AdminFailure) -> ScrubReport {
        let node = context.node
        let begin = node.environment.clock.monotonicNanoseconds()
        let tables = try context.tablesWithHidden(arguments)
        var report = ScrubReport(
            tables: tables.map { "\($0.keyspace).\($0.name)" },
            isDryRun: arguments.flag("dry_run", default: false)
        )
        var found = await completion { done in node.examine(tables.map(\.storageID)) { done($0) } }
        let damaged = tables.filter { found[$0.storageID] != nil }
        if !report.isDryRun, !damaged.isEmpty {
            if !arguments.flag("skip_corrupted", default: false) { try checkLosses(damaged, found) }
            if arguments.flag("snapshot", default: true) { report.snapshot = try await keep(damaged, context) }
            let paths = found.mapValues { Set($0.map(\.path)) }
            let (scrubbed, failure) = await completion { done in node.scrub(paths) { done(($0, $1)) } }
            found = scrubbed
            let lostIndexes: String? = await restoreClaims(in: damaged, context)
            report.failure = failure?.description ?? lostIndexes
        }
        for table in damaged {
            let reports = found[table.storageID] ?? []
            report.damaged += reports.sorted { $0.path < $1.path }.map { ScrubReport.File($0, of: table) }
            report.hasReplicas = report.hasReplicas || hasReplicas(table, context)
        }
        report.milliseconds = context.millisecondsSince(begin)
        return report
    }

    /// Derives lost claims from the documents where no repair can bring them back; returns why that failed.
    private static func restoreClaims(in damaged: [TableSchema], _ context: AdminContext) async -> String? {
        let (schema, ids): (Schema, Set<UUID>) = (context.node.schema, Set(damaged.map(\.id)))
        let owners: [TableSchema] = schema.tables.filter { table in
            CollectionTables.claims(of: table, in: schema).contains { ids.contains($0.id) } && !hasReplicas(table, context)
        }
        do {
            return try await context.rebuildUniqueIndexes(of: owners).first
        } catch {
            return AdminFailure(error).error
        }
    }

    /// Refuses if rows would be lost that must not be missing even until they are brought back.
    private static func checkLosses(
        _ tables: [TableSchema],
        _ found: [UUID: [SSTableSalvage]]
    ) throws(AdminFailure) {
        let lossy = tables.filter { table in
            found[table.storageID]?.contains { !$0.lost.isEmpty || $0.isLostWhole } == true
        }
        guard let danger = danger(ofLosing: lossy) else { return }
        throw AdminFailure(.failed, "nothing was changed: \(danger). Then scrub with --skip-corrupted (skip_corrupted)")
    }

    /// What goes wrong until lost rows of tables are there again, and what to do about it; nothing if reads only miss them.
    static func danger(ofLosing tables: [TableSchema]) -> String? {
        guard tables.contains(where: { $0.id == PaxosStore.table.id }) else {
            if tables.contains(where: { $0.id == RecordStore.table.id }) {
                return "this node's votes would be lost, so a write of documents that was under way could stay half applied;"
                    + " replace the node, or stop the writes of documents until 'tholos admin repair' has run"
            }
            guard tables.contains(where: { $0.id == OpenWriteStore.table.id }) else { return nil }
            return "this node's open writes would be lost, so change streams and snapshot reads could miss a write; stop them"
                + " until 'tholos admin rebuild' has restored them"
        }
        return "this node's Paxos state would be lost, so two conflicting conditional writes could both"
            + " succeed; stop conditional writes until 'tholos admin rebuild' has restored it"
    }

    /// Makes a snapshot of tables with damaged SSTables, which has these too; returns its name.
    private static func keep(
        _ tables: [TableSchema],
        _ context: AdminContext
    ) async throws(AdminFailure) -> String {
        let name = "pre-scrub-\(context.node.environment.clock.microsecondsSinceEpoch() / 1000)"
        let parts = tables.map { Snapshots.Table(schema: $0, statements: statements(of: $0)) }
        let error = await completion { done in context.node.takeSnapshot(name, of: parts) { done($0) } }
        guard let error else { return name }
        throw AdminFailure(
            .failed,
            "nothing was changed, because the snapshot of the damaged files failed: \(error.description)"
        )
    }

    /// Whether other nodes have a table's rows, too.
    private static func hasReplicas(_ table: TableSchema, _ context: AdminContext) -> Bool {
        guard let view = context.node.coordinator?.view, !view.isAlone else { return false }
        return view.placement(of: table.keyspace).map { $0.factors.total > 1 } ?? false
    }
}

extension ScrubReport.File {
    fileprivate init(_ salvage: SSTableSalvage, of table: TableSchema) {
        self.init(keyspace: table.keyspace, table: table.name, path: salvage.path)
        size = salvage.byteCount
        partitions = salvage.partitionCount
        rows = salvage.rowCount
        problem = salvage.failure?.description
        newPath = salvage.output?.path
        let keys = KeyText(table: table)
        lost = salvage.lost.map { ScrubReport.LostRun($0, keys) }
    }
}

extension ScrubReport.LostRun {
    fileprivate init(_ run: Storage.LostRun, _ keys: KeyText) {
        let text = { (key: [UInt8]) -> String? in key.isEmpty ? nil : keys.describe(key) }
        self.init(from: text(run.keyBefore), to: text(run.keyAfter))
        entries = run.entryCount
        partitionsHit = run.edges.filter(\.isCertain).map { keys.describe($0.partition) }
        partitionsMaybeHit = run.edges.filter { !$0.isCertain }.map { keys.describe($0.partition) }
    }
}
