// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// The state of a partition that a `PartitionPin` keeps.
///
/// It costs nothing until the partition is written. That *freezes* it: it keeps the SSTables and memtables of that moment, and an
/// `UndoLog` hides the later writes. If the budget lacks the memory for this, it lapses, and its reader sees the table itself.
final class PinnedPartition: @unchecked Sendable {  // Owner: the shard's executor.
    private struct Sources {
        /// Still takes writes, so its rows are only read through `undo`.
        let active: Memtable?
        /// The memtables that no longer change, and a copy of the deletions and the static row of `active`.
        let memtables: [Memtable]
        let sstables: [LiveSSTable]
        let unreadable: [UnreadableSSTable]
        let undo: UndoLog
        let memory: MemoryReservation?
    }

    /// The most range markers that a write copies. With more, the memtable takes no further writes instead.
    private static let markersMax: Int = 4096
    /// The most rows and bytes that a reader copies at once.
    private static let chunkMax: (rows: Int, bytes: Int) = (512, 256 << 10)
    private static let undoSerial: Int = 1

    let partition: [UInt8]
    private var sources: Sources?
    private var view: TableStore?
    private var hasLapsed: Bool = false

    init(_ partition: [UInt8]) { self.partition = partition }

    var isFrozen: Bool { sources != nil }
    var memtables: [Memtable] { sources?.memtables ?? [] }

    func holds(_ key: ByteView) -> Bool { partition.withView { Key.belongs(key, to: $0) } }

    // MARK: Changes of the table

    fileprivate func freeze(_ table: TableStore) {
        guard sources == nil, !hasLapsed else { return }
        var fixed: Memtable?
        if let active = table.active, active.isSealed || !copyDeletionsAndStaticRow(of: active, into: &fixed) {
            active.isSealed = true
            fixed = active
        }
        let undo = UndoLog()
        undo.serials = [Self.undoSerial]
        sources = Sources(
            active: fixed === table.active ? nil : table.active,
            memtables: table.flushing + (fixed.map { [$0] } ?? []),
            sstables: table.sstables,
            unreadable: table.unreadable,
            undo: undo,
            memory: table.frozenSnapshots.map { MemoryReservation($0.memory.budget, .cursors) }
        )
    }

    fileprivate func noteWrite(_ key: ByteView, to table: TableStore) {
        freeze(table)
        guard let sources, let active = sources.active, active === table.active else { return }
        sources.undo.save(key, of: active)
        if sources.memory?.resize(to: sources.undo.byteCount) == false { lapse() }
    }

    fileprivate func noteFlush(of memtable: Memtable) {
        guard let sources, let budget = sources.memory?.budget, memtable.pinnedMemory == nil,
            sources.active === memtable || sources.memtables.contains(where: { $0 === memtable })
        else { return }
        let memory = MemoryReservation(budget, .cursors)
        if memory.resize(to: memtable.byteCount) { memtable.pinnedMemory = memory } else { lapse() }
    }

    fileprivate func lapse() { (sources, view, hasLapsed) = (nil, nil, true) }

    /// Returns false if the markers are too many.
    private func copyDeletionsAndStaticRow(of active: Memtable, into copy: inout Memtable?) -> Bool {
        for kind in [Key.partitionDeletion, Key.staticRow] {
            (partition + [kind]).withView { key in
                if let row = active.row(key) { Self.add(key, row, to: &copy) }
            }
        }
        let markers = active.markers
        guard markers.count > 0 else { return true }
        var position = partition.withView { markers.lowerBound($0) }
        var range = ByteWriter(capacity: 0)
        for _ in 0...Self.markersMax {
            guard position.isValid, holds(markers.key(position)) else { return true }
            let next = markers.next(position)
            if let deletion = (try? RangeMarker(markers.value(position)))?.after {
                range.removeAll()
                RangeDeletion.append(end: markers.key(next), deletion: deletion, to: &range)
                Self.add(markers.key(position), range.view, to: &copy)
            }
            position = next
        }
        return false
    }

    // MARK: Reading

    /// A table that has the frozen state, but for the rows of the active memtable; nil unless the partition is frozen.
    func view(of table: TableStore) -> TableStore? {
        guard let sources else { return nil }
        if view?.schema !== table.schema {
            view = table.view(of: sources.sstables, unreadable: sources.unreadable)
            view?.show(sources.memtables)
        }
        return view
    }

    /// Copies the first rows that the active memtable had in [lower, upper). `lastKey` is nil if it has come to the end.
    func copyRows(lower: [UInt8], upper: [UInt8], isReversed: Bool) -> (rows: Memtable?, lastKey: [UInt8]?, work: Int) {
        guard let sources, let active = sources.active else { return (nil, nil, 0) }
        let rows = active.rows
        var position = isReversed ? upper.withView { rows.lastBefore($0) } : lower.withView { rows.lowerBound($0) }
        var copy: Memtable?
        var buffer = ByteWriter(capacity: 0)
        var count = 0
        while position.isValid {
            let key = rows.key(position)
            guard isReversed ? lower.withView({ key.compare($0) >= 0 }) : upper.withView({ key.compare($0) < 0 }) else { break }
            if let earlier = sources.undo.row(key, at: Self.undoSerial) {
                if !earlier.isEmpty { earlier.withView { Self.add(key, $0, to: &copy) } }
            } else {
                Self.add(key, active.value(position, through: &buffer), to: &copy)
            }
            count += 1
            if count == Self.chunkMax.rows || copy?.rowBytes ?? 0 >= Self.chunkMax.bytes { return (copy, key.array, count) }
            position = isReversed ? rows.previous(position) : rows.next(position)
        }
        return (copy, nil, count)
    }

    private static func add(_ key: ByteView, _ value: ByteView, to copy: inout Memtable?) {
        let size = Memtable.sizeMax(key.count, value.count)
        let memtable = copy ?? Memtable(capacity: 1 << 32, initialCapacity: Memtable.initialCapacity + size)
        copy = memtable
        let hasRoom = memtable.makeRoom(keyCount: key.count, valueCount: value.count)
        let isAdded = hasRoom && (try? memtable.apply(key: key, value: value)) == true
        invariant(isAdded, "an entry of a memtable cannot be copied")
    }
}

extension TableStore {
    /// Call it before each write while there are pins.
    func notePinnedWrite(_ key: ByteView) {
        for pinned in pins[key.leadingWord()] ?? [] where pinned.holds(key) { pinned.noteWrite(key, to: self) }
    }

    /// Call it before rows arrive in SSTables.
    func freezePins() { for pinned in pins.values.joined() { pinned.freeze(self) } }

    /// Charges a flushed memtable to the budget if pins keep it.
    func notePinnedFlush(of memtable: Memtable) { for pinned in pins.values.joined() { pinned.noteFlush(of: memtable) } }

    func unpin(_ pinned: PinnedPartition) {
        pinned.lapse()
        let token = pinned.partition.withView { $0.leadingWord() }
        pins[token]?.removeAll { $0 === pinned }
        if pins[token]?.isEmpty == true { pins[token] = nil }
    }
}
