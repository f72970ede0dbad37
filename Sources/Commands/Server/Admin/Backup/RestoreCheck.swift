// SPDX-License-Identifier: Apache-2.0

import CQL
internal import ControlPlane
internal import Documents
import Model
internal import Node
import Storage

/// The checks that every restore passes before its first write, whether it reads a backup, a history or a snapshot.
///
/// `restore` accepts only empty tables unless it has `--merge`, so it warns of `risks` and `changes`. `restoresnapshot` stops at them.
struct RestoreCheck {
    /// How much later other nodes may have taken their part of a snapshot, in microseconds.
    private static let spreadMax: Int64 = 600_000_000

    /// No option overrides these.
    private(set) var conflicts: [String]
    /// What may delete restored rows again.
    private(set) var risks: [String] = []
    /// The later changes that would win over saved rows, columns and indexes.
    private(set) var changes: [String] = []
    private var notes: [String]

    /// All findings but the conflicts, each once.
    var warnings: [String] { (notes + risks + changes).reduce(into: []) { if !$0.contains($1) { $0.append($1) } } }

    /// - Parameters:
    ///   - written: the keyspaces that need a majority of their replicas.
    ///   - merged: the translations into tables that were there before the restore.
    ///   - previewsMerge: whether it is a dry run with `--merge`.
    init(_ plan: RestorePlan, written: Set<String>, merged: [RowTranslation], previewsMerge: Bool, _ target: RestoreTarget) {
        conflicts = plan.conflicts + target.obstacles(toWriting: written, in: plan.schema)
        notes = plan.warnings + plan.typeWarnings
        for translation in merged {
            let table = translation.target
            let name = table.qualifiedName
            if let other = merged.first(where: { $0.target.id == table.id })?.source, other.id != translation.source.id {
                conflicts.append(
                    "the snapshots of \(other.qualifiedName) and \(translation.source.qualifiedName) would both go into"
                        + " \(name), which was renamed since; rename it back first"
                )
            }
            for column in translation.omittedColumns where !table.droppedColumns.contains(where: { $0.name == column.name }) {
                conflicts.append("\(name) lacks the saved column \(column.name) \(column.type); add it, or drop the table")
            }
            if target.endsHistory(table) { notes.append("below feature level 4, this restarts the history of \(table.keyspace)") }
            for index in CollectionTables.indexes(of: table, with: "unique") where previewsMerge {
                notes.append("the unique index \(index) of \(name) will be dropped if the merged documents violate it")
            }
            if !SchemaText.systemKeyspaces.contains(table.keyspace) { compareDefinitions(translation) }
        }
    }

    private mutating func compareDefinitions(_ translation: RowTranslation) {
        let saved = CollectionTables.renewingCollations(of: translation.source)
        let table = CollectionTables.renewingCollations(of: translation.target)
        let name = table.qualifiedName
        changes += translation.dropWarnings
        changes += translation.omittedColumns.map { "\(name) dropped its column \($0.name), which is not restored" }
        for index in saved.indexes {
            let isKept = table.indexes.contains {
                $0.column == translation.columnIDs[index.column] && $0.part == index.part && $0.definition == index.definition
            }
            if isKept { continue }
            let title = CollectionTables.indexes(of: saved.changing(indexes: [index]), with: "key").first ?? index.name
            changes.append("\(name) dropped or changed its index \(title), which is not restored")
        }
        func laterIndexes(with option: String) -> [String] {
            CollectionTables.indexes(of: table, with: option).filter {
                !CollectionTables.indexes(of: saved, with: option).contains($0)
            }
        }
        changes += laterIndexes(with: "unique").map {
            "\(name) has the later unique index \($0), which the restored documents may violate"
        }
        risks += laterIndexes(with: "expireAfterSeconds").map {
            "\(name) keeps its TTL index \($0), which may delete the restored documents"
        }
        if saved.collection != table.collection { changes.append("\(name) has other options than the saved collection") }
        let parts = [
            "name": saved.name != table.name,
            "columns": saved.columns.map(\.name) != table.columns.map(\.name),
            "indexes": saved.indexes.count < table.indexes.count,
            "options": saved.collection == nil && saved.options.all.map(\.value) != table.options.all.map(\.value),
        ]
        let kept = parts.filter(\.value).keys.sorted().joined(separator: " and ")
        if !kept.isEmpty { notes.append("\(name) keeps its present \(kept); --replace restores the saved definition") }
    }

    /// - Parameter isNodeByNode: whether other nodes may have restored their part already, which can differ from this one.
    mutating func compareRows(of saved: SavedTable, _ translation: RowTranslation, isNodeByNode: Bool, on node: Node) async {
        let name = translation.target.qualifiedName
        let created = min(saved.facts.createdAt ?? 0, .max - Self.spreadMax)
        let mayHaveParts =
            isNodeByNode && saved.contents.origin?.nodeCount != 1 && saved.table.storageID != translation.target.storageID
        let limit = mayHaveParts ? min(saved.emptiedAt ?? .max, created + Self.spreadMax) : .min
        let rows = SnapshotComparison(saved.contents, translation, on: node)
        do { try await rows.run(tokens: saved.tokens, merging: true, limit: limit) } catch {
            return changes.append("\(name) cannot be compared with the snapshot: \(error)")
        }
        // In a collection that was created again, the saved documents may collide with the others, which costs the index.
        // In a capped one they may exceed the cap, and the next insert would evict present documents.
        let isCapped = saved.table.collection != nil && saved.table.column("position") != nil
        let mayCollide =
            rows.added > 0 && saved.table.storageID != translation.target.storageID
            && (isCapped || !CollectionTables.indexes(of: translation.target, with: "unique").isEmpty)
        guard rows.deleted + rows.changed > 0 || mayCollide else {
            if rows.added > 0 { notes.append("\(name) keeps the rows that this node's snapshot lacks; --replace removes them") }
            return
        }
        let text = "\(name) has writes or deletions that this node's snapshot lacks"
        if rows.earliest <= created, rows.latest <= limit {
            notes.append("\(text); they stay, since their times fit another node's part of the snapshot")
        } else {
            changes.append(text)
        }
    }
}
