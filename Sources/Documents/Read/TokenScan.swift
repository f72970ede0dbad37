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

        init(_ request: ScanRequest, _ sink: DocumentSink) {
            self.request = request
            self.request.sink = sink
            self.sink = sink
        }
    }

    private let scan: ScanContext
    private let fold: GroupFold?
    private let laneCount: Int
    private var waiting: ArraySlice<KeyBounds>
    private var lanes: [Lane] = []
    private var program: [UInt8]

    /// With a fold, the stream gives partial groups instead of documents.
    init(_ scan: ScanContext, fold: GroupFold? = nil) {
        let node: Node = scan.operation.service.node
        self.scan = scan
        self.fold = fold
        laneCount = 2 * node.shards.count
        waiting = node.proxy.shardRanges[...]
        program = node.coordinator == nil ? [] : DocumentSink.program(scan, fold)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        while lanes.count < laneCount, let bounds = waiting.popFirst() {
            var request: ScanRequest = ScanRequest(scan.table, at: scan.level, bounds: bounds)
            request.durable = scan.operation.isDurable
            lanes.append(Lane(request, DocumentSink(scan.filter, fold, share: laneCount, scan.operation)))
        }
        guard !lanes.isEmpty else { return nil }
        try await readPages(wanted: fold == nil ? max(wanted, 1) : .max)
        var (results, unfinished): ([Document], [Lane]) = ([], [])
        for lane in lanes {
            guard let page = lane.page.take() else { continue }
            try await lane.sink.takeDeferred()
            let output: DocumentSink.Output =
                if let remote = page.output { try DocumentSink.Output(remote) } else { try lane.sink.takeOutput() }
            results += output.documents
            scan.replicaPages.add(page.output == nil ? 0 : 1, ordering: .relaxed)
            try scan.note(documents: page.examinedCount, matches: output.matchCount)
            if page.isProgramRefused { program = [] }
            if let remaining = page.remaining {
                lane.request.bounds = remaining
                unfinished.append(lane)
            } else {
                results += try lane.sink.takeOutput(isLast: true).documents
            }
        }
        lanes = unfinished
        return results
    }

    private func readPages(wanted: Int) async throws(DocumentError) {
        let proxy: StorageProxy = scan.operation.proxy
        let failure: ProxyError? = await withUnsafeContinuation { continuation in
            let gate: Countdown<ProxyError> = Countdown(lanes.count) { continuation.resume(returning: $0) }
            for lane in lanes {
                lane.sink.wanted = wanted
                lane.request.rowsMax = scan.filter.isEmpty ? wanted : .max
                lane.request.program = program
                proxy.scan(lane.request) { result in
                    switch result {
                    case .success(let page):
                        lane.page = page
                        gate.finish()
                    case .failure(let error): gate.finish(error)
                    }
                }
            }
        }
        try await DocumentError.translating { () throws(ProxyError) in if let failure { throw failure } }
    }
}
