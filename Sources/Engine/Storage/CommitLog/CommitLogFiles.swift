// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// The files of a shard's commit log, as its background jobs see them: at most one job at a time.
final class CommitLogFiles: @unchecked Sendable {  // Owner: the one background job that runs.
    private let fileSystem: any FileSystem
    private let directory: String
    private var current: (any AppendableFile)?
    private var hasUnsynced = false
    /// From this number on no segment has begun.
    private var unbegun: UInt64 = 0
    private let spare: CommitLogSpare
    private let markers: SegmentMarkers?
    private let shard: Int
    /// The files of segments that failed to begin. If one stayed, a start would take the gap behind it for lost segments.
    private var abandonedPaths: [String] = []

    init(fileSystem: any FileSystem, directory: String, spare: CommitLogSpare, markers: SegmentMarkers?, shard: Int) {
        self.fileSystem = fileSystem
        self.directory = directory
        self.spare = spare
        self.markers = markers
        self.shard = shard
    }

    /// Writes a batch, segment by segment, and syncs what `sync` or the end of a segment asks for.
    func write(_ batch: CommitLogBatch, sync: Bool) throws(FileError) {
        batch.bytes.complete()
        var start = 0
        for cut in batch.cuts {
            try append(batch.bytes.view[start..<cut.offset])
            try begin(cut.header)
            start = cut.offset
        }
        try append(batch.bytes.view.dropFirst(start))
        if sync { try self.sync() }
    }

    /// Makes everything written so far durable.
    func sync() throws(FileError) {
        guard hasUnsynced, let current else { return }
        try current.sync()
        hasUnsynced = false
    }

    /// Leaves a segment whose end is unknown after an error, so that the next record begins a new one. What was not synced the
    /// log has to write again.
    ///
    /// - Returns: from which number on no segment has begun.
    func leaveSegment() -> UInt64 {
        current?.close()
        current = nil
        hasUnsynced = false
        // What was set aside for a later segment is room too.
        _ = spare.take(0)
        return unbegun
    }

    /// Closes the file. What was not synced is not durable.
    func close() {
        current?.close()
        current = nil
        spare.discard()
    }

    /// Removes segments, oldest first. Also beside another job.
    func remove(_ segments: [UInt64]) throws(FileError) {
        if !segments.isEmpty { try markers?.remove(segments.map { (shard, $0) }) }
        try CommitLog.remove(segments, fileSystem: fileSystem, directory: directory)
    }

    private func append(_ bytes: ByteView) throws(FileError) {
        guard !bytes.isEmpty else { return }
        guard let current else { invariantFailure("a record before the first segment") }
        hasUnsynced = true
        try current.append(bytes)
    }

    /// Ends the current segment and begins the next. Its header and its name are durable before the
    /// first record, so that whatever is wrong with them later is damage.
    private func begin(_ header: RecordLogFormat.Header) throws(FileError) {
        if let current {
            // Zeros behind a seal would look like a loss.
            try current.trim()
            hasUnsynced = true
            try sync()
            current.close()
        }
        let path = CommitLog.path(directory: directory, segment: header.segment)
        do throws(FileError) {
            try make(header, at: path)
        } catch {
            // No record is in it. The log may try again with each write for as long as the disk is full: so it leaves neither a
            // name behind nor the space that was set aside.
            abandonedPaths += [path, path + CommitLogSpare.suffix]
            removeAbandoned()
            throw error
        }
        unbegun = header.segment + 1
        markers?.add((shard, header.segment))
    }

    /// Makes the current file one with nothing but a header, durable with its name.
    private func make(_ header: RecordLogFormat.Header, at path: String) throws(FileError) {
        let prepared = spare.take(header.segment)
        let file: any AppendableFile
        if let prepared { file = prepared } else { file = try fileSystem.create(path) }
        current = file
        var writer = ByteWriter(capacity: RecordLogFormat.headerSize)
        RecordLogFormat.append(header, to: &writer)
        try file.append(writer.view)
        try file.sync()
        if prepared != nil { try fileSystem.rename(file.path, to: path) }
        removeAbandoned()
        try fileSystem.syncDirectory(directory)
    }

    /// A failing disk may refuse this too, so each later segment tries again.
    private func removeAbandoned() {
        abandonedPaths.removeAll { path in
            do throws(FileError) {
                try fileSystem.remove(path)
                return true
            } catch {
                return error.reason == .notFound
            }
        }
    }
}

/// A segment whose space is set aside before it is needed, so that syncs in it have no metadata to write.
///
/// It stands under a name of its own until it begins. What fails here does no harm: the segment is then
/// created when it is needed.
final class CommitLogSpare: @unchecked Sendable {  // State: `lock`.
    /// What the name of a segment that has not begun ends in.
    static let suffix = ".next"

    private let fileSystem: any FileSystem
    private let directory: String
    private let size: Int
    private let isSyncedAtOnce: Bool
    private let lock = Lock()
    private var prepared: (segment: UInt64, file: any AppendableFile)?
    /// The last segment that was asked for: what is made for it, or one before it, comes too late.
    private var lastTaken: UInt64 = 0
    private var isClosed = false
    /// How many files are being made.
    private var makingCount = 0

    /// Spares of `size` bytes, for batches that are each synced or not. What an earlier run left of them is removed.
    init(
        fileSystem: any FileSystem,
        directory: String,
        size: Int,
        isSyncedAtOnce: Bool
    ) throws(FileError) {
        self.fileSystem = fileSystem
        self.directory = directory
        self.size = size
        self.isSyncedAtOnce = isSyncedAtOnce
        for name in try fileSystem.list(directory) where name.hasSuffix(".log" + CommitLogSpare.suffix) {
            try fileSystem.remove(FilePath.join(directory, name))
        }
    }

    /// Makes the file of a segment that will begin soon. Takes as long as writing it whole, unless it `isEmpty`.
    func prepare(_ segment: UInt64, isEmpty: Bool = false) {
        let begins = lock.withLock {
            // The next log of the folder gives its files the same names.
            let begins = !isClosed && segment > lastTaken
            if begins { makingCount += 1 }
            return begins
        }
        guard begins else { return }
        make(segment, size: isEmpty ? 0 : size)
        lock.withLock {
            makingCount -= 1
            lock.broadcast()
        }
    }

    private func make(_ segment: UInt64, size: Int) {
        let path = CommitLog.path(directory: directory, segment: segment) + CommitLogSpare.suffix
        guard let file = try? fileSystem.create(path) else { return }
        guard (try? file.reserve(size, isSyncedAtOnce: isSyncedAtOnce)) != nil else { return drop(file) }
        let isLate = lock.withLock {
            // Writes may have been faster. Kept, it would be in the way of the next segment's.
            if !isClosed, prepared == nil, segment > lastTaken { prepared = (segment, file) }
            return prepared?.file !== file
        }
        if isLate { drop(file) }
    }

    var isReady: Bool { lock.withLock { prepared != nil } }

    /// The file of a segment, if it is ready; it still has its own name.
    func take(_ segment: UInt64) -> (any AppendableFile)? {
        let taken = lock.withLock {
            defer { prepared = nil }
            lastTaken = max(lastTaken, segment)
            return prepared
        }
        guard let taken else { return nil }
        if taken.segment == segment { return taken.file }
        drop(taken.file)
        return nil
    }

    /// Removes what was prepared, or is being; nothing is prepared any more.
    func discard() {
        let taken = lock.withLock {
            isClosed = true
            defer { prepared = nil }
            return prepared
        }
        if let taken { drop(taken.file) }
        // One that is being made is removed by its name, which may be another's later.
        lock.withLock { while makingCount > 0 { lock.wait() } }
    }

    private func drop(_ file: any AppendableFile) {
        file.close()
        try? fileSystem.remove(file.path)
    }
}
