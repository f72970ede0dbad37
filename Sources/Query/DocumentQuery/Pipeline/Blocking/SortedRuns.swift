// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The part of a sort or group that is on disk: files of records, each sorted by key, and their merge.
///
/// Records with equal keys come in the order of their runs. All calls may wait for the disk.
final class SortedRuns {
    private static let fanInMax: Int = 128

    private let workspace: any Workspace
    private let memory: Int
    private let compresses: Bool
    private var runs: [SpillRun] = []
    /// For the blocks that a merge reads.
    private let lease: MemoryLease
    private var passStart: Int = 0
    private(set) var counts: SpillCounts = SpillCounts()

    /// - Parameters:
    ///   - workspace: has the files.
    ///   - memory: the bytes that a merge should hold at most.
    ///   - compresses: as for `RunWriter`.
    ///   - context: has the budget.
    init(_ workspace: any Workspace, memory: Int, compresses: Bool = false, _ context: QueryContext) {
        self.compresses = compresses
        self.workspace = workspace
        self.memory = memory
        lease = MemoryLease("merging temporary files", context)
    }

    /// Adds a run; `body` writes its records in ascending order.
    func write(_ body: (RunWriter) throws -> Void) throws {
        let writer: RunWriter = try makeWriter()
        try body(writer)
        runs.append(try writer.finish())
        counts.runs += 1
        counts.bytes += runs[runs.count - 1].size
    }

    /// The merge of all runs.
    ///
    /// If there are too many to read at once, it first merges some of them into longer ones.
    func merge() throws -> RunMerge {
        while true {
            let fanIn: Int = min(max(memory * 3 / 4 / max(runs.map(\.largestBlock).max() ?? 1, 1), 2), Self.fanInMax)
            guard runs.count > fanIn else { return try open(runs.indices) }
            let count: Int = min(fanIn, runs.count - fanIn + 1)
            if passStart + count > runs.count { passStart = 0 }
            let (merge, writer): (RunMerge, RunWriter) = try (open(passStart..<passStart + count), makeWriter())
            while let record = merge.current {
                try writer.add(key: record.key, value: record.value)
                try merge.advance()
            }
            runs.replaceSubrange(passStart..<passStart + count, with: [try writer.finish()])
            passStart += 1
        }
    }

    private func open(_ range: Range<Int>) throws -> RunMerge {
        try lease.hold(runs[range].reduce(0) { $0 + $1.largestBlock })
        return try RunMerge(Array(runs[range]))
    }

    private func makeWriter() throws -> RunWriter { RunWriter(try workspace.makeFile(), memory: memory, compresses: compresses) }
}

/// A file of sorted records.
///
///     run    = block*
///     block  = length (4) size (4) checksum (8) body  numbers little-endian; XXH3 of the body
///     body   = record*                                `size` bytes, compressed with LZ4 if `length` is less
///     record = key value                              each length-prefixed
struct SpillRun {
    static let headerSize: Int = 16

    let file: any SpillFile
    var size: Int = 0
    var largestBlock: Int = 0

    /// Replaces the content of `block` by the records of the block at `offset`, and returns the offset of the next one.
    func readBlock(at offset: Int, into block: inout ByteWriter) throws -> Int {
        block.removeAll()
        try file.read(at: offset, count: Self.headerSize, into: &block)
        let length: Int = Int(block.view.loadLittleEndian(0, as: UInt32.self))
        let size: Int = Int(block.view.loadLittleEndian(4, as: UInt32.self))
        let checksum: UInt64 = block.view.loadLittleEndian(8, as: UInt64.self)
        block.removeAll()
        guard length <= size, size < largestBlock else { throw Self.damage }
        try file.read(at: offset + Self.headerSize, count: length, into: &block)
        guard Checksum.xxh3(block.view, seed: UInt64(size)) == checksum else { throw Self.damage }
        if length < size {
            var records = ByteWriter(capacity: size)
            records.append(upTo: size) { Codec.lz4.decompress(block.view, into: $0) ? size : 0 }
            guard records.count == size else { throw Self.damage }
            swap(&block, &records)
        }
        return offset + Self.headerSize + length
    }

    private static var damage: DocumentError {
        DocumentError(.internalError, "a temporary file of the query is damaged; check the disk")
    }
}

final class RunWriter {
    private var run: SpillRun
    private let blockSize: Int
    private var block: ByteWriter
    /// For how many more blocks it does not try to compress.
    private var plainCount: Int

    /// Where the block of the next record begins.
    var blockOffset: Int { run.size }

    /// Its blocks are a small part of `memory`. If it `compresses`, it does so where that saves a third.
    init(_ file: any SpillFile, memory: Int, compresses: Bool = false) {
        plainCount = compresses ? 0 : .max
        run = SpillRun(file: file)
        blockSize = min(max(memory / 32, 1024), 64 << 10)
        block = ByteWriter(capacity: blockSize + 1024)
    }

    func add(key: ByteView, value: ByteView) throws {
        try charge(8 + (key.count + value.count) / 16)
        if block.count == 0 {
            block.appendLittleEndian(UInt64(0))
            block.appendLittleEndian(UInt64(0))
        }
        block.appendLengthPrefixed(key)
        block.appendLengthPrefixed(value)
        if block.count >= blockSize { try flush() }
    }

    func finish() throws -> SpillRun {
        if block.count > 0 { try flush() }
        try run.file.finishWriting()
        return run
    }

    private func flush() throws {
        let size = block.count - SpillRun.headerSize
        run.largestBlock = max(run.largestBlock, block.count)
        if plainCount > 0 { plainCount -= 1 } else { compress() }
        let checksum: UInt64 = Checksum.xxh3(block.view.dropFirst(SpillRun.headerSize), seed: UInt64(size))
        block.putLittleEndian(UInt32(block.count - SpillRun.headerSize), at: 0)
        block.putLittleEndian(UInt32(size), at: 4)
        block.putLittleEndian(checksum, at: 8)
        try run.file.append(block.view)
        run.size += block.count
        block.removeAll()
    }

    private func compress() {
        // The budget does not cover a second copy of a large document.
        guard case let records = block.view.dropFirst(SpillRun.headerSize), records.count <= 1 << 20 else { return }
        var body = ByteWriter(capacity: 0)
        guard Codec.lz4.compress(records, into: &body) < records.count / 3 * 2 else { return plainCount = 15 }
        block.truncate(to: SpillRun.headerSize)
        block.append(body.view)
        extendLifetime(body)
    }
}

/// Reads the records of several runs in order.
final class RunMerge {
    private final class Reader {
        let number: Int
        private let run: SpillRun
        private var offset: Int = 0
        private var block: ByteWriter = ByteWriter(capacity: 0)
        private var rest: ByteView = .empty
        private(set) var key: ByteView = .empty
        private(set) var value: ByteView = .empty

        init(_ run: SpillRun, number: Int) {
            self.run = run
            self.number = number
        }

        /// False at the end.
        func advance() throws -> Bool {
            if rest.isEmpty {
                guard offset < run.size else { return false }
                offset = try run.readBlock(at: offset, into: &block)
                rest = block.view
            }
            var reader: ByteReader = ByteReader(rest)
            (key, value) = (try reader.readLengthPrefixed(), try reader.readLengthPrefixed())
            rest = rest.dropFirst(reader.offset)
            return true
        }
    }

    /// The readers that stand at a record, the next one last.
    private var readers: [Reader] = []

    fileprivate init(_ runs: [SpillRun]) throws {
        for (number, run) in runs.enumerated() { try insert(Reader(run, number: number)) }
    }

    /// The next record, valid until `advance`; nil at the end.
    var current: (key: ByteView, value: ByteView)? { readers.last.map { ($0.key, $0.value) } }

    func advance() throws { try insert(readers.removeLast()) }

    private func insert(_ reader: Reader) throws {
        guard try reader.advance() else { return }
        let place: Int = readers.prefixCount { other in
            let order: Int = other.key.compare(reader.key)
            return order == 0 ? other.number >= reader.number : order > 0
        }
        readers.insert(reader, at: place)
    }
}
