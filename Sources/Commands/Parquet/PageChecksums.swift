// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import ToolSupport

/// Verifies the optional CRC-32 of Parquet's pages, which DuckDB ignores.
struct PageChecksums {
    private static let blockSize: Int = 1 << 20

    let file: OpenFile
    let interruption: Interruption

    /// The offset of the first page of a column chunk that fails its checksum. Other damage shows when DuckDB decodes the pages.
    func firstMismatch(in chunk: Range<Int>) throws(ParquetError) -> Int? {
        var page = chunk.lowerBound
        // The fields 3 and 4 of `PageHeader` are the compressed size and the checksum.
        while page < chunk.upperBound, let (header, headerSize) = try header(at: page), let size = header[3]?.number {
            if interruption.isRequested { throw .interrupted }
            let body = page + headerSize..<page + headerSize + Int(UInt32(clamping: size))
            if let expected = header[4]?.number, try checksum(of: body) != UInt32(truncatingIfNeeded: expected) { return page }
            page = body.upperBound
        }
        return nil
    }

    private func header(at offset: Int) throws(ParquetError) -> (value: Thrift, size: Int)? {
        // Its size is not stored, and its statistics may hold large values.
        for size in [1 << 10, 64 << 10, 32 << 20] {
            if let header = Thrift.record(startingWith: try file.read(offset..<offset + size)) { return header }
        }
        return nil
    }

    private func checksum(of range: Range<Int>) throws(ParquetError) -> UInt32 {
        var crc: UInt32 = 0
        for start in stride(from: range.lowerBound, to: range.upperBound, by: Self.blockSize) {
            crc = try file.read(start..<min(start + Self.blockSize, range.upperBound)).withView { Checksum.crc32($0, from: crc) }
        }
        return crc
    }
}
