// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Runs `$vectorSearch` on a collection.
struct NearestDocuments {
    private let stage: VectorSearchStage
    /// With the postings of the filter's fields.
    private let collection: Collection
    private let index: IndexSchema

    /// Checks the stage against its index.
    init(_ stage: VectorSearchStage, in collection: Collection) throws(DocumentError) {
        let name: String = ExtendedJSON.quoted(stage.index)
        guard let (search, parts) = collection.searchIndexes.first(where: { $0.index.name == stage.index }) else {
            throw DocumentError(.indexNotFound, "\(collection.namespace) has no search index \(name); see createSearchIndexes")
        }
        guard let index = zip(search.vectorFields, parts).first(where: { $0.0.path == stage.path })?.1,
            let settings = VectorIndexSettings(index, of: collection.table)
        else {
            throw DocumentError(
                .badValue,
                "\(ExtendedJSON.quoted(stage.path)) is not indexed as vector by the search index \(name)"
            )
        }
        if let path = stage.filter?.paths.first(where: { !search.filterPaths.contains($0) }) {
            throw DocumentError(.badValue, "Path '\(path)' needs to be indexed as filter by the search index \(name)")
        }
        guard stage.vector.count == 4 * settings.dimension else {
            let counts: String = "\(settings.dimension) dimensions but queried with \(stage.vector.count / 4)"
            throw DocumentError(.badValue, "vector field is indexed with \(counts)")
        }
        guard stage.vector.withView({ settings.distance($0, $0) }) != nil else {
            throw DocumentError(.badValue, "queryVector must have finite 32-bit elements, and for the cosine not only zeros")
        }
        self.stage = stage
        let extra: [Collection.Index] = stage.filter == nil ? [] : search.filterIndexes.filter { !collection.hasPlainTwin(of: $0) }
        self.collection = extra.isEmpty ? collection : Collection(collection, adding: extra)
        self.index = index
    }

    /// The nearest documents, best first.
    func find(_ operation: Operation) async throws(DocumentError) -> any DocumentStream {
        let table: TableSchema = collection.table
        guard let reader = VectorReader(index, of: table, extractors: { VectorExtractor($0) }) else { throw IndexRefusal.error }
        var request: NearestRequest =
            NearestRequest(
                storageID: table.storageID,
                index: index.id,
                vector: stage.vector,
                limit: stage.limit,
                now: operation.now / 1000
            )
        request.isExact = stage.candidateCount == nil
        request.breadth = stage.candidateCount ?? 0
        request.program = stage.filter?.source.array ?? []
        // No single Paxos round covers a search.
        var search: NearestSearch = NearestSearch(
            request,
            of: table,
            at: operation.readLevel.isSerial ? .quorum : operation.readLevel
        )
        search.rowBytesMax = NearestSearch.unreservedBytes
        search.isCancelled = { (try? operation.checkDeadline()) == nil }
        if let filter = stage.filter {
            search.makePredicate = {
                { _, row, _ in DocumentRow.bytes(in: row).map { (try? filter.matches(Document(borrowing: $0))) ?? true } ?? false }
            }
        }
        if let found = try await FilteredNearest(stage, in: collection, reader, operation) {
            return MatchStream(found.matches, holding: found.documents, of: search, stage, reader, operation)
        }
        let matches: [VectorMatch]
        do throws(ProxyError) {
            matches = try await operation.proxy.findNearest(search).matches
        } catch {
            try operation.checkDeadline()
            if case .staleSchema = error { throw DocumentError(.queryPlanKilled, "the search index was dropped during the query") }
            throw DocumentError(error)
        }
        return MatchStream(matches, holding: [:], of: search, stage, reader, operation)
    }
}

extension Collection {
    /// Whether an ordinary index serves the same queries. With both, each search would pay for a choice between them.
    fileprivate func hasPlainTwin(of filter: Index) -> Bool {
        indexes.contains {
            $0.definition.hasKeyPattern(filter.definition.keyPattern) && !$0.isPending && !$0.definition.isHidden
                && !$0.definition.isSparse && $0.definition.partialFilter == nil && $0.definition.collation == nil
        }
    }
}

/// Gives the documents of a search page by page, and reads those for which the search had no room.
private final class MatchStream: DocumentStream {
    private var matches: ArraySlice<VectorMatch>
    /// The documents of matches that have no rows, by key.
    private var held: [[UInt8]: Document]
    private let search: NearestSearch
    private let stage: VectorSearchStage
    private let reader: VectorReader
    private let operation: Operation
    /// Follows the size of the documents, since rows beyond a page's bytes are read in vain.
    private var pageCount: Int = 64

    init(
        _ matches: [VectorMatch],
        holding held: [[UInt8]: Document],
        of search: NearestSearch,
        _ stage: VectorSearchStage,
        _ reader: VectorReader,
        _ operation: Operation
    ) {
        self.matches = matches[...]
        self.held = held
        self.search = search
        self.stage = stage
        self.reader = reader
        self.operation = operation
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard !matches.isEmpty else { return nil }
        let page = matches.prefix(pageCount)
        let keys = page.filter { $0.fragment.isEmpty && held[$0.key] == nil }.map(\.key)
        var rows: ArraySlice<[UInt8]?> = []
        if !keys.isEmpty { rows = try await operation.read(leading: keys, of: search.table, at: search.level)[...] }
        var documents: [Document] = []
        for match in page {
            var document: Document? = held.removeValue(forKey: match.key)
            if document == nil {
                if match.fragment.isEmpty, rows.isEmpty { break }
                document = try await matching(match.fragment.isEmpty ? withVector(rows.removeFirst()) : match.fragment)
            }
            matches.removeFirst()
            guard let document else { continue }
            documents.append(
                VectorSearchStage.result(document, score: reader.settings.metric.similarity(ofDistance: match.distance))
            )
        }
        pageCount = min(2 * documents.count + 1, 256)
        return documents
    }

    /// The row's document, if it passes the filter.
    private func matching(_ row: [UInt8]?) async throws(DocumentError) -> Document? {
        guard let document = try DocumentRow(row).document else { return nil }
        return try await operation.run { [stage] () throws(DocumentError) in try stage.filter?.matches(document) ?? true }
            ? document : nil
    }

    /// Nil if the row has lost its vector since the search. With another one, it keeps its place and its score.
    private func withVector(_ row: [UInt8]?) -> [UInt8]? {
        let distance = row?.withView { try? reader.distance(of: $0, from: stage.vector, now: search.request.now) }
        return distance == nil ? nil : row
    }
}
