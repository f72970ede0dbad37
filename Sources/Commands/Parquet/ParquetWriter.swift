// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes
package import ToolSupport

/// Turns lines of JSON into the bytes of a Parquet file.
///
/// A row or record is an object whose fields are named by their places: `f0`, `f1` and so on. A map is a list of such records.
/// A timestamp is its milliseconds and a date its days since 1970. Other numbers that are no integers are strings, and a blob is
/// a string of hexadecimal digits.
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
        let values = Self.placeholders(for: columns, names: &names).enumerated().map {
            "\(Self.value("f\($0)", $1.type, depth: 0)) AS \($1.name)"
        }
        self.names = names
        let types = columns.enumerated().map { "f\($0): '\(Self.jsonType($1.type))'" }
        schema = ParquetType.record(columns).description
        let statement = """
            COPY (SELECT \(values.joined(separator: ", ")) FROM read_json('/dev/stdin', format = 'newline_delimited',
            maximum_object_size = 50000000, columns = {\(types.joined(separator: ", "))}))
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

    private static func jsonType(_ type: ParquetType) -> String {
        switch type {
        case .scalar(.timestamp): "BIGINT"
        case .scalar(.date): "INTEGER"
        case .scalar(let scalar) where scalar == .boolean || scalar.integerBits != nil: scalar.rawValue
        case .scalar, .decimal: "VARCHAR"
        case .list(let element): jsonType(element) + "[]"
        case .map(let key, let value): "STRUCT(f0 \(jsonType(key)), f1 \(jsonType(value)))[]"
        case .record(let fields):
            "STRUCT(" + fields.enumerated().map { "f\($0) \(jsonType($1.type))" }.joined(separator: ", ") + ")"
        }
    }

    /// The SQL that turns a value of `jsonType` into one of `type`.
    private static func value(_ json: String, _ type: ParquetType, depth: Int) -> String {
        let element = "e\(depth)"
        func field(_ index: Int, of record: String, _ type: ParquetType) -> String {
            value("struct_extract_at(\(record), \(index + 1))", type, depth: depth + 1)
        }
        switch type {
        case .scalar(.timestamp): return "make_timestamptz(\(json) * 1000)"
        case .scalar(.date): return "DATE '1970-01-01' + \(json)"
        case .scalar(.blob): return "from_hex(\(json))"
        case .scalar, .decimal: return "\(json)::\(type.stored)"
        case .list(let type): return "list_transform(\(json), lambda \(element): \(value(element, type, depth: depth + 1)))"
        case .map(let keyType, let valueType):
            let entry = "struct_pack(key := \(field(0, of: element, keyType)), value := \(field(1, of: element, valueType)))"
            return "map_from_entries(list_transform(\(json), lambda \(element): \(entry)))"
        case .record(let fields):
            let members = fields.enumerated().map { "\($1.name) := \(field($0, of: json, $1.type))" }
            return "CASE WHEN \(json) IS NOT NULL THEN struct_pack(\(members.joined(separator: ", "))) END"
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
