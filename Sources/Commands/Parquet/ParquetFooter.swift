// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The metadata at the end of a Parquet file. The numbers are the field ids of `FileMetaData` and its parts in parquet.thrift.
struct ParquetFooter {
    /// A node of the schema.
    struct Element {
        let name: String
        let precision: Int
        let isINT96: Bool
        let isTimeInNanoseconds: Bool
        let isTimestampInNanoseconds: Bool

        fileprivate init(_ value: Thrift) {
            name = value[4]?.text ?? ""
            precision = value[8]?.number ?? 0
            isINT96 = value[1]?.number == 3
            isTimeInNanoseconds = value[10]?[7]?[2]?[3] != nil
            isTimestampInNanoseconds = value[10]?[8]?[2]?[3] != nil
        }
    }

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
        guard let root = Thrift.record(startingWith: bytes)?.value else { throw .failure("its footer is damaged") }
        self.root = root
    }

    var rowCount: Int? { root[3]?.number }

    /// For each column, its own node and those below it.
    var columns: [[Element]] {
        var columns: [[Element]] = []
        var missing = 0
        for node in (root[2]?.elements ?? []).dropFirst() {
            if missing == 0 { columns.append([]) } else { missing -= 1 }
            columns[columns.count - 1].append(Element(node))
            missing += Int(UInt32(clamping: node[5]?.number ?? 0))
        }
        return columns
    }

    func metadata(_ key: String) -> String? { root[5]?.elements.last { $0[1]?.text == key }?[2]?.text }

    /// The types in a column whose values before 1582 are Julian dates, as in Spark 2 and in its later rebase mode `LEGACY`.
    func julianScalars(in column: [Element]) -> Set<ParquetType.Scalar> {
        guard let version = metadata("org.apache.spark.version") else { return [] }
        func isLegacy(_ key: String, before first: [Int]) -> Bool {
            metadata("org.apache.spark.legacy" + key) != nil
                || version.split(separator: ".").compactMap { Int($0) }.lexicographicallyPrecedes(first)
        }
        var scalars: Set<ParquetType.Scalar> = isLegacy("DateTime", before: [3]) ? [.date, .timestamp] : []
        if column.contains(where: \.isINT96), isLegacy("INT96", before: [3, 1]) { scalars.insert(.localTimestamp) }
        return scalars
    }

    /// Where the pages of each column chunk are.
    var chunks: [(column: String, range: Range<Int>)] {
        let groups = root[4]?.elements ?? []
        let chunks = groups.compactMap { $0[1] }.map(\.elements).joined()
        return chunks.compactMap { (entry: Thrift) in
            guard let chunk = entry[3] else { return nil }
            // Some writers give a missing dictionary the offset 0.
            let starts = [chunk[9]?.number, chunk[11]?.number].compactMap { $0 }.filter { $0 > 0 && $0 < offset }
            guard let start = starts.min(), let size = chunk[7]?.number, size > 0 else { return nil }
            return (chunk[3]?.elements.first?.text ?? "", start..<start + min(size, offset - start))
        }
    }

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
