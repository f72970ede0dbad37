// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// What a read of one row wants to know.
package struct WantedColumns: Sendable {
    /// The ids of the columns, ascending as a row's cells are. None of them is a collection of cells.
    package let columns: [UInt32]
    /// When the read is, in seconds since 1970: what has expired by then doesn't count as there.
    package let now: Int64

    package init(_ columns: [UInt32], now: Int64) {
        self.columns = columns
        self.now = now
    }
}

/// A file in which a point read may have to look.
struct FileCandidate {
    /// Its place in `TableStore.byTimestamp`.
    let place: Int
    private let filter: FilterLine?
    /// What its filter says of the partition; nil if it wasn't asked, or wasn't in memory.
    private(set) var hasPartition: Bool?

    init(place: Int, filter: FilterLine?) {
        self.place = place
        self.filter = filter
    }

    /// Asks the filter, whose memory is waited for.
    mutating func askFilter(_ hash: UInt64) { hasPartition = filter?.contains(hash) }
}

/// What a point read looks for in files.
private struct SoughtRow {
    let key: ByteView
    let partition: ByteView
    let token: Token
    /// The `PartitionFilter.hash`.
    let hash: UInt64
    let rank: PartitionRank

    init(_ key: ByteView, in partition: ByteView) {
        self.key = key
        self.partition = partition
        token = Key.token(of: key)
        hash = PartitionFilter.hash(partition: partition)
        rank = PartitionRank(partition)
    }

    var isStatic: Bool { key[partition.count] == Key.staticRow }
}

extension TableStore {
    /// The memtables, newest first.
    var memtables: [Memtable] {
        var memtables: [Memtable] = flushing.reversed()
        if let active { memtables.insert(active, at: 0) }
        return memtables
    }

    /// The merged fragment of one row, with the deletions that cover it applied; nil when no source
    /// knows anything of it. Valid until the next call.
    ///
    /// - Parameters:
    ///   - key: the row's or static row's whole key.
    ///   - partitionLength: the length of the partition part of `key`.
    ///   - wanted: what the caller looks at, besides whether the row is there. Anything else may then be
    ///     out of date: the files that could only change that aren't read. Nil for everything.
    package func get(
        _ key: ByteView,
        partitionLength: Int,
        wanted: WantedColumns? = nil
    ) throws(StorageError) -> ByteView? {
        var shadow: Deletion?
        return try get(key, partitionLength: partitionLength, wanted: wanted, shadow: &shadow)
    }

    /// The same.
    ///
    /// - Parameter shadow: gets the strongest deletion that covers the row from outside.
    package func get(
        _ key: ByteView,
        partitionLength: Int,
        wanted: WantedColumns? = nil,
        shadow: inout Deletion?
    ) throws(StorageError) -> ByteView? {
        releaseHeld()
        fileCount = 0
        let partition = key.prefix(partitionLength)
        sampleRead(partition)
        let isStatic = key[partitionLength] == Key.staticRow
        var result: ByteView?
        if let active = past?.active {
            shadow = active.shadow(of: key, in: partition, isStatic: isStatic)
            result = active.row(key)
        } else if let active {
            shadow = active.shadow(of: key, in: partition, isStatic: isStatic)
            result = active.row(key)
        }
        for memtable in flushing.reversed() {
            let other = memtable.shadow(of: key, in: partition, isStatic: isStatic)
            shadow = Deletion.stronger(shadow, other)
            if let value = memtable.row(key) { result = try merge(result, value) }
        }
        if !unreadable.isEmpty || !withheld.isEmpty {
            let token = Key.token(of: key)
            try checkReadable(TokenRange(token, token))
        }
        if !byTimestamp.isEmpty {
            try getFromSSTables(SoughtRow(key, in: partition), wanted, &shadow, &result)
        }
        guard let found = result, let shadow else { return result }
        spare.removeAll()
        do throws(MalformedBytes) {
            try RowMerge.filter(found, shadow: shadow, into: &spare)
        } catch {
            throw corrupt(error)
        }
        return RowMerge.isEmpty(spare.view) ? nil : spare.view
    }

    /// False if no source has a row of a partition, as far as that is known without a search. It mostly is for ascending keys.
    package func mayHold(_ partition: ByteView) -> Bool {
        let rank = PartitionRank(partition)
        guard unreadable.isEmpty, active?.mayHold(partition) != true else { return true }
        return flushing.indices.contains { flushing[$0].mayHold(partition) }
            || byTimestamp.indices.contains { byTimestamp[$0].ids.contains(rank) }
    }

    /// Has the processor fetch what the lookup of a key needs that is probably new, and what its write needs if one follows.
    package func prefetch(new key: ByteView, forWrite: Bool) {
        flushing.last?.fetchFilter(of: key)
        guard let active else { return }
        active.expectMiss(of: key)
        if forWrite { _ = active.rows.prefetchLeaf(of: key) }
    }

    /// Has the processor fetch the place of a key in the memtable.
    package func prefetch(_ key: ByteView) {
        active?.fetchFilter(of: key)
        _ = active?.rows.prefetchLeaf(of: key)
    }

    private func getFromSSTables(
        _ row: SoughtRow,
        _ wanted: WantedColumns?,
        _ shadow: inout Deletion?,
        _ result: inout ByteView?
    ) throws(StorageError) {
        var next = place(of: row.token, from: 0)
        var filterCount: Int = 0
        // The search for a new key is a part of its insert, which a merge would not make cheaper.
        defer { if result != nil { readDebt.note(seeks: fileCount, glances: filterCount) } }
        while next < spans.count {
            // Who reads what was written just now finds it in memory, and needs no filter for that.
            if let result {
                let latest = byTimestamp[next].reader.statistics.maxTimestamp
                if try isSettled(result, shadow, after: latest, wanted) { return }
            }
            next = gatherCandidates(row, from: next, shadow)
            filterCount += candidateFiles.count
            // A row that no file so far has is most likely in the last one: so its top index is searched while the memory of the
            // filters is on its way. If the last filter says no, that was for nothing.
            let last = result == nil && next == spans.count ? candidateFiles.last?.place : nil
            let likely = last.map { hold(byTimestamp[$0].reader) }
            let isBegun = likely?.beginSeek(atOrAfter: row.key) ?? false
            // Before any block is read: the filters' pages may leave the cache for it.
            for index in candidateFiles.indices { candidateFiles[index].askFilter(row.hash) }
            for index in candidateFiles.indices where candidateFiles[index].hasPartition != false {
                let candidate = candidateFiles[index]
                let reader = byTimestamp[candidate.place].reader
                let latest = reader.statistics.maxTimestamp
                if let shadow, shadow.timestamp >= latest { return }
                if candidate.hasPartition == nil, try !reader.mayContain(row.hash, through: blocks) { continue }
                if let result, try isSettled(result, shadow, after: latest, wanted) { return }
                if reader.statistics.hasPartitionDeletions {
                    let deletion = try reader.partitionDeletion(of: row.partition, through: blocks)
                    shadow = Deletion.stronger(shadow, deletion)
                }
                let begun = candidate.place == last ? likely : nil
                let cursor = begun ?? hold(reader)
                fileCount += 1
                if begun != nil, isBegun {
                    try cursor.finishSeek(atOrAfter: row.key)
                } else {
                    try cursor.seek(atOrAfter: row.key)
                }
                guard cursor.isValid, Key.belongs(cursor.key, to: row.partition) else { continue }
                if !row.isStatic { shadow = Deletion.stronger(shadow, cursor.openDeletion) }
                guard cursor.key.equals(row.key) else { continue }
                burst.isRead = true
                if let newer = result, cursor.value.count > LargeBlockSlots.blockSizeMin {
                    result = try merge(newer, withLargeRowAt: cursor)
                } else {
                    result = try merge(result, cursor.value)
                }
            }
        }
    }

    /// How many filters are asked at once: a row that is in the first file mostly needs no other.
    private static let candidatesMax = 8

    /// Notes which files from `start` on may have a row, as far as their filters needn't be asked for that, and has the memory of
    /// these fetched: so it is waited for once, not with each file.
    ///
    /// - Returns: where the files begin that are still to be looked at; behind the last if there are none.
    private func gatherCandidates(_ row: SoughtRow, from start: Int, _ shadow: Deletion?) -> Int {
        candidateFiles.removeAll(keepingCapacity: true)
        var next = start
        while next < spans.count, candidateFiles.count < TableStore.candidatesMax {
            let index = next
            next = place(of: row.token, from: index + 1)
            guard byTimestamp[index].ids.contains(row.rank) else { continue }
            let reader = byTimestamp[index].reader
            // All that come now are at most as late.
            if let shadow, shadow.timestamp >= reader.statistics.maxTimestamp { return spans.count }
            // Nearly every file is live for all tokens.
            if let ranges = byTimestamp[index].ranges, !ranges.holds(row.token) { continue }
            if !row.isStatic, !reader.statistics.hasPartitionDeletions,
                !reader.mayHold(row: row.key, partitionLength: row.partition.count)
            {
                continue
            }
            let filter = reader.filterLine(of: row.hash, through: blocks)
            filter?.fetch()
            candidateFiles.append(FileCandidate(place: index, filter: filter))
        }
        return next
    }

    /// The place in `byTimestamp` of the first file from `start` on that may have a token; behind the last without any.
    private func place(of token: Token, from start: Int) -> Int {
        var place = start
        while place < spans.count, !spans[place].contains(token) { place += 1 }
        return place
    }

    /// A cursor over a file that the read holds until the next one begins.
    private func hold(_ reader: SSTableReader) -> SSTableCursor {
        heldCount += 1
        if heldCount == 1, let cursor = held.first {
            cursor.reuse(for: reader)
            return cursor
        }
        let cursor = blocks.cursor(reader)
        held.append(cursor)
        return cursor
    }

    /// Lets go of what the last read has looked at. The first cursor stays, since nearly every read needs one and few need more.
    private func releaseHeld() {
        while held.count > 1, let cursor = held.popLast() { blocks.takeBack(cursor) }
        held.first?.detach()
        heldCount = 0
    }

    /// The most bytes of a merged row whose memory is kept for the next one: each table of each shard has some.
    private static let mergedSizeMax = 64 << 10

    /// Gives back memory that nobody comes to need, also what the last read has looked at. To be called now and then, in a turn
    /// without reads.
    func giveBackIdle() {
        active?.giveBackIdle()
        releaseLastRead()
    }

    /// Frees what the last read has looked at. Call it in a turn without reads.
    func releaseLastRead() {
        releaseHeld()
        merged.removeAll(keepingAtMost: TableStore.mergedSizeMax)
        spare.removeAll(keepingAtMost: TableStore.mergedSizeMax)
    }

    /// Whether nothing that was written at or before `timestamp` can change what is wanted of a row.
    private func isSettled(
        _ fragment: ByteView,
        _ shadow: Deletion?,
        after timestamp: Int64,
        _ wanted: WantedColumns?
    ) throws(StorageError) -> Bool {
        do throws(MalformedBytes) {
            var row = try RowFragment(fragment)
            // It doesn't hide the livenesses of strict rows.
            if let deletion = row.deletion, deletion.timestamp >= timestamp, !row.isStrict { return true }
            guard let wanted, !schema.needsFullDecoding else { return false }
            let horizon = max(timestamp, shadow?.timestamp ?? Int64.min)
            // The row is there if any of it is live, whatever older files say.
            let isAlive =
                row.liveness.map {
                    $0.timestamp > horizon && $0.isLive(at: wanted.now)
                } ?? false
            // Cells of a strict row count only with the latest liveness.
            if row.isStrict, !isAlive { return false }
            var isThere = isAlive
            // Rows may have a thousand columns: both are in order, and walked through together.
            var settledCount = 0
            while settledCount < wanted.columns.count, let cell = try row.nextCell() {
                let column = wanted.columns[settledCount]
                // Cells of other columns prove nothing: their column may have been dropped.
                if cell.column < column { continue }
                // What this row lacks, or has from too long ago, may be in older files.
                guard cell.column == column, cell.timestamp > horizon else { return false }
                if cell.isLive(at: wanted.now) { isThere = true }
                settledCount += 1
            }
            return isThere && settledCount == wanted.columns.count
        } catch {
            throw corrupt(error)
        }
    }

    /// The merge of two fragments. `a` may point into `merged`.
    private func merge(_ a: ByteView?, _ b: ByteView) throws(StorageError) -> ByteView {
        guard let a else { return b }
        if let whole = RowMerge.winner(a, b) { return whole }
        spare.removeAll()
        do throws(MalformedBytes) {
            try RowMerge.mergeRows(a, b, shadow: nil, into: &spare)
        } catch {
            throw corrupt(error)
        }
        swap(&merged, &spare)
        return merged.view
    }

    /// Merges like `merge`, and frees the cursor's block if its large values are superseded.
    ///
    /// A read that waits keeps its blocks, and would otherwise hold each version of a row that is overwritten again and again.
    private func merge(_ a: ByteView, withLargeRowAt cursor: SSTableCursor) throws(StorageError) -> ByteView {
        let rest: [UInt8]? = cursor.block.entryCount == 1 ? RowMerge.smallRemainder(of: cursor.value, beside: a) : nil
        let row: ByteView = try merge(a, cursor.value)
        guard let rest, row.base != cursor.value.base else { return row }
        rest.withView { blocks.replaceArrived(cursor.block.handle, of: cursor.reader, key: cursor.key, value: $0) }
        cursor.detach()
        return row
    }

    /// What to throw when what `get` has read can't be decoded.
    func corrupt(_ error: MalformedBytes) -> StorageError {
        guard heldCount > 0, let last = held.last else {
            invariantFailure("a memtable holds a malformed entry: \(error)")
        }
        // A row is only decoded when it is merged with that of the next file, which may be sound.
        return SourceCursor.sstable(held.first { $0.isAtMalformedRow } ?? last, blocks).corrupt(error)
    }

    /// A cursor over the keys in [lower, upper). It must be used up before anything is written.
    /// Deletions themselves come out too if it `emitsDeletions`.
    ///
    /// Backward, both bounds must be of one partition. Rows that certainly don't meet `conditions` may be
    /// left out, as are those of which nothing is live at `now`, in seconds since 1970, if that is given.
    /// With `ids`, it reads only the files that may have those. The caller must drop all other rows, which may be out of date.
    package func cursor(
        lower: [UInt8],
        upper: [UInt8],
        isReversed: Bool = false,
        emitsDeletions: Bool = false,
        conditions: [ColumnBounds] = [],
        now: Int64? = nil,
        ids: IDRange = .all
    ) throws(StorageError) -> MergeCursor {
        // A read within one partition is spared the files whose filter doesn't have it.
        let partitionLength = TableStore.commonPartitionLength(lower, upper)
        if let partitionLength { lower.withView { sampleRead($0.prefix(partitionLength)) } }
        var lower = lower
        var upper = upper
        var skipsDeadRange = false
        if let now, let partitionLength, !emitsDeletions, unreadable.isEmpty, ids == .all, lower.count > partitionLength,
            lower[partitionLength] == Key.clustered || lower[partitionLength] == Key.staticRow && !isReversed
        {
            skipsDeadRange = true
            if let dead = tombstoneRuns.deadRange(near: lower) {
                // No key lies between the static row and the first place of the others.
                let isBehindStatic: Bool = lower[partitionLength] == Key.staticRow && lower.count > partitionLength + 1
                if isBehindStatic, dead.lower.sortsBefore(upper), dead.lower == lower[..<partitionLength] + [Key.clustered] {
                    lower = dead.lower
                }
                let sampled: KeyBounds? = samplesCacheUse() ? KeyBounds(lower: lower, upper: upper) : nil
                dead.skip(&lower, &upper, isReversed: isReversed, now: now)
                if let sampled {
                    invariant(
                        isRightToSkip(from: sampled, to: KeyBounds(lower: lower, upper: upper), now: now),
                        "a dead range has a row"
                    )
                }
            }
        }
        var sources: [SourceCursor] = []
        // Most reads within a partition need no more.
        sources.reserveCapacity(partitionLength == nil ? 1 + flushing.count + sstables.count : 4)
        if let active { sources.append(past?.active.map { .past(PastCursor($0)) } ?? .memtable(MemtableCursor(active), active)) }
        for memtable in flushing.reversed() { sources.append(.memtable(MemtableCursor(memtable), memtable)) }
        let first = Token(biased: TableStore.leadingWord(lower))
        let last = upper.isEmpty ? Token.max : Token(biased: TableStore.leadingWord(upper))
        let range = TokenRange(first, last)
        if !unreadable.isEmpty || !withheld.isEmpty { try checkReadable(range) }
        let hash = partitionLength.map { length in
            lower.withView { PartitionFilter.hash(partition: $0.prefix(length)) }
        }
        var readers: [SSTableReader] = []
        var fileCount = 0
        // Files that begin behind the start come last: the merge leaves them closed and passes them by.
        var openedEnd = sources.count
        // By their places, so that no reference is counted for those out of the range.
        let files = sstables
        for index in files.indices {
            guard let tokens = files[index].tokens, tokens.intersection(range) != nil, files[index].ids.overlaps(ids) else { continue }
            let sstable = files[index]
            let reader = sstable.reader
            if let length = partitionLength, !reader.mayHold(lower, upper, partitionLength: length) { continue }
            if let hash, try !reader.mayContain(hash, through: blocks) { continue }
            let cursor = blocks.cursor(reader)
            let source = sstable.source(cursor, blocks)
            if tokens.first > range.first {
                sources.append(source)
            } else {
                sources.insert(source, at: openedEnd)
                openedEnd += 1
            }
            fileCount += 1
            if !conditions.isEmpty { readers.append(reader) }
        }
        if fileCount > 0 { burst.isRead = true }
        var later: LaterFiles?
        if fileCount > 1, conditions.isEmpty, let partitionLength {
            later = lower.withView {
                LaterFiles(among: &sources, partition: $0.prefix(partitionLength), isReversed: isReversed, of: self)
            }
        }
        self.fileCount = fileCount - (later.map { sources.count - $0.start } ?? 0)
        readDebt.note(seeks: hash == nil ? 0 : self.fileCount, glances: hash == nil ? min(fileCount, openedEnd) : files.count)
        var bounds = (lower: lower, upper: upper)
        // A dead range may have left nothing. Two empty bounds mean the whole table.
        if !conditions.isEmpty, upper.isEmpty || lower != upper {
            guard let left = candidates(conditions, lower: lower, upper: upper, isReversed: isReversed, readers) else {
                return MergeCursor(sources: [], lower: lower, upper: upper)
            }
            bounds = left
        }
        let merge: MergeCursor = MergeCursor(
            sources: sources,
            lower: bounds.lower,
            upper: bounds.upper,
            isReversed: isReversed,
            emitsDeletions: emitsDeletions,
            now: now,
            blocks: blocks
        )
        merge.laterFiles = later
        if skipsDeadRange { merge.deadRangeOwner = self }
        return merge
    }

    /// Throws if something of `range` may be in a file that can't be opened, or is withheld.
    func checkReadable(_ range: TokenRange) throws(StorageError) {
        try checkServed(range)
        for file in unreadable {
            if let failure = file.failure(of: range) { throw failure }
        }
    }

    /// The length of the partition part that both bounds have; nil if they are of several partitions.
    static func commonPartitionLength(_ lower: [UInt8], _ upper: [UInt8]) -> Int? {
        lower.withView { lower in
            upper.withView { upper in
                let partition = Key.partition(of: lower)
                return partition.count > 8 && Key.belongs(upper, to: partition) ? partition.count : nil
            }
        }
    }

    /// The first eight bytes of a bound as a number; bytes that it lacks are 0.
    static func leadingWord(_ bound: [UInt8]) -> UInt64 {
        var word: UInt64 = 0
        for index in 0..<8 { word = word << 8 | (index < bound.count ? UInt64(bound[index]) : 0) }
        return word
    }
}

extension SSTableReader {
    /// Whether the file may have anything that a read between two bounds within a partition has to see.
    fileprivate func mayHold(_ lower: [UInt8], _ upper: [UInt8], partitionLength: Int) -> Bool {
        if statistics.hasPartitionDeletions { return true }
        return lower.withView { lower in
            upper.withView { upper in
                mayHold(lower: lower, upper: upper, partitionLength: partitionLength)
            }
        }
    }
}

extension SSTableCursor {
    /// Takes the steps of a seek that read nothing but the top index, and has the index block fetched that comes next.
    ///
    /// - Returns: false if the top index is malformed, of which `seek(atOrAfter:)` complains.
    fileprivate func beginSeek(atOrAfter key: ByteView) -> Bool {
        guard take(.findIndexBlock, atOrAfter: key) == nil else { return false }
        return take(.fetchIndexBlock, atOrAfter: key) == nil
    }

    /// Whether it stands at a row that can't be decoded whole.
    fileprivate var isAtMalformedRow: Bool {
        let others = EntryHeader.marker | EntryHeader.partitionDeletion
        return isValid && (value.isEmpty || value[0] & others == 0) && !MergeCursor.isRow(value)
    }

    /// Takes the other steps.
    fileprivate func finishSeek(atOrAfter key: ByteView) throws(StorageError) {
        if let error = take(.findDataBlock, atOrAfter: key) { throw error }
        if let error = take(.loadDataBlock, atOrAfter: key) { throw error }
        if let error = take(.findEntry, atOrAfter: key) { throw error }
    }
}

extension Memtable {
    /// The strongest deletion of the partition or a range that covers a key.
    package func shadow(
        of key: ByteView,
        in partition: ByteView,
        isStatic: Bool
    ) -> Deletion? {
        guard partitionDeletionCount > 0 || markers.count > 0 else { return nil }
        let whole = partitionDeletion(of: partition)
        return isStatic
            ? whole : Deletion.stronger(whole, openDeletion(before: key, in: partition))
    }
}
