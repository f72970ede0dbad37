// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Estimates `SSTableStatistics.replacingShare` while a file is written, by looking for some of its entries in older files.
///
/// Ranges and filters rule out most of those. In the rest the key is sought, since neither a filter's false positive nor another row
/// of the partition replaces anything. Entries are picked by their bytes, so that a few large rows are not missed among many small ones.
final class ReplacementSample {
    /// What a writer needs to take one.
    struct Source: Sendable {
        /// About how many entries the file will have.
        let entryCount: Int
        /// The table's other files. It is asked each time, so that none is held after its removal.
        let others: @Sendable () -> [SSTableReader]
    }

    /// So many entries tell 1 % from 3 %.
    private static let countMax: Int = 512
    private static let intervalMin: Int = 8
    /// The sample ends early once so many entries have replaced something.
    private static let findsMax: Int = 32
    /// No larger block is read.
    private static let blockSizeMax: Int = 256 << 10

    private let source: Source
    /// In entries of the mean size.
    private let interval: Int
    private lazy var blocks: CachedBlocks = CachedBlocks(capacity: Self.blockSizeMax)
    /// How many more times it may read from other files, which keeps its cost at a small part of the writer's.
    private var readsLeft: Int
    private var findsLeft: Int = findsMax
    /// Of all entries so far, and the byte whose entry is picked next.
    private var (entryCount, byteCount, nextByte): (Int, Int, Int) = (0, 0, 0)
    private var (pickCount, hitCount): (Int, Int) = (0, 0)

    init(_ source: Source) {
        self.source = source
        // With an odd one, it does not meet the same row of each partition of a regular size.
        interval = max(source.entryCount / Self.countMax, Self.intervalMin) | 1
        readsLeft = max(source.entryCount / 256, 256)
    }

    /// In thousandths; nil without entries.
    var share: Int? {
        // A sample that was cut short might have had a hit next.
        pickCount == 0 ? nil : min(1000, (hitCount + (readsLeft > 0 ? 0 : 1)) * 1000 / pickCount)
    }

    /// Call it for each entry, with the bytes of its key and value.
    @inline(__always)
    func add(key: ByteView, partitionLength: Int, size: Int, _ facts: EntryFacts) {
        entryCount += 1
        byteCount += size
        if byteCount > nextByte { pick(key, in: key.prefix(partitionLength), facts) }
    }

    private func pick(_ key: ByteView, in partition: ByteView, _ facts: EntryFacts) {
        let step: Int = interval * max(byteCount / entryCount, 1)
        let picks: Int = 1 + (byteCount - nextByte - 1) / step
        pickCount += picks
        // A file that cannot be read may have it.
        if facts.isDead || (try? isElsewhere(key, in: partition, writtenBy: facts.maxTimestamp)) != false {
            hitCount += picks
            findsLeft -= 1
        }
        nextByte = findsLeft > 0 && readsLeft > 0 ? nextByte + picks * step : .max
    }

    private func isElsewhere(_ key: ByteView, in partition: ByteView, writtenBy timestamp: Int64) throws(StorageError) -> Bool {
        let (token, rank): (Token, PartitionRank) = (Key.token(of: key), PartitionRank(partition))
        let hash: UInt64 = PartitionFilter.hash(partition: partition)
        for reader in source.others() where reader.statistics.minTimestamp <= timestamp {
            guard reader.statistics.ids?.contains(rank) != false, reader.statistics.tokens?.contains(token) == true,
                reader.mayHold(row: key, partitionLength: partition.count)
            else { continue }
            if reader.residentFilter == nil { readsLeft -= 1 }
            guard try reader.mayContain(hash, through: blocks) else { continue }
            guard reader.statistics.largestBlockSize <= Self.blockSizeMax else { return true }
            readsLeft -= 1
            let cursor: SSTableCursor = SSTableCursor(reader, source: blocks)
            try cursor.seek(atOrAfter: key)
            if cursor.isValid, cursor.key.equals(key) { return true }
        }
        return false
    }
}
