// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Files that replace next to nothing, as those of a load or of a table whose rows are only appended.
///
/// Merging them frees no space. So once a first merge has given their rows columns, they *wait* until many overlap, or until reads
/// have paid for their merge (`ReadDebt`).
enum FreshFiles {
    /// A file is fresh if a smaller part of it replaces something.
    static let shareMax: Double = 0.02
    /// So many waiting files of a level are merged at once.
    static let fanout: Int = 16

    /// The least density of a waiting file. Merges of smaller flushes go on until they reach it.
    static func densityMin(_ conditions: CompactionConditions) -> Int { conditions.flushSize / 2 }

    static func isFresh(_ file: SSTableFacts) -> Bool { file.replacingShare ?? 1 < shareMax }

    static func isWaiting(_ file: SSTableFacts, _ conditions: CompactionConditions) -> Bool {
        !file.isFlushed && isFresh(file)
            && conditions.space.density(of: file.weight, in: file.tokens) >= Double(densityMin(conditions))
    }

    /// The levels of the waiting files.
    static func levels(_ settings: CompactionSettings, _ conditions: CompactionConditions) -> Levels {
        var relaxed: CompactionSettings = settings
        relaxed.scaling = [CompactionSettings.Scaling(fanout - 2)]
        relaxed.flushSize = densityMin(conditions)
        return Levels(relaxed, conditions)
    }

    /// `SSTableFacts.replacingShare`. A sample tells nothing of what ranges delete, or of values that will expire.
    static func replacingShare(_ statistics: SSTableStatistics) -> Double? {
        guard statistics.rangeMarkerCount + statistics.expiringCellCount + statistics.expiringRowCount == 0 else { return nil }
        return statistics.replacingShare.map { Double($0) / 1000 }
    }

    /// Whether another file has writes of the same time. Its sample may then have missed that one, as after a restore into a table
    /// that still has the rows.
    static func mayRepeat(_ file: LiveSSTable, in tokens: TokenRange, oneOf all: [LiveSSTable]) -> Bool {
        let token: Token = Token(biased: tokens.first.biased + (tokens.last.biased - tokens.first.biased) / 2)
        let time: Int64 = file.reader.statistics.minTimestamp / 2 + file.reader.statistics.maxTimestamp / 2
        return all.indices.contains { place in
            guard all[place].number < file.number, all[place].ids.overlaps(file.ids), all[place].mayHold(token) else {
                return false
            }
            let other: SSTableReader = all[place].reader
            return other.statistics.minTimestamp / 2 <= time / 2 && time <= other.statistics.maxTimestamp
        }
    }

    /// Whether most bytes of some files are fresh, so that their merge will probably wait.
    static func areMost(of files: [SSTableReader]) -> Bool {
        files.reduce(0) { $0 + ((replacingShare($1.statistics) ?? 1) < shareMax ? $1.count : -$1.count) } > 0
    }
}

/// What reads have spent on files whose merge is put off, in the bytes of a merge that would cost as much.
///
/// Once that is the size of those files, they are merged as if they were not fresh. So reads waste at most about the cost of one merge,
/// and a table that is read much has as few files as any other.
struct ReadDebt {
    /// A short read is mostly its seeks, which may wait for the disk. LevelDB has the same price.
    private static let bytesPerSeek: Int = 16 << 10
    private static let bytesPerGlance: Int = 512

    fileprivate var bytes: Int = 0
    /// The bytes of the merges that are put off; nil without any.
    fileprivate var limit: Int?
    /// Has the strategy choose again.
    fileprivate var whenPaid: (@Sendable () -> Void)?

    fileprivate var isPaid: Bool { limit.map { bytes >= $0 } ?? false }

    /// Notes the files of a read, which would need one in any case.
    ///
    /// - Parameter glances: those whose filter it has asked, or in which a scan goes on where its last page has ended.
    @inline(__always)
    mutating func note(seeks: Int = 0, glances: Int = 0) {
        guard limit != nil else { return }
        bytes += max(seeks - 1, 0) * Self.bytesPerSeek + max(glances - 1, 0) * Self.bytesPerGlance
        if isPaid { whenPaid.take()?() }
    }
}

extension TableStore {
    private static let defaultCompaction: CompactionSettings = CompactionSettings(TableOptions())

    /// Whether merges that free no space may be put off. Internal tables are overwritten, and an operator's own strategy is obeyed.
    var mayPutOffMerges: Bool { !isInternal && compaction == Self.defaultCompaction }

    /// A search of words or vectors goes through every file, and notes no `ReadDebt`.
    var keepsFreshFiles: Bool { mayPutOffMerges && !schema.indexes.contains { $0.isWordIndex || schema.isVectorIndex($0) } }

    /// Runs a read that maintenance makes once, and that should therefore cause no merge.
    func withoutDebt<T>(_ body: () throws(StorageError) -> T) throws(StorageError) -> T {
        let limit: Int? = readDebt.limit.take()
        defer { readDebt.limit = limit }
        return try body()
    }
}

extension ShardStore {
    /// Nil for a small memtable, whose file is soon merged anyway.
    func sample(forFlushOf memtable: Memtable, in table: TableStore) -> ReplacementSample.Source? {
        guard memtable.byteCount >= options.memtableSpace / 16, table.keepsFreshFiles else { return nil }
        let others: [SSTableReader] = table.sstables.map(\.reader)
        return ReplacementSample.Source(entryCount: memtable.rows.count) { others }
    }

    /// What the strategy chooses; if reads have paid for it, without regard to which files are fresh.
    func chooseCompactions(of table: TableStore, _ strategy: CompactionStrategy, _ facts: [SSTableFacts]) -> [CompactionChoice] {
        let chosen: [CompactionChoice] = strategy.choose(facts)
        var unmeasured: [SSTableFacts] = facts
        for index in facts.indices { unmeasured[index].replacingShare = nil }
        let usual: [CompactionChoice] = facts.contains { $0.replacingShare != nil } ? strategy.choose(unmeasured) : chosen
        let putOff: Set<UInt64> = Set(usual.flatMap(\.inputs)).subtracting(chosen.flatMap(\.inputs))
        guard !putOff.isEmpty else {
            table.readDebt = ReadDebt()
            return chosen
        }
        table.readDebt.limit = facts.reduce(0) { $0 + (putOff.contains($1.number) ? $1.weight : 0) }
        guard !table.readDebt.isPaid else {
            // A merge that the disk has no room for must not keep the others waiting.
            let fits: Bool = usual.allSatisfy { $0.reason == .expired || hasRoom(for: $0.inputs(among: facts), $0, of: table) }
            return fits ? usual : chosen
        }
        table.readDebt.whenPaid = { [weak self, id = table.schema.storageID] in
            self?.executor.execute { [weak self] in if let table = self?.table(storageID: id) { self?.startCompaction(table) } }
        }
        return chosen
    }
}
