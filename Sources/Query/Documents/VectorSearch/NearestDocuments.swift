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
    private let table: TableSchema
    private let index: IndexSchema
    private let settings: VectorIndexSettings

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
        (self.stage, table, self.index, self.settings) = (stage, collection.table, index, settings)
    }

    /// The nearest documents, best first.
    func find(_ operation: Operation) async throws(DocumentError) -> [(document: Document, score: Double)] {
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
        search.isCancelled = { (try? operation.checkDeadline()) == nil }
        if let filter = stage.filter {
            search.makePredicate = {
                { _, row, _ in DocumentRow.bytes(in: row).map { (try? filter.matches(Document(borrowing: $0))) ?? true } ?? false }
            }
        }
        let matches: [VectorMatch]
        do throws(ProxyError) {
            matches = try await operation.proxy.findNearest(search).matches
        } catch {
            try operation.checkDeadline()
            if case .staleSchema = error { throw DocumentError(.queryPlanKilled, "the search index was dropped during the query") }
            throw DocumentError(error)
        }
        var found: [(document: Document, score: Double)] = []
        for match in matches {
            guard let document = try DocumentRow(match.fragment).document,
                try await operation.run({ () throws(DocumentError) in try stage.filter?.matches(document) ?? true })
            else { continue }
            found.append((document, settings.metric.similarity(ofDistance: match.distance)))
        }
        return found
    }
}
