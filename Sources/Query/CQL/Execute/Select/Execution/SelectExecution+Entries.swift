// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Node
internal import Storage

/// What a read does with what its cursor comes to: it enters partitions, decodes rows, filters them, and
/// gives out those that pass.
extension SelectExecution {
    /// Makes the partition current in whose middle, or before whose rows, a piece goes on.
    ///
    /// Its static row is looked up when the cursor won't come by it.
    func reenter(_ piece: Piece, _ shard: Shard?) throws(CQLError) {
        let inside = resumeKey.flatMap(Self.partition)
        guard let current = piece.partition ?? inside?[...] else { return }
        if current != partition[...] {
            current.withUnsafeBytes { partition.refill(ByteView($0)) }
            inPartition = 0
            partitionHasRow = false
        }
        try partition.withView { (view) throws(CQLError) in
            try malformed { () throws(MalformedBytes) in try decoder.enterPartition(view) }
        }
        staticIsPending = false
        guard !plan.table.statics.isEmpty else { return }
        let passesStatic = resumeKey == nil && piece.suffixes.lower == [Key.staticRow] && !plan.isReversed
        guard !passesStatic else { return }
        try enterStatic(partition + [Key.staticRow], shard)
        staticIsPending =
            decoder.hasLiveStatic && inPartition == 0 && !partitionHasRow
            && !restrictsClustering
    }

    /// The key behind which a piece begins, if many deleted rows follow its static row. That row is then looked up.
    func staticKeyBeforeDeadRange(_ piece: Piece, _ shard: Shard) -> [UInt8]? {
        guard let partition = piece.partition, !piece.isRow, !plan.isReversed, indexScan == nil, piece.suffixes.lower == [Key.staticRow],
            piece.suffixes.upper.first ?? 0 >= Key.clustered,
            shard.store.table(storageID: plan.table.storageID)?.beginsWithDeadRange(partition) == true
        else { return nil }
        return partition + [Key.staticRow]
    }

    /// The partition of the last key; nil where a shard's tokens end, which is no key.
    static func partition(of lastKey: [UInt8]) -> [UInt8]? {
        guard lastKey.count > 8 else { return nil }
        return lastKey.withView { Key.partition(of: $0).array }
    }

    private func enterStatic(_ key: [UInt8], _ shard: Shard?) throws(CQLError) {
        if let virtual {
            let cursor = MergeCursor(
                sources: [.memtable(MemtableCursor(virtual), virtual)],
                lower: key,
                upper: key + [0]
            )
            let isThere = try storage { () throws(StorageError) in try cursor.next() }
            guard isThere else { return }
            ranked?.noteStatic(cursor.key, cursor.value)
            return try malformed { () throws(MalformedBytes) in
                try decoder.enterStatic(cursor.value, now: now)
            }
        }
        guard let shard else { return }
        try key.withView { (view) throws(CQLError) in
            let fragment = try storage { () throws(StorageError) in
                let table = try shard.currentTable(storageID: plan.table.storageID)
                return try (self.view?.holds(view, of: table) == true ? self.view?.contents(of: table) ?? table : table)
                    .get(view, partitionLength: view.count - 1)
            }
            guard let fragment else { return }
            ranked?.noteStatic(view, fragment)
            try malformed { () throws(MalformedBytes) in
                try decoder.enterStatic(fragment, now: now)
            }
        }
    }

    /// Gives out the row of a partition that has only static columns, if that is still to be done.
    func leavePartition() throws(CQLError) -> Outcome? {
        guard staticIsPending else { return nil }
        decoder.decodeStaticOnly()
        var outcome: Outcome?
        if try passesFilters() {
            let key = partition + [Key.staticRow]
            outcome = try key.withView { (view) throws(CQLError) in try emit(view) }
        } else {
            rowsFiltered += 1
        }
        // Only now, since the filters and the selectors may be stopped.
        staticIsPending = false
        rowsRead += 1
        return outcome
    }

    // MARK: Entries

    /// Takes an entry; an outcome ends the reading for now.
    ///
    /// If `Work` stops it, it may be called again with the same entry.
    func take(_ entry: RowCursor.Entry) throws(CQLError) -> Outcome? {
        let key = entry.key
        if partition.isEmpty || !isInPartition(key) {
            if let outcome = try leavePartition() {
                // The entry is not taken yet: the next page begins with it.
                return outcome
            }
            partition.refill(key.prefix(entry.partitionLength))
            inPartition = 0
            partitionHasRow = false
            try malformed { () throws(MalformedBytes) in
                try decoder.enterPartition(key.prefix(entry.partitionLength))
            }
        }
        if key[entry.partitionLength] == Key.staticRow {
            ranked?.noteStatic(key, entry.value)
            try malformed { () throws(MalformedBytes) in
                try decoder.enterStatic(entry.value, now: now)
            }
            staticIsPending = decoder.hasLiveStatic && !restrictsClustering
            return nil
        }
        switch try ranked?.judge(key, entry.value) {
        case nil, .take: break
        case .skipRow: return nil
        case .skipPartition: return skipPartition()
        case .stop: return .limitReached
        }
        let isLive = try malformed { () throws(MalformedBytes) in
            try decoder.decode(
                key: key,
                partitionLength: entry.partitionLength,
                fragment: entry.value,
                now: now
            )
        }
        guard isLive else {
            // Expired, or nothing but deleted cells.
            cost.tombstones += 1
            return nil
        }
        if let ranked, decoder.values[ranked.slots.own] == nil { return nil }
        staticIsPending = false
        partitionHasRow = true
        let passes = isWithinEndings(key, entry.partitionLength) ? try passesFilters() : false
        rowsRead += 1
        guard passes else {
            rowsFiltered += 1
            return nil
        }
        // A page may end with the last row that its partition may give.
        if !plan.isGrouped, inPartition >= perPartitionLimit { return skipPartition() }
        do throws(CQLError) {
            if let outcome = try emit(key) { return outcome }
        } catch {
            rowsRead -= 1
            throw error
        }
        guard plan.isGrouped ? partitionIsFull : inPartition >= perPartitionLimit else {
            return nil
        }
        partitionIsFull = false
        return skipPartition()
    }

    /// Goes on behind the current partition.
    private func skipPartition() -> Outcome {
        if let partition = pieces[pieceIndex].partition {
            // Thousands of its rows may be named.
            while pieceIndex + 1 < pieces.count, pieces[pieceIndex + 1].partition == partition { pieceIndex += 1 }
            return .pieceDone
        }
        // On to the next partition: its keys are above all of this one's. The byte is above every kind
        // and below 0xFF, with which the partition's terminator would read as an escaped zero.
        resumeKey = partition + [Key.clustered + 1]
        return .reseek
    }

    /// A scan over all partitions that restricts clustering columns checks each row's ending.
    private func isWithinEndings(_ key: ByteView, _ partitionLength: Int) -> Bool {
        guard let endings = scanEndings else { return true }
        let ending = key.dropFirst(partitionLength + 1)
        // They are in order, and an IN may have thousands.
        let count = endings.prefixCount { range in range.lower.withView { ending.compare($0) >= 0 } }
        return count > 0 && endings[count - 1].upper.withView { ending.compare($0) < 0 }
    }

    func passesFilters() throws(CQLError) -> Bool {
        if filters.isEmpty { return true }
        guard filters.count <= CollectionIndex.scansMax else { return try passesManyFilters() }
        for index in filters.indices where try !filters[index].filter.passes(decoder.values[filters[index].slot]) {
            return false
        }
        return true
    }

    @inline(never)
    private func passesManyFilters() throws(CQLError) -> Bool {
        var indexes: [Int: CollectionIndex] = [:]
        try charge(2 * filters.count)
        for (slot, filter) in filters {
            let value: ByteView? = decoder.values[slot]
            // Small collections are scanned, so that rows allocate nothing for them.
            let isLarge: Bool = (value?.count ?? 0) > 4 * ValueWork.smallSize && filter.column.type.isCollection
            guard try isLarge ? filter.passes(value, &indexes[slot, default: CollectionIndex()]) : filter.passes(value) else {
                return false
            }
        }
        return true
    }

    /// The part of a row's key by which ORDER BY puts the rows of all partitions in order.
    func orderedPart(of key: ByteView) throws(CQLError) -> [UInt8] {
        let ending = key.dropFirst(partition.count + 1)
        guard ending.count > 0, plan.mergedCount < plan.table.clustering.count else { return ending.array }
        var reader = ByteReader(ending)
        try malformed { () throws(MalformedBytes) in
            for column in plan.table.clustering.prefix(plan.mergedCount) {
                guard try reader.readByte() == Key.component else { continue }
                try OrderedEncoding.skip(column.type, descending: column.isDescending, reader: &reader)
            }
        }
        return ending.prefix(reader.offset).array
    }

    /// Whether the rows may come in several pages.
    var hasPages: Bool { pageSize != Int.max && !plan.isMerged }

    /// Whether another row would be one too many for the page.
    var isPageFull: Bool {
        guard hasPages else { return false }
        return rowCount == pageSize || cells.count >= limits.pageBytesMax || isShortOfSpace || endsWithGroup && rowCount > 0
    }

    /// Gives out the decoder's row.
    private func emit(_ key: ByteView) throws(CQLError) -> Outcome? {
        evaluator.takenBytes = 0
        if plan.isAggregate {
            try aggregate()
            inPartition += 1
            return nil
        }
        if plan.isGrouped { return try emitGrouped(key) }
        // A row beyond a full page only shows that there is one.
        if isPageFull {
            rowsRead -= 1
            return .pageFull
        }
        let start = cells.count
        if let ranked { evaluator.score = ranked.score }
        do throws(CQLError) {
            try projection.append(&evaluator, to: &cells)
        } catch {
            cells.truncate(to: start)
            throw error
        }
        if plan.isMerged { try addMerged(orderedPart(of: key), at: start) }
        try countSpace()
        ranked?.noteCells(at: start)
        rowCount += 1
        inPartition += 1
        remaining -= 1
        lastKey.removeAll()
        lastKey.append(key)
        lastInPartition = inPartition
        return remaining == 0 ? .limitReached : nil
    }
}
