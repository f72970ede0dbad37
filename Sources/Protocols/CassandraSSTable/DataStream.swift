// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The uncompressed bytes of Data.db, front to back.
///
/// A view is valid until the next read.
final class DataStream {
    let chunks: ChunkReader
    /// The uncompressed offset of the next byte.
    private(set) var offset: Int = 0
    private var buffer: ByteWriter = ByteWriter()
    /// The uncompressed offset of the buffer's first byte.
    private var bufferOffset: Int = 0
    private var nextChunk: Int = 0

    init(_ chunks: ChunkReader) { self.chunks = chunks }

    var isAtEnd: Bool { offset >= chunks.dataLength }

    /// Continues at an offset.
    ///
    /// Frees the buffers until the next read.
    func seek(to offset: Int) {
        self.offset = offset
        nextChunk = offset / chunks.chunkLength
        bufferOffset = nextChunk * chunks.chunkLength
        buffer.removeAll(keepingAtMost: 0)
        chunks.releaseBuffers()
    }

    func read(_ count: some BinaryInteger) throws(CassandraError) -> ByteView {
        guard count <= chunks.dataLength - offset, count <= Int32.max else {
            throw damaged(at: offset, "expected \(count) bytes, but the data ends after \(chunks.dataLength - offset)")
        }
        let count = Int(count)
        if offset + count > bufferOffset + buffer.count { try fill(to: offset + count) }
        offset += count
        return buffer.view[offset - count - bufferOffset..<offset - bufferOffset]
    }

    private func fill(to end: Int) throws(CassandraError) {
        let consumed = min(buffer.count, offset - bufferOffset)
        buffer.removeFirst(consumed)
        bufferOffset += consumed
        while bufferOffset + buffer.count < end {
            try chunks.append(chunk: nextChunk, to: &buffer)
            nextChunk += 1
        }
    }

    func readInteger<Integer: FixedWidthInteger>(_ type: Integer.Type) throws(CassandraError) -> Integer {
        try read(MemoryLayout<Integer>.size).loadBigEndian(0, as: type)
    }

    func readVInt() throws(CassandraError) -> UInt64 {
        let first = try readInteger(UInt8.self)
        guard first >= 0x80 else { return UInt64(first) }
        offset -= 1
        var reader = ByteReader(try read(1 + (~first).leadingZeroBitCount))
        // All its bytes are there.
        return (try? reader.readUnsignedVInt()) ?? 0
    }

    /// Verifies the chunks that hold no data, and the digest.
    ///
    /// The stream must have been read from its start to its end.
    func verifyEnd() throws(CassandraError) {
        for index in nextChunk..<chunks.chunkCount { try chunks.append(chunk: index, to: &buffer) }
        try chunks.verifyEnd()
    }

    /// Names the place of an uncompressed offset in the file.
    func place(of offset: Int) -> String {
        guard chunks.dataLength != chunks.data.size else { return "offset \(offset)" }
        let chunk = (try? chunks.storedOffset(ofChunk: offset / chunks.chunkLength)) ?? 0
        return "offset \(chunk) (uncompressed offset \(offset))"
    }

    func damaged(at offset: Int, _ reason: String) -> CassandraError {
        CassandraError(kind: .damage, description: "\(chunks.data.path) is damaged at \(place(of: offset)): \(reason)")
    }
}
