// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
package import Model

/// Reads the SSTables of a snapshot or backup as mutations, in key order.
///
/// The files are merged, so no mutation holds data that a tombstone in another one hides. Use it on background threads, one at a time.
package final class SnapshotReader: @unchecked Sendable {  // Owner: the restore that reads it.
    private static let pageSize: Int = 1 << 20

    private let cursor: MergeCursor
    private let storageID: UUID
    /// The range tombstone whose end has not been read yet.
    private var open: (start: [UInt8], deletion: Deletion)?
    private var isAtEnd: Bool = false

    /// Opens the files; `tokens` limits what is read.
    package convenience init(_ contents: SnapshotContents, tokens: [TokenRange], fileSystem: any FileSystem) throws(StorageError) {
        var files: [(file: any ReadableFile, ranges: [TokenRange])] = []
        for (path, ranges) in contents.files {
            let live: [TokenRange] = ranges.common(with: tokens)
            if live.isEmpty { continue }
            do throws(FileError) { files.append((try fileSystem.open(path), live)) } catch { throw .file(error) }
        }
        try self.init(files, storageID: contents.table.storageID)
    }

    /// Reads files of any kind, each for some tokens, which are in order.
    package init(_ files: [(file: any ReadableFile, ranges: [TokenRange])], storageID: UUID) throws(StorageError) {
        var sources: [SourceCursor] = []
        for (file, ranges) in files {
            let blocks: UncachedBlocks = UncachedBlocks()
            sources.append(.partial(SSTableCursor(try .open(file, fileNumber: 0), source: blocks), blocks, ranges))
        }
        let first = files.compactMap { $0.ranges.first?.first }.min() ?? Token.min
        cursor = MergeCursor(sources: sources, lower: KeyBounds(TokenRange(first, .max)).lower, upper: [], emitsDeletions: true)
        self.storageID = storageID
    }

    /// Checks the checksum of every block.
    package static func verify(_ contents: SnapshotContents, fileSystem: any FileSystem) throws(StorageError) {
        for (path, _) in contents.files { try SSTableReader.open(fileSystem: fileSystem, path: path).checkBlocks() }
    }

    /// The same for one file.
    package static func verify(_ file: any ReadableFile) throws(StorageError) {
        try SSTableReader.open(file, fileNumber: 0).checkBlocks()
    }

    /// The next mutation; nil after the last.
    package func next() throws(StorageError) -> [UInt8]? {
        if isAtEnd { return nil }
        var writer: MutationWriter = MutationWriter()
        writer.begin(table: storageID)
        while writer.bytes.count < Self.pageSize {
            isAtEnd = try !cursor.next()
            if isAtEnd { break }
            do throws(MalformedBytes) {
                try add(cursor.key, cursor.value, to: &writer)
            } catch {
                throw cursor.malformedEntry(error)
            }
        }
        return writer.bytes.array
    }

    private func add(_ key: ByteView, _ value: ByteView, to writer: inout MutationWriter) throws(MalformedBytes) {
        guard value.count > 0, value[0] & EntryHeader.marker != 0 else { return writer.add(key: key, value: value) }
        if let open {
            var range: ByteWriter = ByteWriter()
            RangeDeletion.append(end: key, deletion: open.deletion, to: &range)
            open.start.withView { writer.add(key: $0, value: range.view) }
        }
        open = try RangeMarker(value).after.map { (key.array, $0) }
    }
}
