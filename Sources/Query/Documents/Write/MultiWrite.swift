// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Applies a statement to all its matches, a page at a time.
struct MultiWrite {
    /// The stale postings of fewer documents are left to the next reader.
    private static let sweptCountMin: Int = 1024

    private let statement: WriteStatement
    private let writer: DocumentWriter
    private let operation: Operation

    init(_ statement: WriteStatement, _ writer: DocumentWriter, _ operation: Operation) {
        (self.statement, self.writer, self.operation) = (statement, writer, operation)
    }

    func run() async throws(DocumentError) -> WriteResult {
        let namespace: Namespace = writer.collection.namespace
        let matches: QueryStream = QueryStream(statement.selection, on: .collection(writer.collection), operation)
        // An update may move a document ahead of the scan of an index.
        var seen: Set<[UInt8]> = []
        let memory: MemoryReservation = MemoryReservation(operation.pool.memory, .stages)
        var (total, seenSize): (WriteResult, Int) = (WriteResult(), 0)
        var sample: Document?
        while let documents = try await matches.next(wanted: .max) {
            // Others get their turn for large documents between two pages.
            defer { if operation.hasTurn { operation.releaseMemory() } }
            sample = sample ?? documents.first { $0.size <= StorageProxy.smallRowSizeMax }
            var ids: [[UInt8]] = documents.map(DocumentRow.id)
            if matches.mayRevisit, !statement.isDeletion {
                seenSize += ids.reduce(0) { $0 + $1.count + 64 }
                // Part of the statement may be applied, so the error is not one on which drivers retry.
                guard seenSize < 1 << 20 || memory.resize(to: seenSize) else {
                    let shortage: MemoryShortage = memory.budget.shortage(of: seenSize, for: .stages)
                    throw DocumentError(.exceededMemoryLimit, "after \(total.count) documents, \(shortage); hint the index _id_")
                }
                ids = ids.filter { seen.insert($0).inserted }
            }
            for outcome in try await writer.apply(ids.map { statement.change($0, in: namespace) }, isOrdered: true) {
                total.add(try outcome.checkedResult().get())
            }
        }
        if let sample, (statement.isDeletion ? total.count : total.modified) >= Self.sweptCountMin {
            // The statement is applied, whatever happens to this.
            try? await sweep(around: sample)
        }
        return total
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
