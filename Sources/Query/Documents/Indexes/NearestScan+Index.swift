// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Storage

extension NearestScan {
    /// Reads the rings from an index.
    ///
    /// `first` is the scan of the first one. `wrap` may add any matches to a scan, since a ring keeps only its own.
    func stream(
        first: any DocumentStream,
        of index: Collection.Index,
        _ query: Query,
        _ scan: ScanContext,
        wrap: ((any DocumentStream) -> any DocumentStream)?
    ) -> any DocumentStream {
        let open = { (limit: Int?) in
            stream(first: wrap?(first) ?? first, limit: limit, context: query.context) { ranges in
                let ring: IndexStream = IndexStream(index.request(for: ranges, of: query), scan)
                return wrap?(ring) ?? ring
            }
        }
        guard wrap == nil, !scan.operation.isWrite else { return open(query.end) }
        // Other documents must replace those that a later batch leaves out, so a ring then keeps more than the limit.
        return CurrentNearest(self, scan, query.context) { wanted in
            open(wanted < query.limit ?? 0 && query.context.allowsDiskUse ? nil : query.end)
        }
    }
}

/// Reads the documents of a cursor's later batches again, since a ring is sorted long before its last one is wanted.
private final class CurrentNearest: DocumentStream {
    private let nearest: NearestScan
    private let scan: ScanContext
    private let context: QueryContext
    private let open: (_ wanted: Int) -> any DocumentStream
    private let firstBatch: UInt64
    private var rings: ReadAhead?

    init(_ nearest: NearestScan, _ scan: ScanContext, _ context: QueryContext, open: @escaping (Int) -> any DocumentStream) {
        self.nearest = nearest
        self.scan = scan
        self.context = context
        self.open = open
        firstBatch = scan.operation.batchID
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if rings == nil { rings = ReadAhead(open(wanted), scan, rereads: false) }
        guard let documents = try await rings?.next(wanted: wanted) else { return nil }
        guard scan.operation.batchID != firstBatch else { return documents }
        let earlier = Dictionary(documents.map { (DocumentRow.id(of: $0), $0) }) { first, _ in first }
        let current = try await scan.currentVersions(of: documents)
        return try await context.compute { [nearest] in
            // A document that has moved would be out of order.
            try current.filter { try nearest.distance(of: $0) == earlier[DocumentRow.id(of: $0)].flatMap(nearest.distance) }
        }
    }
}
