// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Words

/// Gives the search indexes of a collection the present edition of the analyzers, without a pause in its searches.
///
/// An index of the first edition gets a successor, and answers until all replicas have built that. It is then *retired*: new
/// searches use the successor, and open cursors have some time to end.
///
/// It also adds the postings of each `SearchFilter` that an upgrade or a restore has left out.
struct SearchRebuild: Sendable {
    /// How long a retired index stays, in seconds. An idle cursor lives as long.
    static let retirementTime: Int64 = 600
    /// How long a round waits for the replicas of a successor, in nanoseconds.
    private static let patience: UInt64 = 2_000_000_000

    let table: TableSchema
    let service: DocumentService

    var name: String { ExtendedJSON.quoted(table.qualifiedName) }

    /// One node does it for all.
    static func pending(_ service: DocumentService) -> [SearchRebuild] {
        guard service.node.proxy.isEnabled(.foldingAnalyzers), service.node.proxy.isFirstLiveNode else { return [] }
        return service.catalog.maintainedCollections.tables(in: service.node.schema)
            .filter { !outdated(in: $0).isEmpty || withFilters($0, on: service.node) !== $0 }
            .map { SearchRebuild(table: $0, service: service) }
    }

    /// False while a command or a transaction is still making the collection.
    private static func isMade(_ table: TableSchema) -> Bool {
        !CollectionTables.isTemporary(table) && table.definitionMark == nil && table.load == nil && !table.hasCopyMark
    }

    private static func withFilters(_ table: TableSchema, on node: Node) -> TableSchema {
        isMade(table) ? SearchFilter.fitting(table, on: node) : table
    }

    private static func outdated(in table: TableSchema) -> [IndexSchema] {
        guard isMade(table) else { return [] }
        return table.indexes.filter { $0.isWordIndex && SearchIndex.edition(of: $0.definition) == .first }
    }

    /// Takes each outdated index one step further, if it is ready for that.
    ///
    /// - Parameter built: the ids of the successors that all replicas have built.
    /// - Returns: `table` itself if none is.
    static func advancing(_ table: TableSchema, built: Set<UInt32>, now: Int64) -> TableSchema {
        var next: TableSchema = table
        for old in outdated(in: table) {
            if let time = SearchIndex.retirement(of: old, in: table) {
                if abs(now - time) >= retirementTime { next = SearchIndex.removing([old], from: next) }
            } else if let new = SearchIndex.successor(of: old, in: table) {
                // A restore can bring an old index back beside the one that already answers.
                guard new.id > old.id else {
                    next = SearchIndex.removing([old], from: next)
                    continue
                }
                guard built.contains(new.id) else { continue }
                var options: TableOptions = next.options
                options.extensions[SearchIndex.retirementMark(of: old)] = String(now)
                next = next.changing(options: options)
            } else {
                let stored: [UInt8] = Array((old.definition ?? []).dropFirst())
                let new: IndexSchema = SearchIndex.part(next.nextIndexID, stored, options: old.options, edition: .second)
                next = next.changing(indexes: next.indexes + [new], nextIndexID: new.id + 1)
            }
        }
        return next
    }

    func run(log: (String) -> Void) async throws(DocumentError) {
        var found: Set<UInt32> = []
        let serving: [IndexSchema] = Self.outdated(in: table).filter { SearchIndex.retirement(of: $0, in: table) == nil }
        if !serving.isEmpty {
            log("Rebuilding the search indexes of \(name) with the new analyzers; the old ones answer meanwhile")
        }
        for new in serving.compactMap({ SearchIndex.successor(of: $0, in: table) }) {
            guard await Self.isBuilt(new, of: table, service) else { break }
            found.insert(new.id)
        }
        let (built, now): (Set<UInt32>, Int64) = (found, service.clock.microsecondsSinceEpoch() / 1_000_000)
        @Sendable func advanced(_ table: TableSchema) -> TableSchema {
            Self.withFilters(Self.advancing(table, built: built, now: now), on: service.node)
        }
        guard advanced(table) !== table else { return }
        try await service.catalog.change { [id = table.id] schema in
            guard let current = schema.liveTable(id: id) else { return [] }
            let next: TableSchema = advanced(current)
            return next === current ? [] : [.putTable(next)]
        }
        if !serving.isEmpty, built.count == serving.count { log("Rebuilt the search indexes of \(name)") }
    }

    /// A replica answers a search only once it has built the index.
    static func isBuilt(_ index: IndexSchema, of table: TableSchema, _ service: DocumentService) async -> Bool {
        guard service.node.proxy.isBuilt(index, of: table) else { return false }
        let clock: any Clock = service.clock
        let deadline: UInt64 = clock.monotonicNanoseconds() + Self.patience
        let search: WordSearch = WordSearch(index, of: table, at: .all) { clock.monotonicNanoseconds() >= deadline }
        return (try? await search.run(.count([WordTerm.field([], .presence)]), through: service.node.proxy)) != nil
    }
}
