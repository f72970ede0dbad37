// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model
internal import Synchronization

/// What the node knows of one SSTable's companions. Shards that share the SSTable share these too.
struct CompanionFiles {
    /// The indexes that may have a file, which must go with the SSTable.
    fileprivate var stored: Set<UInt32> = []
    fileprivate var open: [Companion] = []
    /// Nil unless a shard is building some. They are called at its end.
    fileprivate var waiters: [@Sendable () -> Void]?
}

extension TableFiles {
    /// The usable companions of an SSTable, for some indexes.
    func companions(of number: UInt64, among indexes: [IndexSchema]) -> [Companion] {
        let open: [Companion] = companionFiles.withLock { $0[number]?.open ?? [] }
        return open.filter { companion in companion.isUsable && indexes.contains { $0.id == companion.index } }
    }

    /// Opens the companions that an earlier run has left of an SSTable. One that cannot be used is built again.
    ///
    /// - Parameter reader: nil if the SSTable cannot be opened.
    package func recoverCompanions(of number: UInt64, _ reader: SSTableReader?, in table: TableSchema) {
        // It may have a summary, which is opened when a report needs it.
        for index in table.indexes where index.isTimeIndex {
            companionFiles.withLock { _ = $0[number, default: CompanionFiles()].stored.insert(index.id) }
        }
        for index in table.indexes where !table.isVectorIndex(index) && reader?.indexes?.entry(index.id) == nil {
            companionFiles.withLock { _ = $0[number, default: CompanionFiles()].stored.insert(index.id) }
            if let reader { try? openCompanion(of: reader, index: index.id, fitting: index) }
        }
    }

    /// Opens a complete companion, which takes the place of an earlier one of its index.
    func openCompanion(of sstable: SSTableReader, index: UInt32, fitting wanted: IndexSchema? = nil) throws(StorageError) {
        let number: UInt64 = sstable.fileNumber
        companionFiles.withLock { _ = $0[number, default: CompanionFiles()].stored.insert(index) }
        let companion = try Companion(
            of: sstable,
            index: index,
            environment.fileSystem,
            fileNumber: manifest.takeFileNumber(),
            quarantine: quarantine
        )
        guard wanted.map(companion.fits) != false else { return }
        let replaced: [Companion] = companionFiles.withLock { all in
            let earlier: [Companion] = all[number]?.open ?? []
            all[number, default: CompanionFiles()].open = earlier.filter { $0.index != index } + [companion]
            all[number]?.stored.insert(index)
            return earlier.filter { $0.index == index }
        }
        for old in replaced { quarantine.forget(file: old.reader.fileNumber) }
    }

    /// Gives an SSTable that is about to become live the companions that it needs, so that its table's indexes stay built.
    ///
    /// If that fails, a shard builds them afterwards.
    func buildCompanions(of sstable: SSTableReader, in table: TableSchema) {
        guard !sstable.hasDamagedPostings else { return }
        let buildable: [UInt32] = PostingBuilder(table, extractors: termExtractors).covered
        let lacking: [IndexSchema] = table.indexes.filter { buildable.contains($0.id) && sstable.indexes?.entry($0.id) == nil }
        guard !lacking.isEmpty else { return }
        let job = CompanionJob(lacking, of: sstable, in: table, self)
        while (try? job.step(budget: ShardStore.stepSize)) == false {}
    }

    /// Makes the caller the only builder of an SSTable's companions. If another one is, it returns false and calls `retry` later.
    func beginCompanions(of number: UInt64, else retry: @escaping @Sendable () -> Void) -> Bool {
        companionFiles.withLock { all in
            let waiters: [@Sendable () -> Void]? = all[number]?.waiters
            all[number, default: CompanionFiles()].waiters = waiters.map { $0 + [retry] } ?? []
            return waiters == nil
        }
    }

    /// Ends what `beginCompanions` has begun.
    func endCompanions(of sstable: SSTableReader, in table: TableSchema) {
        let number: UInt64 = sstable.fileNumber
        let waiters: [@Sendable () -> Void] = companionFiles.withLock { $0[number]?.waiters.take() } ?? []
        // Whoever has removed the SSTable meanwhile has not known of the new files.
        if !isLive(number, in: [.all], of: table) { removeCompanions(of: number, at: sstable.path) }
        for retry in waiters { retry() }
    }

    /// Has a new `FileSummary` go with its SSTable.
    func noteSummary(of sstable: SSTableReader, index: UInt32, in table: TableSchema) {
        let number: UInt64 = sstable.fileNumber
        companionFiles.withLock { _ = $0[number, default: CompanionFiles()].stored.insert(index) }
        if !isLive(number, in: [.all], of: table) { removeCompanions(of: number, at: sstable.path) }
    }

    /// Removes the companions of an SSTable, but for those of some indexes. A failure leaves a file that the next start removes.
    package func removeCompanions(of number: UInt64, at path: String, keeping kept: (UInt32) -> Bool = { _ in false }) {
        let (indexes, closed): ([UInt32], [Companion]) = companionFiles.withLock { all in
            guard var known = all[number] else { return ([], []) }
            let gone = (known.stored.filter { !kept($0) }.sorted(), known.open.filter { !kept($0.index) })
            known.stored.subtract(gone.0)
            known.open.removeAll { !kept($0.index) }
            all[number] = known.stored.isEmpty && known.waiters == nil ? nil : known
            return gone
        }
        for index in indexes {
            try? environment.fileSystem.remove(Companion.path(of: path, index: index))
            try? environment.fileSystem.remove(FileSummary.path(of: path, index: index))
        }
        for companion in closed { quarantine.forget(file: companion.reader.fileNumber) }
    }
}
