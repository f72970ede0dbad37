// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Applies compaction's rules to the tombstones and expired cells of one file, and counts what each rule keeps.
///
/// It follows `RowPurge.canDrop` for single tombstones and `CompactionStrategy` for whole files.
struct PurgeAnalysis {
    let file: OpenFile
    private(set) var tombstones: Int = 0
    private(set) var expired: Int = 0
    /// Those that no rule keeps.
    ///
    /// One that several rules keep is counted under each of the others.
    private(set) var droppable: Int = 0
    private(set) var inGrace: Int = 0
    /// The local times of those in grace.
    private(set) var graceTimes: ClosedRange<Int64>?
    /// Those that may cover data in other files, and these files by path.
    private(set) var coveringFiles: Int = 0
    private(set) var olderFiles: Set<String> = []
    /// Those past their grace that are not older than the oldest write in the commit log.
    private(set) var coveringLog: Int = 0

    /// Reads the file.
    ///
    /// `oldestLogged` is the smallest timestamp of the table in the commit log.
    init(_ file: OpenFile, in table: OpenTable, oldestLogged: Int64, now: Int64) throws(StorageError) {
        self.file = file
        guard file.statistics.tombstoneCount > 0 || file.statistics.minLocalTime <= now else { return }
        let horizon: Int64 = table.schema.purging.graceHorizon(now: now)
        let others: [OpenFile] = Self.olderOverlapping(file, among: table.files)
        let scanner: PartitionScanner = try PartitionScanner(file)
        while let partition = scanner.partition {
            var holders: [OpenFile]?
            try scanner.read(now: now) { tombstone in
                let deletion: Deletion = tombstone.deletion
                holders = holders ?? others.filter { Self.mayHold($0, partition) }
                let older: [OpenFile] = holders?.filter { $0.statistics.minTimestamp <= deletion.timestamp } ?? []
                if tombstone.isExpired { expired += 1 } else { tombstones += 1 }
                if deletion.localTime >= horizon { noteGrace(deletion.localTime) }
                if !older.isEmpty { coveringFiles += 1 }
                for other in older { olderFiles.insert(other.path) }
                if deletion.localTime < horizon, oldestLogged <= deletion.timestamp { coveringLog += 1 }
                let isKept: Bool = deletion.localTime >= horizon || !older.isEmpty || oldestLogged <= deletion.timestamp
                if !isKept, table.unreadable.isEmpty { droppable += 1 }
            }
        }
    }

    var total: Int { tombstones + expired }

    private mutating func noteGrace(_ time: Int64) {
        inGrace += 1
        graceTimes = min(time, graceTimes?.lowerBound ?? time)...max(time, graceTimes?.upperBound ?? time)
    }

    /// Asks the Bloom filter, as compaction does.
    ///
    /// A filter that cannot be read excludes nothing.
    private static func mayHold(_ file: OpenFile, _ partition: [UInt8]) -> Bool {
        partition.withView {
            file.isLive(Key.token(of: $0)) && (try? file.reader.mayContain(partition: $0, through: UncachedBlocks())) != false
        }
    }

    /// The other files that share tokens with `file` and have a write that is not newer than its newest.
    static func olderOverlapping(_ file: OpenFile, among files: [OpenFile]) -> [OpenFile] {
        files.filter {
            $0.reader !== file.reader && $0.statistics.minTimestamp <= file.statistics.maxTimestamp
                && !$0.liveRanges.common(with: file.liveRanges).isEmpty
        }
    }

    /// The files that cannot be deleted whole now: they have live data or data in grace, or may cover data in such a file.
    static func stayingFiles(of table: OpenTable, now: Int64) -> [OpenFile] {
        let horizon: Int64 = table.schema.purging.graceHorizon(now: now)
        var staying: [OpenFile] = []
        var dead: [OpenFile] = []
        for file in table.files {
            if file.statistics.permanentCount == 0, file.statistics.maxLocalTime < horizon {
                dead.append(file)
            } else {
                staying.append(file)
            }
        }
        while let index = dead.firstIndex(where: { !olderOverlapping($0, among: staying).isEmpty }) {
            staying.append(dead.remove(at: index))
        }
        return staying
    }
}
