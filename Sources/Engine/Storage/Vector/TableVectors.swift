// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Synchronization

/// One vector index over one SSTable of a shard.
final class FileVectors: @unchecked Sendable {  // Owner: the shard's executor.
    let index: IndexSchema
    let reader: SSTableReader
    /// Set when the file or the index is gone.
    let gone: StopSignal = StopSignal()
    @ShardOwned var own: VectorSegment?
    /// The segments of the memtable or the SSTables that the file was made of, which answer until its own is as fast.
    @ShardOwned var standIns: [VectorSegment] = []
    @ShardOwned var isWorkedOn: Bool = false
    /// The bytes that the last job lacked in the budget; 0 if it did not.
    @ShardOwned var lackingBytes: Int = 0
    /// When a job that failed is tried again (`monotonicNanoseconds`).
    @ShardOwned var retryTime: UInt64 = 0

    init(_ index: IndexSchema, _ reader: SSTableReader) { (self.index, self.reader) = (index, reader) }

    /// What has all vectors of the file; nil if its rows have to be scanned.
    var segments: [VectorSegment]? { standIns.isEmpty ? own.map { [$0] } : standIns }
    var isFinished: Bool { own.map { $0.graph != nil || !$0.needsGraph } ?? false }
}

/// The state of a table's vector indexes in one shard.
final class TableVectors: @unchecked Sendable {  // Owner: the shard's executor, but for `isSearched`.
    struct Place: Hashable {
        let index: UInt32
        let file: UInt64
    }

    let memory: VectorMemory
    let memoryLimit: Int
    /// By index id.
    @ShardOwned var readers: [UInt32: VectorReader] = [:]
    @ShardOwned var files: [Place: FileVectors] = [:]
    /// Whether there was a search since the last tick.
    let isSearched: Atomic<Bool> = Atomic(false)
    @ShardOwned var isLoading: Bool = false
    @ShardOwned var isLinking: Bool = false
    @ShardOwned var hasWarned: Bool = false
    /// The bytes of the active memtable's vectors at the last tick.
    @ShardOwned var lastMemtableBytes: Int = 0
    @ShardOwned var isTicking: Bool = false

    init(memory: VectorMemory, limit: Int) { (self.memory, memoryLimit) = (memory, limit) }

    /// Lets the vectors of a flushed memtable stand in for its SSTable.
    func inherit(from memtable: Memtable, to sstable: LiveSSTable, of table: TableSchema) {
        for index in table.indexes {
            guard let segment = memtable.vectors?.segment(of: index.id),
                let reservation = memory.reserve(segment.byteCount, limit: memoryLimit)
            else { continue }
            segment.reservation = reservation
            entry(index, sstable).standIns = [segment]
        }
    }

    /// Lets the segments of a compaction's inputs stand in for its output.
    func inherit(from inputs: [LiveSSTable], to sstable: LiveSSTable, of table: TableSchema) {
        for index in table.indexes where readers[index.id] != nil {
            let known: [[VectorSegment]] = inputs.compactMap { files[Place(index: index.id, file: $0.number)]?.segments }
            if known.count == inputs.count { entry(index, sstable).standIns = Self.distinct(known.flatMap(\.self)) }
        }
    }

    func entry(_ index: IndexSchema, _ sstable: LiveSSTable) -> FileVectors {
        let place: Place = Place(index: index.id, file: sstable.number)
        if let known = files[place] { return known }
        let made: FileVectors = FileVectors(index, sstable.reader)
        files[place] = made
        return made
    }

    static func distinct(_ segments: [VectorSegment]) -> [VectorSegment] {
        var result: [VectorSegment] = []
        for segment in segments where !result.contains(where: { $0 === segment }) { result.append(segment) }
        return result
    }

    /// An index is built when searches scan no rows, except those of files for which the budget has no room.
    func progress(of index: UInt32, in table: TableStore, _ sizes: [UInt64: Int]) -> IndexBuilds.Progress {
        var progress: IndexBuilds.Progress = IndexBuilds.Progress()
        for memtable in table.memtables {
            progress.totalBytes += memtable.byteCount
            if memtable.vectors?.segment(of: index) == nil {
                progress.isBuilt = false
            } else {
                progress.builtBytes += memtable.byteCount
            }
        }
        for sstable in table.sstables {
            let file: FileVectors? = files[Place(index: index, file: sstable.number)]
            progress.totalBytes += sizes[sstable.number] ?? 0
            if file?.isFinished == true { progress.builtBytes += sizes[sstable.number] ?? 0 }
            if file?.segments == nil, file?.lackingBytes ?? 0 == 0 { progress.isBuilt = false }
        }
        return progress
    }
}
