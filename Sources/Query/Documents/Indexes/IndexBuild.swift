// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Completes indexes that are in the schema: checks the existing documents against them, and waits for their postings.
///
/// Storage builds the postings by itself, also after a restart.
struct IndexBuild {
    let collection: Collection
    let operation: Operation

    /// Returns when a quorum of replicas can scan the indexes.
    ///
    /// - Parameter new: the ids of those that the caller has added. They are removed again if the build fails.
    func finish(_ indexes: [Collection.Index], new: [UInt32], at level: Consistency = .quorum) async throws(DocumentError) {
        // Applications create their indexes at each start, which must not wait for a rolling upgrade.
        let indexes: [Collection.Index] = indexes.filter { !$0.awaitsRebuild }
        do throws(DocumentError) {
            try await checkDocuments(indexes.filter { new.contains($0.schema.id) }.map(\.definition), onlyLarge: false)
            for index in indexes { try await UniqueIndexBuild(index: index, collection: collection, operation: operation).run() }
            // Naming an index that exists must not fail because one node is down.
            for index in indexes { try await waitForPostings(of: index, at: new.contains(index.schema.id) ? level : .quorum) }
        } catch {
            // If this fails too, `IndexMaintenance` checks a unique index again, and any other is complete in time.
            try? await remove(new)
            throw error.code == .queryPlanKilled ? Self.aborted(collection.namespace) : error
        }
    }

    /// Removes indexes by their ids.
    func remove(_ ids: [UInt32]) async throws(DocumentError) {
        guard !ids.isEmpty else { return }
        let id = collection.table.id
        try await operation.service.catalog.change { schema in
            guard let table = schema.table(id: id) else { return [] }
            let indexes = table.indexes.filter { ids.contains($0.id) }
            return indexes.isEmpty ? [] : Catalog.removing(indexes, from: table, in: schema)
        }
    }

    static func aborted(_ namespace: Namespace) -> DocumentError {
        DocumentError(.indexBuildAborted, "the index build was aborted: \(namespace) or the index was dropped")
    }

    /// Throws if a document cannot be indexed, as one with parallel arrays.
    ///
    /// - Parameter onlyLarge: checks only those that may have too many entries. Do that before the indexes are in the schema,
    ///   since storage then starts on their postings at once.
    func checkDocuments(_ new: [IndexDefinition], onlyLarge: Bool) async throws(DocumentError) {
        guard !new.isEmpty else { return }
        let old: [IndexDefinition] = collection.indexes.dropFirst().map(\.definition).filter {
            !new.contains(where: $0.hasSameName)
        }
        // A page has the documents that fail, or take too long for a shard.
        var request = ScanRequest(collection.table, at: .quorum) { [operation] key, fragment in
            guard let bytes = DocumentRow.bytes(in: fragment) else { return false }
            if onlyLarge { return TermCheck.mayExceed(size: bytes.count, idSize: key.count, indexCount: 8 * new.count) }
            return operation.attempt { (try? TermCheck.check(Document(borrowing: bytes), new: new, old: old)) != nil } != true
        }
        while true {
            try operation.checkDeadline()
            defer { operation.releaseMemory() }
            let page = try await operation.reading { (proxy) throws(ProxyError) in try await proxy.scan(request) }
            let documents: [Document] = page.rows.compactMap { $0.fragment.withView(ScanContext.document) }
            do throws(DocumentError) {
                _ = try await operation.context.compactMap(documents) { try TermCheck.check($0, new: new, old: old) }
            } catch {
                throw operation.withholdingValues(error, of: collection.namespace)
            }
            guard let remaining = page.remaining else { return }
            request.bounds = remaining
        }
    }

    private func waitForPostings(of index: Collection.Index, at level: Consistency) async throws(DocumentError) {
        let (node, probe) = (operation.service.node, OrderedScan(index: index.schema.id, ranges: []))
        for attempt in 0... {
            guard let table = node.schema.table(id: collection.table.id), table.indexes.contains(where: { $0.id == probe.index })
            else { throw Self.aborted(collection.namespace) }
            // A replica with another ICU will never build it.
            if CollationRebuild.hasVotes(on: probe.index, of: table) { return }
            let result = try await DocumentError.translating { () throws(ProxyError) in
                try await operation.proxy.scanIndex(probe, of: table, at: level)
            }
            if case .page = result, node.proxy.isBuilt(index.schema, of: table) { return }
            try await operation.backOff(attempt: attempt)
        }
    }
}
