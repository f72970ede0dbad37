// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Environment
import Model
internal import Node
import Storage

/// `restoresnapshot`: checks every table's files and schema, and only then restores them all.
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
        /// The names of tables' folders whose automatic snapshot is meant too. Each node names it after its own clock.
        var automatic: [String] = []
        /// The tables of which some replica has no snapshot to link.
        var unlinked: [String] = []
    }

    let snapshots: [(facts: SnapshotFacts, contents: SnapshotContents)]
    private let request: Request
    private let target: RestoreTarget

    private var node: Node { target.context.node }

    /// Reads and verifies the snapshots, one for each table.
    init(_ request: Request, _ context: AdminContext) async throws(AdminFailure) {
        // Old batches and rounds of Paxos would be completed again, so the keyspace system comes back only if it is named.
        let named = try await context.snapshots().filter {
            ($0.name == request.name || $0.isAutomatic && request.automatic.contains($0.tableFolderName))
                && (request.keyspaces.isEmpty ? $0.keyspace != "system" : request.keyspaces.contains($0.keyspace))
        }
        // A table that was truncated since may have another of that name: the last one is meant.
        let latest = Dictionary(named.map { ("\($0.keyspace).\($0.table)", $0) }) {
            $0.createdAt ?? 0 < $1.createdAt ?? 0 ? $1 : $0
        }
        let all = latest.sorted { $0.key < $1.key }.map(\.value)
        var snapshots: [(facts: SnapshotFacts, contents: SnapshotContents)] = []
        for facts in all {
            let contents: SnapshotContents = try await context.onSnapshots { (store) throws(SnapshotError) in
                try store.contents(of: facts)
            }
            if contents.table.view != nil {
                // A scrub may have kept it beside its table.
                if all.count > 1 { continue }
                throw AdminFailure(.ofView(contents.table.qualifiedName))
            }
            let damage: StorageError? = try await context.onSnapshots { [fileSystem = context.node.environment.fileSystem] _ in
                do throws(StorageError) { try SnapshotReader.verify(contents, fileSystem: fileSystem) } catch { return error }
                return nil
            }
            if let damage {
                throw AdminFailure(
                    .conflicts(["\(damage); copy it again, or replace it with the output of tholos sstable salvage"])
                )
            }
            snapshots.append((facts, contents))
        }
        self.snapshots = snapshots
        self.request = request
        target = RestoreTarget(context: context)
    }

    func run() async throws(AdminFailure) -> SnapshotRestored {
        var restored = try await check()
        guard !request.isDryRun, !snapshots.isEmpty else { return restored }
        try await target.changeSchema { (schema) throws(RestoreError) in try self.plan(into: schema).checkedEdits() }
        // New tables have their final ids only now.
        let plan: RestorePlan = self.plan(into: node.schema)
        guard plan.conflicts.isEmpty, plan.edits.isEmpty else {
            throw AdminFailure(.failed, "the schema changed meanwhile; try again")
        }
        // Also before the rows, since the restore may stop halfway.
        try await target.noteMerge(into: plan.translations.map(\.target))
        var unrepaired: Set<String> = []
        for ((facts, contents), translation) in zip(snapshots, plan.translations) {
            do throws(RestoreError) {
                if links(contents, translation, plan) {
                    let result: Result<Int, RestoreError> = await withCheckedContinuation { continuation in
                        node.restore(facts) { continuation.resume(returning: $0) }
                    }
                    restored.sstables += try result.get()
                } else {
                    var loader = RowLoader(translation, on: node)
                    try await loader.load(contents, tokens: tokens(of: contents, translation))
                    if loader.needsRepair { unrepaired.insert(translation.target.keyspace) }
                    restored.sstables += contents.files.count
                }
            } catch {
                throw AdminFailure(.failed, "\(error); the restore is incomplete, and running it again completes it")
            }
        }
        try await target.noteMerge(into: plan.translations.map(\.target))
        let violations: [String] = try await target.rebuildUniqueIndexes(of: plan.translations.map(\.target))
        guard violations.isEmpty else {
            throw AdminFailure(.failed, "the snapshot was restored, but " + violations.joined(separator: "; "))
        }
        restored.warnings? += unrepaired.sorted().map(RestoreTarget.repairWarning)
        return restored
    }

    /// Returns the plan and its warnings, unless there are conflicts.
    private func check() async throws(AdminFailure) -> SnapshotRestored {
        let schema = node.schema
        let plan = plan(into: schema)
        var conflicts = plan.conflicts
        var warnings = plan.typeWarnings + target.warnings(aboutMerging: plan.translations, isDryRun: request.isDryRun)
        var restored = SnapshotRestored(tables: snapshots.map(\.contents.table.qualifiedName), sstables: 0, milliseconds: 0)
        restored.plan = []
        for (facts, contents) in snapshots {
            guard let translation = plan.translations.first(where: { $0.source === contents.table }) else { continue }
            let table = translation.target
            if let other = plan.translations.first(where: { $0.target.id == table.id }), other.source.id != contents.table.id {
                conflicts.append(
                    "the snapshots of \(other.source.qualifiedName) and \(contents.table.qualifiedName) would both go into"
                        + " \(table.qualifiedName), which was renamed since; rename it back first"
                )
            }
            if !links(contents, translation, plan) { conflicts += target.obstacles(toWriting: [table.keyspace], in: plan.schema) }
            for column in translation.omittedColumns {
                if table.droppedColumns.contains(where: { $0.name == column.name }) {
                    warnings.append(
                        "\(table.qualifiedName) dropped its column \(column.name), which is not restored; to get it back, drop the table first"
                    )
                } else {
                    conflicts.append(
                        "\(table.qualifiedName) lacks the saved column \(column.name) \(column.type); add it, or drop the table"
                    )
                }
            }
            warnings += translation.dropWarnings
            var risks = [contents.missingFilesWarning].compactMap { $0 }
            if let warning = try await ownershipWarning(contents, translation) {
                if seemsCopied(facts, translation) { warnings.append(warning) } else { risks.append(warning) }
            }
            warnings += risks
            risks += target.expiryWarnings(translation)
            if !request.allowsInexact { conflicts += risks.map { "\($0); pass --allow-inexact to accept that" } }
            let source = "the snapshot" + (facts.createdAt.map { " as of \(NodeCommand.timeText($0))" } ?? "")
            let action: PlannedRestore.Action = schema.table(id: table.id) == nil ? .create : .merge
            restored.plan?.append(PlannedRestore(table: table.qualifiedName, action: action, data: source, definition: source))
        }
        guard conflicts.isEmpty else { throw AdminFailure(.conflicts(conflicts)) }
        restored.warnings = warnings
        return restored
    }

    /// Links serve only this node, so every other replica must have the same ranges in a snapshot of its own.
    private func links(_ contents: SnapshotContents, _ translation: RowTranslation, _ plan: RestorePlan) -> Bool {
        let present = node.snapshotOrigin(of: contents.table.keyspace)
        let isOnlyReplica = present.nodeCount == 1 && present.owned == [.all]
        let isUnmoved = contents.origin?.placement == present.placement && !request.unlinked.contains(contents.table.qualifiedName)
        return plan.canLink(translation) && (isOnlyReplica || isUnmoved)
    }

    /// Without an origin, rows of ranges that this node has lost may be stale. Another table may be in another cluster, though.
    private func tokens(of contents: SnapshotContents, _ translation: RowTranslation) -> [TokenRange] {
        let isSame = translation.source.id == translation.target.id
        return contents.origin?.owned ?? (isSame ? node.snapshotOrigin(of: contents.table.keyspace).owned : [.all])
    }

    /// Nil unless the snapshot has rows of other nodes, and does not tell whether they were this node's then.
    private func ownershipWarning(_ contents: SnapshotContents, _ translation: RowTranslation) async throws(AdminFailure) -> String?
    {
        let foreign = TokenRange.subtract([.all], node.snapshotOrigin(of: contents.table.keyspace).owned)
        guard contents.origin == nil, !foreign.isEmpty else { return nil }
        let isEmpty = try await target.context.onSnapshots { [fileSystem = node.environment.fileSystem] _ in
            (try? SnapshotReader.isEmpty(contents, tokens: foreign, fileSystem: fileSystem)) == true
        }
        guard !isEmpty else { return nil }
        return
            "the snapshot of \(contents.table.qualifiedName) does not record its ranges, and has rows that are not this node's now; "
            + (translation.source.id == translation.target.id
                ? "they may be stale, and are left out; to restore them too, drop the table and create it anew first"
                : "they are restored, and may include rows that were deleted before the snapshot")
    }

    /// Whether the snapshot seems to be of another cluster, in which case this node's ranges say nothing about its rows.
    private func seemsCopied(_ facts: SnapshotFacts, _ translation: RowTranslation) -> Bool {
        let saved = translation.source
        // A dropped collection leaves no trace, so it may always have been here.
        return saved.id != translation.target.id && saved.collection == nil && !facts.isAutomatic && !node.remembers(saved)
    }

    private func plan(into schema: Schema) -> RestorePlan {
        target.plan(into: schema) { plan in
            for (_, contents) in snapshots { plan.add(snapshot: contents.table) }
        }
    }
}

extension SnapshotFacts {
    /// `TABLE-STORAGEID`, which is the same on all nodes.
    var tableFolderName: String { folder.split(separator: "/").dropLast(2).last.map(String.init) ?? "" }
}

extension SnapshotContents {
    var missingFilesWarning: String? {
        guard let count = origin?.missingFiles, count > 0 else { return nil }
        return
            "the snapshot of \(table.qualifiedName) lacks rows, since \(count) of the table's SSTables were missing when it was taken"
    }
}
