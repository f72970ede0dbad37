// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Storage

extension OrderedReadRequest {
    /// It has only the scan's current window of ranges.
    init(_ scan: OrderedScan, of storageID: UUID, tokens: [TokenRange]) {
        let window = scan.window
        // The ranges of a series begin at its position.
        let rest = scan.series == nil ? nil : scan.remainder(of: window.ranges)
        self.init(storageID: storageID, index: scan.index, ranges: (rest?.window ?? window).ranges, tokens: tokens)
        isReversed = scan.isReversed
        singleKeyFields = scan.singleKeyFields
        rowsMax = scan.rowsMax
        bytesMax = scan.bytesMax
        after = scan.after ?? []
        isCount = scan.isCount
        isFold = scan.isFold
        prefixLengths = rest?.prefixLengths ?? scan.prefixLengths
        skipCount = scan.skipCount
        // A row's first term in one window says nothing about the next, so each has its own series.
        series = scan.series.map { seed in window.end?.withView { Checksum.xxh3($0, seed: seed) } ?? seed }
    }

    func localScan(_ program: IndexProgram?) throws(MalformedBytes) -> LocalIndexScan {
        let asked: OrderedScan? =
            prefixLengths.isEmpty
            ? OrderedScan(index: index, ranges: ranges, isReversed: isReversed)
            : OrderedScan(index: index, interleaving: ranges, prefixLengths: prefixLengths, isReversed: isReversed)
        guard var scan = asked else { throw MalformedBytes(offset: 0, expected: "ranges that can be interleaved") }
        scan.singleKeyFields = singleKeyFields
        scan.rowsMax = rowsMax
        scan.bytesMax = bytesMax
        scan.after = after.isEmpty ? nil : after
        scan.isCount = isCount
        scan.isFold = isFold
        scan.skipCount = skipCount
        scan.series = series
        scan.predicate = isCount ? nil : program?.predicate
        scan.projection = program?.projection
        scan.termTest = program?.termTest
        scan.grouping = program?.grouping
        var local = LocalIndexScan(scan: scan, storageID: storageID, tokens: tokens, secondaryTokens: digestTokens, now: now)
        local.makeFold = program?.makeFold
        local.digestColumn = digestColumn
        local.askedSnapshot = snapshot
        return local
    }
}

extension OrderedScan {
    var window: (ranges: [KeyBounds], end: [UInt8]?) { after?.withView { window(after: $0) } ?? window(after: nil) }
}

extension OrderedReadAnswer {
    init(_ result: OrderedScanResult, to request: OrderedReadRequest, on node: Node) {
        switch result {
        case .notBuilt: self.init(Status.notBuilt)
        case .multikey(let fields):
            self.init(.multikey)
            multikeyFields = fields
        case .page(let page):
            self.init(request.isCount ? .count : page.isInterrupted ? .interruptedPage : .page)
            if !request.writeKeys.isEmpty {
                writeTimes = zip(request.writeKeys, node.writeTimes.times(of: request.writeKeys, on: node)).map { ($0, $1) }
            }
            multikeyFields = page.multikeyFields
            keysExamined = page.keysExamined
            rowsExamined = page.rowsExamined
            next = page.next ?? []
            let isDigests: Bool = request.digestTokens.count == request.tokens.count
            var writer = ByteWriter(capacity: isDigests ? 80 * page.rows.count : page.rows.reduce(16) { $0 + $1.byteCount + 8 })
            for tally in request.isCount ? [page.tally, page.secondaryTally] : [] {
                writer.appendVarint(tally.count)
                writer.appendBigEndian(tally.digest)
            }
            for output in page.folds { output.withView { writer.appendLengthPrefixed($0) } }
            for row in page.rows {
                writer.appendLengthPrefixed(row.position)
                writer.appendLengthPrefixed(row.key)
                if row.hasFragment, request.digestTokens.holds(row.key),
                    let digest = CellDigest.of(row.fragment, column: request.digestColumn)
                {
                    CellDigest.appendLengthPrefixed(digest, to: &writer)
                } else {
                    writer.appendLengthPrefixed(row.fragment)
                }
            }
            rows = writer.array
        }
    }

    func result() throws(MalformedBytes) -> OrderedScanResult {
        if status == .notBuilt { return .notBuilt }
        if status == .multikey { return .multikey(fields: multikeyFields) }
        var page = IndexPage()
        page.isInterrupted = status == .interruptedPage
        for (key, time) in writeTimes { page.writeTimes[key] = time }
        page.multikeyFields = multikeyFields
        page.hasSeveralPostings = multikeyFields != 0
        page.keysExamined = keysExamined
        page.rowsExamined = rowsExamined
        page.next = next.isEmpty ? nil : next
        let buffer = IndexRowBuffer()
        buffer.reserve(rows.count)
        page.rows.reserveCapacity(min(rowsExamined, rows.count / 16))
        try rows.withView { (view) throws(MalformedBytes) in
            var reader = ByteReader(view)
            if status == .count {
                page.tally = try TermTally(from: &reader)
                page.secondaryTally = try TermTally(from: &reader)
                while !reader.isAtEnd { page.folds.append(try reader.readLengthPrefixed().array) }
            }
            while !reader.isAtEnd {
                let position = try reader.readLengthPrefixed()
                let key = try reader.readLengthPrefixed()
                guard Key.partitionLength(of: key) < key.count else {
                    throw MalformedBytes(offset: reader.offset, expected: "the key of a row")
                }
                page.rows.append(buffer.add(position: position, key: key, fragment: try reader.readLengthPrefixed()))
            }
        }
        return .page(page)
    }
}

extension TermTally {
    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init()
        count = try reader.readCount(max: Int(Int32.max))
        digest = try reader.readBigEndian()
    }
}

extension ReplicaService {
    /// Reads a page of an index for a coordinator.
    ///
    /// On any thread.
    func read(
        _ scan: LocalIndexScan,
        _ terms: RequestTerms,
        on node: Node,
        done: @escaping @Sendable (Result<OrderedScanResult, RequestFailure>) -> Void
    ) {
        var scan: LocalIndexScan = scan
        if scan.snapshot == nil, let asked = scan.askedSnapshot {
            scan.snapshot = node.scanSnapshots.snapshot(for: asked, on: node)
            guard scan.snapshot != nil else { return done(.success(.notBuilt)) }
        }
        scan.deadline = terms.deadline
        scan.countEnd = node.environment.clock.monotonicNanoseconds() + LocalIndexScan.countTimeMax
        scan.start(on: node) { [self, storageID = scan.storageID] outcome in
            // Afterwards, since rows may have moved while the shards were reading.
            if let failure = staleness(of: terms) { return done(.failure(failure)) }
            done(
                outcome.mapError { error in
                    if error.kind == .timeout {
                        return RequestFailure(.timeout, "the index still lacks postings of large documents")
                    }
                    guard case .storage(let failure) = error else { return .unknownTable(storageID) }
                    return RequestFailure(failure)
                }
            )
        }
    }
}
