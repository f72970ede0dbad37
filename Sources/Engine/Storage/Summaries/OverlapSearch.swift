// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Finds which of some SSTables have a partition of another source, be it as a row or as a deletion.
final class OverlapSearch {
    enum Source {
        case memtable(Memtable)
        case file(SSTableReader)
    }

    struct Target {
        let sstable: LiveSSTable
        let header: FileSummary.Header?
    }

    /// In keys, of which a look into a file counts as several.
    private static let turnWork: Int = 8192
    private static let seekWork: Int = 16

    /// The numbers of the SSTables that share a partition with the source.
    private(set) var found: [UInt64] = []
    private let source: Source
    private var targets: [Target]
    /// All keys below it have been looked for.
    private var lower: [UInt8] = KeyBounds(.all).lower

    init(_ source: Source, among targets: [Target]) { (self.source, self.targets) = (source, targets) }

    /// Runs for one turn of the shard, and returns whether it is done. After an error it goes on where it was.
    func advance(_ blocks: ShardBlocks) throws(StorageError) -> Bool {
        guard !targets.isEmpty else { return true }
        let cursor: SourceCursor =
            switch source {
            case .memtable(let memtable): .memtable(MemtableCursor(memtable), memtable)
            case .file(let reader): .sstable(SSTableCursor(reader, source: blocks), blocks)
            }
        let start: [UInt8] = lower
        // Blocks that a failed turn has waited for must stay, or it would fail again.
        defer { if lower != start { blocks.release() } }
        try start.withView { (key) throws(StorageError) in try cursor.seek(atOrAfter: key) }
        var (next, work): (ByteView?, Int) = (cursor.currentKey, 0)
        while let key = next, !targets.isEmpty {
            lower.refill(key)
            guard work < Self.turnWork else { return false }
            work += try look(for: Key.partition(of: key), blocks)
            next = try cursor.step(isReversed: false, lower: [], upper: [])
        }
        return true
    }

    /// Returns its work.
    private func look(for partition: ByteView, _ blocks: ShardBlocks) throws(StorageError) -> Int {
        let token: Token = Key.token(of: partition)
        var work: Int = 1 + targets.count / 8
        for place in targets.indices.reversed() {
            guard targets[place].sstable.tokens?.contains(token) == true, targets[place].header?.spans(partition) != false,
                case let reader = targets[place].sstable.reader, try reader.mayContain(partition: partition, through: blocks)
            else { continue }
            let cursor: SSTableCursor = SSTableCursor(reader, source: blocks)
            try cursor.seek(atOrAfter: partition)
            work += Self.seekWork
            if cursor.isValid, Key.belongs(cursor.key, to: partition) { found.append(targets.remove(at: place).sstable.number) }
        }
        return work
    }
}

extension ShardStore {
    /// Runs `step` in turns of the shard until it returns true. `done` learns whether it has, without an error.
    func readInTurns(
        of table: TableStore,
        _ step: @escaping @Sendable () throws(StorageError) -> Bool,
        done: @escaping @Sendable (Bool) -> Void
    ) {
        read { [self] () throws(StorageError) -> Bool in
            guard !isClosed, has(table) else { throw .stopped }
            return try step()
        } done: { [self] result in
            guard case .success(let isDone) = result else { return done(false) }
            if isDone { done(true) } else { executor.yield { [self] in readInTurns(of: table, step, done: done) } }
        }
    }
}
