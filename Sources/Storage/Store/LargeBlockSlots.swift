// SPDX-License-Identifier: Apache-2.0

/// Limits how many reads and compactions of a node work on large blocks at once; all its shards share one.
///
/// A large row has a block of its own, and a merge holds a block of each file, so each of them takes several times the row's size.
package final class LargeBlockSlots: Sendable {
    /// A block of more bytes is large: it takes milliseconds to decompress.
    static let blockSizeMin: Int = 4 << 20

    let reads: JobSlots
    /// Long compactions have their own, so that files do not gather while one runs.
    let longCompactions: JobSlots
    let shortCompactions: JobSlots

    package init(count: Int) {
        (reads, longCompactions, shortCompactions) = (JobSlots(count: count), JobSlots(count: count), JobSlots(count: count))
    }
}

extension ShardStore {
    /// Calls `start` once a slot is free or the compaction is cancelled, with the slots to release in the end, if any.
    func whenMayCompact(
        _ compaction: RunningCompaction,
        blockSize: Int,
        _ start: @escaping @Sendable (JobSlots?) -> Void
    ) {
        guard blockSize > LargeBlockSlots.blockSizeMin, !compaction.isCancelled, let all = options.largeBlockSlots else {
            return start(nil)
        }
        let slots: JobSlots = compaction.isLarge ? all.longCompactions : all.shortCompactions
        guard !slots.tryAcquire() else { return start(slots) }
        // In a queue it could not be cancelled.
        executor.schedule(after: 20_000_000) { [self] in whenMayCompact(compaction, blockSize: blockSize, start) }
    }
}
