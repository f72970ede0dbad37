// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
package import Storage

/// The stored cells and tombstones that a mutation of a CQL table competes with.
///
/// Other columns and rows do not count, so a timestamp from the future spreads no further than it must.
package struct Overwritten {
    /// The most entries of a deleted range that are looked at in one attempt, since the shard cannot yield meanwhile.
    private static let rangeWorkMax: Int = 1 << 16
    /// The most bytes that a replica sends of all ranges of one write.
    private static let rangeBytesMax: Int = 4 << 20

    /// Their latest timestamp among those that were asked for.
    package private(set) var latest: Int64?
    /// The written rows that the lookup lacks.
    package private(set) var unreadRows: [[UInt8]] = []
    /// The deleted ranges and partitions that the lookup lacks, and the remainders of those that are too long.
    package private(set) var unreadRanges: [KeyBounds] = []
    private let table: TableSchema
    private let timestamps: ClosedRange<Int64>
    /// Whether any has the largest timestamp, which no write can exceed.
    package private(set) var hasLargestTimestamp: Bool = false
    /// Whether such a cell or tombstone would undo a change of the mutation.
    package private(set) var hidesWrite: Bool = false
    /// The ranges with a value that has the largest timestamp, and so would survive their deletion.
    private var permanentRanges: [KeyBounds] = []
    /// In seconds. A value that has expired by then counts as a tombstone.
    private let now: Int64

    /// - Parameter ranges: looked at instead of the ranges that the mutation deletes.
    package init(
        by mutation: [UInt8],
        ranges: [KeyBounds]? = nil,
        of table: TableSchema,
        in lookup: RowLookup,
        among timestamps: ClosedRange<Int64>,
        now: Int64 = 0
    ) throws(StorageError) {
        self.now = now
        self.table = table
        self.timestamps = timestamps
        if case .shard(let shard) = lookup {
            guard let store = shard.store.table(storageID: table.storageID), store.maxTimestamp >= timestamps.lowerBound else {
                return
            }
        }
        var failure: StorageError?
        var deleted: [KeyBounds] = []
        // Storage refuses a malformed mutation.
        try? MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            let end = value[0] == RangeDeletion.header ? try RangeDeletion(start: key, value: value).end : nil
            // It goes on after a lookup that must wait for the disk, so that the blocks are read together.
            do throws(StorageError) {
                if let end {
                    deleted.append(KeyBounds(lower: key.array, upper: end.array))
                } else if value[0] != EntryHeader.partitionDeletion {
                    try addRow(key.array, written: value, in: lookup)
                } else if table.clustering.isEmpty {
                    try addRow(Key.partition(of: key).array + [Key.clustered, Key.endRow], written: nil, in: lookup)
                } else {
                    deleted.append(KeyBounds(lower: key.array, upper: Key.partition(of: key).array + [Key.clustered + 1]))
                }
            } catch {
                failure = failure ?? error
            }
        }
        for bounds in ranges ?? deleted {
            let hadLargest = exchange(&hasLargestTimestamp, with: false)
            do throws(StorageError) { try addRange(bounds, in: lookup) } catch { failure = failure ?? error }
            if hasLargestTimestamp, !bounds.isOneRow { permanentRanges.append(bounds) }
            hasLargestTimestamp = hasLargestTimestamp || hadLargest
        }
        if Self.overlap(permanentRanges, deleted) { hidesWrite = true }
        if let failure { throw failure }
    }

    /// Whether two lists of ranges within one partition have a key in common.
    private static func overlap(_ some: [KeyBounds], _ others: [KeyBounds]) -> Bool {
        some.contains { range in
            others.contains { $0.lower.lexicographicallyPrecedes(range.upper) && range.lower.lexicographicallyPrecedes($0.upper) }
        }
    }

    /// The ranges and partitions that a mutation deletes.
    package static func ranges(deletedBy mutation: [UInt8], of table: TableSchema) -> [KeyBounds] {
        (try? Overwritten(by: mutation, of: table, in: .answers([], to: []), among: 0...0))?.unreadRanges ?? []
    }

    /// The keys of the rows that a mutation names, in order.
    package static func rows(writtenBy mutation: [UInt8], of table: TableSchema) -> [[UInt8]] {
        let rows = (try? Overwritten(by: mutation, of: table, in: .answers([], to: []), among: 0...0))?.unreadRows ?? []
        return Set(rows).sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// The requests for some `unreadRanges`.
    ///
    /// - Parameter timeout: in nanoseconds.
    static func reads(of ranges: [KeyBounds], in table: TableSchema, now: Int64, timeout: UInt64) -> [ReadRequest] {
        let sharers = max(ranges.count(where: { !$0.isOneRow }), 1)
        return ranges.map {
            ReadRequest(
                storageID: table.storageID,
                bounds: $0,
                rowsMax: rangeWorkMax,
                bytesMax: rangeBytesMax / sharers,
                workMax: max(rangeWorkMax / sharers, 1),
                now: now,
                timeout: timeout / 1000
            )
        }
    }

    private mutating func add(_ timestamp: Int64?) {
        if timestamp == .max { hasLargestTimestamp = true }
        if let timestamp, timestamps.contains(timestamp) { latest = max(latest ?? timestamp, timestamp) }
    }

    private mutating func addRange(_ bounds: KeyBounds, in lookup: RowLookup) throws(StorageError) {
        switch lookup {
        case .shard(let shard):
            let store = shard.store.table(storageID: table.storageID)
            let start = timestamps.lowerBound
            let horizon = try store?.forEachTimestamp(from: start, in: bounds, workMax: Self.rangeWorkMax) { add($0) }
            addRemainder(of: bounds, after: horizon)
        case .answers(let answers, let reads):
            guard let (answer, _) = zip(answers, reads).first(where: { $1.timestampsFrom != nil && $1.bounds == bounds }) else {
                return unreadRanges.append(bounds)
            }
            addRemainder(of: bounds, after: answer.horizon)
            add(answer.latestTimestamp)
        case .overlay: unreadRanges.append(bounds)
        case .fragments, .rows: break
        }
    }

    private mutating func addRemainder(of bounds: KeyBounds, after horizon: [UInt8]?) {
        guard let horizon else { return }
        let next: [UInt8] = horizon + [0]
        if next.lexicographicallyPrecedes(bounds.upper) { unreadRanges.append(KeyBounds(lower: next, upper: bounds.upper)) }
    }

    /// - Parameter written: the mutation's fragment; nil if it deletes the row's partition.
    private mutating func addRow(_ key: [UInt8], written: ByteView?, in lookup: RowLookup) throws(StorageError) {
        try key.withView { (view) throws(StorageError) in
            let partition = Key.partition(of: view)
            switch lookup {
            case .shard(let shard):
                var shadow: Deletion?
                let store = shard.store.table(storageID: table.storageID)
                add(try store?.get(view, partitionLength: partition.count, shadow: &shadow), under: written)
                add(deletion: shadow, under: written)
            case .answers(let answers, let reads):
                guard let place = RowLookup.place(of: key, in: table, among: reads), place < answers.count else {
                    return unreadRows.append(key)
                }
                add(answers[place].latestTimestamp)
                guard answers[place].onlyRow(view, { add($0, under: written) }) == nil else { return }
                let memtable = try answers[place].memtable
                add(memtable.row(view), under: written)
                let shadow = memtable.shadow(of: view, in: partition, isStatic: key[partition.count] == Key.staticRow)
                add(deletion: shadow, under: written)
            case .overlay(let base, let earlier):
                try addRow(key, written: written, in: base)
                try earlier.fragment(at: key, of: table, stored: nil)?.withView { add($0, under: written) }
            case .fragments, .rows:
                let length: Int = key.withView { Key.partitionLength(of: $0) }
                try lookup.withRow(key, partitionLength: length, of: table) { if let row = $0 { add(row, under: written) } }
            }
        }
    }

    private mutating func add(_ stored: ByteView?, under written: ByteView?) {
        guard let stored, var old = try? RowFragment(stored) else { return }
        var new = written.flatMap { try? RowFragment($0) }
        let deletesRow = new == nil || new?.deletion != nil
        add(deletion: old.deletion, under: written)
        if deletesRow, old.liveness?.timestamp == .max, old.liveness?.isLive(at: now) == true { hidesWrite = true }
        if old.liveness?.timestamp == .max, new?.liveness != nil, EntryHeader.timestampToDelete(stored, at: now) == .min {
            // The expired liveness wins, so only a value makes the inserted row visible.
            var inserted = new
            var hasValue = false
            while !hasValue, let cell = try? inserted?.nextCell() { hasValue = cell.isLive(at: now) }
            if !hasValue { hidesWrite = true }
        }
        if deletesRow || new?.liveness != nil { add(old.liveness?.timestamp) }
        var permanent = PermanentCells()
        // The cells of both fragments are in the order of their columns.
        var column = try? new?.nextCell()?.column
        while let cell = try? old.nextCell() {
            while let current = column, current < cell.column { column = try? new?.nextCell()?.column }
            guard deletesRow || column == cell.column else { continue }
            add(cell.timestamp)
            if cell.timestamp == .max { permanent.insert(cell, isLive: cell.isLive(at: now)) }
        }
        if permanent.undoes(deletesRow ? nil : written) { hidesWrite = true }
    }

    private mutating func add(deletion: Deletion?, under written: ByteView?) {
        add(deletion?.timestamp)
        guard deletion?.timestamp == .max, let written, var new = try? RowFragment(written) else { return }
        if new.liveness != nil { hidesWrite = true }
        while !hidesWrite, let cell = try? new.nextCell() { hidesWrite = cell.flags.hasValue }
    }
}

/// The cells of one row that have the largest timestamp.
private struct PermanentCells {
    /// By column and path; a tombstone has no value.
    private var values: [UInt32: [[UInt8]?: [UInt8]?]] = [:]
    private var liveColumns: Set<UInt32> = []

    mutating func insert(_ cell: Cell, isLive: Bool) {
        guard !cell.flags.contains(.originalKey) else { return }
        values[cell.column, default: [:]].updateValue(isLive ? Self.value(of: cell) : nil, forKey: Self.path(of: cell))
        if isLive { liveColumns.insert(cell.column) }
    }

    /// Whether a reader would see something else than a fragment writes. Nil stands for the deletion of the row.
    func undoes(_ written: ByteView?) -> Bool {
        guard !values.isEmpty, let written, var new = try? RowFragment(written) else { return !liveColumns.isEmpty }
        while let cell = try? new.nextCell() {
            guard let column = values[cell.column], !cell.flags.contains(.originalKey) else { continue }
            if cell.flags.contains(.collectionDeletion), liveColumns.contains(cell.column) { return true }
            // The deletion of a whole collection has no path.
            if let stored = column[Self.path(of: cell)] ?? column[nil], stored != Self.value(of: cell) { return true }
        }
        return false
    }

    private static func path(of cell: Cell) -> [UInt8]? { cell.flags.contains(.path) ? cell.path.array : nil }
    private static func value(of cell: Cell) -> [UInt8]? { cell.flags.hasValue ? cell.value.array : nil }
}
