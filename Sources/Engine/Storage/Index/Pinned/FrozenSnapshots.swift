// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Frees a shard's frozen `TableSnapshot`s after their use, and bounds their memory. Use it on the shard's executor only.
final class FrozenSnapshots {
    /// Oldest first.
    private(set) var all: [TableSnapshot] = []
    /// Called when `all` ceases to be empty.
    var onFirst: (() -> Void)?

    func add(_ snapshot: TableSnapshot) {
        all.append(snapshot)
        if all.count == 1 { onFirst?() }
    }

    /// Ends the unused snapshots, and the oldest ones if their undo logs and flushed memtables exceed `sizeMax` bytes.
    ///
    /// A single long scan always goes on, since it keeps only one memtable and one copy of its rows.
    func sweep(sizeMax: Int) {
        for snapshot in all.reversed() where !snapshot.isInUse { snapshot.end() }
        var room = sizeMax
        var keepsFlushed = false
        var counted: Set<ObjectIdentifier> = []
        for snapshot in all.reversed() {
            guard let memtable = snapshot.sources?.active, let undo = memtable.undo, !counted.contains(ObjectIdentifier(memtable))
            else { continue }
            undo.prune()
            let size = undo.byteCount + (snapshot.isFlushed ? memtable.byteCount : 0)
            if size > room, keepsFlushed || undo.serials.count > 1 {
                snapshot.end()
            } else {
                room -= size
                keepsFlushed = keepsFlushed || snapshot.isFlushed
                counted.insert(ObjectIdentifier(memtable))
            }
        }
        all.removeAll { $0.sources == nil }
    }
}

extension ShardStore {
    /// In nanoseconds.
    private static let snapshotSweepInterval: UInt64 = 50_000_000
    /// However small memtables are, one of them and its undo log may each hold a document of 16 MiB.
    private static let snapshotSpaceMin: Int = 64 << 20

    func scheduleSnapshotSweep() {
        executor.schedule(after: Self.snapshotSweepInterval) { [self] in
            frozenSnapshots.sweep(sizeMax: max(options.unflushedSpaceMax, Self.snapshotSpaceMin))
            if !frozenSnapshots.all.isEmpty, !isClosed { scheduleSnapshotSweep() }
        }
    }
}
