// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Reads a whole collection on all shards at once, in no particular order.
///
/// Each call reads one page of several token ranges. Their shards, or in a cluster their replicas, apply the filter and the fold.
final class TokenScan: DocumentStream {
    private final class Lane: @unchecked Sendable {  // Owner: the shard that reads its page, and between pages the task.
        var request: ScanRequest
        let sink: DocumentSink
        var page: ScanPage?
        /// The bytes of the row that has kept it from getting a page.
        var refusedSize: Int = 0

        init(_ request: ScanRequest, _ sink: DocumentSink) {
            self.request = request
            self.request.sink = sink
            self.sink = sink
        }
    }

    /// The gate of all lanes but the first, which alone may read the largest rows.
    private final class SideGate: LargeRowGate {
        static let sizeMax: Int = 1 << 20

        private let operation: Operation
        private let laneCount: Int

        init(_ operation: Operation, laneCount: Int) { (self.operation, self.laneCount) = (operation, laneCount) }

        func admits(rowsOf size: Int) -> Bool { size <= Self.sizeMax && operation.admits(rowsOf: size * laneCount) }
    }

    /// Pages get shorter after a round of so many nanoseconds, long before the coordinator would give up on a replica.
    private static let roundTimeMax: UInt64 = 250_000_000

    /// The sort that reads this scan, if any. What it would drop is left out.
    weak var sort: SortStream?
    /// Whether the lanes share the documents that are wanted, since a cursor would have to read any others again.
    var givesOnlyWanted: Bool = false
    private let scan: ScanContext
    private let fold: GroupFold?
    private let window: IDWindow?
    private let laneCount: Int
    private var waiting: ArraySlice<KeyBounds>
    private var lanes: [Lane] = []
    /// What replicas run; empty if the rows are read.
    private var program: [UInt8]
    /// How many turns of its shard a replica spends on a page. Each page costs two rounds of messages and sends all its groups.
    private var turnCount: Int = 1
    /// The ranges whose next page replicas could not run it on.
    private var unfolded: [KeyBounds] = []
    /// Whether the last page had a row that only the first lane may read.
    private var hasLargeRows: Bool = false
    /// Set to fold the rows of a CQL table.
    var projection: RowProjector.Plan?
    /// Set until it has been tried.
    private var summaries: SummaryScan?

    /// With a fold, the stream gives partial groups instead of documents.
    ///
    /// - Parameters:
    ///   - ranges: the tokens to read, if not all.
    ///   - window: the `_id`s to keep for an `IDSortStream`, which then gets packs. Ask `appliesWindows` first.
    init(_ scan: ScanContext, fold: GroupFold? = nil, ranges: [TokenRange]? = nil, window: IDWindow? = nil) {
        let node: Node = scan.operation.node
        self.scan = scan
        self.fold = fold
        self.window = window
        laneCount = 2 * node.shards.count
        program = node.proxy.scansInPlace ? [] : ReplicaProgram.of(scan, fold, window: window)
        let all: [KeyBounds] = (ranges ?? node.proxy.scanRanges(of: scan.table)).map { KeyBounds($0) }
        waiting = (program.isEmpty ? all : all.flatMap { node.proxy.splitByReplicas($0, in: scan.table.keyspace) })[...]
        if let fold, ranges == nil, window == nil { summaries = SummaryScan(scan, fold) }
    }

    /// Whether a window is applied where the rows are stored.
    static func appliesWindows(to scan: ScanContext) -> Bool {
        scan.operation.proxy.isAlone || !ReplicaProgram.of(scan, nil, window: nil).isEmpty
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if let groups = try await summaries.take()?.run(program: program) {
            waiting = []
            return groups
        }
        // A replica's page is a full one, so a few documents without a filter are cheaper to read as rows.
        let usesProgram: Bool = !program.isEmpty && (fold != nil || !scan.filter.isEmpty || wanted >= 1024)
        if usesProgram, lanes.isEmpty, unfolded.isEmpty, !waiting.isEmpty { return try await runOnReplicas() }
        while lanes.count < laneCount, let bounds = unfolded.popLast() ?? (usesProgram ? nil : waiting.popFirst()) {
            var request: ScanRequest = ScanRequest(scan.table, at: scan.level, bounds: bounds)
            request.durable = scan.operation.isDurable
            let sink = DocumentSink(scan.filter, fold, share: laneCount, window: window, scan.operation)
            sink.fields = scan.fields
            sink.projector = projection.map(RowProjector.init)
            lanes.append(Lane(request, sink))
        }
        guard !lanes.isEmpty else { return nil }
        if let cutoff = sort?.cutoff, let context = scan.context {
            for lane in lanes { lane.sink.cutoff = SortCutoff(source: cutoff, context: context) }
        }
        try await readPages(wanted: fold == nil ? max(wanted, 1) : .max)
        var (results, unfinished): ([Document], [Lane]) = ([], [])
        for lane in lanes {
            guard let page = lane.page.take() else {
                unfinished.append(lane)
                continue
            }
            try await lane.sink.takeDeferred()
            let output: DocumentSink.Output = try await lane.sink.drainOutput()
            results += output.documents
            try scan.note(documents: page.examinedCount, matches: output.matchCount)
            if let remaining = page.remaining, !usesProgram {
                lane.request.bounds = remaining
                unfinished.append(lane)
            } else {
                results += try await lane.sink.drainOutput(isLast: true).documents
                if let remaining = page.remaining { waiting.append(remaining) }
            }
        }
        lanes = unfinished
        hasLargeRows = results.last?.size ?? 0 > SideGate.sizeMax
        if fold == nil { scan.operation.notePage(size: results.reduce(0) { $0 + $1.size }) }
        // A page that was folded leaves no document in memory, so others can have their turn.
        if fold != nil, !hasLargeRows, scan.operation.hasTurn { scan.operation.releaseMemory() }
        return results
    }

    /// Reads a page of the waiting ranges with one request to each node, and one more for its digests.
    private func runOnReplicas() async throws(DocumentError) -> [Document] {
        let operation: Operation = scan.operation
        let ranges: [KeyBounds] = Array(exchange(&waiting, with: []))
        let start: UInt64 = operation.runtime.clock.monotonicNanoseconds()
        let sent: [UInt8] = ReplicaProgram.page(of: program, turnCount: turnCount, cutoff: sort?.cutoff)
        var query = FoldQuery(scan.table, at: scan.level, program: sent, now: operation.runtime.clock.secondsSinceEpoch())
        if fold == nil { query.bytesMax = min(operation.pageSize, query.bytesMax) }
        let results: [FoldedRange]? = await withUnsafeContinuation { continuation in
            operation.proxy.fold(ranges, query) { continuation.resume(returning: $0) }
        }
        let isSlow: Bool = operation.runtime.clock.monotonicNanoseconds() - start > Self.roundTimeMax
        // Long pages may be the reason why a replica was late.
        if results == nil, turnCount == 1 { program = [] }
        var documents: [Document] = []
        for (index, range) in ranges.enumerated() {
            switch results?[index] {
            case nil, .notReached: waiting.append(range)
            case .needsRows: unfolded.append(range)
            case .page(let bytes, let rowCount, let remaining, let isOwn):
                let output: DocumentSink.Output = try DocumentSink.Output(bytes, isOwn: isOwn, sharesBuffer: window != nil)
                documents += output.documents
                if let remaining { waiting.append(remaining) }
                scan.replicaPages.add(1, ordering: .relaxed)
                try scan.note(documents: rowCount, matches: output.matchCount)
            }
        }
        let size: Int = documents.reduce(0) { $0 + $1.size }
        if fold == nil { operation.notePage(size: size) }
        if results == nil || !unfolded.isEmpty {
            turnCount = 1
        } else if isSlow || size > query.bytesMax / 2 {
            turnCount = max(turnCount / 2, 1)
        } else {
            // A page on which replicas differ is read in vain. Slow growth keeps it small beside the pages before it.
            turnCount = min(turnCount + turnCount / 4 + 1, ReplicaProgram.turnsMax)
        }
        return documents
    }

    /// A lane whose next row is not admitted gets no page.
    private func readPages(wanted: Int) async throws(DocumentError) {
        let refused: Int? = self.lanes.firstIndex { $0.refusedSize > 0 }
        self.lanes.swapAt(0, refused ?? 0)
        let lanes: ArraySlice<Lane> = self.lanes.prefix(refused != nil || hasLargeRows ? 1 : givesOnlyWanted ? wanted : .max)
        let wanted: Int = givesOnlyWanted ? wanted / lanes.count : wanted
        let first: StorageProxy = scan.operation.gatedProxy
        var side: StorageProxy = first
        // Groups are made of the stored bytes, so a lone node copies no rows for them.
        if fold == nil || !first.scansInPlace {
            side.gate = SideGate(scan.operation, laneCount: lanes.count)
        }
        let sizeMax: Int = max(min(scan.operation.pageSize, 2 << 20) / lanes.count, 32 << 10)
        let failure: ProxyError? = await withUnsafeContinuation { continuation in
            let gate: Countdown<ProxyError> = Countdown(lanes.count) { continuation.resume(returning: $0) }
            for lane in lanes {
                (lane.sink.wanted, lane.sink.sizeMax, lane.refusedSize) = (wanted, sizeMax, 0)
                lane.request.rowsMax = scan.filter.isEmpty ? wanted : .max
                (lane === lanes[0] ? first : side).scan(lane.request) { result in
                    switch result {
                    case .success(let page):
                        lane.page = page
                        gate.finish()
                    case .failure(.largeRow(let size)):
                        lane.refusedSize = size
                        gate.finish()
                    case .failure(let error): gate.finish(error)
                    }
                }
            }
        }
        try await DocumentError.translating { () throws(ProxyError) in if let failure { throw failure } }
        // Pages that were read must not wait in memory.
        if lanes.allSatisfy({ $0.page == nil }) { try await scan.operation.waitForTurn(size: lanes[0].refusedSize) }
    }
}
