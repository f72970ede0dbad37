// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import ColumnCodec
package import Model

/// Asks an `SSTableWriter` to store data blocks with the column codec.
package struct ColumnOptions: Sendable {
    package let table: TableSchema
    /// Whether any gain is enough. Otherwise the blocks keep their other codec unless columns save much.
    package var isForced: Bool
    /// The size at which a block of columns is closed.
    package var blockSize: Int
    /// For a collection, that of an earlier file with such rows. Without one, the writer makes its own.
    package var dictionary: ZstdDictionary?

    /// Nil if the table's options rule the codec out at that level.
    ///
    /// - Parameter isLasting: whether the file is expected to stay for long, which pays for the codec's cost.
    package init?(_ table: TableSchema, level: Int?, isLasting: Bool) {
        let settings = CompressionSettings(table.options.compression, level: level)
        guard settings.usesColumns || isLasting && table.leavesCompressionOpen else { return nil }
        self.table = table
        isForced = settings.usesColumns
        blockSize = isForced ? settings.blockCount : 8 << 10
    }
}

/// What the column codec has done in a file.
package struct ColumnStatistics: Sendable, Equatable {
    /// The blocks of rows and of postings that are stored as columns.
    package var blockCount: Int = 0
    /// About how many more bytes they would take with LZ4.
    package var savedSize: Int = 0
    /// The blocks that did not decode to their content, and so have another codec.
    package var mismatchCount: Int = 0

    static func + (a: ColumnStatistics, b: ColumnStatistics) -> ColumnStatistics {
        ColumnStatistics(
            blockCount: a.blockCount + b.blockCount,
            savedSize: a.savedSize + b.savedSize,
            mismatchCount: a.mismatchCount + b.mismatchCount
        )
    }
}

/// Chooses which blocks of a file's rows, or of its postings, are stored as columns.
///
/// Columns are slower to write and to read than LZ4. So a *trial* compares the two on a few blocks, and its result holds until the
/// next one.
final class ColumnBlocks {
    /// The sums of the blocks of a trial.
    private struct Trial: ~Copyable {
        var (contentSize, lz4Size, size): (Int, Int, Int) = (0, 0, 0)
        /// Only while a dictionary is wanted: the blocks' texts, which `size` then leaves out.
        var texts: ByteWriter = ByteWriter(capacity: 0)
        var textSizes: [Int] = []
    }

    /// A trial begins after so many blocks. Each one in a row that columns lose doubles that.
    private static let trialIntervals: ClosedRange<Int> = 1024...16_384
    private static let dictionarySizeMax: Int = 32 << 10

    private(set) var statistics: ColumnStatistics = ColumnStatistics()
    /// It is made after the first trial, so the first blocks do without it.
    private(set) var dictionary: ZstdDictionary?
    private(set) var sampleSize: Int = 0
    /// Whether the next block is tried.
    private(set) var isTried: Bool = true

    private let encoder: ColumnEncoder
    private let options: ColumnOptions
    private let arePostings: Bool
    /// Each block of documents repeats their names. Tables have no dictionary, whose loss would cost all their blocks.
    private let isOfDocuments: Bool
    private var blocksSinceTrial: Int = 0
    private var trialInterval: Int = ColumnBlocks.trialIntervals.lowerBound
    private var trial: Trial = Trial()
    private var isInTrial: Bool = true
    /// The share of its content that a block took with LZ4 in the last trial.
    private var lz4Ratio: Double = 1
    private var payload: ByteWriter = ByteWriter(capacity: 0)

    init(_ options: ColumnOptions, arePostings: Bool) {
        encoder = ColumnEncoder(TableLayout(options.table))
        self.options = options
        self.arePostings = arePostings
        isOfDocuments = options.table.collection != nil && !arePostings
        dictionary = isOfDocuments ? options.dictionary : nil
    }

    private var wantsDictionary: Bool { isOfDocuments && dictionary == nil }

    /// The payload of the next block, valid until the next call; nil if it is to have the other codec.
    func payload(of content: ByteView) -> ByteView? {
        defer { advance() }
        guard isTried, content.count <= ColumnDecoder.blockSizeMax else { return nil }
        payload.removeAll()
        let lz4Size: Int = isInTrial ? Codec.lz4.compress(content, into: &payload) : Int(Double(content.count) * lz4Ratio)
        payload.removeAll()
        if encoder.split(content, arePostings: arePostings) { encoder.append(to: &payload, level: 1, dictionary: dictionary) }
        if isInTrial { count(content, lz4Size: min(lz4Size, content.count)) }
        guard payload.count > 0, payload.count <= content.count - content.count / SSTableFormat.savingDivisor,
            !isInTrial || gains(payload.count, over: lz4Size)
        else { return nil }
        guard encoder.decodes(payload.view, to: content, dictionary: dictionary) else {
            statistics.mismatchCount += 1
            return nil
        }
        statistics.blockCount += 1
        statistics.savedSize += max(lz4Size - payload.count, 0)
        return payload.view
    }

    /// Documents otherwise have smaller blocks, with which LZ4 does worse than here.
    private func gains(_ size: Int, over lz4Size: Int) -> Bool {
        options.isForced ? size < lz4Size : isOfDocuments ? 3 * size <= 2 * lz4Size : 5 * size <= 3 * lz4Size
    }

    private func count(_ content: ByteView, lz4Size: Int) {
        trial.contentSize += content.count
        trial.lz4Size += lz4Size
        guard payload.count > 0 else { return trial.size += lz4Size }
        guard wantsDictionary else { return trial.size += payload.count }
        trial.size += encoder.sizeBesideText
        trial.texts.append(encoder.text)
        trial.textSizes.append(encoder.text.count)
    }

    private func advance() {
        blocksSinceTrial += 1
        if isInTrial, trial.contentSize >= (wantsDictionary ? 256 << 10 : 32 << 10) { endTrial() }
        guard blocksSinceTrial >= trialInterval else { return }
        trialInterval = min(2 * trialInterval, Self.trialIntervals.upperBound)
        (blocksSinceTrial, isInTrial, isTried) = (0, true, true)
    }

    private func endTrial() {
        var packed: ByteWriter = ByteWriter(capacity: 0)
        // Compressed as one piece, the texts are about as small as each would be with a dictionary.
        if trial.texts.count > 0 { Codec.zstd.compress(trial.texts.view, into: &packed) }
        isTried = gains(trial.size + packed.count, over: trial.lz4Size)
        if isTried { trialInterval = Self.trialIntervals.lowerBound }
        lz4Ratio = Double(trial.lz4Size) / Double(trial.contentSize)
        if isTried, wantsDictionary {
            let size: Int = min(trial.texts.count / 2, Self.dictionarySizeMax)
            dictionary = ZstdDictionary.make(of: trial.texts.view, sizes: trial.textSizes, count: size, compressionLevel: 1)
            sampleSize = trial.contentSize
        }
        trial = Trial()
        isInTrial = false
    }
}
