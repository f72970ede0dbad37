// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment

/// Builds the partition filter of an SSTable within a bound of memory.
///
/// The filter's size depends on the number of partitions, so their hashes are kept until the last. Those that do not fit go to
/// a temporary file, and a filter that does not fit is built in several passes over them.
struct FilterBuilder {
    private let fileSystem: any FileSystem
    private let path: String
    private let hashCountMax: Int
    /// How many lines one pass builds: whole pages.
    private let passLineCount: Int
    private var hashes: [UInt64] = []
    private var spill: (any AppendableFile)?
    /// How many hashes were added.
    private(set) var count: Int = 0

    /// - Parameters:
    ///   - path: that of the SSTable.
    ///   - memory: the bytes for the filter. While rows are written, the hashes take a quarter as much.
    init(fileSystem: any FileSystem, path: String, memory: Int) {
        self.fileSystem = fileSystem
        self.path = path + ".hashes.tmp"
        hashCountMax = max(memory / 32, 1024)
        passLineCount = max(memory / SSTableFormat.filterPageCount, 1) * (SSTableFormat.filterPageCount / FilterShape.lineBytes)
    }

    @inline(__always)
    mutating func add(_ hash: UInt64) throws(StorageError) {
        if hashes.count == hashCountMax { try spillHashes() }
        hashes.append(hash)
        count += 1
    }

    private mutating func spillHashes() throws(StorageError) {
        do throws(FileError) {
            if spill == nil { spill = try fileSystem.create(path) }
            var failure: FileError?
            hashes.withUnsafeBytes { [spill] bytes in
                do throws(FileError) { try spill?.append(ByteView(bytes)) } catch { failure = error }
            }
            if let failure { throw failure }
        } catch {
            throw .file(error)
        }
        hashes.removeAll(keepingCapacity: true)
    }

    /// Writes the filter's section, and discards the hashes.
    mutating func write(_ shape: FilterShape, to output: inout BlockOutput) throws(StorageError) -> Section {
        defer { discard() }
        var file: (any ReadableFile)?
        do throws(FileError) {
            if spill != nil { file = try fileSystem.open(path) }
        } catch {
            throw .file(error)
        }
        let start = output.offset
        for first in stride(from: 0, to: shape.lineCount, by: passLineCount) {
            let lines = try build(first..<min(first + passLineCount, shape.lineCount), of: shape, spilled: file)
            _ = try FilterPages.write(lines, as: .filter, to: &output)
        }
        return Section(
            .filter,
            offset: start,
            count: output.offset - start,
            required: false,
            pageCount: SSTableFormat.filterPageCount
        )
    }

    /// Some lines of the filter.
    func build(_ lines: Range<Int>, of shape: FilterShape, spilled file: (any ReadableFile)?) throws(StorageError) -> Block {
        let block = try Block(count: lines.count * FilterShape.lineBytes, alignment: FilterShape.lineBytes) {
            (bytes) throws(StorageError) in
            guard let base = bytes.baseAddress else { return false }
            base.initializeMemory(as: UInt8.self, repeating: 0, count: bytes.count)
            hashes.withUnsafeBytes { Self.insert(ByteView($0), into: base, lines, shape) }
            guard let file else { return true }
            let pieceSize = 256 << 10
            let size = 8 * (count - hashes.count)
            var piece = ByteWriter(capacity: min(pieceSize, size))
            for offset in stride(from: 0, to: size, by: pieceSize) {
                piece.removeAll()
                try StoredBlock.read(file, at: offset, count: min(pieceSize, size - offset), into: &piece)
                Self.insert(piece.view, into: base, lines, shape)
            }
            return true
        }
        guard let block else { invariantFailure("a filter has at least one line") }
        return block
    }

    private static func insert(_ hashes: ByteView, into base: UnsafeMutableRawPointer, _ lines: Range<Int>, _ shape: FilterShape) {
        for offset in stride(from: 0, to: hashes.count, by: 8) {
            let hash = hashes.base.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            let line = shape.line(of: hash)
            guard lines.contains(line) else { continue }
            PartitionFilter.insert(hash, into: base + (line - lines.lowerBound) * FilterShape.lineBytes, probes: shape.probeCount)
        }
    }

    /// Frees the hashes. A file that cannot be removed goes at the next start.
    mutating func discard() {
        hashes = []
        guard let file = spill.take() else { return }
        file.close()
        try? fileSystem.remove(path)
    }
}
