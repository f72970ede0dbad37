// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Applies a statement to all its matches, a page at a time.
struct MultiWrite {
    /// Passes documents on, and keeps the first small one, and all while they are few.
    private final class SampledStream: DocumentStream {
        private let input: any DocumentStream
        private(set) var sample: Document?
        /// Empty once they are too many or too large.
        private(set) var all: [Document] = []
        private var count: Int = 0
        private var size: Int = 0

        init(_ input: any DocumentStream) { self.input = input }

        func next(wanted: Int) async throws(DocumentError) -> [Document]? {
            let documents: [Document]? = try await input.next(wanted: wanted)
            sample = sample ?? documents?.first { $0.size <= StorageProxy.smallRowSizeMax }
            guard let documents else { return nil }
            count += documents.count
            size += documents.reduce(0) { $0 + $1.size }
            if count <= StatementBatch.multiCountMax, size <= StorageProxy.smallRowSizeMax { all += documents } else { all = [] }
            return documents
        }
    }

    /// The stale postings of fewer documents are left to the next reader.
    private static let sweptCountMin: Int = 1024

    private let statement: WriteStatement
    private let writer: DocumentWriter
    private let operation: Operation

    init(_ statement: WriteStatement, _ writer: DocumentWriter, _ operation: Operation) {
        (self.statement, self.writer, self.operation) = (statement, writer, operation)
    }

    func run() async throws(DocumentError) -> WriteResult {
        let tableID = writer.collection.table.id
        var total = WriteResult()
        var restartCount = 0
        while true {
            do {
                try await run(adding: &total)
                return total
            } catch {
                // No document may be updated twice, or get a second draw.
                // And a deleted `_id` no longer hides its duplicates from the filter.
                let isRepeatable =
                    total.count == 0 || statement.isDeletion && !statement.query.filter.isRandom && !mayHaveDuplicateIDs
                guard isRepeatable, writer.collection.table.id == tableID, error.restartsScan(counting: &restartCount) else {
                    throw error
                }
            }
        }
    }

    private var mayHaveDuplicateIDs: Bool {
        writer.collection.collation != nil
            && !writer.collection.uniqueIndexes.contains { $0.schema.isCollatedID && $0.definition.isUnique }
    }

    private func run(adding total: inout WriteResult) async throws(DocumentError) {
        let (namespace, tableID): (Namespace, UUID) = (writer.collection.namespace, writer.collection.table.id)
        var query: Query = statement.selection
        query.allowsRepeats = true
        let matches: QueryStream = QueryStream(query, on: .collection(writer.collection), operation)
        try await matches.open(wanted: .max)
        let sampled: SampledStream = SampledStream(matches)
        // An update may move a document ahead of the scan of an index, and a search by distance may run out of room in any ring.
        // So these find all their documents before they write one. A second delete of a document just finds nothing.
        let findsAllFirst: Bool = matches.mayRevisit && !statement.isDeletion || matches.plan?.nearest != nil
        let pages: any DocumentStream = findsAllFirst ? sampled.distinctIDs("the list of matches", in: operation.context) : sampled
        while let documents = try await pages.next(wanted: .max) {
            // Others get their turn for large documents between two pages.
            defer { if operation.hasTurn { operation.releaseMemory() } }
            guard writer.collection.table.id == tableID else {
                throw DocumentError(.queryPlanKilled, "\(namespace) was dropped or renamed during the write")
            }
            let changes: [DocumentChange] = documents.map { statement.change(DocumentRow.id(of: $0), in: namespace) }
            if let results = try await applyTogether(changes, among: sampled.all) {
                for result in results { total.add(result) }
                continue
            }
            for outcome in try await writer.apply(changes, isOrdered: true) { total.add(try outcome.checkedResult().get()) }
        }
        if let sample = sampled.sample, (statement.isDeletion ? total.count : total.modified) >= Self.sweptCountMin {
            // The statement is applied, whatever happens to this.
            try? await sweep(around: sample)
        }
    }

    /// Saves a few updates their second read, and a sync on each shard. Nil if nothing was written.
    private func applyTogether(_ changes: [DocumentChange], among matches: [Document]) async throws(DocumentError) -> [WriteResult]?
    {
        // These have no receipts, which a cluster needs to settle an unknown outcome.
        guard changes.count > 1, changes.count <= matches.count, !statement.isDeletion, writer.joint.isPromising,
            !operation.runtime.needsReceipts
        else { return nil }
        let byID = Dictionary(matches.map { (DocumentRow.id(of: $0), $0) }) { _, later in later }
        let found = changes.map { byID[$0.id] }
        return found.contains(nil) ? nil : try await writer.joint.apply(changes, found: found)
    }

    /// Scans each index from a document's old term to the nearest live postings, so that later scans skip that run (`DeadTerms`).
    ///
    /// Otherwise the next readers of a queue's head would all pay for the documents that have left it.
    private func sweep(around document: Document) async throws(DocumentError) {
        let collection: Collection = writer.collection
        for index in collection.indexes where !index.definition.hasDerivedTerms && !index.isOutdated {
            let terms: [IndexTerm] = try await operation.run { () throws(DocumentError) in try index.definition.terms(of: document)
            }
            guard let term = terms.first?.bytes else { continue }
            for isReversed in [false, true] {
                let range: KeyBounds = isReversed ? KeyBounds(lower: [], upper: term) : KeyBounds(lower: term, upper: [])
                var scan: OrderedScan = OrderedScan(index: index.schema.id, ranges: [range], isReversed: isReversed)
                scan.rowsMax = 1
                repeat {
                    try operation.checkDeadline()
                    let result: OrderedScanResult = try await DocumentError.translating { () throws(ProxyError) in
                        try await operation.gatedProxy.scanIndex(scan, of: collection.table, at: .quorum)
                    }
                    guard case .page(let page) = result, page.rows.isEmpty else { break }
                    scan.after = page.next
                } while scan.after != nil
            }
        }
    }
}
