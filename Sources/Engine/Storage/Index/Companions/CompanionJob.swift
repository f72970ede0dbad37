// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Writes the companions of one SSTable for some indexes, in steps and with one read of its rows.
final class CompanionJob: @unchecked Sendable {  // Owner: the background step that runs.
    let sstable: SSTableReader
    /// Set it when nobody needs the companions any more.
    let cancelled: StopSignal = StopSignal()
    private let table: TableSchema
    private let files: TableFiles
    private let walk: RowWalk
    private var waiting: [IndexSchema]
    private var writers: [(index: UInt32, writer: SSTableWriter)] = []
    /// One survey of each row serves all indexes.
    private var traits: TraitsCollector?
    private var hasAllRows: Bool = false

    init(_ indexes: [IndexSchema], of sstable: SSTableReader, in table: TableSchema, _ files: TableFiles) {
        (waiting, self.sstable, self.table, self.files) = (indexes, sstable, table, files)
        walk = RowWalk(sstable)
    }

    var readCount: Int { walk.readCount }

    /// Handles about `budget` bytes, and returns whether all companions are among the `TableFiles`.
    func step(budget: Int) throws(StorageError) -> Bool {
        do throws(StorageError) {
            if !waiting.isEmpty { try begin(exchange(&waiting, with: [])) }
            if hasAllRows { try finishNext(budget: budget) } else { try addRows(budget: budget) }
            return writers.isEmpty
        } catch {
            abandon()
            throw error
        }
    }

    /// Removes the files that are not complete.
    func abandon() { for (_, writer) in exchange(&writers, with: []) { writer.abandon() } }

    private func begin(_ indexes: [IndexSchema]) throws(StorageError) {
        traits = TraitsCollector(table.changing(indexes: indexes), extractors: files.termExtractors)
        for index in indexes {
            let writer: SSTableWriter = try makeWriter(index, among: indexes.count)
            if let part = traits?.part(for: index.id) { writer.adopt(part) }
            writers.append((index.id, writer))
        }
    }

    private func makeWriter(_ index: IndexSchema, among count: Int) throws(StorageError) -> SSTableWriter {
        let level: Int = sstable.statistics.level
        let indexed: TableSchema = table.changing(indexes: [index])
        let compression: FileCompression = files.compression(of: indexed, level: level, from: [sstable])
        var options = files.writerOptions(indexed, origin: .compaction, level: level, compression)
        options.identity = Companion.identity(of: sstable, index: index.id)
        options.stripeBits = nil
        options.postingMemory /= count
        let path: String = Companion.path(of: sstable.path, index: index.id)
        return try SSTableWriter(fileSystem: files.environment.fileSystem, path: path, options: options)
    }

    private func addRows(budget: Int) throws(StorageError) {
        let (walk, traits, writers): (RowWalk, TraitsCollector?, [SSTableWriter]) = (walk, traits, writers.map(\.writer))
        hasAllRows = try walk.advance(budget: budget / writers.count) { (key, length, value, address) throws(StorageError) in
            traits?.add(value)
            let shadow: Deletion? = walk.shadow
            for writer in writers {
                try writer.addPostings(
                    key: key,
                    partitionLength: length,
                    value: value,
                    address: address,
                    shadow: shadow,
                    malformed: walk.malformed
                )
            }
        }
    }

    private func finishNext(budget: Int) throws(StorageError) {
        guard let (index, writer) = writers.last, try writer.writePostings(budget: budget) else { return }
        _ = try writer.finish()
        writers.removeLast()
        try files.openCompanion(of: sstable, index: index)
    }
}
