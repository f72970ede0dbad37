// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// Compresses blocks, adds their trailers and appends them to a file in large pieces.
struct BlockOutput: ~Copyable {
    private let file: any AppendableFile
    private let salt: UInt64
    private var pending: ByteWriter
    /// Where the file ends, with what is pending.
    private(set) var offset = 0
    private var isOpen = true

    /// How much is gathered before it is handed to the file, in bytes.
    private static let pendingCount = 1 << 18
    /// How much is handed to the file before it is made durable: in small pieces, since a sync of a commit log waits for
    /// the one that the disk is busy with.
    private static let syncCount = 1 << 20
    private var unsynced = 0

    /// Creates the file and its header.
    init(fileSystem: any FileSystem, path: String, salt: UInt64, minor: UInt16 = SSTableFormat.minorVersion) throws(StorageError) {
        let file: any AppendableFile
        do throws(FileError) {
            file = try fileSystem.create(path)
        } catch {
            throw .file(error)
        }
        self.init(file, salt: salt, minor: minor)
    }

    /// Begins an empty file with its header.
    init(_ file: any AppendableFile, salt: UInt64, minor: UInt16) {
        self.file = file
        self.salt = salt
        // Many files are small. It grows to this whole, which has room for the last block too.
        pending = ByteWriter(capacity: (BlockOutput.pendingCount + (1 << 16)) / 16)
        Header.append(to: &pending, salt: salt, minor: minor)
        offset = pending.count
    }

    /// Appends a block with its trailer.
    ///
    /// It is stored as it is when compression saves too little, or it isn't `ratioMin` times as long as its compressed form.
    mutating func store(
        _ content: ByteView,
        codec: Codec,
        level: Int,
        dictionary: ZstdDictionary? = nil,
        ratioMin: Double = 1
    ) throws(StorageError) -> BlockHandle {
        invariant(content.count <= SSTableFormat.blockCountMax, "a block of more than 1 GiB")
        let start = pending.count
        StoredBlock.append(
            content,
            codec: codec,
            level: level,
            dictionary: dictionary,
            ratioMin: ratioMin,
            salt: salt,
            offset: offset,
            to: &pending
        )
        return try endBlock(from: start)
    }

    /// The same for one of a series of similar blocks, of which only some are tried after many that were stored as they are.
    mutating func store(
        _ content: ByteView,
        codec: Codec,
        level: Int,
        dictionary: ZstdDictionary? = nil,
        ratioMin: Double,
        attempts: inout CompressionAttempts
    ) throws(StorageError) -> BlockHandle {
        guard attempts.triesNext() else { return try store(content, codec: .none, level: level) }
        let handle: BlockHandle = try store(content, codec: codec, level: level, dictionary: dictionary, ratioMin: ratioMin)
        attempts.note(isCompressed: handle.storedCount < content.count + SSTableFormat.trailerCount)
        return handle
    }

    /// Appends a block of `contentSize` bytes that the column codec has encoded.
    mutating func store(columns payload: ByteView, contentSize: Int) throws(StorageError) -> BlockHandle {
        let start = pending.count
        pending.append(payload)
        StoredBlock.appendTrailer(
            codec: StoredBlock.columnCodec,
            contentSize: contentSize,
            start: start,
            salt: salt,
            offset: offset,
            to: &pending
        )
        return try endBlock(from: start)
    }

    private mutating func endBlock(from start: Int) throws(StorageError) -> BlockHandle {
        let handle = BlockHandle(offset: offset, storedCount: pending.count - start)
        offset = handle.end
        if pending.count >= BlockOutput.pendingCount { try flush() }
        return handle
    }

    /// Appends bytes as they are.
    mutating func append(_ bytes: ByteView) throws(StorageError) {
        pending.append(bytes)
        offset += bytes.count
    }

    private mutating func flush() throws(StorageError) {
        do throws(FileError) {
            try file.append(pending.view)
            unsynced += pending.count
            if unsynced >= BlockOutput.syncCount {
                try file.sync()
                unsynced = 0
            }
        } catch {
            throw .file(error)
        }
        pending.removeAll(keepingAtMost: LargeBlockSlots.blockSizeMin)
    }

    /// Hands everything to the file and closes it, without making it durable: for files that don't
    /// outlive their writer, or whose volume is synced.
    mutating func finish() throws(StorageError) {
        try flush()
        close()
    }

    /// Makes everything durable and closes the file.
    mutating func synchronize() throws(StorageError) {
        try flush()
        do throws(FileError) {
            try file.sync()
        } catch {
            throw .file(error)
        }
        close()
    }

    /// Closes the file; what is pending is lost.
    mutating func close() {
        if isOpen { file.close() }
        isOpen = false
    }
}
