// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model

/// Reads one page of an `OrderedScan` from one shard.
///
/// Each posting's row is read and its terms are extracted again. The row is given out only if the posting has its first term
/// in the scan, which drops stale postings and multikey duplicates. `FirstTerms` and `SeenRows` spare rows a repetition of
/// that. Runs of stale postings are noted in `DeadTerms`, and skipped from then on.
///
/// A row is not read if its term fails the scan's test, if its group has been given, or if `PostingCurrency` vouches for the
/// posting and the term has all that is wanted.
package final class OrderedIndexCursor: @unchecked Sendable {  // Owner: the shard's executor.
    /// Appends a short substitute for a fragment; false if there is none.
    package typealias Digest = @Sendable (_ fragment: ByteView, _ substitute: inout ByteWriter) -> Bool

    /// A page ends after this many bytes of rows read, so that other requests get their turn.
    static let examinedBytesMax = 8 << 20
    /// A page ends after this much.
    static let pageWorkMax: Int = 1 << 18
    /// What a wait for the disk counts as. Without it, a page of cold rows could take longer than its request may.
    private static let waitWork: Int = pageWorkMax / 64
    /// After so many terms that fail the test, a seek is cheaper than going on.
    private static let failuresBeforeSeek: Int = 16
    /// How many postings `requestBlocks` looks at.
    private static let lookAheadMax: Int = 128
    /// To copy larger rows in vain costs more than to come back for those that are needed.
    private static let eagerRowSizeMax: Int = 16 << 10
    /// For fewer rows, a `PostingCurrency` costs more than it saves.
    private static let locatedCountMin: Int = 8

    let scan: OrderedScan
    let tokens: [TokenRange]
    let secondaryTokens: [TokenRange]
    /// The numbers of the page's rows that need their fragment.
    @ShardOwned private(set) var neededRows: Range<Int> = 0..<0
    /// Set by `readRows`.
    @ShardOwned private var givenRows: ArraySlice<IndexRow>?
    let now: Int64
    /// Nil before the first row.
    @ShardOwned var buffer: IndexRowBuffer?
    @ShardOwned var byteCount: Int = 0
    var projected: ProjectedRow = ProjectedRow()
    /// The greatest `IndexRow.byteCount` of the page.
    package internal(set) var largestRowSize: Int = 0
    @ShardOwned var page = IndexPage()
    @ShardOwned var examinedBytes = 0
    /// The last term that is done with; empty before the first.
    var position = ByteWriter(capacity: 0)
    @ShardOwned private var deadRun = DeadRun()
    /// The range of `deadRun`, and the runs of the other ranges of an interleaved scan.
    @ShardOwned private var rangeNumber: Int = 0
    @ShardOwned private var otherDeadRuns: [DeadRun]
    @ShardOwned var hasMetLivePosting = false
    /// Whether no row can have several live postings in the scan.
    @ShardOwned var hasOnePosting: Bool = false
    /// `TableStore.lastWriteTime` in the last turn.
    @ShardOwned private var writeTime: UInt64 = 0
    /// Set while a count walks between known blocks.
    @ShardOwned var newBlocks: CountedBlockBuilder?
    /// The postings in the blocks that were passed at once.
    @ShardOwned var passedCount: Int = 0
    /// Whether the last attempt to rebuild a row from its term has failed.
    @ShardOwned private var isAmbiguous: Bool = false
    @ShardOwned var work: Int = 0
    @ShardOwned private var failureCount: Int = 0
    /// The prefix of the last group of which a row was given.
    @ShardOwned var givenGroup: [UInt8] = []
    @ShardOwned var isGroupingRefused: Bool = false
    /// Whether the turn has ended at a row that is too costly for the shard.
    @ShardOwned var isStopped: Bool = false
    /// If `read` sets it, its result means nothing: pass the row to `ShardStore.extract`, and then call `read` again.
    package internal(set) var costlyRow: CostlyRow?
    /// The last of those, until the scan has come to it again.
    @ShardOwned var extractedRow: CostlyRow?
    /// The first terms of all of them, by the hash of the row's key.
    @ShardOwned var extracted: [UInt64: (timestamp: Int64?, term: [UInt8]?)] = [:]
    /// `scan.termTest`, unretained: all shards share it, and would contend for its reference count.
    let termTest: Unmanaged<TermTest>?
    /// Nil if rows have one posting each, or if some postings were passed without it.
    @ShardOwned var met: MetRows?
    /// If it is set, the page has its result in place of the fragment of each row in `secondaryTokens`.
    package var digest: Digest?
    /// How many rows were found by their postings' addresses, and taken in runs.
    @ShardOwned var addressedCount: Int = 0

    /// Makes a cursor.
    ///
    /// - Parameters:
    ///   - tokens: the rows to read, ascending. They must be within `ShardStore.spans`, since its files may have others' too.
    ///   - secondaryTokens: those of them whose rows count in `IndexPage.secondaryTally`.
    ///   - now: in seconds since 1970.
    package init(_ scan: OrderedScan, tokens: [TokenRange], secondaryTokens: [TokenRange] = [], now: Int64) {
        self.scan = scan
        termTest = scan.termTest.map { .passUnretained($0) }
        self.tokens = tokens
        self.secondaryTokens = secondaryTokens
        self.now = now
        otherDeadRuns = Array(repeating: DeadRun(), count: scan.prefixLengths.count)
    }

    /// Makes `read` take these rows, which an earlier page gave without fragments. It drops those that have lost their term since.
    package func readRows(_ rows: [IndexRow]) { givenRows = rows[...] }

    /// Reads the page, within `ShardStore.read`.
    ///
    /// After `.wouldBlock` the next call goes on where this one stopped. After a result, only a `costlyRow` allows another call.
    package func read(_ table: TableStore) throws(StorageError) -> OrderedScanResult {
        table.burst.isRead = true
        let buffers = table.blocks.scanBuffers
        if position.capacity == 0 { swap(&position, &buffers.position) }
        let result = try readTurn(table)
        if costlyRow == nil {
            position.removeAll(keepingAtMost: IndexScanBuffers.keptSizeMax)
            swap(&position, &buffers.position)
        }
        return result
    }

    private func readTurn(_ table: TableStore) throws(StorageError) -> OrderedScanResult {
        guard let terms = table.termReader(of: scan.index), let fields = table.multikeyFields(of: scan.index) else {
            return .notBuilt
        }
        guard fields & scan.singleKeyFields == 0 else { return .multikey(fields: fields) }
        page.multikeyFields |= fields
        if let row = costlyRow.take() {
            let timestamp: Int64? = row.fragment.withView { terms.cell(in: $0)?.timestamp }
            (extracted[row.key.withView { FirstTerms.hash($0) }], extractedRow) = ((timestamp, row.firstTerm), row)
        }
        isStopped = false
        if position.count > 0 {
            page.isInterrupted = true
            work += Self.waitWork
        }
        let (window, end) = withPosition { scan.window(after: $0) }
        let wanted = table.blocks.scanBuffers.wanted(column: terms.column, now: now)
        let source = Source(table: table, terms: terms, wanted: wanted, isMultikey: fields != 0, windowEnd: end)
        if givenRows != nil { return try takeGivenRows(source) }
        let ranges = withPosition { scan.rest(of: window, after: $0) }
        // Only its terms tell at which of several postings in the scan a row belongs.
        hasOnePosting = fields == 0 || (scan.ranges.count == 1 && terms.isOneKey(scan.ranges[0]))
        page.hasSeveralPostings = !hasOnePosting
        // A write may have moved a row's first term across the position. The caller can allow for that between two pages.
        if exchange(&writeTime, with: table.lastWriteTime) != table.lastWriteTime, !hasOnePosting, position.count > 0 {
            page.next = position.array
            return .page(page)
        }
        if hasOnePosting {
            met = nil
        } else if position.count == 0, meetsAllPostings, scan.isCount || scan.rowsMax >= Self.locatedCountMin {
            met = MetRows()
        }
        neededRows = neededRows(of: table, mayDefer: hasOnePosting && scan.coveredFields == 0)
        let hasMore = try countsBlocks(of: table) ? count(ranges, source) : walk(ranges, source)
        if isGroupingRefused { return .multikey(fields: fields) }
        page.next = hasMore ? position.array : end
        return .page(page)
    }

    /// Takes the postings of some ranges one by one. Returns whether the page ends before they do.
    func walk(_ ranges: [KeyBounds], _ source: Source) throws(StorageError) -> Bool {
        let buffers = source.table.blocks.scanBuffers
        var sources = exchange(&buffers.sources, with: [])
        var postings = exchange(&buffers.postings, with: PostingMerge())
        var batch = exchange(&buffers.batch, with: PostingBatch())
        defer {
            postings.reset()
            batch.reset()
            sources.emptyForReuse()
            swap(&postings, &buffers.postings)
            swap(&batch, &buffers.batch)
            swap(&sources, &buffers.sources)
        }
        try source.table.appendPostingSources(of: scan.index, in: scan.ranges, source.terms, to: &sources)
        try postings.start(sources, of: scan, ranges: ranges)
        return try walk(&postings, of: sources, through: &batch, source)
    }

    private func walk(
        _ postings: inout PostingMerge,
        of sources: [PostingSource],
        through batch: inout PostingBatch,
        _ source: Source
    ) throws(StorageError) -> Bool {
        let table = source.table
        let dead = table.deadTerms.ranges(of: scan.index, at: now)
        var currency: PostingCurrency?
        let traits = scan.coveredFields == 0 || source.isMultikey ? [] : sources.map(self.traits)
        // A write may come before the next turn.
        defer { endDeadRuns(table) }
        var hasMore = try postings.next()
        while hasMore, !isFull {
            enterRange(postings.rangeNumber, of: table)
            if let shared = postings.overlongPart?.array {
                isGroupingRefused = scan.grouping != nil && source.isMultikey
                if isGroupingRefused { return true }
                newBlocks = nil
                met = nil
                endDeadRuns(table)
                guard let goesOn = try takeOverlong(&postings, sharing: shared, source) else { break }
                hasMore = goesOn
            } else if let place = dead.place(of: postings.term) {
                deadRun.add(dead[place])
                move(to: postings.term, source)
                postings.skip(dead[place])
                hasMore = try postings.next()
            } else {
                let isAdmitted: Bool = admits(postings.term)
                let needsRow: Bool = !hasOnePosting || neededRows.contains(page.rows.count)
                let ownTraits = needsRow && !traits.isEmpty ? traits[postings.sourceNumber] : 0
                let mayPass = !needsRow || ownTraits != 0
                if mayPass, currency == nil { currency = PostingCurrency(sources, of: table) }
                if try takeUnread(&postings, isAdmitted: isAdmitted, traits: ownTraits, mayPass ? currency : nil, source) {
                    hasMore = try postings.next()
                    continue
                }
                let batchSize: Int = needsRow && scan.grouping == nil ? min(postingsLeft, PostingBatch.countMax) : 1
                batch.removeAll()
                repeat {
                    batch.append(
                        term: postings.term,
                        key: postings.place,
                        rangeNumber: postings.rangeNumber,
                        source: postings.sourceNumber,
                        // A count seldom reads a row, and decoding the addresses would take a tenth of its time.
                        address: neededRows.isEmpty ? .none : postings.address
                    )
                    hasMore = try postings.next()
                } while hasMore && isAdmitted && batch.count < batchSize
                    && postings.overlongPart == nil && dead.place(of: postings.term) == nil
                    && (traits.isEmpty || isAmbiguous || traits[postings.sourceNumber] == 0) && admits(postings.term)
                let locates: Bool = isAdmitted && locatesRows(of: batch.count, hasCurrency: currency != nil, source)
                if locates, currency == nil { currency = PostingCurrency(sources, of: table) }
                do throws(StorageError) {
                    if try !take(&batch, isAdmitted: isAdmitted, locates ? currency : nil, source) { hasMore = true }
                } catch .wouldBlock {
                    if hasMore, !needsRow, let currency { requestBlocks(&postings, currency, source) }
                    throw .wouldBlock
                }
            }
        }
        return hasMore
    }

    /// Whether a `PostingCurrency` finds the rows of so many postings, which spares the extraction of their terms.
    private func locatesRows(of postingCount: Int, hasCurrency: Bool, _ source: Source) -> Bool {
        guard scan.seen == nil || !source.isMultikey else { return false }
        // A row with several terms belongs to the group of each current posting, and its terms take long to extract.
        if scan.grouping != nil { return source.isMultikey || page.rows.count >= Self.locatedCountMin }
        return met != nil || hasOnePosting && postingCount >= (hasCurrency ? 2 : Self.locatedCountMin)
    }

    /// A memtable has none, since its rows are cheap to read.
    private func traits(of source: PostingSource) -> UInt64 {
        if case .sstable(let reader, _) = source { reader.postings?.traits(of: scan.index) ?? 0 } else { 0 }
    }

    /// When a posting's check must wait for the disk, the next ones ask for their blocks too, so that all are read at once.
    private func requestBlocks(_ postings: inout PostingMerge, _ currency: PostingCurrency, _ source: Source) {
        var missCount: Int = 0
        for _ in 0..<min(rowsLeft, Self.lookAheadMax) {
            let isCurrent: Bool? = try? !isAsked(postings.place) || currency.isCurrent(postings.place, in: postings.sourceNumber)
            if isCurrent == false { _ = try? row(postings.place, source) }
            if isCurrent != true { missCount += 1 }
            guard missCount < PostingBatch.countMax, (try? postings.next()) == true else { return }
        }
    }

    private func neededRows(of table: TableStore, mayDefer: Bool) -> Range<Int> {
        guard !scan.isCount else { return scan.isFold ? 0..<Int.max : 0..<0 }
        guard mayDefer, let eagerCount = scan.eagerCount else { return scan.skipCount..<Int.max }
        let isCostly: Bool = table.exceedsCache || table.meanRowSize > Self.eagerRowSizeMax
        return scan.skipCount..<max(isCostly ? 0 : eagerCount, scan.skipCount)
    }

    private func takeGivenRows(_ source: Source) throws(StorageError) -> OrderedScanResult {
        while let given = givenRows?.first, !isFull {
            do throws(StorageError) {
                _ = try take(given.position, key: given.key, source, expecting: givenRows?.count)
            } catch .wouldBlock {
                // The next rows ask for their blocks too, so that the disk reads them all at once.
                for later in givenRows?.prefix(PostingBatch.countMax).dropFirst() ?? [] { _ = try? row(later.key, source) }
                throw .wouldBlock
            }
            extendLifetime(given)
            if !isStopped { givenRows?.removeFirst() }
        }
        // The earlier page has counted them.
        var result: IndexPage = page
        result.keysExamined = 0
        result.keysUnread = -page.keysExamined
        result.next = givenRows?.isEmpty == true ? nil : position.array
        return .page(result)
    }

    struct Source {
        let table: TableStore
        let terms: IndexTermReader
        let wanted: WantedColumns
        let isMultikey: Bool
        let windowEnd: [UInt8]?
    }

    var isFull: Bool {
        guard position.count > 0, !isStopped else { return isStopped }
        return isFilled || keysLeft <= 0 || work >= Self.pageWorkMax
    }

    /// Whether the page has enough rows or bytes.
    @inline(__always)
    var isFilled: Bool {
        page.rows.count >= max(scan.rowsMax, 1) || byteCount >= max(scan.bytesMax, 1) || examinedBytes >= Self.examinedBytesMax
    }

    /// A posting alone costs about an eighth of one with its row.
    var keysLeft: Int { scan.keysMax - (page.keysExamined - passedCount - (page.keysUnread - passedCount) * 7 / 8) }

    func withPosition<Result>(_ body: (ByteView?) -> Result) -> Result {
        guard position.count == 0 else { return body(position.view) }
        guard let after = scan.after else { return body(nil) }
        return after.withView { body($0) }
    }

    var rowsLeft: Int { max(scan.rowsMax - page.rows.count, 1) }

    /// About how many more postings fill the page, judging by the share of rows that have passed the predicate.
    private var postingsLeft: Int {
        let needed: Int = neededRows.contains(page.rows.count) ? neededRows.upperBound - page.rows.count : .max
        return min(rowsLeft, needed, PostingBatch.countMax) * max((page.rowsExamined + 1) / (page.rows.count + 1), 1)
    }

    func admits(_ term: ByteView) -> Bool {
        termTest?.borrow { test in
            work += test.weight * (4 + term.count / 16)
            return test.admits(term)
        } ?? true
    }

    /// Takes the current posting without reading its row; false if that has to be read.
    ///
    /// - Parameter traits: those of its file, if the row is to be rebuilt from the term; else 0.
    @inline(__always)
    private func takeUnread(
        _ postings: inout PostingMerge,
        isAdmitted: Bool,
        traits: UInt64,
        _ currency: PostingCurrency?,
        _ source: Source
    ) throws(StorageError) -> Bool {
        let term: ByteView = postings.term
        failureCount = isAdmitted ? 0 : failureCount + 1
        if !isAdmitted {
            // Stale postings that fail the test would otherwise break every dead run.
            guard hasMetLivePosting, deadRun.isEmpty else { return false }
            if failureCount % Self.failuresBeforeSeek == 0, let bound = scan.termTest?.nextBound(term) {
                postings.skip(KeyBounds(lower: bound, upper: bound))
            }
        } else if !givenGroup.isEmpty, givenGroup.withView({ term.hasPrefix($0) }) {
            postings.skip(KeyBounds(lower: givenGroup, upper: givenGroup + [0xFF]))
        } else if let currency, isAsked(postings.place) {
            do throws(StorageError) {
                guard try currency.isCurrent(postings.place, in: postings.sourceNumber) else { return false }
            } catch .wouldBlock {
                requestBlocks(&postings, currency, source)
                throw .wouldBlock
            }
            if traits == 0 {
                give(term, key: postings.place, fragment: .empty, expecting: rowsLeft)
            } else {
                let fragment = source.terms.rebuild(fields: scan.coveredFields, from: term, traits: traits)
                isAmbiguous = fragment == nil
                guard let fragment else { return false }
                offer(term, key: postings.place, fragment: fragment, expecting: min(rowsLeft, 64))
            }
            hasMetLivePosting = true
        } else {
            return false
        }
        endDeadRun(source.table)
        page.keysUnread += 1
        move(to: term, source)
        return true
    }

    /// Takes the postings of a batch; false if the page is full before its end.
    private func take(
        _ batch: inout PostingBatch,
        isAdmitted: Bool,
        _ currency: PostingCurrency?,
        _ source: Source
    ) throws(StorageError) -> Bool {
        // In a long scan of arrays, most postings may be repeats, whose rows are not read.
        if batch.count > 1, hasOnePosting || 2 * page.keysUnread <= page.keysExamined, let rows = source.table.active?.rows {
            batch.prefetchRows(in: rows, except: currency?.addressedInMemtables(of: batch) ?? 0)
        }
        let met = met
        var repeats: UInt32 = 0
        if let met, let currency {
            repeats = findRepeats(in: batch, met, currency, source)
        } else {
            currency?.locateRows(of: batch)
        }
        let takesRuns: Bool = met == nil && currency != nil && allowsRuns(source)
        var number: Int = 0
        while number < batch.count {
            guard !isFull else { return false }
            if takesRuns, let currency, currency.isAddressed(number), deadRun.isEmpty, batch.rangeNumber(number) == rangeNumber,
                case let end = try takeRun(from: number, of: batch, currency, source), end > number
            {
                number = end
                continue
            }
            defer { number += 1 }
            var isStale = false
            do throws(StorageError) {
                let isTaken: Bool
                if repeats >> number & 1 == 1 {
                    page.keysUnread += 1
                    move(to: batch.term(number), source)
                    isTaken = true
                } else if let met {
                    isTaken = try takeFirst(number, of: batch, met, currency, source)
                } else {
                    isTaken = try takeLocated(number, of: batch, currency, source)
                }
                if !isTaken {
                    let expecting: Int? = isAdmitted ? min(batch.count - number, rowsLeft) : nil
                    isStale = try take(batch.term(number), key: batch.key(number), source, expecting: expecting)
                }
            } catch .wouldBlock {
                // The other rows ask for their blocks too, so that the disk reads them all at once.
                for later in number + 1..<batch.count where isAsked(batch.key(later)) { _ = try? row(batch.key(later), source) }
                throw .wouldBlock
            }
            guard !isStopped else { return false }
            enterRange(batch.rangeNumber(number), of: source.table)
            if isStale {
                deadRun.add(batch.term(number), isReversed: scan.isReversed)
            } else {
                endDeadRun(source.table)
                hasMetLivePosting = true
            }
        }
        return true
    }

    func move(to term: ByteView, _ source: Source) {
        page.keysExamined += 1
        position.removeAll()
        position.append(term)
        source.table.blocks.release()
    }

    /// A dead run stays within one range, since nothing is known of the terms between those.
    private func enterRange(_ number: Int, of table: TableStore) {
        guard number != rangeNumber else { return }
        if scan.isInterleaved {
            swap(&deadRun, &otherDeadRuns[rangeNumber])
            swap(&deadRun, &otherDeadRuns[number])
        } else {
            endDeadRun(table)
        }
        rangeNumber = number
    }

    private func endDeadRuns(_ table: TableStore) {
        endDeadRun(table)
        for number in otherDeadRuns.indices where !otherDeadRuns[number].isEmpty {
            enterRange(number, of: table)
            endDeadRun(table)
        }
    }

    private func endDeadRun(_ table: TableStore) {
        if !deadRun.isEmpty, let range = deadRun.end() { table.deadTerms.add(range, of: scan.index, at: now) }
    }

    /// Whether a row is among `tokens`.
    @inline(__always)
    func isAsked(_ key: ByteView) -> Bool {
        tokens.count == 1 && key.count >= 8 ? tokens[0].contains(Key.token(of: key)) : tokens.holds(key)
    }
}

extension [TokenRange] {
    /// Whether these ascending ranges contain the token of a row.
    package func holds(_ key: ByteView) -> Bool { key.count >= 8 && holds(Key.token(of: key)) }
}
