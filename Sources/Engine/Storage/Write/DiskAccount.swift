// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Synchronization

/// The one account of a node's free space, against which all writes are admitted (docs/internals/storage.md).
///
/// The memtables will become files, so their bytes count as taken. Of what is left, each kind of write must leave its own part:
///
///     writes that add data        the reserve for deletions, and the room of `compact`
///     the rows of histories       half of that reserve, and the room of `compact`; else the oldest rows give way
///     deletions with such rows    a sixteenth of that reserve; while the histories give way, also the room of `compact`
///     other deletions             nothing
package final class DiskAccount: Sendable {
    /// `StoreOptions.diskReserve`. If it is 0, writes go on until one fails.
    package let deletionReserve: Int
    private let compaction: CompactionReserve
    /// By shard, as each has last told.
    private let unflushedSizes: Mutex<[Int: Int]> = Mutex([:])
    private let unflushedSize: Atomic<Int> = Atomic(0)
    private let fileSystem: any FileSystem
    private let root: String

    init(deletionReserve: Int, compaction: CompactionReserve, _ fileSystem: any FileSystem, root: String) {
        self.deletionReserve = deletionReserve
        self.compaction = compaction
        self.fileSystem = fileSystem
        self.root = root
    }

    /// What writes that add data must leave.
    package var reserve: Int { deletionReserve + compaction.size }

    /// The free bytes of the disk. It may wait for the disk, and one that does not answer is not taken for full.
    package func measure() -> Int { (try? fileSystem.freeSpace(root)) ?? .max }

    /// The bytes that writes may still add, if so many are free. It is negative on a full disk.
    package func spare(of free: Int) -> Int { available(of: free) - reserve }

    /// `spare(of:)` for the disk as it is now.
    package func measureSpare() -> Int { spare(of: measure()) }

    /// How many bytes a full disk lacks before it takes writes again. The margin keeps it from changing with each write.
    package func shortage(of free: Int) -> Int { max(deletionReserve / 8 + 1 - spare(of: free), 0) }

    /// How many bytes the histories should give back.
    package func historyShortage(of free: Int) -> Int {
        max(compaction.size + min(deletionReserve / 2, 128 << 20) - available(of: free), 0)
    }

    /// Whether there is room for a history's copy of what is deleted, beside the flushes that let the history give way.
    func admitsCopies(of free: Int) -> Bool { available(of: free) >= min(deletionReserve / 16, 16 << 20) }

    /// Whether such a copy would also leave `compact` its room.
    func sparesCompaction(of free: Int) -> Bool { admitsCopies(of: free - compaction.size) }

    var unflushed: Int { unflushedSize.load(ordering: .relaxed) }

    func note(unflushed size: Int, of shard: Int) {
        guard deletionReserve > 0 else { return }
        let earlier: Int = unflushedSizes.withLock { $0.updateValue(size, forKey: shard) } ?? 0
        unflushedSize.add(size - earlier, ordering: .relaxed)
    }

    private func available(of free: Int) -> Int { free - unflushed }
}
