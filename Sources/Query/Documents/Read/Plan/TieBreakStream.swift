// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model

/// Sorts the runs of ties in a scan that gives a query's sort, but not the order of its ties.
///
/// It reads only to the end of the run that it needs, so a query with a limit still stops early.
final class TieBreakStream: PlanStream {
    /// The documents of a scan, in segments that end with a run.
    private final class Segments: DocumentStream {
        let input: any PlanStream
        /// How many documents to ask the scan for. It grows within a long run.
        var pageCount: Int = 1
        /// Whether the present segment has given all its documents.
        var isComplete: Bool = false
        /// The documents that begin the next segment.
        private(set) var held: [Document] = [] {
            didSet { scan.operation.notePending(Self.size(of: held) - Self.size(of: oldValue)) }
        }
        private let sort: SortOrder?
        private let scan: ScanContext
        /// The sort key of the last document that was read.
        private var lastKey: [UInt8]?

        init(_ input: any PlanStream, sort: SortOrder?, _ scan: ScanContext) {
            self.input = input
            self.sort = sort
            self.scan = scan
        }

        deinit { scan.operation.notePending(-Self.size(of: held)) }

        private static func size(of documents: [Document]) -> Int { documents.reduce(0) { $0 + $1.size } }

        func next(wanted: Int) async throws(DocumentError) -> [Document]? {
            guard !isComplete else { return nil }
            guard held.isEmpty else { return exchange(&held, with: []) }
            let page: [Document] = try await input.next(wanted: pageCount) ?? []
            pageCount = min(2 * pageCount, 1024)
            isComplete = input.isAtEnd
            guard !isComplete, let last = page.last else { return page }
            let (key, start): ([UInt8]?, Int) = try await scan.operation.run { () throws(DocumentError) in
                let key: [UInt8]? = try sort?.key(of: last)
                let start: Int = page.prefixCount { (try? sort?.key(of: $0)) != key }
                try charge(0)
                return (key, start)
            }
            defer { lastKey = key }
            guard start > 0 || lastKey ?? key != key else { return page }
            held = Array(page[start...])
            isComplete = true
            return Array(page[..<start])
        }
    }

    private let segments: Segments
    private let order: ResultOrder
    private let limit: Int?
    private let context: QueryContext
    /// Sorts the present segment.
    private var sorted: SortStream?

    /// - Parameter limit: how many documents are needed at most.
    init(_ input: any PlanStream, order: ResultOrder, limit: Int?, _ scan: ScanContext, _ context: QueryContext) {
        segments = Segments(input, sort: order.sort, scan)
        self.order = order
        self.limit = limit
        self.context = context
    }

    var isAtEnd: Bool { sorted == nil && segments.held.isEmpty && segments.input.isAtEnd }

    /// One more document shows whether the run of the last one that is wanted has ended.
    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        try await segments.input.start(wanted: min(wanted, 1023) + 1)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard !isAtEnd else { return nil }
        if sorted == nil {
            segments.isComplete = false
            segments.pageCount = min(wanted, 1023) + 1
            sorted = SortStream(segments, order: order, limit: limit, context: context)
        }
        while let documents = try await sorted?.next(wanted: wanted) {
            // Each call reads one page at most, so that a race can change its leader.
            if !documents.isEmpty || !segments.isComplete { return documents }
        }
        sorted = nil
        return []
    }
}
