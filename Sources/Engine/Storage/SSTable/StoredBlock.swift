// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import ColumnCodec
internal import Environment
internal import Model

/// A block as it stands in the file: payload, codec, uncompressed size, checksum.
enum StoredBlock {
    /// The number of the column codec, which follows those of `Codec`.
    static let columnCodec: UInt8 = 4

    /// Appends a block that will stand at `offset` of its file; as it is when compression saves too little, or it isn't
    /// `ratioMin` times as long as its compressed form.
    static func append(
        _ content: ByteView,
        codec: Codec,
        level: Int,
        dictionary: ZstdDictionary? = nil,
        ratioMin: Double = 1,
        salt: UInt64,
        offset: Int,
        to writer: inout ByteWriter
    ) {
        let start = writer.count
        var used = codec
        if codec != .none {
            let count = codec.compress(
                content,
                into: &writer,
                level: level,
                dictionary: dictionary
            )
            let countMax = min(
                content.count - content.count / SSTableFormat.savingDivisor,
                Int(Double(content.count) / ratioMin)
            )
            if count > countMax {
                writer.truncate(to: start)
                used = .none
            }
        }
        if used == .none { writer.append(content) }
        appendTrailer(codec: used.rawValue, contentSize: content.count, start: start, salt: salt, offset: offset, to: &writer)
    }

    /// Ends a block whose payload stands in `writer` from `start` on.
    static func appendTrailer(codec: UInt8, contentSize: Int, start: Int, salt: UInt64, offset: Int, to writer: inout ByteWriter) {
        writer.append(codec)
        writer.appendLittleEndian(UInt32(contentSize))
        let checksum = Checksum.xxh3(
            writer.view.dropFirst(start),
            seed: SSTableFormat.seed(salt: salt, offset: offset)
        )
        writer.appendLittleEndian(checksum)
    }

    /// Appends exactly `count` bytes of a file to `writer`.
    static func read(
        _ file: any ReadableFile,
        at offset: Int,
        count: Int,
        into writer: inout ByteWriter
    ) throws(StorageError) {
        let before = writer.count
        do throws(FileError) {
            try writer.append(upTo: count) { (buffer) throws(FileError) in
                try file.read(at: offset, into: buffer)
            }
        } catch {
            throw .file(error)
        }
        try checkCount(writer.count - before, of: count, file, offset)
    }

    /// Exactly `count` bytes of a file.
    static func bytes(of file: any ReadableFile, at offset: Int, count: Int) throws(StorageError) -> [UInt8] {
        var failure: FileError?
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            do throws(FileError) {
                filled = try file.read(at: offset, into: UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: count))
            } catch {
                failure = error
            }
        }
        if let failure { throw .file(failure) }
        try checkCount(bytes.count, of: count, file, offset)
        return bytes
    }

    /// Appends `count` bytes of a file to `writer` page by page, with zeros in the place of those that the disk doesn't give.
    ///
    /// - Returns: false if it gives none.
    static func readPages(
        _ file: any ReadableFile,
        at offset: Int,
        count: Int,
        into writer: inout ByteWriter
    ) -> Bool {
        let end = offset + count
        var isAnyRead = false
        var place = offset
        while place < end {
            let next = min(place - place % StoredBlock.pageCount + StoredBlock.pageCount, end)
            let before = writer.count
            if (try? read(file, at: place, count: next - place, into: &writer)) != nil {
                isAnyRead = true
            } else {
                writer.truncate(to: before)
                writer.append([UInt8](repeating: 0, count: next - place))
            }
            place = next
        }
        return isAnyRead
    }

    /// What a disk reads at once.
    private static let pageCount = 4096

    /// Appends exactly `count` bytes of a file to `writer` if the system has them in memory.
    ///
    /// - Returns: whether it has.
    static func readIfCached(
        _ file: any ReadableFile,
        at offset: Int,
        count: Int,
        into writer: inout ByteWriter
    ) throws(StorageError) -> Bool {
        var isCached = true
        let before = writer.count
        do throws(FileError) {
            try writer.append(upTo: count) { (buffer) throws(FileError) in
                if let found = try file.readIfCached(at: offset, into: buffer) { return found }
                isCached = false
                return 0
            }
        } catch {
            throw .file(error)
        }
        if isCached { try checkCount(writer.count - before, of: count, file, offset) }
        return isCached
    }

    private static func checkCount(
        _ found: Int,
        of count: Int,
        _ file: any ReadableFile,
        _ offset: Int
    ) throws(StorageError) {
        guard found != count else { return }
        throw .corruption(
            CorruptionError(
                path: file.path,
                offset: offset,
                length: count,
                expected: "\(count) bytes",
                found: "the end of the file after \(found)"
            )
        )
    }

    /// Throws unless the stored block `view`, which stands at `offset` of the file, has the checksum that it states.
    static func check(
        _ view: ByteView,
        at offset: Int,
        salt: UInt64,
        path: String
    ) throws(StorageError) {
        guard view.count >= SSTableFormat.trailerCount else {
            throw corruption(view, offset, path, "a block", "\(view.count) bytes, less than a block's trailer")
        }
        let stated = view.loadLittleEndian(view.count - 8, as: UInt64.self)
        let seed = SSTableFormat.seed(salt: salt, offset: offset)
        let actual = Checksum.xxh3(view.prefix(view.count - 8), seed: seed)
        guard stated == actual else {
            throw corruption(view, offset, path, "checksum \(hexadecimal(stated))", hexadecimal(actual))
        }
    }

    private static func corruption(
        _ view: ByteView,
        _ offset: Int,
        _ path: String,
        _ expected: String,
        _ found: String
    ) -> StorageError {
        .corruption(
            CorruptionError(path: path, offset: offset, length: view.count, expected: expected, found: found)
        )
    }

    /// The size of a stored block's content according to its trailer, which has not been checked.
    static func statedCount(_ view: ByteView) -> Int {
        Int(view.loadLittleEndian(view.count - SSTableFormat.trailerCount + 1, as: UInt32.self))
    }

    static func hasColumns(_ view: ByteView) -> Bool { view[view.count - SSTableFormat.trailerCount] == columnCodec }

    /// Checks and decompresses the stored block `view` that stands at `offset` of the file.
    ///
    /// - Parameters:
    ///   - dictionary: the file's.
    ///   - memory: of a block that is done with.
    static func decode(
        _ view: ByteView,
        at offset: Int,
        salt: UInt64,
        dictionary: ZstdDictionary? = nil,
        path: String,
        reusing memory: consuming Block.Memory? = nil
    ) throws(StorageError) -> Block {
        try check(view, at: offset, salt: salt, path: path)
        let payload = view.prefix(view.count - SSTableFormat.trailerCount)
        let rawCodec = view[payload.count]
        if rawCodec == columnCodec {
            let count = statedCount(view)
            guard count <= ColumnDecoder.blockSizeMax,
                let block = Block(
                    count: count,
                    reusing: memory,
                    { ColumnDecoder.decode(payload, into: $0, dictionary: dictionary) }
                )
            else { throw corruption(view, offset, path, "\(count) bytes stored as columns", "something else") }
            return block
        }
        guard let codec = Codec(rawValue: rawCodec) else {
            throw .unsupported(
                UnsupportedFormatError(
                    path: path,
                    feature: "blocks of codec \(rawCodec)",
                    supported: (Codec.allCases.map(\.name) + ["columns"]).joined(separator: ", ")
                )
            )
        }
        let count = statedCount(view)
        guard count <= countMax(payload.count, codec) else {
            throw corruption(view, offset, path, "a block of at most 1 GiB", "a stated size of \(count) bytes")
        }
        let block = Block(count: count, reusing: memory) {
            codec.decompress(payload, into: $0, dictionary: dictionary)
        }
        guard let block else {
            throw corruption(view, offset, path, "\(count) bytes compressed with \(codec.name)", "something else")
        }
        return block
    }

    /// As `decode` for a block of rows that `hasColumns`, which may then lack cells of other columns than `columns`.
    static func decode(
        _ view: ByteView,
        narrowedTo columns: [UInt32],
        at offset: Int,
        of reader: SSTableReader
    ) throws(StorageError) -> Block {
        try check(view, at: offset, salt: reader.salt, path: reader.path)
        let (payload, count): (ByteView, Int) = (view.prefix(view.count - SSTableFormat.trailerCount), statedCount(view))
        var size: Int?
        let block: Block? = Block(count: min(count, ColumnDecoder.blockSizeMax + 1)) {
            size = ColumnDecoder.decode(payload, narrowedTo: columns, into: $0, dictionary: reader.dictionary)
            return true
        }
        guard let block, let size else {
            throw corruption(view, offset, reader.path, "\(count) bytes stored as columns", "something else")
        }
        block.memory.header.count = size
        return block
    }

    /// The most that a payload can hold: memory is not taken on the word of a file alone.
    private static func countMax(_ payloadCount: Int, _ codec: Codec) -> Int {
        switch codec {
        case .none: payloadCount
        case .lz4, .snappy: min(payloadCount * 256 + 64, SSTableFormat.blockCountMax)
        case .zstd: SSTableFormat.blockCountMax
        }
    }

    private static func hexadecimal(_ word: UInt64) -> String {
        TextDigits.padded(String(word, radix: 16), 16)
    }
}
