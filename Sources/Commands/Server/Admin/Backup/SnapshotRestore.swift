// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Environment
import Model
internal import Node
import Storage

/// `restoresnapshot`: checks every table's files and schema, and only then restores them all.
///
/// A table takes the SSTables as they are if it can. If it was created again or has views, the rows are written to it instead.
struct SnapshotRestore: Sendable {
    private let snapshots: [(facts: SnapshotFacts, contents: SnapshotContents)]
    private let target: RestoreTarget

    private var node: Node { target.context.node }

    /// Reads and verifies the snapshots, one for each table.
    init(_ all: [SnapshotFacts], _ context: AdminContext) async throws(AdminFailure) {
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
        target = RestoreTarget(context: context)
    }

    func run() async throws(AdminFailure) -> SnapshotRestored {
        let check: RestorePlan = self.plan(into: node.schema)
        let written: Set<String> = Set(check.translations.filter { !check.canLink($0) }.map(\.target.keyspace))
        let conflicts: [String] = check.conflicts + target.obstacles(toWriting: written, in: check.schema)
        guard conflicts.isEmpty else { throw AdminFailure(.conflicts(conflicts)) }
        try await target.changeSchema { (schema) throws(RestoreError) in try self.plan(into: schema).checkedEdits() }
        // New tables have their final ids only now.
        let plan: RestorePlan = self.plan(into: node.schema)
        guard plan.conflicts.isEmpty, plan.edits.isEmpty else {
            throw AdminFailure(.failed, "the schema changed meanwhile; try again")
        }
        // Also before the rows, since the restore may stop halfway.
        try await target.noteMerge(into: plan.translations.map(\.target))
        var restored: SnapshotRestored = SnapshotRestored(tables: [], sstables: 0, milliseconds: 0)
        var unrepaired: Set<String> = []
        for ((facts, contents), translation) in zip(snapshots, plan.translations) {
            do throws(RestoreError) {
                if plan.canLink(translation) {
                    let result: Result<Int, RestoreError> = await withCheckedContinuation { continuation in
                        node.restore(facts) { continuation.resume(returning: $0) }
                    }
                    restored.sstables += try result.get()
                } else {
                    var loader = RowLoader(translation, on: node)
                    try await loader.load(contents)
                    if loader.needsRepair { unrepaired.insert(translation.target.keyspace) }
                    restored.sstables += contents.files.count
                }
            } catch {
                throw AdminFailure(.failed, "\(error); the restore is incomplete, and running it again completes it")
            }
            restored.tables.append("\(facts.keyspace).\(facts.table)")
        }
        try await target.noteMerge(into: plan.translations.map(\.target))
        let violations: [String] = try await target.rebuildUniqueIndexes(of: plan.translations.map(\.target))
        guard violations.isEmpty else {
            throw AdminFailure(.failed, "the snapshot was restored, but " + violations.joined(separator: "; "))
        }
        restored.warnings = unrepaired.sorted().map(RestoreTarget.repairWarning)
        return restored
    }

    private func plan(into schema: Schema) -> RestorePlan {
        target.plan(into: schema) { plan in
            for (_, contents) in snapshots { plan.add(snapshot: contents.table) }
        }
    }
}
