// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// The summary of one SSTable of a time series collection (docs/internals/formats/sstable.md#summaries).
///
/// Like a `Companion`, its file is a cache in the format of an SSTable, which no manifest lists. The row of token 0 has the header,
/// and that of token n + 1 has page n, each in its only cell.
///
///     header = version (1) digest (8) lowest (length-prefixed) highest (length-prefixed) outline
struct FileSummary: Sendable {
    struct Header: Sendable {
        private static let version: UInt8 = 1

        /// The `FoldDigest` of the live rows.
        var digest: UInt64 = 0
        /// The range of the SSTable's partitions without their tokens; both are empty if that is not known.
        var lowest: [UInt8] = []
        var highest: [UInt8] = []
        var outline: [UInt8] = []

        /// Whether a partition may be in the SSTable.
        func spans(_ partition: ByteView) -> Bool {
            let id: ByteView = partition.dropFirst(8)
            return highest.isEmpty || highest.withView { id.compare($0) <= 0 } && lowest.withView { id.compare($0) >= 0 }
        }

        func isApart(from other: Header) -> Bool {
            guard !highest.isEmpty, !other.highest.isEmpty else { return false }
            return highest.lexicographicallyPrecedes(other.lowest) || other.highest.lexicographicallyPrecedes(lowest)
        }

        fileprivate var bytes: [UInt8] {
            var writer: ByteWriter = ByteWriter()
            writer.append(Self.version)
            writer.appendBigEndian(digest)
            for id in [lowest, highest] { id.withView { writer.appendLengthPrefixed($0) } }
            writer.append(outline)
            return writer.array
        }

        fileprivate static func decode(_ bytes: ByteView) throws(MalformedBytes) -> Header {
            var reader: ByteReader = ByteReader(bytes)
            guard try reader.readByte() == version else { throw MalformedBytes(offset: 0, expected: "version \(version)") }
            return Header(
                digest: try reader.readBigEndian(),
                lowest: try reader.readLengthPrefixed().array,
                highest: try reader.readLengthPrefixed().array,
                outline: try reader.readView(reader.remaining).array
            )
        }
    }

    private static let suffix: String = ".sum"

    let header: Header
    let reader: SSTableReader

    /// `NUMBER-INDEX.sum`, beside `NUMBER.sst`. It names the index on the time, and so lives as a companion of that would.
    static func path(of sstable: String, index: UInt32) -> String { "\(sstable.dropLast(4))-\(index)\(suffix)" }

    /// The SSTable and the index that a file is the summary of; nil for the name of another file.
    static func owner(ofFile name: String) -> (sstable: UInt64, index: UInt32)? { Companion.owner(ofFile: name, suffix: suffix) }

    /// Opens the file beside an SSTable. It waits for the disk.
    ///
    /// - Throws: also if it belongs to another SSTable, or has another version.
    init(of sstable: SSTableReader, index: UInt32, _ fileSystem: any FileSystem, fileNumber: UInt64) throws(StorageError) {
        let reader: SSTableReader = try SSTableReader.open(
            fileSystem: fileSystem,
            path: Self.path(of: sstable.path, index: index),
            fileNumber: fileNumber
        )
        let blocks: SequentialBlocks = SequentialBlocks(windowCount: 16 << 10)
        let cursor: SSTableCursor = SSTableCursor(reader, source: blocks)
        defer { extendLifetime((cursor, blocks)) }
        let bytes: ByteView = try Self.cell(0, cursor)
        guard reader.statistics.identity == Companion.identity(of: sstable, index: index), let header = try? Header.decode(bytes)
        else { throw reader.corruption(reader.directory, "the summary of \(sstable.path)", "another") }
        (self.header, self.reader) = (header, reader)
    }

    static func write(
        _ header: Header,
        pages: [[UInt8]],
        of sstable: SSTableReader,
        index: UInt32,
        _ fileSystem: any FileSystem
    ) throws(StorageError) {
        var options: SSTableWriterOptions = SSTableWriterOptions()
        options.identity = Companion.identity(of: sstable, index: index)
        options.filterFalsePositiveChance = 1
        let writer = try SSTableWriter(fileSystem: fileSystem, path: path(of: sstable.path, index: index), options: options)
        var key: ByteWriter = ByteWriter()
        var row: ByteWriter = ByteWriter()
        do throws(StorageError) {
            for (number, cell) in ([header.bytes] + pages).enumerated() {
                key.removeAll()
                row.removeAll()
                appendKey(number, to: &key)
                RowEncoder.begin(liveness: nil, to: &row)
                cell.withView { RowEncoder.append($0, of: 0, to: &row) }
                try writer.add(key: key.view, value: row.view)
            }
            _ = try writer.finish()
        } catch {
            writer.abandon()
            throw error
        }
    }

    /// Gives `body` a page, which is valid during the call.
    func withPage(_ number: Int, through blocks: any BlockSource, _ body: (ByteView) -> Bool) throws(StorageError) -> Bool {
        let cursor: SSTableCursor = SSTableCursor(reader, source: blocks)
        defer { extendLifetime(cursor) }
        return body(try Self.cell(number + 1, cursor))
    }

    private static func appendKey(_ number: Int, to key: inout ByteWriter) {
        Key.appendPartition(token: Token(biased: UInt64(number)), partitionKey: .empty, to: &key)
        key.append(Key.clustered)
        key.append(Key.endRow)
    }

    private static func cell(_ number: Int, _ cursor: SSTableCursor) throws(StorageError) -> ByteView {
        var key: ByteWriter = ByteWriter()
        appendKey(number, to: &key)
        try cursor.seek(atOrAfter: key.view)
        guard cursor.isValid, cursor.key.equals(key.view), var row = try? RowFragment(cursor.value), let cell = try? row.nextCell()
        else { throw cursor.reader.corruption(cursor.reader.directory, "row \(number) of a summary", "none") }
        return cell.value
    }
}
