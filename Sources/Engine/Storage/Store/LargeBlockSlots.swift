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
    /// The files to merge first if a compaction's input blocks would exceed `compactionMemory`; nil if they fit.
    ///
    /// It leaves fewer files that overlap, so the whole compaction fits after some passes.
    func firstPass(of choice: CompactionChoice, in table: TableStore, _ facts: [SSTableFacts]) -> CompactionChoice? {
        // With fewer, each row would be written many times over.
        let widthMin: Int = 4
        guard choice.reason != .expired, choice.inputs.count > widthMin else { return nil }
        let numbers: Set<UInt64> = Set(choice.inputs)
        let sizes: [Int] = table.sstables.filter { numbers.contains($0.number) }.map(\.reader.statistics.largestBlockSize).sorted()
        guard let largest = sizes.last else { return nil }
        var settings: CompactionSettings = table.compaction
        settings.runsMax = max(widthMin, options.compactionMemory / largest)
        let (levels, inputs): (Levels, [SSTableFacts]) = (Levels(settings, conditions(table)), choice.inputs(among: facts))
        let depth: Int = levels.overlapMax(inputs)
        guard sizes.suffix(depth).reduce(0, +) > max(options.compactionMemory, widthMin * largest) else { return nil }
        let part: [SSTableFacts] = levels.limited(inputs, depth)
        return CompactionChoice(
            reason: choice.reason,
            inputs: part.map(\.number),
            sliceCount: levels.sliceCount(for: part, of: facts)
        )
    }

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
