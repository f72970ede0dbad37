// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes
package import ToolSupport

/// Turns `JSONLines` into the bytes of a Parquet file.
///
/// DuckDB never sees the names of the fields, which users choose. It writes placeholders, and `finish` replaces them in the footer.
package final class ParquetWriter {
    private let process: DuckDB
    private let schema: String
    /// The names of the fields by their placeholders.
    private let names: [String: String]
    private var rowCount: Int = 0
    /// The first bytes of the file.
    private var head: [UInt8] = []

    /// - Parameter codec: Parquet's name of the compression.
    package init(columns: [ParquetType.Field], codec: String, interruption: Interruption) throws(ParquetError) {
        for fields in ParquetType.record(columns).records {
            guard let name = Self.unwritableName(in: fields.map(\.name)) else { continue }
            throw .failure(
                "the name \(ExtendedJSON.quoted(name)) is empty, has a NUL or CR, or differs from another only in case; "
                    + "leave it out with --columns"
            )
        }
        var names: [String: String] = [:]
        let fields = Self.placeholders(for: columns, names: &names).enumerated().map { (key: "f\($0)", field: $1) }
        self.names = names
        schema = ParquetType.record(columns).description
        let statement = """
            COPY (\(JSONLines.select(fields, from: "/dev/stdin", lineSizeMax: 50_000_000)))
            TO '/dev/stdout' (FORMAT parquet, COMPRESSION \(codec), USE_TMP_FILE false, ROW_GROUP_SIZE_BYTES '64MB');
            """
        process = try DuckDB(running: statement, settings: "SET preserve_insertion_order = false;", interruption: interruption)
    }

    /// The first of a record's names that readers of the file would change or refuse.
    package static func unwritableName(in names: [String]) -> String? {
        var seen: Set<[UInt8]> = []
        return names.first { name in
            let folded = name.utf8.map { (0x41...0x5A).contains($0) ? $0 | 0x20 : $0 }
            return name.isEmpty || folded.contains(0) || folded.contains(0x0D) || !seen.insert(folded).inserted
        }
    }

    /// Returns the bytes of the file that are ready.
    package func write(_ lines: [UInt8]) throws(ParquetError) -> [UInt8] {
        rowCount += lines.withView(\.lineFeedCount)
        let bytes = try process.write(lines)
        head += bytes.prefix(ParquetFooter.magic.count - head.count)
        return bytes
    }

    /// Ends the rows, checks that the file is complete, and returns the rest of it.
    package func finish() throws(ParquetError) -> [UInt8] {
        var rest = try process.readToEnd()
        head += rest.prefix(ParquetFooter.magic.count - head.count)
        guard head == ParquetFooter.magic, var footer = try? ParquetFooter(endingAt: rest.count, read: { Array(rest[$0]) }) else {
            throw .failure("DuckDB's output is not a complete Parquet file")
        }
        guard footer.rowCount == rowCount else { throw .failure("DuckDB wrote \(footer.rowCount ?? 0) of \(rowCount) rows") }
        footer.rename(names)
        footer.addMetadata(ParquetType.metadataKey, schema)
        rest.replaceSubrange(footer.offset..., with: footer.bytes)
        return rest
    }

    private static func placeholders(for fields: [ParquetType.Field], names: inout [String: String]) -> [ParquetType.Field] {
        func renamed(_ type: ParquetType) -> ParquetType {
            switch type {
            case .scalar, .decimal: type
            case .list(let element): .list(renamed(element))
            case .map(let key, let value): .map(renamed(key), renamed(value))
            case .record(let fields): .record(placeholders(for: fields, names: &names))
            }
        }
        return fields.map { field in
            let placeholder = "n\(names.count)"
            names[placeholder] = field.name
            return ParquetType.Field(placeholder, renamed(field.type))
        }
    }
}

extension ByteView {
    package var lineFeedCount: Int {
        var found = 0
        var start = 0
        while start < count, let end = firstIndex(of: 0x0A, from: start) {
            found += 1
            start = end + 1
        }
        return found
    }
}
