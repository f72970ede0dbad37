// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Words

/// The tasks of a view. Each spends a budget in units of roughly 10 ns, and notes its progress before anything can block.
extension WordView {
    private static let settleCost: Int = 400

    /// Whether `work` can do something.
    var hasWork: Bool { !isIncomplete && costly?.isAnalyzed != false && !isSettled(upTo: .max - 1) }

    /// Does one task, or a part of it.
    func work(_ table: TableStore, _ budget: inout Int) throws(StorageError) {
        budget -= 20
        guard files.allSatisfy(\.isUsable) else { return noteFiles(table) }
        if let file = files.first(where: { !$0.isOpen }) { return try file.open() }
        if let segment = segments.first(where: { $0.nextExpiry <= now }) { return try expire(segment, &budget) }
        guard let pending = queue.first, pending.serial < sweeps.first?.serial ?? .max else {
            if !sweeps.isEmpty { try sweep(table, &budget) }
            return
        }
        switch pending.isRow ? try settle(pending.keys.lower, table, &budget) : try settleFirst(in: pending.keys, table, &budget) {
        case .done: queue = queue.count == 1 ? [] : queue.dropFirst()
        case .rest(let keys): queue[queue.startIndex].keys = keys
        case .interrupted: break
        }
    }

    private enum Progress {
        case done
        case rest(KeyBounds)
        /// The key waits for `costly`, or the view has started over.
        case interrupted
    }

    private func expire(_ segment: any WordSegment, _ budget: inout Int) throws(StorageError) {
        let all: WordRange = WordTable.expiries
        let first: [UInt8] = WordTerm.withOrdered(segment.nextExpiry) { WordTerm.term($0, in: all.lower.dropLast()) }
        let terms: any TermCursor = segment.terms(in: [WordRange(lower: first, upper: all.upper)])
        var (next, hasMasked): (Int64, Bool) = (.max, false)
        while let term = try terms.current(&budget) {
            let expiry: Int64 = WordTerm.integer(in: term.dropFirst(all.lower.count))
            if segment.isOrdered { segment.nextExpiry = expiry }
            if segment.isOrdered, expiry > now || hasMasked && budget <= 0 { return }
            if expiry > now {
                next = min(next, expiry)
            } else {
                let cursor: WordCursor = try segment.cursor(of: term)
                try cursor.advance(to: 0)
                while cursor.posting.ordinal < segment.rowCount {
                    segment.mask.insert(cursor.posting.ordinal)
                    try cursor.advance(to: cursor.posting.ordinal + 1)
                }
                budget -= 100 + cursor.whole.count.rows
                hasMasked = true
            }
            terms.advance(sharing: nil)
        }
        segment.nextExpiry = next
    }

    // MARK: Sweeps

    /// Goes on with the first sweep, up to an entry that matters.
    private func sweep(_ table: TableStore, _ budget: inout Int) throws(StorageError) {
        if let deleted = sweeps[0].deleted {
            switch try settleFirst(in: deleted, table, &budget) {
            case .done: sweeps[0].deleted = nil
            case .rest(let keys): sweeps[0].deleted = keys
            case .interrupted: break
            }
            return
        }
        let others: [FileWords]? = sweeps[0].others
        let spans: [TokenRange] = others?.compactMap(\.sstable.tokens) ?? [.all]
        let span: TokenRange = TokenRange(spans.map(\.first).min() ?? .min, spans.map(\.last).max() ?? .max)
        if sweeps[0].next.isEmpty { sweeps[0].next = KeyBounds(span).lower }
        let source: SourceCursor =
            switch sweeps[0].source {
            case .memtable(let memtable): .memtable(MemtableCursor(memtable), memtable)
            case .file(let file): file.sstable.source(SSTableCursor(file.sstable.reader, source: table.blocks), table.blocks)
            }
        try sweeps[0].next.withView { (start) throws(StorageError) in try source.seek(atOrAfter: start) }
        while let key = source.currentKey, Key.token(of: key) <= span.last {
            budget -= 30
            var isShared: Bool = others == nil
            for file in others ?? [] where !isShared { isShared = try mayHold(file, key, table) }
            if isShared { guard try visit(key.array, source, table, &budget) else { return } }
            sweeps[0].next.refill(key)
            sweeps[0].next.append(0)
            guard budget > 0, sweeps[0].deleted == nil else { return }
            _ = try source.step(isReversed: false, lower: [], upper: [])
        }
        sweeps.removeFirst()
    }

    /// Settles the entry at which a sweep stands, or notes the keys that it deletes. Returns false if it was interrupted.
    private func visit(
        _ key: [UInt8],
        _ source: SourceCursor,
        _ table: TableStore,
        _ budget: inout Int
    ) throws(StorageError) -> Bool {
        let value: ByteView = source.value
        let length: Int = key.withView { Key.partitionLength(of: $0) }
        guard value.count > 0, length < key.count else { return true }
        if value[0] & EntryHeader.marker != 0 {
            // A memtable may have got the deletion's start behind the sweep. Its write is then in the queue.
            let start: [UInt8] = sweeps[0].marker.starts(with: key[..<length]) ? sweeps[0].marker : Array(key[..<length])
            if (try? RangeMarker(value))?.before != nil { sweeps[0].deleted = KeyBounds(lower: start, upper: key) }
            sweeps[0].marker = key
        } else if value[0] & EntryHeader.partitionDeletion != 0 {
            sweeps[0].deleted = key.withView { KeyBounds(partition: $0.prefix(length)) }
        } else if key[length] == Key.clustered, case .interrupted = try settle(key, table, &budget) {
            return false
        }
        return true
    }

    private func mayHold(_ file: FileWords, _ key: ByteView, _ table: TableStore) throws(StorageError) -> Bool {
        guard file.sstable.mayHold(Key.token(of: key)) else { return false }
        return try file.sstable.reader.mayContain(partition: Key.partition(of: key), through: table.blocks)
    }

    // MARK: Keys

    /// Settles the first key within one partition's bounds that may have an unmasked ordinal.
    private func settleFirst(in keys: KeyBounds, _ table: TableStore, _ budget: inout Int) throws(StorageError) -> Progress {
        var (first, isIndexed): ([UInt8], Bool) = (keys.upper, false)
        try keys.lower.withView { (lower) throws(StorageError) in
            for file in files where file.rowCount > 0 {
                guard try mayHold(file, lower, table) else { continue }
                budget -= 150
                let ordinal: Int = file.mask.firstAbsent(from: try file.firstRow(atOrAfter: lower).ordinal)
                guard ordinal < file.rowCount, case let key = try file.row(ordinal).key else { continue }
                if first.withView({ key.compare($0) < 0 }) { (first, isIndexed) = (key.array, true) }
            }
            for memtable in table.memtables {
                guard case let position = memtable.rows.lowerBound(lower), position.isValid else { continue }
                guard case let key = memtable.rows.key(position), first.withView({ key.compare($0) < 0 }) else { continue }
                (first, isIndexed) = (key.array, recent.ordinal(of: key.array) != nil)
            }
        }
        guard first != keys.upper else { return .done }
        if isIndexed, case .interrupted = try settle(first, table, &budget) { return .interrupted }
        return .rest(KeyBounds(lower: first + [0], upper: keys.upper))
    }

    private func settle(_ key: [UInt8], _ table: TableStore, _ budget: inout Int) throws(StorageError) -> Progress {
        try key.withView { (view) throws(StorageError) in
            var found: [(file: FileWords, ordinal: Int, version: UInt64)] = []
            for file in files where file.rowCount > 0 {
                guard try mayHold(file, view, table), case let row = try file.firstRow(atOrAfter: view), row.key.equals(view) else {
                    continue
                }
                found.append((file, row.ordinal, row.version))
            }
            let row: ByteView? = try table.get(view, partitionLength: Key.partitionLength(of: view))
            let cell: Cell?
            do throws(MalformedBytes) { cell = try reader.cell(in: row ?? .empty, now: now) } catch { throw table.corrupt(error) }
            budget -= Self.settleCost
            let version: UInt64? = cell?.version
            let keeper: FileWords? = found.first { $0.version == version && !$0.file.mask.contains($0.ordinal) }?.file
            if keeper == nil, found.contains(where: { $0.version == version }) {
                // What was hidden is back, so the masks are wrong.
                startOver(table)
                return .interrupted
            }
            let old: Int? = recent.ordinal(of: key)
            if keeper != nil || old.map({ recent.row($0).version }) != version {
                if keeper == nil, let cell { guard index(cell, key: key, &budget) else { return .interrupted } }
                if let old { recent.mask.insert(old) }
            }
            for other in found where other.file !== keeper { other.file.mask.insert(other.ordinal) }
            table.blocks.release()
            return .done
        }
    }

    /// Adds a cell to the recent ones. Returns false if it must be analyzed off the shard first.
    private func index(_ cell: Cell, key: [UInt8], _ budget: inout Int) -> Bool {
        if let done = costly.take(), done.key == key {
            // Starting again for a row that keeps changing might never end. Only later searches need its new version.
            if done.version != cell.version { enqueue(KeyBounds(lower: key, upper: []), isRow: true) }
            recent.table.add(rowOf: done.terms)
            recent.endRow(key: key, version: done.version, expiry: done.expiry)
            budget -= 10 * done.terms.termCount
            return true
        }
        guard cell.value.count < CostlyCell.sizeMin else {
            costly = CostlyCell(cell, key: key)
            return false
        }
        Work.unmetered { recent.table.add(cell, reader) }
        recent.endRow(key: key, version: cell.version, expiry: cell.expiry)
        budget -= 4 * cell.value.count
        return true
    }
}
