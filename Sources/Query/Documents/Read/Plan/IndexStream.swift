// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Node
internal import Storage

/// Why an index cannot serve a plan, which must be made again.
struct IndexRefusal {
    /// The id of the index.
    let index: UInt32
    /// Nil if the index is not built.
    let multikeyFields: UInt32?

    /// Nil for a page.
    init?(_ result: OrderedScanResult, of request: OrderedScan) {
        switch result {
        case .page: return nil
        case .multikey(let fields): (index, multikeyFields) = (request.index, fields)
        case .notBuilt: (index, multikeyFields) = (request.index, nil)
        }
    }

    /// For a refusal after the first page.
    static var error: DocumentError {
        DocumentError(
            .queryPlanKilled,
            "the index was dropped, or is being rebuilt, or the scan has lost its snapshot to heavy writes or a restart; "
                + "run the query again, and raise the setting memory if this recurs"
        )
        .asLostScan
    }
}

/// The documents of a plan, before any sort.
protocol PlanStream: DocumentStream {
    /// Whether `next` has given everything.
    var isAtEnd: Bool { get }
    /// Reads the first page, which shows whether the indexes can serve the plan. Call it before `next`.
    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal?
}

/// Reads documents in the order of an index.
final class IndexStream: PlanStream {
    private var request: OrderedScan?
    private let scan: ScanContext
    private var page: [Document]?
    /// In an interleaved scan, the key of the last row.
    private var lastKey: [UInt8] = []
    /// How many more documents the caller drops or counts, so that empty ones may stand for them. The terms must prove the filter.
    var skipCount: Int = 0
    /// Between how many streams the bytes of a page are divided.
    var share: Int = 1
    /// Whether it keeps a `MultikeyProgress` if the index turns out to need one.
    var remembersRows: Bool = false
    /// The rows for that, if other streams could meet the same ones.
    var sharedRows: GivenRows?
    private var progress: MultikeyProgress?
    /// How many rows the last request has added to those wanted, so that a run of repeats takes few pages.
    private var spareCount: Int = 0
    /// Whether the caller drops the documents in order, so that they may share buffers.
    var sharesBuffers: Bool = false
    /// A page for a cursor fills a whole batch, since each visit to the shards and replicas costs as much as some hundred documents.
    private var pageCountMax: Int = 1024
    /// Whether the filter is tested here, after the repeats are dropped. Shards would draw again for each term of a row.
    private var drawsRandomly: Bool { remembersRows && request?.predicate != nil && scan.filter.isRandom }

    /// - Parameter keys: the conditions to test on terms.
    init(_ request: OrderedScan, _ scan: ScanContext, appliesFilter: Bool = true, keys: KeyFilter? = nil) {
        self.request = request
        self.scan = scan
        let hasFilter: Bool = appliesFilter && !scan.filter.isEmpty
        if hasFilter { self.request?.predicate = scan.predicate }
        let fields: NameList? = scan.fields
        guard hasFilter || keys != nil || fields != nil else { return }
        self.request?.projection = fields?.projection
        self.request?.termTest = keys?.termTest(isReversed: request.isReversed)
        self.request?.program = { ReplicaProgram.of(scan, appliesFilter: hasFilter, keys: keys) }
    }

    var isAtEnd: Bool { request == nil && page == nil }

    /// Whether `next` has a page to give without reading.
    var hasPage: Bool { page != nil }

    /// Limits the next page to about so many keys on each shard.
    func limitPage(to keyCount: Int) { request?.keysMax = keyCount }

    /// What to read next, for `take`; nil at the end.
    func nextRequest(wanted: Int) -> OrderedScan? {
        guard var request else { return nil }
        request.skipCount = skipCount
        request.rowsMax =
            skipCount > 0
            ? min(min(skipCount, 4096) + min(max(wanted - skipCount, 0), 128), 4096) : min(max(wanted, 1), pageCountMax)
        if drawsRandomly {
            request.predicate = nil
            request.rowsMax = max(request.rowsMax, 64)
        }
        spareCount = min(2 * (progress?.repeatCount ?? 0), 1024)
        request.rowsMax += spareCount
        request.bytesMax = scan.operation.pageSize / share
        return request
    }

    @inline(__always)
    func take(_ result: OrderedScanResult, of asked: OrderedScan) async throws(DocumentError) -> IndexRefusal? {
        guard case .page(var page) = result else { return IndexRefusal(result, of: asked) }
        if asked.isInterleaved { dropRepeats(from: &page) }
        if remembersRows, asked.after == nil { progress = MultikeyProgress(after: page, of: asked, scan, sharing: sharedRows) }
        try await progress?.keepNewRows(of: &page, count: asked.rowsMax - spareCount)
        let skipped: Int = min(skipCount, page.rows.count)
        skipCount -= skipped
        page.rows.removeFirst(skipped)
        var (documents, untested) = scan.documents(in: page, sharesBuffers: sharesBuffers && !drawsRandomly)
        if !untested.isEmpty { documents = try await scan.matches(among: documents, untested: untested) }
        if asked.predicate == nil, drawsRandomly { documents = try await scan.matches(among: documents) }
        if skipped > 0 { documents.insert(contentsOf: repeatElement(Document(), count: skipped), at: 0) }
        try scan.note(page, matches: documents.count)
        self.page = documents
        guard let next = page.next else {
            request = nil
            progress = nil
            return nil
        }
        let size: Int = documents.totalSize
        scan.operation.notePage(size: size)
        if sharesBuffers, skipped == 0, size > 0 {
            pageCountMax = min(max(DefaultBatch.count(like: documents.count, total: size), 1024), 4096)
        }
        request?.after = next
        request?.singleKeyFields = 0
        request?.keysMax = max(asked.keysMax, min(asked.keysMax * 4, 2048))
        return nil
    }

    /// A document that a write has moved to another range, with the same sort key, would be returned twice in a row.
    private func dropRepeats(from page: inout IndexPage) {
        page.rows = page.rows.filter { row in
            defer { lastKey.refill(row.key) }
            return !lastKey.withView(row.key.equals)
        }
    }

    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        if let progress, let last = request { request = progress.resuming(last) }
        guard let asked = nextRequest(wanted: wanted) else { return nil }
        let result = try await scan.read(asked)
        guard progress?.becomesMultikey(with: result) == true else { return try await take(result, of: asked) }
        request = request?.remainder
        return try await start(wanted: wanted)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard page == nil, request != nil, try await start(wanted: wanted) != nil else { return page.take() }
        throw IndexRefusal.error
    }
}

extension [Document] {
    /// Unlike `reduce`, this loop counts no references.
    var totalSize: Int {
        withUnsafeBufferPointer { documents in
            var size: Int = 0
            for number in documents.indices { size += documents[number].bytes.count }
            return size
        }
    }
}

/// Reads scans of one index, one after the other. A write can put a document into several of them.
final class ChainedStream: PlanStream {
    private var streams: [IndexStream]

    init(_ streams: [IndexStream], _ scan: ScanContext) {
        self.streams = streams
        let given = GivenRows(scan)
        for stream in streams {
            stream.remembersRows = true
            stream.sharedRows = given
        }
    }

    var isAtEnd: Bool { streams.allSatisfy(\.isAtEnd) }

    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        for stream in streams { if let refusal = try await stream.start(wanted: wanted) { return refusal } }
        return nil
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        streams.removeAll(where: \.isAtEnd)
        return try await streams.first?.next(wanted: wanted)
    }
}
