// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Sorts the postings of a file that is being written: in memory up to a bound, beyond it in runs in
/// temporary files, which are merged at the end.
///
/// Used by one thread. The files are removed by `discard`, and by the next start if it doesn't come
/// to that.
final class PostingSorter {
    private typealias Body = (_ key: ByteView, _ placeOffset: Int, RowAddress) throws(StorageError) -> Void

    private let fileSystem: any FileSystem
    private let path: String
    let memoryMax: Int
    /// How many postings were added, repeated ones included.
    private(set) var count: Int = 0
    /// Each key is followed by its row's address, so that a sort need not move that.
    private var bytes: ByteWriter
    private var records: [PostingRecord] = []
    private var runs: [PostingRun] = []
    private var fileCount: Int = 0
    private var attempts: CompressionAttempts = CompressionAttempts()
    /// One for each run, once the merge has begun.
    private var cursors: [PostingRunCursor] = []
    /// The next posting of each run, the least one last.
    private var heads: [(key: ByteView, number: Int)] = []
    private var lastKey: ByteWriter = ByteWriter(capacity: 256)

    /// A sorter that writes its runs beside `path` when it holds more than `memoryMax` bytes.
    init(fileSystem: any FileSystem, path: String, memoryMax: Int) {
        self.fileSystem = fileSystem
        self.path = path
        self.memoryMax = memoryMax
        bytes = ByteWriter(capacity: 4096)
    }

    /// Takes a posting.
    func add(_ key: ByteView, placeOffset: Int, address: RowAddress) throws(StorageError) {
        records.append(
            PostingRecord(
                offset: bytes.count,
                count: UInt32(truncatingIfNeeded: key.count),
                placeOffset: UInt32(truncatingIfNeeded: placeOffset)
            )
        )
        bytes.append(key)
        bytes.appendLittleEndian(address.bits)
        count += 1
        if bytes.count + records.count * MemoryLayout<PostingRecord>.stride > memoryMax {
            try spill()
            try mergeRuns()
        }
    }

    /// Each run takes a descriptor, and two blocks in the last merge. So many runs of one level become one of the next.
    private func mergeRuns() throws(StorageError) {
        let width: Int = max(memoryMax / PostingSection.blockCount, 256)
        while runs.count >= width, case let level = runs[runs.count - width].level, level == runs[runs.count - 1].level {
            let merged: Range<Int> = runs.count - width..<runs.count
            cursors = runs[merged].map { PostingRunCursor($0) }
            for number in cursors.indices { try advance(number) }
            try writeRun(level: level + 1) { (body) throws(StorageError) in _ = try drainRuns(budget: .max, body) }
            for run in runs[merged] { try? fileSystem.remove(run.file.path) }
            runs.removeSubrange(merged)
            cursors = []
            lastKey.removeAll()
        }
    }

    /// Hands the postings on in order, each once, and tells whether it has come to their end.
    ///
    /// A merge of temporary files pauses after about `budget` bytes, until the next call.
    func drain(
        budget: Int,
        _ body: (_ key: ByteView, _ placeOffset: Int, RowAddress) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        if runs.isEmpty {
            try drainMemory(body)
        } else if cursors.isEmpty {
            try spill()
            records = []
            bytes.removeAll(keepingAtMost: 4096)
            cursors = runs.map { PostingRunCursor($0) }
            for number in cursors.indices { try advance(number) }
        }
        return try drainRuns(budget: budget, body)
    }

    private func drainRuns(budget: Int, _ body: Body) throws(StorageError) -> Bool {
        var handled = 0
        while handled < budget, let (key, number) = heads.popLast() {
            if !lastKey.view.equals(key) {
                try body(key, cursors[number].placeOffset, cursors[number].address)
                lastKey.removeAll()
                lastKey.append(key)
            }
            handled += key.count
            try advance(number)
        }
        return heads.isEmpty
    }

    /// Removes the temporary files.
    func discard() {
        for run in runs {
            // What stays is removed when the engine starts.
            try? fileSystem.remove(run.file.path)
        }
        runs.removeAll()
        heads.removeAll()
        cursors.removeAll()
    }

    /// Moves a run to its next posting, and lists that among the heads.
    private func advance(_ number: Int) throws(StorageError) {
        let cursor: PostingRunCursor = cursors[number]
        try cursor.next()
        guard cursor.isValid, case let key = cursor.key else { return }
        let place: Int = heads.prefixCount { $0.key.compare(key) > 0 }
        heads.insert((key, number), at: place)
    }

    private func drainMemory(
        _ body: (_ key: ByteView, _ placeOffset: Int, RowAddress) throws(StorageError) -> Void
    ) throws(StorageError) {
        let view = bytes.view
        records.withUnsafeMutableBufferPointer { PostingRecord.sort($0, in: view) }
        var last = ByteView.empty
        for (index, record) in records.enumerated() {
            prefetch(view.base + records[min(index + 8, records.count - 1)].offset, lines: 2)
            let key: ByteView = record.key(in: view)
            if key.equals(last) { continue }
            let address = RowAddress(bits: view.loadLittleEndian(record.offset + key.count, as: UInt64.self))
            try body(key, Int(record.placeOffset), address)
            last = key
        }
        records.removeAll(keepingCapacity: true)
        bytes.removeAll()
    }

    private func spill() throws(StorageError) {
        guard !records.isEmpty else { return }
        try writeRun(level: 0) { (body) throws(StorageError) in try drainMemory(body) }
    }

    private func writeRun(level: Int, _ postings: (Body) throws(StorageError) -> Void) throws(StorageError) {
        let runPath = "\(path).postings-\(fileCount).tmp"
        let salt = SSTableFormat.salt(identity: UInt64(truncatingIfNeeded: fileCount))
        fileCount += 1
        var output = try BlockOutput(fileSystem: fileSystem, path: runPath, salt: salt)
        var block = BlockBuilder(
            // Nobody searches in a run.
            restartInterval: .max,
            capacity: 2 * PostingSection.blockCount
        )
        var handles: [BlockHandle] = []
        var value = ByteWriter(capacity: 16)
        var last = ByteWriter(capacity: 256)
        func storeBlock() throws(StorageError) {
            let ratioMin: Double = SSTableFormat.briefRatioMin
            handles.append(try output.store(block.finish(), codec: .lz4, level: 1, ratioMin: ratioMin, attempts: &attempts))
            block.removeAll()
            last.removeAll()
        }
        do throws(StorageError) {
            try postings { (key, placeOffset, address) throws(StorageError) in
                value.removeAll()
                value.appendLittleEndian(UInt32(truncatingIfNeeded: placeOffset))
                if address != .none { value.appendLittleEndian(address.bits) }
                let shared: Int = last.view.commonPrefixCount(key)
                block.append(key: key, shared: shared, value: value.view)
                last.truncate(to: shared)
                last.append(key.dropFirst(shared))
                if block.count >= PostingSection.blockCount { try storeBlock() }
            }
            if !block.isEmpty { try storeBlock() }
            try output.finish()
            runs.append(try PostingRun(fileSystem, runPath, salt, handles, level: level))
        } catch {
            output.close()
            try? fileSystem.remove(runPath)
            throw error
        }
    }
}

/// A run of sorted postings in a temporary file. A value is the offset of the place (4 bytes), and the address (8) if there is one.
private struct PostingRun {
    let file: any ReadableFile
    let salt: UInt64
    let handles: [BlockHandle]
    /// How many merges its postings have been through.
    let level: Int

    init(
        _ fileSystem: any FileSystem,
        _ path: String,
        _ salt: UInt64,
        _ handles: [BlockHandle],
        level: Int
    ) throws(StorageError) {
        do throws(FileError) {
            file = try fileSystem.open(path)
        } catch {
            throw .file(error)
        }
        self.salt = salt
        self.handles = handles
        self.level = level
    }
}

/// Walks a run from its start.
private final class PostingRunCursor {
    private let run: PostingRun
    private let block = BlockCursor()
    private var nextHandle = 0
    private var scratch = ByteWriter(capacity: 4096)
    private(set) var isValid = false
    private(set) var placeOffset = 0
    private(set) var address: RowAddress = .none

    init(_ run: PostingRun) { self.run = run }

    var key: ByteView { block.key }

    func next() throws(StorageError) {
        if isValid, block.next() { return try readValue() }
        isValid = false
        guard nextHandle < run.handles.count else { return }
        let handle = run.handles[nextHandle]
        nextHandle += 1
        scratch.removeAll()
        try StoredBlock.read(
            run.file,
            at: handle.offset,
            count: handle.storedCount,
            into: &scratch
        )
        let content = try StoredBlock.decode(
            scratch.view,
            at: handle.offset,
            salt: run.salt,
            path: run.file.path
        )
        guard block.attach(content), block.seekToFirst() else { throw malformed(handle) }
        isValid = true
        try readValue()
    }

    private func readValue() throws(StorageError) {
        let value: ByteView = block.value
        guard value.count >= 4, case let offset = Int(value.loadLittleEndian(0, as: UInt32.self)), offset <= block.key.count else {
            throw malformed(run.handles[max(nextHandle - 1, 0)])
        }
        placeOffset = offset
        address = value.count < 12 ? .none : RowAddress(bits: value.loadLittleEndian(4, as: UInt64.self))
    }

    private func malformed(_ handle: BlockHandle) -> StorageError {
        .corruption(
            CorruptionError(
                path: run.file.path,
                offset: handle.offset,
                length: handle.storedCount,
                expected: "sorted postings",
                found: "malformed bytes",
                advice: "the file is temporary: the job that wrote it will be retried"
            )
        )
    }
}
