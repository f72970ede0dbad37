// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Keeps a short scan exact while its rows are written.
///
/// Between two turns, a write can move a row across the scan's position, which would hide or repeat it. So the first page watches
/// its ranges while it waits, as long as it has few rows.
extension OrderedIndexCursor {
    /// How many times a page may use up its `keysMax`.
    private static let turnsMax: Int = 16

    /// Extends a first page that stale postings or waits for the disk have ended, since no watch lasts to the second.
    ///
    /// Call it in the turn of `read`. If it returns true, disregard that result, and call `read` again in a later turn.
    package func extendPage(in table: TableStore) -> Bool {
        guard page.next != nil, isFull, !isStopped, !hasEnoughRows, !scan.isFold, turnCount < Self.turnsMax,
            page.rowsExamined + page.keysUnread <= min(PostingWatch.rowsMax, scan.keysMax / 2), watchWrites(to: table)
        else { return false }
        turnCount += 1
        earlierKeyCount = page.keysExamined
        examinedBytes = 0
        work = 0
        return true
    }

    /// Call it before the page waits. Returns whether `catchUp` will know the rows that are written meanwhile.
    @discardableResult
    func watchWrites(to table: TableStore) -> Bool {
        guard scan.after == nil, position.count > 0, givenRows == nil, scan.grouping == nil, passedCount == 0,
            page.rows.count + countedRows.count <= PostingWatch.rowsMax, table.schema.clustering.isEmpty,
            table.termReader(of: scan.index).map(isOneKey) == false
        else {
            watch = nil
            return false
        }
        if let watch { return watch.keys != nil }
        let new = PostingWatch(scan)
        table.deadTerms.watches.add(new)
        watch = new
        return true
    }

    /// Adds the rows that writes have moved before the position, and notes those that could come a second time.
    ///
    /// - Returns: false if it does not know the written rows.
    func catchUp(_ source: Source) throws(StorageError) -> Bool {
        guard let watch, watch.keys != nil else { return false }
        while let written = watch.keys?.last {
            try written.withView { (key) throws(StorageError) in try catchUp(with: key, source) }
            if isStopped { break }
            watch.keys?.removeLast()
            source.table.blocks.release()
        }
        return true
    }

    private func catchUp(with key: ByteView, _ source: Source) throws(StorageError) {
        guard isAsked(key) else { return }
        let token = key.leadingWord()
        guard !countedRows.contains(token), !page.rows.contains(where: { $0.key.equals(key) }) else {
            rewrittenRows.insert(token)
            return
        }
        try wholeTerm(key, source)?.withView { (term) throws(StorageError) in
            guard !scan.precedes(position.view, term), admits(term) else { return }
            _ = try judge(term, key: key, source, expecting: 1)
            page.rows.sort { [scan] in scan.precedes($0.position, $1.position) }
        }
    }

    /// Call it for each row that is about to be given. False if the page has an earlier version of it.
    @inline(__always)
    func noteIfNew(_ key: ByteView) -> Bool {
        guard rewrittenRows.isEmpty || !rewrittenRows.contains(key.leadingWord()) else { return false }
        if scan.isCount, countedRows.count <= PostingWatch.rowsMax, scan.after == nil {
            if countedRows.isEmpty { countedRows.reserveCapacity(PostingWatch.rowsMax + 1) }
            countedRows.append(key.leadingWord())
        }
        return true
    }
}
