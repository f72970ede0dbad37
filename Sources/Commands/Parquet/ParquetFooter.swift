// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The metadata at the end of a Parquet file.
struct ParquetFooter {
    /// A node of the schema.
    struct Element {
        let name: String
        let precision: Int
        let isINT96: Bool
        let isTimeInNanoseconds: Bool
        let isTimestampInNanoseconds: Bool

        fileprivate init(_ value: Thrift) {
            name = value[SchemaField.name]?.text ?? ""
            precision = value[SchemaField.precision]?.number ?? 0
            isINT96 = value[SchemaField.type]?.number == ParquetFooter.int96Type
            let type = value[SchemaField.logicalType]
            isTimeInNanoseconds = type?[TypeField.time]?[TypeField.unit]?[TypeField.nanoseconds] != nil
            isTimestampInNanoseconds = type?[TypeField.timestamp]?[TypeField.unit]?[TypeField.nanoseconds] != nil
        }
    }

    static let magic: [UInt8] = Array("PAR1".utf8)
    private static let int96Type: Int = 3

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

    var rowCount: Int? { root[FileField.rowCount]?.number }

    /// For each column, its own node and those below it.
    var columns: [[Element]] {
        var columns: [[Element]] = []
        var missing = 0
        for node in (root[FileField.schema]?.elements ?? []).dropFirst() {
            if missing == 0 { columns.append([]) } else { missing -= 1 }
            columns[columns.count - 1].append(Element(node))
            missing += Int(UInt32(clamping: node[SchemaField.childCount]?.number ?? 0))
        }
        return columns
    }

    func metadata(_ key: String) -> String? {
        root[FileField.metadata]?.elements.last { $0[FileField.key]?.text == key }?[FileField.value]?.text
    }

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
        let groups = root[FileField.rowGroups]?.elements ?? []
        let chunks = groups.compactMap { $0[ChunkField.chunks] }.map(\.elements).joined()
        return chunks.compactMap { (entry: Thrift) in
            guard let chunk = entry[ChunkField.metadata] else { return nil }
            // Some writers give a missing dictionary the offset 0.
            let starts = [chunk[ChunkField.dataOffset]?.number, chunk[ChunkField.dictionaryOffset]?.number]
                .compactMap { $0 }.filter { $0 > 0 && $0 < offset }
            guard let start = starts.min(), let size = chunk[ChunkField.compressedSize]?.number, size > 0 else { return nil }
            return (chunk[ChunkField.path]?.elements.first?.text ?? "", start..<start + min(size, offset - start))
        }
    }

    /// Renames fields in the schema and in the paths of the column chunks.
    mutating func rename(_ names: [String: String]) {
        root = root.replacing(at: [FileField.schema, SchemaField.name], with: names)
            .replacing(at: [FileField.rowGroups, ChunkField.chunks, ChunkField.metadata, ChunkField.path], with: names)
    }

    mutating func addMetadata(_ key: String, _ value: String) {
        let entry = Thrift.record([FileField.key: .binary(Array(key.utf8)), FileField.value: .binary(Array(value.utf8))])
        root[FileField.metadata] = .list((root[FileField.metadata]?.elements ?? []) + [entry], elementType: Thrift.recordType)
    }

    /// The bytes from `offset` to the end of the file.
    var bytes: [UInt8] {
        var output = ByteWriter()
        root.write(to: &output)
        output.appendLittleEndian(UInt32(output.count))
        return output.array + Self.magic
    }
}

/// Field ids of `FileMetaData` and `KeyValue` in parquet.thrift.
private enum FileField {
    static let schema: Int16 = 2
    static let rowCount: Int16 = 3
    static let rowGroups: Int16 = 4
    static let metadata: Int16 = 5
    static let key: Int16 = 1
    static let value: Int16 = 2
}

/// Field ids of `SchemaElement`.
private enum SchemaField {
    static let type: Int16 = 1
    static let name: Int16 = 4
    static let childCount: Int16 = 5
    static let precision: Int16 = 8
    static let logicalType: Int16 = 10
}

/// Field ids of `LogicalType`, its time types and `TimeUnit`.
private enum TypeField {
    static let time: Int16 = 7
    static let timestamp: Int16 = 8
    static let unit: Int16 = 2
    static let nanoseconds: Int16 = 3
}

/// Field ids of `RowGroup`, `ColumnChunk` and `ColumnMetaData`.
private enum ChunkField {
    static let chunks: Int16 = 1
    static let metadata: Int16 = 3
    static let path: Int16 = 3
    static let compressedSize: Int16 = 7
    static let dataOffset: Int16 = 9
    static let dictionaryOffset: Int16 = 11
}
