// SPDX-License-Identifier: Apache-2.0

internal import AdminProtocol
internal import BSON
internal import Cluster
internal import Model
internal import Node

/// Gives each `fulltext_index` of a table the present edition of the analyzers, without a pause in its searches.
///
/// The new index is built as the *standby* of the old one. They then swap their names, and the old one stays for running searches.
struct FulltextRebuild: Sendable {
    let table: TableSchema
    let service: DocumentService

    var name: String { ExtendedJSON.quoted(table.qualifiedName) }

    /// Whether all its new indexes answer, so that only the old ones are left to drop.
    var isSwapped: Bool { Self.outdated(in: table).allSatisfy(\.isStandby) }

    /// One node does it for all.
    static func pending(_ service: DocumentService) -> [FulltextRebuild] {
        guard service.node.proxy.isEnabled(.foldingAnalyzers), service.node.proxy.isFirstLiveNode else { return [] }
        return service.node.schema.tables.filter { !outdated(in: $0).isEmpty }.map { FulltextRebuild(table: $0, service: service) }
    }

    /// A table that an import or a restore is filling keeps its definition until that has ended.
    private static func outdated(in table: TableSchema) -> [IndexSchema] {
        guard table.collection == nil, !table.name.hasPrefix("$"), !table.hasCopyMark,
            table.options.extensions[TableSchema.restoreMark] == nil
        else { return [] }
        return table.indexes.filter { $0.isWordIndex && $0.options[IndexSchema.analysisOption] == nil }
    }

    private static func standby(of index: IndexSchema, in table: TableSchema) -> IndexSchema? {
        table.indexes.first { $0.isStandby && $0.column == index.column }
    }

    /// Takes each outdated index one step further, if it is ready for that.
    ///
    /// - Parameter built: the ids of the standbys that all replicas have built.
    /// - Returns: `table` itself if none is.
    static func advancing(_ table: TableSchema, built: Set<UInt32>, dropsReplaced: Bool) -> TableSchema {
        var (indexes, nextID): ([IndexSchema], UInt32) = (table.indexes, table.nextIndexID)
        for old in outdated(in: table) {
            if old.isStandby {
                if dropsReplaced { indexes.removeAll { $0 == old } }
            } else if let new = standby(of: old, in: table) {
                guard built.contains(new.id) else { continue }
                indexes = indexes.map { $0 == old ? old.renamed(new.name) : $0 == new ? new.renamed(old.name) : $0 }
            } else {
                indexes.append(
                    IndexSchema(
                        id: nextID,
                        name: IndexSchema.standbyPrefix + old.name,
                        column: old.column,
                        part: old.part,
                        implementation: old.implementation,
                        options: old.options.merging([IndexSchema.analysisOption: "2"]) { $1 }
                    )
                )
                nextID += 1
            }
        }
        return indexes == table.indexes ? table : table.changing(indexes: indexes, nextIndexID: nextID)
    }

    /// - Parameter dropsReplaced: whether the searches that began before the swap have had their time.
    func run(dropsReplaced: Bool, log: (String) -> Void) async throws(DocumentError) {
        let serving: [IndexSchema] = Self.outdated(in: table).filter { !$0.isStandby }
        if !serving.isEmpty {
            log("Rebuilding the full-text indexes of \(name) with the new analyzers; the old ones answer meanwhile")
        }
        var found: Set<UInt32> = []
        for new in serving.compactMap({ Self.standby(of: $0, in: table) }) {
            guard await SearchRebuild.isBuilt(new, of: table, service) else { break }
            found.insert(new.id)
        }
        guard Self.advancing(table, built: found, dropsReplaced: dropsReplaced) !== table else { return }
        try await service.catalog.commit { [id = table.id, built = found] schema in
            guard let current = schema.liveTable(id: id) else { return [] }
            let next: TableSchema = Self.advancing(current, built: built, dropsReplaced: dropsReplaced)
            return next === current ? [] : [.putTable(next)]
        }
        if !serving.isEmpty, found.count == serving.count { log("Rebuilt the full-text indexes of \(name)") }
    }
}
