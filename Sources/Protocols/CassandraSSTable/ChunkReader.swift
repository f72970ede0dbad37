// SPDX-License-Identifier: Apache-2.0

internal import Bytes
private import CZlib
internal import Environment

/// Reads Data.db a chunk at a time: verifies checksums and decompresses.
///
///     CompressionInfo.db = compressor options chunk-length (4) [raw-length (4)] data-length (8) count (4) offset (8)*
///     compressed Data.db = (chunk CRC-32 (4))*
///     CRC.db             = chunk-length (4) CRC-32 (4)*          beside an uncompressed Data.db
///     Digest.crc32       = the CRC-32 of all of Data.db, in decimal digits
final class ChunkReader {
    private enum Compressor: String {
        case lz4 = "LZ4Compressor"
        case snappy = "SnappyCompressor"
        case deflate = "DeflateCompressor"
        case zstd = "ZstdCompressor"
        case noop = "NoopCompressor"
    }

    private struct Compression {
        let file: ComponentFile
        let compressor: Compressor
        /// A chunk of at least this size is stored uncompressed.
        let rawLength: Int
        /// Where the chunk offsets begin in `file`.
        let offsetsStart: Int
    }

    private static let chunkLengths: ClosedRange<Int> = 1...(1 << 27)

    let data: ComponentFile
    /// Uncompressed, as is `dataLength`.
    private(set) var chunkLength: Int = 1 << 16
    private(set) var dataLength: Int
    private(set) var chunkCount: Int = 0
    private var compression: Compression?
    private let checksums: ComponentFile?
    private let digest: ComponentFile?
    let digestText: String?
    /// The CRC-32 of the file up to `storedOffset`, if it was read in order.
    private var runningDigest: UInt32 = 0
    /// Where the chunk that was read last ends in the file.
    private(set) var storedOffset: Int = 0

    var hasChecksums: Bool { compression != nil || checksums != nil || digest != nil }

    init(_ sstable: SSTableDescriptor, _ fileSystem: any FileSystem) throws(CassandraError) {
        guard let data = try ComponentFile(sstable.dataPath, fileSystem, readAhead: 1 << 16) else {
            throw .missing(sstable.dataPath)
        }
        self.data = data
        dataLength = data.size
        checksums = try ComponentFile(sstable.path("CRC.db"), fileSystem)
        digest = try ComponentFile(sstable.path("Digest.crc32"), fileSystem)
        digestText = try digest?.text().filter { !$0.isWhitespace }
        let infoPath = sstable.path("CompressionInfo.db")
        if let info = try ComponentFile(infoPath, fileSystem) {
            try readCompression(info, hasRawLength: !sstable.isBeforeCassandra4)
        } else if try ComponentFile(sstable.path("TOC.txt"), fileSystem)?.text().contains("CompressionInfo.db") == true {
            throw .missing(infoPath)
        } else {
            if let checksums { chunkLength = try checksums.decode(limit: 4, Self.readChunkLength) }
            chunkCount = (dataLength + chunkLength - 1) / chunkLength
        }
        guard data.size > 0 else { throw data.damaged(at: 0, "the file is empty") }
    }

    private static func readChunkLength(_ reader: inout ByteReader) throws(MalformedBytes) -> Int {
        let length = Int(try reader.readBigEndian(Int32.self))
        guard chunkLengths.contains(length) else { throw reader.failure("a chunk length of up to 128 MiB, not \(length)") }
        return length
    }

    private func readCompression(_ file: ComponentFile, hasRawLength: Bool) throws(CassandraError) {
        compression = try file.decode(limit: 1 << 16) { (reader) throws(MalformedBytes) in
            let name = try reader.readClassName()
            guard let compressor = Compressor(rawValue: name) else {
                throw MalformedBytes(
                    offset: 0,
                    expected: "the LZ4, Snappy, Deflate, Zstd or Noop compressor, not \"\(name.prefix(80))\""
                )
            }
            for _ in 0..<(2 * Int(try reader.readBigEndian(UInt32.self))) { _ = try reader.readJavaString() }
            chunkLength = try Self.readChunkLength(&reader)
            let rawLength = hasRawLength ? Int(try reader.readBigEndian(UInt32.self)) : Int.max
            dataLength = Int(try reader.readBigEndian(Int64.self))
            chunkCount = Int(try reader.readBigEndian(UInt32.self))
            // Cassandra may end the file with an empty chunk.
            guard dataLength > 0, ((chunkCount - 2) * chunkLength + 1...chunkCount * chunkLength).contains(dataLength) else {
                throw reader.failure("a data length that fills \(chunkCount) chunks, not \(dataLength)")
            }
            guard file.size - reader.offset == 8 * chunkCount else { throw reader.failure("\(chunkCount) chunk offsets") }
            return Compression(file: file, compressor: compressor, rawLength: rawLength, offsetsStart: reader.offset)
        }
    }

    /// Where a chunk begins in the file.
    func storedOffset(ofChunk index: Int) throws(CassandraError) -> Int {
        guard index < chunkCount else { return data.size }
        guard let compression else { return index * chunkLength }
        return Int(try compression.file.read(at: compression.offsetsStart + 8 * index, count: 8).loadBigEndian(0, as: Int64.self))
    }

    /// Appends the uncompressed bytes of a chunk.
    func append(chunk index: Int, to output: inout ByteWriter) throws(CassandraError) {
        let (start, end) = (try storedOffset(ofChunk: index), try storedOffset(ofChunk: index + 1))
        if let compression, start < 0 || end <= start || !(4...2 * chunkLength + 1024).contains(end - start) {
            guard start < 0 || end < data.size || start < data.size - 4 else {
                throw data.damaged(at: data.size, "the file is truncated")
            }
            let reason = "chunk \(index) cannot span the offsets \(start) to \(end) of \(data.path)"
            throw compression.file.damaged(at: compression.offsetsStart + 8 * index, reason)
        }
        let stored = try data.read(at: start, count: end - start)
        runningDigest = Checksum.crc32(stored, from: runningDigest)
        storedOffset = end
        guard let compression else {
            if let checksums { try verify(stored, at: start, try checksums.read(at: 4 + 4 * index, count: 4), in: checksums) }
            return output.append(stored)
        }
        let chunk = stored.prefix(stored.count - 4)
        try verify(chunk, at: start, stored.dropFirst(chunk.count), in: nil)
        let length = min(chunkLength, dataLength - index * chunkLength)
        guard length > 0 else { return }
        let before = output.count
        output.append(upTo: length) { Self.decompress(chunk, compression, into: $0) ? length : 0 }
        guard output.count > before else {
            throw data.damaged(
                at: start,
                "the chunk does not decompress to the \(length) bytes that \(compression.file.path) states"
            )
        }
    }

    private func verify(_ chunk: ByteView, at offset: Int, _ checksum: ByteView, in file: ComponentFile?) throws(CassandraError) {
        guard Checksum.crc32(chunk) != checksum.loadBigEndian(0, as: UInt32.self) else { return }
        let source = file.map { " in \($0.path)" } ?? ""
        throw data.damaged(at: offset, "the chunk of \(chunk.count) bytes does not match its checksum\(source)")
    }

    private static func decompress(
        _ chunk: ByteView,
        _ compression: Compression,
        into target: UnsafeMutableRawBufferPointer
    ) -> Bool {
        switch chunk.count >= compression.rawLength ? .noop : compression.compressor {
        case .noop:
            // A raw last chunk is padded to the raw length.
            let isPadded = chunk.count == compression.rawLength && chunk.count > target.count
            return Codec.none.decompress(isPadded ? chunk.prefix(target.count) : chunk, into: target)
        case .lz4: return chunk.count > 4 && Codec.lz4.decompress(chunk.dropFirst(4), into: target)
        case .snappy: return Codec.snappy.decompress(chunk, into: target)
        case .zstd: return Codec.zstd.decompress(chunk, into: target)
        case .deflate:
            var length = UInt(target.count)
            let output = target.baseAddress?.assumingMemoryBound(to: UInt8.self)
            let status = uncompress(output, &length, chunk.base.assumingMemoryBound(to: UInt8.self), UInt(chunk.count))
            return status == Z_OK && length == target.count
        }
    }

    /// Checks that the file is complete, after all its chunks were read in order.
    func verifyEnd() throws(CassandraError) {
        // The checksum of an empty last chunk is 0.
        if compression == nil, let checksums, checksums.size > 4 + 4 * chunkCount,
            try checksums.read(at: 4 + 4 * chunkCount, count: 4).loadBigEndian(0, as: UInt32.self) != 0
        {
            throw data.damaged(at: data.size, "the file is truncated; \(checksums.path) lists more chunks")
        }
        guard let digest, UInt32(digestText ?? "") != runningDigest else { return }
        guard compression != nil || checksums != nil else {
            throw data.damaged(at: 0, "the file does not match its checksum in \(digest.path)")
        }
        throw digest.damaged(at: 0, "expected \(runningDigest), the checksum of \(data.path)")
    }

    func releaseBuffers() {
        for file in [data, checksums, compression?.file] { file?.releaseBuffer() }
    }
}
