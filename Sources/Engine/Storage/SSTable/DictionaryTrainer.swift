// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A dictionary for the blocks of a file, and what it was trained from.
package struct TrainedDictionary: Sendable {
    package let dictionary: ZstdDictionary
    /// Bytes of blocks.
    package let sampleCount: Int

    package init(dictionary: ZstdDictionary, sampleCount: Int) {
        self.dictionary = dictionary
        self.sampleCount = sampleCount
    }
}

/// Trains a dictionary from samples of what is about to be written.
///
/// The samples are blocks, spread evenly, since blocks are what is compressed. A dictionary pays when
/// blocks are small and alike: each then begins with what they have in common already known.
package struct DictionaryTrainer: ~Copyable {
    private let settings: CompressionSettings
    private var samples: ByteWriter
    private var sizes: [Int] = []
    /// The bytes of blocks that a file will have, about.
    private let contentCount: Int

    /// A dictionary is at most this part of the content: it stands in the file itself.
    private static let contentDivisor = 64
    /// Smaller ones aren't worth their training.
    private static let dictionaryCountMin = 4096

    private init(_ settings: CompressionSettings, contentCount: Int) {
        self.settings = settings
        self.contentCount = contentCount
        samples = ByteWriter(
            capacity: min(settings.sampleCount, contentCount) + settings.blockCount
        )
    }

    /// How large the dictionary may be; 0 when there is too little content for one, or none is wanted.
    private var dictionaryCount: Int {
        let count = min(settings.dictionaryCount, contentCount / DictionaryTrainer.contentDivisor)
        return count < DictionaryTrainer.dictionaryCountMin ? 0 : count
    }

    private mutating func add(_ block: ByteView) {
        // The block of one large row must not crowd out the others.
        let size: Int = min(block.count, 4 * settings.blockCount)
        samples.append(block.prefix(size))
        sizes.append(size)
    }

    private func train() -> TrainedDictionary? {
        let dictionary = ZstdDictionary.train(
            samples.view,
            sizes: sizes,
            count: dictionaryCount,
            compressionLevel: settings.compressionLevel
        )
        return dictionary.map { TrainedDictionary(dictionary: $0, sampleCount: samples.count) }
    }

    // MARK: From SSTables

    /// Trains from the blocks of SSTables that are to be merged; nil when the settings want no
    /// dictionary, there is too little, or blocks have nothing in common.
    ///
    /// - Parameter fileCount: in how many files they are written. Each has the dictionary.
    package static func train(
        from readers: [SSTableReader],
        _ settings: CompressionSettings,
        fileCount: Int = 1
    ) -> TrainedDictionary? {
        guard settings.dictionaryCount > 0 else { return nil }
        let total = readers.reduce(0) { $0 + min($1.statistics.uncompressedCount, 1 << 50) }
        var trainer = DictionaryTrainer(settings, contentCount: total / max(fileCount, 1))
        guard trainer.dictionaryCount > 0 else { return nil }
        let wanted = min(settings.sampleCount, total)
        for reader in readers {
            let part = Double(min(reader.statistics.uncompressedCount, 1 << 50)) / Double(total)
            trainer.sample(reader, count: Int(Double(wanted) * part))
        }
        return trainer.train()
    }

    /// Trains for a collection, whose blocks otherwise get LZ4; nil unless zstd saves two fifths of their stored size.
    ///
    /// Field names take most of many small documents, and each block repeats them. Elsewhere zstd is not worth its slower reads.
    ///
    /// - Parameter isThorough: whether to save another twentieth, at five times the cost of compressing.
    static func train(
        forDocumentsIn readers: [SSTableReader],
        of table: TableSchema,
        fileCount: Int,
        isThorough: Bool
    ) -> TrainedDictionary? {
        var settings: CompressionSettings = CompressionSettings(table.options.compression, level: nil)
        guard settings.codec == .lz4, ![TableSchema.receiptsName, TableSchema.historyName].contains(table.name),
            let largest = readers.max(by: { $0.statistics.uncompressedCount < $1.statistics.uncompressedCount })
        else { return nil }
        let total: Int = readers.reduce(0) { $0 + min($1.statistics.uncompressedCount, 1 << 50) }
        guard total >= 2 << 20, largest.statistics.uncompressedCount / max(largest.statistics.dataBlockCount, 1) < 16 << 10 else {
            return nil
        }
        settings.sampleCount = 128 << 10
        var trial: DictionaryTrainer = DictionaryTrainer(settings, contentCount: total)
        trial.sample(largest, count: settings.sampleCount)
        guard trial.isZstdMuchSmaller else { return nil }
        // Training takes about ten times as long for a byte as merging does.
        settings.sampleCount = min(total / 32, CompressionSettings.sampleCountDefault)
        settings.dictionaryCount = CompressionSettings.dictionaryCountDefault
        settings.compressionLevel = isThorough ? 6 : 1
        return train(from: readers, settings, fileCount: fileCount)
    }

    /// Compressed as one piece, the samples are about as small as each would be with a dictionary.
    private var isZstdMuchSmaller: Bool {
        var (rest, lz4Size): (ByteView, Int) = (samples.view, 0)
        var output: ByteWriter = ByteWriter(capacity: samples.count)
        for size in sizes {
            lz4Size += Codec.lz4.compress(rest.prefix(size), into: &output)
            rest = rest.dropFirst(size)
        }
        return 5 * Codec.zstd.compress(samples.view, into: &output) < 3 * lz4Size
    }

    /// Takes about `count` bytes of a file's blocks.
    ///
    /// What can't be read is passed over: the merge comes to the same blocks and reports them.
    private mutating func sample(_ reader: SSTableReader, count: Int) {
        let blocks = UncachedBlocks()
        for handle in reader.sampleHandles(count: max(1, count / max(reader.statistics.blockCount, 1))) {
            guard samples.count < settings.sampleCount else { return }
            if let block = try? blocks.block(handle, of: reader) { add(block.view) }
        }
    }

    // MARK: From a memtable

    /// Trains from what a memtable's entries will be as blocks; nil as for SSTables.
    package static func train(
        from memtable: Memtable,
        _ settings: CompressionSettings
    ) -> TrainedDictionary? {
        guard settings.dictionaryCount > 0, memtable.rows.count > 0 else { return nil }
        var trainer = DictionaryTrainer(settings, contentCount: memtable.byteCount)
        guard trainer.dictionaryCount > 0 else { return nil }
        trainer.sample(memtable)
        return trainer.train()
    }

    /// The dictionary for `fileCount` new files with the rows of others; nil for none.
    static func train(
        forMergeOf readers: [SSTableReader],
        of table: TableSchema,
        level: Int?,
        fileCount: Int,
        isThorough: Bool = false
    ) -> TrainedDictionary? {
        guard table.collection == nil else { return train(forDocumentsIn: readers, of: table, fileCount: fileCount, isThorough: isThorough) }
        return train(from: readers, CompressionSettings(table.options.compression, level: level), fileCount: fileCount)
    }

    private mutating func sample(_ memtable: Memtable) {
        let wanted = max(1, settings.sampleCount / settings.blockCount)
        let stride = max(1, memtable.rows.count / wanted)
        var builder = BlockBuilder(
            restartInterval: SSTableFormat.dataRestartInterval,
            capacity: 2 * settings.blockCount
        )
        var last = ByteWriter(capacity: 256)
        var position = 0
        var next = 0
        let cursor = MemtableCursor(memtable)
        cursor.seek(atOrAfter: .empty)
        while cursor.isValid {
            if position >= next {
                let key = cursor.key
                builder.append(
                    key: key,
                    shared: builder.isEmpty ? 0 : last.view.commonPrefixCount(key),
                    value: cursor.value
                )
                last.removeAll()
                last.append(key)
                if builder.count >= settings.blockCount {
                    add(builder.finish())
                    builder.removeAll()
                    next = max(position + 1, next + stride)
                    if samples.count >= settings.sampleCount { return }
                }
            }
            position += 1
            cursor.next()
        }
    }
}
