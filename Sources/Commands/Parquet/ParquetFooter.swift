// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The metadata at the end of a Parquet file. The numbers are the field ids of `FileMetaData` and its parts in parquet.thrift.
struct ParquetFooter {
    static let magic: [UInt8] = Array("PAR1".utf8)

    private var root: Thrift
    /// Where it begins.
    let offset: Int

    /// Reads the footer with which `size` bytes end.
    init(endingAt size: Int, read: (Range<Int>) throws(ParquetError) -> [UInt8]) throws(ParquetError) {
        let trailer = try read(max(size - 8, 0)..<size)
        guard trailer.dropFirst(4).elementsEqual(Self.magic) else {
            throw .failure("it has no Parquet footer, so it is incomplete, encrypted or of another format")
        }
        offset = size - 8 - Int(trailer.withView { $0.loadLittleEndian(0, as: UInt32.self) })
        let bytes = offset < 0 ? [] : try read(offset..<size - 8)
        let root = try? bytes.withView { view in
            var reader = ByteReader(view)
            return try Thrift.read(from: &reader)
        }
        guard let root else { throw .failure("its footer is damaged") }
        self.root = root
    }

    var rowCount: Int? { root[3]?.number }

    /// Renames fields in the schema and in the paths of the column chunks.
    mutating func rename(_ names: [String: String]) {
        root = root.replacing(at: [2, 4], with: names).replacing(at: [4, 1, 3, 3], with: names)
    }

    mutating func addMetadata(_ key: String, _ value: String) {
        let entry = Thrift.record([1: .binary(Array(key.utf8)), 2: .binary(Array(value.utf8))])
        root[5] = .list((root[5]?.elements ?? []) + [entry], elementType: Thrift.recordType)
    }

    /// The bytes from `offset` to the end of the file.
    var bytes: [UInt8] {
        var output = ByteWriter()
        root.write(to: &output)
        output.appendLittleEndian(UInt32(output.count))
        return output.array + Self.magic
    }
}
