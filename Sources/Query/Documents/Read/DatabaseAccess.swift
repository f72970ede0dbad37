// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Synchronization

/// The other collections of a pipeline, on behalf of its client.
struct DatabaseAccess: CollectionAccess {
    /// The collections that the pipeline has found. A join looks its collection up again for each document.
    private final class FoundNames: Sendable {
        let names: Mutex<Set<String>> = Mutex([])
    }

    let invocation: Invocation
    let context: QueryContext
    /// For `explain`.
    var observer: StageQueries?
    private let found: FoundNames = FoundNames()

    var database: String { invocation.database }
    var host: String { invocation.runtime.settings.process.host }

    func warn(_ text: String) { invocation.runtime.warn(text) }

    func find(in collection: String, filter: Filter) throws(DocumentError) -> any DocumentStream {
        var query: Query = Query(filter, context: context)
        // A join asks for the keys of many documents at once, and what one of them finds must not depend on the others.
        query.hidesDuplicateIDs = false
        return try stream(of: query, in: collection)
    }

    func findFirst(
        _ count: Int?,
        in collection: String,
        filter: Filter,
        sort: SortOrder?
    ) throws(DocumentError) -> (any DocumentStream)? {
        var query: Query = Query(filter, context: context)
        (query.sort, query.limit) = (sort, count)
        return try stream(of: query, in: collection)
    }

    func order(in name: String, filter: Filter, sort: SortOrder?) throws(DocumentError) -> DefinedOrder? {
        guard case .collection(let collection)? = try source(name) else { return nil }
        var query: Query = Query(filter, context: context)
        query.sort = sort
        let indexes: [Collection.Index] = collection.indexes.filter { query.hint == nil || !$0.schema.isCollatedID }
        return try query.planner(with: indexes.map(\.forPlanner), naturalOrder: collection.naturalOrder).order()
    }

    func input(ofView name: String, filter: Filter) throws(DocumentError) -> (collection: String, filter: Filter)? {
        guard case .view(let view)? = try source(name) else { return nil }
        let expanded = try ViewQuery(Query(filter, context: context), on: view, invocation.operation)
        return (collection: view.source.collection, filter: expanded.input.query.filter)
    }

    func indexDefinitions(of name: String) throws(DocumentError) -> [IndexDefinition] {
        if case .collection(let collection)? = try source(name) {
            collection.indexes.map(\.definition).filter { !$0.isCollatedID }
        } else {
            []
        }
    }

    private func stream(of query: Query, in collection: String) throws(DocumentError) -> any DocumentStream {
        try invocation.permissions?.require(.read, on: collection, in: database)
        let namespace: Namespace = try Namespace(database: database, collection: collection)
        let source = try invocation.operation.catalog.source(namespace)
        if source != nil {
            found.names.withLock { _ = $0.insert(collection) }
        } else if invocation.operation.snapshot == nil, found.names.withLock({ $0.contains(collection) }) {
            throw DocumentError(.queryPlanKilled, "\(namespace) was dropped or renamed during the query; run it again")
        }
        let stream = QueryStream(query, on: source, named: namespace, invocation.operation)
        stream.observer = observer
        return stream
    }

    func reserveTemporaryName() -> String { invocation.operation.temporaries.reserve(for: .out) }

    func release(temporaryName: String) { invocation.operation.temporaries.release(temporaryName) }

    func indexStatistics(of name: String) throws(DocumentError) -> [Document] {
        try invocation.permissions?.require(.inspect, on: name, in: database, or: ["indexStats"])
        if case .view(let view) = try source(name) { throw DocumentError.notCollection(view.namespace) }
        guard case .collection(let collection) = try source(name) else { return [] }
        return collection.visibleIndexes.map { index in
            let accesses: Value = ["ops": .int64(collection.uses(of: index)), "since": .date(collection.loadTime)]
            return [
                "name": .string(index.definition.name), "key": index.definition.specification["key"] ?? .null,
                "host": .string(host),
                "accesses": accesses, "spec": .document(index.definition.specification),
            ]
        }
    }

    func findNearest(
        _ stage: VectorSearchStage,
        in name: String
    ) async throws(DocumentError) -> any DocumentStream {
        guard let collection = try await searched(name, by: "$vectorSearch") else { return ArrayStream([]) }
        return try await NearestDocuments(stage, in: collection).find(invocation.operation)
    }

    func searchSource(named index: String, in name: String) async throws(DocumentError) -> (any SearchSource)? {
        guard let collection = try await searched(name, by: "$search") else { return nil }
        return try SearchedDocuments(index: index, of: collection, invocation.operation)
    }

    /// The collection whose search index a stage is about to read; nil if it does not exist.
    private func searched(_ name: String, by stage: String) async throws(DocumentError) -> Collection? {
        try invocation.permissions?.require(.read, on: name, in: database)
        guard invocation.operation.snapshot == nil else {
            throw DocumentError(.notSupportedInTransaction, "\(stage) cannot run in a transaction or read a snapshot")
        }
        switch try source(name) {
        case .collection(let collection):
            invocation.operation.noteRead(of: .collection(collection), omitting: [])
            try await invocation.operation.awaitCommits(to: collection)
            return collection
        case .view, .table:
            throw DocumentError(.commandNotSupported, "\(stage) needs a collection; \(name) is a view or a CQL table")
        case nil: return nil
        }
    }

    private func source(_ collection: String) throws(DocumentError) -> Catalog.Source? {
        try invocation.operation.catalog.source(try Namespace(database: database, collection: collection))
    }
}
