// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Tests the rows that have been found, and copies them into the page.
extension OrderedIndexCursor {
    /// A larger multikey row may have too many terms to be given for each of their groups, which only their extraction tells.
    private static let groupedRowSizeMax: Int = 1024
    /// A page has room for so many rows at once, which still is a small allocation.
    private static let reservedRowCount: Int = 24
    /// A page that has got so many rows will probably be full.
    private static let sampledRowCount: Int = 128

    /// Takes the row of a posting; false unless `currency` has located it.
    @inline(__always)
    func takeLocated(
        _ number: Int,
        of batch: borrowing PostingBatch,
        _ currency: PostingCurrency?,
        _ source: Source
    ) throws(StorageError) -> Bool {
        guard let currency, case let key = batch.key(number), isAsked(key), scan.seen?.contains(key) != true,
            let fragment = try currency.fragment(number, of: batch),
            scan.grouping == nil || hasOnePosting || fragment.count <= Self.groupedRowSizeMax,
            source.terms.cell(in: fragment) != nil
        else { return false }
        examinedBytes += fragment.count
        if source.table.samplesPartitions { source.table.sampleRead(Key.partition(of: key)) }
        add(batch.term(number), key: key, fragment: fragment, expecting: min(batch.count - number, rowsLeft))
        move(to: batch.term(number), source)
        return true
    }

    /// Whether only the predicate decides on each further row, and nobody else has to hear of it.
    func allowsRuns(_ source: Source) -> Bool {
        scan.seen == nil && scan.grouping == nil && scan.sink == nil && !scan.isCount && page.rows.count >= scan.skipCount
            && !source.table.samplesPartitions
    }

    /// As `takeLocated`, for consecutive postings of one range that have addresses. It moves the position only once.
    ///
    /// - Returns: the first posting that it has not taken.
    func takeRun(
        from start: Int,
        of batch: borrowing PostingBatch,
        _ currency: PostingCurrency,
        _ source: Source
    ) throws(StorageError) -> Int {
        let (predicate, projection, digest, buffer) = (scan.predicate, scan.projection, digest, openBuffer())
        let end: Int = start + min(batch.count - start, max(keysLeft, 0))
        var number: Int = start
        defer {
            if number > start {
                page.rowsExamined += number - start
                page.keysExamined += number - start - 1
                addressedCount += number - start
                hasMetLivePosting = true
                move(to: batch.term(number - 1), source)
            }
        }
        while number < end, !isFilled, currency.isAddressed(number), batch.rangeNumber(number) == batch.rangeNumber(start),
            case let key = batch.key(number), isAsked(key), var fragment = try currency.addressedFragment(number, of: batch),
            source.terms.cell(in: fragment) != nil
        {
            examinedBytes += fragment.count
            if predicate == nil || predicate?(key, fragment) == true {
                if let projection { fragment = projected.make(of: fragment, by: projection) }
                append(batch.term(number), key: key, fragment: fragment, expecting: min(end - number, rowsLeft), to: buffer, digest)
            }
            number += 1
        }
        return number
    }

    func add(_ term: ByteView, key: ByteView, fragment: ByteView, expecting: Int) {
        page.rowsExamined += 1
        offer(term, key: key, fragment: fragment, expecting: expecting)
    }

    func offer(_ term: ByteView, key: ByteView, fragment: ByteView, expecting: Int) {
        if let sink = scan.sink {
            if !sink(term, key, fragment) { work += Self.pageWorkMax }
            return
        }
        guard scan.predicate?(key, fragment) ?? true else { return }
        if let length = scan.grouping?(term, fragment) { givenGroup.refill(term.prefix(length)) }
        guard page.rows.count >= scan.skipCount else { return give(term, key: key, fragment: .empty, expecting: expecting) }
        let kept: ByteView = if let projection = scan.projection { projected.make(of: fragment, by: projection) } else { fragment }
        give(term, key: key, fragment: kept, expecting: expecting)
    }

    func give(_ term: ByteView, key: ByteView, fragment: ByteView, expecting: Int) {
        guard !scan.isCount else {
            newBlocks?.add(term: term, key: key)
            return secondaryTokens.holds(key) ? page.secondaryTally.add(term: term) : page.tally.add(term: term)
        }
        append(term, key: key, fragment: fragment, expecting: expecting, to: openBuffer(), digest)
    }

    private func openBuffer() -> IndexRowBuffer {
        if let buffer { return buffer }
        let new = IndexRowBuffer()
        buffer = new
        return new
    }

    @inline(__always)
    private func append(
        _ term: ByteView,
        key: ByteView,
        fragment: ByteView,
        expecting: Int,
        to buffer: IndexRowBuffer,
        _ digest: Digest?
    ) {
        let size: Int = term.count + key.count + fragment.count
        var kept: ByteView = fragment
        if let digest, !fragment.isEmpty, secondaryTokens.holds(key) { kept = projected.substitute(for: fragment, by: digest) }
        if page.rows.isEmpty {
            page.rows.reserveCapacity(max(expecting, min(scan.rowsMax, Self.reservedRowCount)))
            buffer.reserve(min((term.count + key.count + kept.count + 32) * expecting, 32 << 10))
        } else if page.rows.count == Self.sampledRowCount {
            reserveRest(in: buffer)
        }
        page.rows.append(buffer.add(position: term, key: key, fragment: kept, byteCount: size))
        largestRowSize = max(largestRowSize, size)
        byteCount += size
    }

    /// A buffer that doubles would copy the rows again.
    private func reserveRest(in buffer: IndexRowBuffer) {
        let matchCount: Int = min(max(keysLeft, 0), 1 << 20) * page.rows.count / max(page.rowsExamined, page.rows.count)
        let count: Int = min(rowsLeft, matchCount, max(scan.bytesMax - byteCount, 0) / max(byteCount / page.rows.count, 1) + 1)
        page.rows.reserveCapacity(page.rows.count + count)
        buffer.reserve(buffer.byteCount / page.rows.count * count / 8 * 9)
    }
}
