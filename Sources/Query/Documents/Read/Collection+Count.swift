// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage

extension Collection {
    /// What the stores know about the number and size of the documents.
    func storedCount(_ options: RowCountRequest.Options, _ operation: Operation) async throws(DocumentError) -> RowCount {
        let level: Consistency = options.contains(.rough) ? .one : operation.readLevel.isSerial ? .quorum : operation.readLevel
        let options: RowCountRequest.Options = operation.isDurable ? options.union(.durable) : options
        try operation.checkDeadline()
        let count: RowCount = try await DocumentError.translating { () throws(ProxyError) in
            try await operation.proxy.countRows(of: table, column: CollectionTables.documentColumn, options: options, at: level)
        }
        try operation.checkDeadline()
        return count
    }

    /// Completes a count by scanning the ranges that it lacks.
    func completing(_ count: RowCount, _ operation: Operation) async throws(DocumentError) -> RowTally {
        var tally: RowTally = count.tally
        guard !count.unknown.isEmpty else { return tally }
        let all: Filter = try Filter(Document(), context: operation.context)
        let scan: TokenScan = TokenScan(ScanContext(table, filter: all, operation), ranges: count.unknown)
        while let documents = try await scan.next(wanted: .max) {
            tally.rows += documents.count
            tally.bytes += documents.reduce(0) { $0 + $1.size }
        }
        return tally
    }
}

extension QueryStream {
    /// The collection, if the query reads all of it.
    private var wholeCollection: Collection? {
        guard query.filter.isEmpty, query.hint == nil, case .collection(let collection)? = source else { return nil }
        return collection
    }

    /// How many documents the query gives, if that is known without running it.
    ///
    /// - Parameter isExact: if false, the count of a large collection that is being written may be off by 2 %.
    func countWithoutScan(isExact: Bool, _ operation: Operation) async throws(DocumentError) -> Int? {
        // A short scan is exact, and may be cheaper than a recount.
        guard let collection = wholeCollection, query.end ?? .max > 1024, operation.snapshot == nil else { return nil }
        try await operation.awaitCommits(to: collection)
        if let head = try await collection.capped?.head(operation) {
            return max(min(head.count, query.end ?? .max) - query.skip, 0)
        }
        let count: RowCount = try await collection.storedCount(isExact ? .exact : [], operation)
        // The query's own scan counts on the replicas, while `completing` fetches the documents.
        guard count.tally.isExact || !isExact, count.unknown.isEmpty || !isExact && count.tally.rows > 0 else { return nil }
        return max(min(try await collection.completing(count, operation).rows, query.end ?? .max) - query.skip, 0)
    }
}
