// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQL
internal import ControlPlane
internal import Documents
import Model
internal import Node
import Storage

/// The checks that every restore passes before its first write, whether it reads a backup, a history or a snapshot.
struct RestoreCheck {
    /// How much later other nodes may have taken their part of a snapshot, in microseconds.
    private static let spreadMax: Int64 = 600_000_000

    let isDryRun: Bool
    /// Whether rows may go into tables that have others.
    let merges: Bool
    /// `restore` takes only empty tables unless it has `--merge`, so it just warns of `risks` and `changes`.
    var acceptsRisks: Bool = true
    var acceptsChanges: Bool = true

    /// No option overrides these.
    var conflicts: [String] = []
    /// Why rows may be missing or be deleted again, or deleted ones may return.
    var risks: [String] = []
    /// The later changes that would win over saved rows, columns and indexes.
    var changes: [String] = []
    var notes: [String] = []
    /// Whether `changes` names a column whose saved values do not come back.
    private(set) var losesValues: Bool = false

    /// Throws the findings that the options do not accept. If there are none, returns the others as warnings, each once.
    func verdict(canReplace: Bool = false) throws -> [String] {
        let refusedChanges = acceptsChanges ? [] : changes
        let refusedRisks = acceptsRisks ? [] : risks.map { "\($0); pass --allow-inexact to accept that" }
        let refusals = conflicts + refusedRisks + refusedChanges
        if refusals.isEmpty { return (notes + risks + changes).reduce(into: []) { if !$0.contains($1) { $0.append($1) } } }
        var text = RestoreError.conflicts(refusals).description
        if canReplace || !refusedChanges.isEmpty {
            text += "\nPass --replace to put the saved tables in the place of the present ones"
            text += refusedChanges.isEmpty ? "." : ", or --merge to let the later changes win."
        }
        throw AdminFailure(.failed, text)
    }

    /// - Parameter merged: the translations into tables that were there before the restore.
    mutating func add(_ plan: RestorePlan, merged: [RowTranslation]) {
        conflicts += plan.conflicts
        notes += plan.warnings
        for translation in merged {
            let table = translation.target
            let name = table.qualifiedName
            if let other = merged.first(where: { $0.target.id == table.id })?.source, other.id != translation.source.id {
                conflicts.append(
                    "the snapshots of \(other.qualifiedName) and \(translation.source.qualifiedName) would both go into"
                        + " \(name), which was renamed since; rename it back first"
                )
            }
            conflicts += translation.constraintConflicts
            for column in translation.omittedColumns where !table.droppedColumns.contains(where: { $0.name == column.name }) {
                conflicts.append("\(name) lacks the saved column \(column.name) \(column.type); add it, or drop the table")
            }
            for index in CollectionTables.indexes(of: table, with: "unique") where isDryRun && merges {
                notes.append("the unique index \(index) of \(name) will be dropped if the merged documents violate it")
            }
            if !SchemaText.systemKeyspaces.contains(table.keyspace) { compareDefinitions(translation) }
        }
    }

    private mutating func compareDefinitions(_ translation: RowTranslation) {
        let saved = CollectionTables.renewingCollations(of: translation.source.changing(indexes: translation.savedIndexes))
        let table = CollectionTables.renewingCollations(of: translation.target)
        let name = table.qualifiedName
        if !translation.dropWarnings.isEmpty || !translation.omittedColumns.isEmpty { losesValues = true }
        changes += translation.dropWarnings
        changes += translation.omittedColumns.map { "\(name) dropped its column \($0.name), which is not restored" }
        for index in saved.indexes where !index.isImplied {
            let isKept = table.indexes.contains {
                $0.column == translation.columnIDs[index.column] && $0.part == index.part
                    && $0.isDefined(as: index)
            }
            if isKept { continue }
            let title = CollectionTables.title(of: index) ?? "index \(index.name)"
            changes.append("\(name) dropped or changed its \(title), which is not restored")
        }
        func laterIndexes(with option: String) -> [String] {
            let earlier = CollectionTables.indexes(of: saved, with: option)
            return CollectionTables.indexes(of: table, with: option).filter { !earlier.contains($0) }
        }
        changes += laterIndexes(with: "unique").map {
            "\(name) has the later unique index \($0), which the restored documents may violate"
        }
        risks += laterIndexes(with: "expireAfterSeconds").map {
            "\(name) keeps its TTL index \($0), which may delete the restored documents"
        }
        for index in CollectionTables.refusingIndexes(of: table) where !CollectionTables.refusingIndexes(of: saved).contains(index)
        {
            notes.append("\(name) has the later index \(index); run validate, which finds restored documents that it cannot hold")
        }
        if saved.collection != table.collection { changes.append("\(name) has other options than the saved collection") }
        let parts = [
            "name": saved.name != table.name,
            "columns": saved.columns.map(\.name) != table.columns.map(\.name),
            "indexes": saved.indexes.count { !$0.isImplied } < table.indexes.count { !$0.isImplied },
            "options": saved.collection == nil && saved.options.all.map(\.value) != table.options.all.map(\.value),
        ]
        let kept = parts.filter(\.value).keys.sorted().joined(separator: " and ")
        if !kept.isEmpty { notes.append("\(name) keeps its present \(kept); --replace restores the saved definition") }
    }

    /// The node cannot compare the rows that the tool has yet to send.
    mutating func requireEmpty(_ table: TableSchema, _ context: AdminContext) async {
        let node = context.node
        guard context.obstacles(toWriting: [table.keyspace], in: node.schema).isEmpty else { return }
        do throws(ProxyError) {
            if try await !RowExport(table, at: .all, on: node).isEmpty() {
                conflicts.append(
                    "\(table.qualifiedName) already contains data or deletions; pass --as to restore beside it "
                        + "(without --at, --merge lets its newer writes and deletions win)"
                )
            }
        } catch {
            conflicts.append("cannot read \(table.qualifiedName): \(error)")
        }
    }

    mutating func compareRows(of saved: SavedTable, _ translation: RowTranslation, on node: Node) async {
        guard conflicts.isEmpty, !SchemaText.systemKeyspaces.contains(saved.table.keyspace) else { return }
        let name = translation.target.qualifiedName
        let created = min(saved.facts.createdAt ?? 0, .max - Self.spreadMax)
        let isRecreated = saved.table.storageID != translation.target.storageID
        // Other nodes may have restored their part already, which can differ from this one.
        let mayHaveParts = !saved.request.isClusterWide && saved.contents.origin?.nodeCount != 1 && isRecreated
        let limit = mayHaveParts ? min(saved.emptiedAt ?? .max, created + Self.spreadMax) : .min
        let comparison = SnapshotComparison(saved, with: translation.target, after: translation, on: node)
        let rows: RowComparison
        do { rows = try await comparison.run(limit: limit) } catch {
            return changes.append("\(name) cannot be compared with the snapshot: \(error)")
        }
        // In a collection that was created again, the saved documents may collide with the others, which costs the index.
        // In a capped one they may exceed the cap, and the next insert would evict present documents.
        let mayCollide =
            rows.deletes > 0 && isRecreated
            && (saved.table.isCapped || !CollectionTables.indexes(of: translation.target, with: "unique").isEmpty)
        guard rows.inserts + rows.updates > 0 || mayCollide else {
            if rows.deletes > 0 { notes.append("\(name) keeps the rows that this node's snapshot lacks; --replace removes them") }
            return
        }
        let text = "\(name) has writes or deletions that this node's snapshot lacks"
        if comparison.earliest <= created, comparison.latest <= limit {
            notes.append("\(text); they stay, since their times fit another node's part of the snapshot")
        } else {
            changes.append(text)
        }
    }
}
