// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
package import ToolSupport

/// Turns lines of JSON into the bytes of a Parquet file.
///
/// A row or record is an object whose fields are named by their places: `f0`, `f1` and so on. A map is a list of such records.
/// A timestamp is its milliseconds and a date its days since 1970. Other numbers that are no integers are strings, and a blob is
/// a string of hexadecimal digits.
package final class ParquetWriter {
    private let process: DuckDB

    /// - Parameter codec: Parquet's name of the compression.
    package init(columns: [ParquetType.Field], codec: String, interruption: Interruption) throws(ParquetError) {
        for fields in ParquetType.record(columns).records {
            guard let name = Self.unwritableName(in: fields.map(\.name)) else { continue }
            throw .failure(
                "the name \(ExtendedJSON.quoted(name)) is empty, has a NUL or CR, or differs from another only in case; "
                    + "leave it out with --columns"
            )
        }
        let values = columns.enumerated().map { "\(Self.value("f\($0)", $1.type, depth: 0)) AS \(CQLIdentifier.quoted($1.name))" }
        let types = columns.enumerated().map { "f\($0): '\(Self.jsonType($1.type))'" }
        let schema = CQLIdentifier.stringLiteral(ParquetType.record(columns).description)
        let statement = """
            SET preserve_insertion_order = false;
            COPY (SELECT \(values.joined(separator: ", ")) FROM read_json('/dev/stdin', format = 'newline_delimited',
            maximum_object_size = 50000000, columns = {\(types.joined(separator: ", "))}))
            TO '/dev/stdout' (FORMAT parquet, COMPRESSION \(codec), USE_TMP_FILE false, ROW_GROUP_SIZE_BYTES '64MB',
            KV_METADATA {'\(ParquetType.metadataKey)': \(schema)});
            """
        process = try DuckDB(running: statement, interruption: interruption)
    }

    /// The first of a record's names that DuckDB would change or refuse.
    package static func unwritableName(in names: [String]) -> String? {
        var seen: Set<[UInt8]> = []
        return names.first { name in
            let folded = name.utf8.map { (0x41...0x5A).contains($0) ? $0 | 0x20 : $0 }
            return name.isEmpty || folded.contains(0) || folded.contains(0x0D) || !seen.insert(folded).inserted
        }
    }

    /// Returns the bytes of the file that are ready.
    package func write(_ lines: [UInt8]) throws(ParquetError) -> [UInt8] { try process.write(lines) }

    /// Ends the rows, and returns the next bytes of the file. Call it until they are empty.
    package func finish() throws(ParquetError) -> [UInt8] {
        process.closeInput()
        return try process.read()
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
            let members = fields.enumerated().map { "\(CQLIdentifier.quoted($1.name)) := \(field($0, of: json, $1.type))" }
            return "CASE WHEN \(json) IS NOT NULL THEN struct_pack(\(members.joined(separator: ", "))) END"
        }
    }
}
