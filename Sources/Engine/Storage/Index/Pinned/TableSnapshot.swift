// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Synchronization

/// One shard's part of a collection at one moment, for index scans that take several turns (docs/internals/indexes.md).
///
/// Until the table changes, all readers share one snapshot, which reads the table itself. The next write *freezes* it: it then
/// keeps the SSTables and memtables of that moment, and an `UndoLog` hides the later writes.
package final class TableSnapshot: @unchecked Sendable {  // Owner: the shard's executor; any thread may call `release`.
    /// What a frozen snapshot reads.
    final class Sources {
        /// Numbers the snapshots of a table.
        let serial: Int
        let active: Memtable?
        fileprivate(set) var flushing: [Memtable]
        fileprivate(set) var sstables: [LiveSSTable]
        /// The table's. A block that is older than the snapshot, and still valid, holds for both.
        let counted: CountedBlocks
        fileprivate let unreadable: [UnreadableSSTable]
        fileprivate let deadTerms: DeadTerms.State
        /// The last row of `active` whose postings were deferred.
        fileprivate let deferredSerial: Int
        private var lastRow: ByteWriter = ByteWriter(capacity: 0)

        fileprivate init(_ table: TableStore) {
            counted = table.deadTerms.counted
            counted.snapshotSerial += 1
            serial = counted.snapshotSerial
            active = table.active
            flushing = table.flushing
            sstables = table.sstables
            unreadable = table.unreadable
            // A deferred posting may yet fall into a dead range.
            let isComplete = table.memtables.allSatisfy { $0.postings?.deferred.queue.isEmpty != false }
            deadTerms = isComplete ? table.deadTerms.state : ([:], .min)
            deferredSerial = table.active?.postings?.deferred.queue.last?.serial ?? 0
        }

        func isRewritten(_ key: ByteView) -> Bool { active?.undo?.row(key, at: serial) != nil }

        /// The row that `active` had, valid until the next call.
        func activeRow(_ key: ByteView) -> ByteView? {
            guard let row = active?.undo?.row(key, at: serial) else { return active?.row(key) }
            lastRow.removeAll()
            lastRow.append(row)
            return row.isEmpty ? nil : lastRow.view
        }
    }

    fileprivate let userCount: Atomic<Int> = Atomic(0)
    private let writeTime: UInt64
    @ShardOwned private(set) var sources: Sources?
    /// Whether the table no longer needs `Sources.active`.
    @ShardOwned private(set) var isFlushed: Bool = false
    @ShardOwned private var isEnded: Bool = false
    /// The indexes that will never get their deferred postings, since the flush came first.
    @ShardOwned private var incomplete: Set<UInt32> = []
    /// Made by the first read of `sources`.
    @ShardOwned private var view: TableStore?

    fileprivate init(writeTime: UInt64) { self.writeTime = writeTime }

    var isInUse: Bool { userCount.load(ordering: .relaxed) > 0 }

    /// Call it once for each `TableStore.takeSnapshot`.
    package func release() { userCount.subtract(1, ordering: .relaxed) }

    /// What a scan of an index reads in this turn instead of `table`; nil if the snapshot is lost.
    package func view(of table: TableStore, index: UInt32) -> TableStore? {
        guard let sources else { return isEnded ? nil : table }
        guard !incomplete.contains(index) else { return nil }
        if view?.schema !== table.schema {
            view = table.view(of: sources, unreadable: sources.unreadable)
            view?.deadTerms.state = sources.deadTerms
            view?.lastWriteTime = writeTime
        }
        return view
    }

    fileprivate func freeze(_ table: TableStore) {
        let frozen = Sources(table)
        sources = frozen
        guard let active = frozen.active else { return }
        active.undo = active.undo ?? UndoLog()
        active.undo?.serials.append(frozen.serial)
    }

    /// Takes the SSTables of a memtable that no longer changed. The active one stays, since its file lacks the earlier postings.
    func noteFlush(of memtable: Memtable, to sstables: [LiveSSTable]) {
        guard let sources else { return }
        if sources.active === memtable {
            isFlushed = true
            let deferred = memtable.postings?.deferred.queue.prefix { $0.serial <= sources.deferredSerial }
            incomplete = Set(deferred?.map(\.row.index) ?? [])
        } else if sources.flushing.first === memtable {
            sources.flushing.removeFirst()
            sources.sstables += sstables
            view = nil
        }
    }

    /// Frees what a frozen snapshot keeps.
    func end() {
        isEnded = true
        view = nil
        guard let sources = sources.take(), let undo = sources.active?.undo else { return }
        undo.serials.remove(at: undo.serials.prefixCount { $0 < sources.serial })
        if undo.serials.isEmpty { sources.active?.undo = nil }
    }
}

extension TableStore {
    /// The present state of a collection. Release it after the last read.
    package func takeSnapshot() -> TableSnapshot {
        let snapshot = openSnapshot ?? TableSnapshot(writeTime: lastWriteTime)
        openSnapshot = snapshot
        snapshot.userCount.add(1, ordering: .relaxed)
        return snapshot
    }

    /// Call it before rows change, arrive or vanish.
    @inline(__always)
    func freezeSnapshot() {
        guard openSnapshot != nil, let snapshot = openSnapshot.take(), snapshot.isInUse else { return }
        snapshot.freeze(self)
        frozenSnapshots?.add(snapshot)
    }
}
