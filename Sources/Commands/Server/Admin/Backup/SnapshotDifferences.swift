// SPDX-License-Identifier: Apache-2.0

internal import Documents
import Model
internal import Node
import Storage

/// How an existing table would differ from its snapshot after a merge.
struct SnapshotDifferences {
    /// How much later other nodes may have taken their part of a snapshot, in microseconds.
    private static let spreadMax: Int64 = 600_000_000

    /// Those that need `--merge` or `--replace`.
    private(set) var conflicts: [String]
    /// Those that take nothing from the saved rows, columns and indexes.
    private(set) var warnings: [String] = []

    private let translation: RowTranslation

    /// Compares the definitions.
    init(_ translation: RowTranslation) {
        self.translation = translation
        let saved = CollectionTables.renewingCollations(of: translation.source)
        let table = CollectionTables.renewingCollations(of: translation.target)
        let name = table.qualifiedName
        conflicts = translation.dropWarnings
        conflicts += translation.omittedColumns.map { "\(name) dropped its column \($0.name), which is not restored" }
        for index in saved.indexes {
            let isKept = table.indexes.contains {
                $0.column == translation.columnIDs[index.column] && $0.part == index.part && $0.definition == index.definition
            }
            if isKept { continue }
            let title = CollectionTables.indexes(of: saved.changing(indexes: [index]), with: "key").first ?? index.name
            conflicts.append("\(name) dropped or changed its index \(title), which is not restored")
        }
        let unique = CollectionTables.indexes(of: saved, with: "unique")
        conflicts += CollectionTables.indexes(of: table, with: "unique").filter { !unique.contains($0) }.map {
            "\(name) has the later unique index \($0), which the restored documents may violate"
        }
        if saved.collection != table.collection { conflicts.append("\(name) has other options than the saved collection") }
        let parts = [
            "name": saved.name != table.name,
            "columns": saved.columns.map(\.name) != table.columns.map(\.name),
            "indexes": saved.indexes.count < table.indexes.count,
            "options": saved.collection == nil && saved.options.all.map(\.value) != table.options.all.map(\.value),
        ]
        let kept = parts.filter(\.value).keys.sorted().joined(separator: " and ")
        if !kept.isEmpty { warnings.append("\(name) keeps its present \(kept); --replace restores the saved definition") }
    }

    /// - Parameter isNodeByNode: whether other nodes may have restored their part already, which can differ from this one.
    mutating func compareRows(of saved: SavedTable, isNodeByNode: Bool, on node: Node) async {
        let name = translation.target.qualifiedName
        let created = min(saved.facts.createdAt ?? 0, .max - Self.spreadMax)
        let mayHaveParts =
            isNodeByNode && saved.contents.origin?.nodeCount != 1 && saved.table.storageID != translation.target.storageID
        let limit = mayHaveParts ? min(saved.emptiedAt ?? .max, created + Self.spreadMax) : .min
        let rows = SnapshotComparison(saved.contents, translation, on: node)
        do { try await rows.run(tokens: saved.tokens, limit: limit) } catch {
            return conflicts.append("\(name) cannot be compared with the snapshot: \(error)")
        }
        // In a collection that was created again, the saved documents may collide with the others, which costs the index.
        // In a capped one they may exceed the cap, and the next insert would evict present documents.
        let isCapped = saved.table.collection != nil && saved.table.column("position") != nil
        let mayCollide =
            rows.added > 0 && saved.table.storageID != translation.target.storageID
            && (isCapped || !CollectionTables.indexes(of: translation.target, with: "unique").isEmpty)
        guard rows.deleted + rows.changed > 0 || mayCollide else {
            if rows.added > 0 { warnings.append("\(name) keeps the rows that this node's snapshot lacks; --replace removes them") }
            return
        }
        let text = "\(name) has writes or deletions that this node's snapshot lacks"
        if rows.earliest <= created, rows.latest <= limit {
            warnings.append("\(text); they stay, since their times fit another node's part of the snapshot")
        } else {
            conflicts.append(text)
        }
    }
}
