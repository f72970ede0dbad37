// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQL
internal import ControlPlane
internal import Environment
import Model
internal import Node
import Storage

/// This node's part of `restoresnapshot`: checks every table's files, schema and rows, and only then restores them all.
///
/// A table takes the SSTables as they are if it can. If it was created again, has views, or has other replicas by now, the rows
/// are written to its present replicas instead.
struct SnapshotRestore: Sendable {
    /// Nodes send it to each other as JSON, so its names stay.
    struct Request: Codable, Sendable {
        let name: String
        /// Empty for all.
        let keyspaces: Set<String>
        var isDryRun: Bool
        /// Whether to go on although rows may be missing, or deleted ones may return.
        var allowsInexact: Bool = false
        /// Whether later changes may win.
        var merges: Bool = false
        /// With `--replace`, the mark of the staging tables.
        var stagingMark: String?
        var isClusterWide: Bool = false
        /// The names of tables' folders whose automatic snapshot is meant too. Each node names it after its own clock.
        var automatic: [String] = []
        /// The tables of which some replica has no snapshot to link.
        var unlinked: [String] = []

        func includes(_ facts: SnapshotFacts) -> Bool {
            guard facts.name == name || facts.isAutomatic && automatic.contains(facts.tableFolderName) else { return false }
            guard keyspaces.isEmpty else { return keyspaces.contains(facts.keyspace) }
            // Old batches and rounds of Paxos would be completed again, so the keyspace system comes back only if it is named.
            return stagingMark == nil ? facts.keyspace != "system" : !SchemaText.systemKeyspaces.contains(facts.keyspace)
        }

        func refusals(of risks: [String]) -> [String] {
            allowsInexact ? [] : risks.map { "\($0); pass --allow-inexact to accept that" }
        }

        func requireConsent(to risks: [String]) throws(AdminFailure) {
            guard refusals(of: risks).isEmpty else { throw AdminFailure(.conflicts(refusals(of: risks))) }
        }

        /// Refuses a named keyspace that has none of the saved tables, unless it exists and is empty.
        func requireKeyspaces(among tables: [String], in schema: Schema) throws(AdminFailure) {
            for keyspace in keyspaces.sorted() where !tables.contains(where: { $0.hasPrefix(keyspace + ".") }) {
                if schema.visibleKeyspaces[keyspace]?.tables.keys.allSatisfy({ $0.hasPrefix("$") }) == true { continue }
                throw AdminFailure(
                    .badRequest,
                    "the snapshot \(name) has no keyspace \(AdminService.quoted(keyspace)); see listsnapshots"
                )
            }
        }
    }

    let snapshots: [SavedTable]
    private let request: Request
    private let target: RestoreTarget

    private var node: Node { target.context.node }

    init(_ request: Request, _ context: AdminContext) async throws(AdminFailure) {
        snapshots = try await SavedTable.all(for: request, context)
        self.request = request
        target = RestoreTarget(context: context)
    }

    func run() async throws(AdminFailure) -> SnapshotRestored {
        var restored = SnapshotRestored(tables: snapshots.map(\.table.qualifiedName), sstables: 0, milliseconds: 0)
        guard !snapshots.isEmpty else { return restored }
        if !request.isClusterWide { try request.requireKeyspaces(among: restored.tables, in: node.schema) }
        restored.warnings = snapshots.flatMap { $0.warnings + $0.risks }
        for saved in snapshots where !request.isClusterWide && saved.percentage < 100 {
            restored.warnings?.append(
                "this node's snapshot holds about \(saved.percentage) % of the rows of \(saved.table.qualifiedName); "
                    + "pass --cluster, or restore the other nodes' snapshots too"
            )
        }
        try request.requireConsent(to: snapshots.flatMap(\.risks))
        restored.plan = []
        guard let mark = request.stagingMark else {
            try await checkMerge(&restored)
            if !request.isDryRun { try await merge(&restored) }
            return restored
        }
        for saved in snapshots where request.isDryRun { restored.plan?.append(await replacingLine(for: saved)) }
        for saved in snapshots where !request.isDryRun {
            do throws(RestoreError) {
                let table = try BackupRestore.markedTable(for: saved.table, mark, isStaged: true, in: node.schema)
                try await write(saved, RowTranslation(from: saved.table, to: table), &restored)
            } catch {
                throw AdminFailure(error)
            }
        }
        return restored
    }

    static func requireNo(violations: [String]) throws(AdminFailure) {
        guard violations.isEmpty else {
            throw AdminFailure(.failed, "the snapshot was restored, but " + violations.joined(separator: "; "))
        }
    }

    private func merge(_ restored: inout SnapshotRestored) async throws(AdminFailure) {
        try await target.changeSchema { (schema) throws(RestoreError) in try self.plan(into: schema).checkedEdits() }
        // New tables have their final ids only now.
        let plan: RestorePlan = self.plan(into: node.schema)
        guard plan.conflicts.isEmpty, plan.edits.isEmpty else {
            throw AdminFailure(.failed, "the schema changed meanwhile; try again")
        }
        // Also before the rows, since the restore may stop halfway.
        try await target.noteMerge(into: plan.translations.map(\.target))
        for (saved, translation) in zip(snapshots, plan.translations) {
            do throws(RestoreError) {
                try await node.keepRestoredTombstones(of: translation.target)
                if links(saved, translation, plan) {
                    let result: Result<Int, RestoreError> = await completion { node.restore(saved.facts, done: $0) }
                    restored.sstables += try result.get()
                } else {
                    try await write(saved, translation, &restored)
                }
            } catch {
                throw AdminFailure(.failed, "\(error); the restore is incomplete, and running it again with --merge completes it")
            }
        }
        try await target.noteMerge(into: plan.translations.map(\.target))
        try Self.requireNo(violations: await target.rebuildUniqueIndexes(of: plan.translations.map(\.target)))
    }

    private func write(
        _ saved: SavedTable,
        _ translation: RowTranslation,
        _ restored: inout SnapshotRestored
    ) async throws(RestoreError) {
        var loader = RowLoader(translation, on: node)
        try await loader.load(saved.contents, tokens: saved.tokens)
        restored.sstables += saved.contents.files.count
        let warning = RestoreTarget.repairWarning(for: translation.target.keyspace)
        if loader.needsRepair, restored.warnings?.contains(warning) == false { restored.warnings?.append(warning) }
    }

    /// Adds the plan and its warnings, unless there are conflicts.
    private func checkMerge(_ restored: inout SnapshotRestored) async throws(AdminFailure) {
        let schema = node.schema
        let plan = plan(into: schema)
        let pairs = snapshots.compactMap { saved in plan.translations.first { $0.source === saved.table }.map { (saved, $0) } }
        let written = Set(pairs.filter { !links($0, $1, plan) }.map(\.1.target.keyspace))
        let merged = plan.translations.filter { schema.table(id: $0.target.id) != nil }
        var check = RestoreCheck(plan, written: written, merged: merged, previewsMerge: request.isDryRun && request.merges, target)
        let conflicts = check.conflicts + request.refusals(of: check.risks)
        for (saved, translation) in pairs {
            let table = translation.target
            let exists = schema.table(id: table.id) != nil
            restored.plan?.append(line(for: saved, into: plan.schema.table(id: table.id) ?? table, exists ? .merge : .create))
            guard exists, conflicts.isEmpty, !request.merges, !SchemaText.systemKeyspaces.contains(table.keyspace) else { continue }
            await check.compareRows(of: saved, translation, isNodeByNode: !request.isClusterWide, on: node)
        }
        restored.warnings? += check.warnings
        let changes = request.merges ? [] : check.changes
        if conflicts.isEmpty, changes.isEmpty { return }
        var text = RestoreError.conflicts(conflicts + changes).description
        if snapshots.contains(where: { schema.table($0.table.keyspace, $0.table.name) != nil }) || !changes.isEmpty {
            text += "\nPass --replace to put the snapshot's tables in the place of the present ones"
            text += changes.isEmpty ? "." : ", or --merge to let the later changes win."
        }
        throw AdminFailure(.failed, text)
    }

    private func line(for saved: SavedTable, into table: TableSchema, _ action: PlannedRestore.Action) -> PlannedRestore {
        let source = "the snapshot" + (saved.facts.createdAt.map { " as of \(NodeCommand.timeText($0))" } ?? "")
        let details = target.details(of: table, savedAs: saved.table, replaces: action == .replace)
        return PlannedRestore(table: table.qualifiedName, action: action, data: source, definition: source, details: details)
    }

    /// The line of `--replace`, with the later writes in the ranges of this node's snapshot.
    private func replacingLine(for saved: SavedTable) async -> PlannedRestore {
        let present = node.schema.table(saved.table.keyspace, saved.table.name)
        let masked = saved.table.changing(masks: node.masks(restoring: saved.table))
        var line = line(for: saved, into: masked, present == nil ? .create : .replace)
        guard let present, let translation = try? RowTranslation(from: saved.table, to: present, byID: present.id == saved.table.id)
        else { return line }
        let rows = SnapshotComparison(saved.contents, translation, on: node)
        // A damaged table can still be replaced.
        do { try await rows.run(tokens: saved.tokens, merging: false) } catch { return line }
        line.lost = rows.changed + rows.added
        line.isLowerBound = saved.percentage < 100
        return line
    }

    /// Links serve only this node, so every other replica must have the same ranges in a snapshot of its own.
    private func links(_ saved: SavedTable, _ translation: RowTranslation, _ plan: RestorePlan) -> Bool {
        let present = node.snapshotOrigin(of: saved.table.keyspace)
        let isOnlyReplica = present.nodeCount == 1 && present.owned == [.all]
        let isUnmoved =
            saved.contents.origin?.placement == present.placement && !request.unlinked.contains(saved.table.qualifiedName)
        // Repair would not bring tombstones that are past their grace period to a replica that had missed them.
        let now = node.environment.clock.secondsSinceEpoch()
        let isOld = translation.target.purging.mayHaveForgotten((saved.facts.createdAt ?? 0) / 1_000_000, now: now)
        return plan.canLink(translation) && (isOnlyReplica || isUnmoved && !isOld)
    }

    private func plan(into schema: Schema) -> RestorePlan {
        target.plan(into: schema) { plan in
            for saved in snapshots { plan.add(snapshot: saved.table) }
            for each in plan.translations where schema.table(id: each.target.id) == nil {
                let masks = node.masks(restoring: each.source)
                if masks != each.target.masks { plan.apply(.putTable(each.target.changing(masks: masks))) }
            }
            plan.addMasks(node.masks)
        }
    }
}
