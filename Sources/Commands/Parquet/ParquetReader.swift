// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import ToolSupport

/// The columns of a Parquet file, and its rows as text that the import reads.
package struct ParquetReader {
    package struct Column {
        package let field: ParquetType.Field
        /// Why it cannot be read; its values are then null.
        package let flaw: String?
    }

    /// A node of the file's own schema. DuckDB renames fields that differ only in case, and rounds some types without an error.
    private struct Element {
        let name: String
        let childCount: Int
        let precision: Int
        let hasNanoseconds: Bool

        init(_ value: Value) {
            let texts = (value.asArray ?? []).map { $0.asString ?? "" } + ["", "", "", ""]
            name = texts[0]
            childCount = Int(texts[1]) ?? 0
            precision = Int(texts[2]) ?? 0
            hasNanoseconds = texts[3].contains("NanoSeconds")
        }
    }

    package private(set) var columns: [Column] = []
    package let rowCount: Int
    private let interruption: Interruption
    /// DuckDB 2.0 would queue its output in memory while the import is busy. Earlier versions lack that setting.
    private let settings: String

    /// Decodes the whole file once, so that damage is found before any row is used.
    package init(_ file: OpenFile, interruption: Interruption) throws(ParquetError) {
        self.interruption = interruption
        let statements = """
            SELECT json_group_array(column_type) FROM (DESCRIBE FROM read_parquet('\(file.path)'));
            SELECT json_group_array([name, num_children::VARCHAR, precision::VARCHAR, logical_type])
            FROM parquet_schema('\(file.path)');
            SELECT json_array(max(decode(value))) FROM parquet_kv_metadata('\(file.path)') WHERE key = '\(ParquetType.metadataKey)';
            SELECT json_array(count(*)::VARCHAR, bit_xor(hash(*COLUMNS(*)))::VARCHAR) FROM read_parquet('\(file.path)');
            SELECT json_array(max(name)) FROM duckdb_settings() WHERE name = 'async_threads';
            """
        let output = try DuckDB(running: statements, reading: file, interruption: interruption).readToEnd()
        let answers = output.split(separator: 0x0A).compactMap { (try? ExtendedJSON.parse(Array($0)))?.asArray }
        guard answers.count == 5, let count = answers[3].first?.asString.flatMap({ Int($0) }) else {
            throw .failure("DuckDB gave an unexpected answer; is it version 1.4 or later?")
        }
        rowCount = count
        settings = answers[4].first?.asString == nil ? "" : "SET async_threads = 0;"
        let exported = answers[2].first?.asString.flatMap { ParquetType($0) }?.records.first ?? []
        var rest = answers[1].dropFirst().map(Element.init)[...]
        for typeName in answers[0].map({ $0.asString ?? "" }) {
            var elements: [Element] = []
            var expected = 1
            while elements.count < expected, let element = rest.popFirst() {
                elements.append(element)
                expected += element.childCount
            }
            guard let name = elements.first?.name else { throw .failure("its schema is damaged") }
            let type = ParquetType(typeName)
            // Another program may have changed the column and kept the metadata.
            let field = exported.first { $0.name == name && $0.type.stored == type } ?? .init(name, type ?? .scalar(.null))
            let flaw = Self.flaw(of: type, named: typeName, elements)
            columns.append(Column(field: flaw == nil ? field : .init(name, .scalar(.null)), flaw: flaw))
        }
    }

    private static func flaw(of type: ParquetType?, named typeName: String, _ elements: [Element]) -> String? {
        guard let type else { return "has the unsupported type \(typeName.prefix(200))" }
        if let precision = elements.map(\.precision).max(), precision > ParquetType.precisionMax {
            return "has decimals of \(precision) digits; the limit is \(ParquetType.precisionMax)"
        }
        if elements.count(where: \.hasNanoseconds) > typeName.ranges(of: "_NS").count {
            return "has nanoseconds, which this DuckDB drops; DuckDB 2.0 reads them"
        }
        let names = Set(elements.map(\.name))
        return type.records.joined().allSatisfy { names.contains($0.name) } ? nil : "has fields whose names differ only in case"
    }

    /// Starts a process that writes the rows as CSV without a header. Lists, maps and records are JSON.
    ///
    /// A single column is followed by an empty field, so that its null is no empty line.
    package func csv(of file: OpenFile) throws(ParquetError) -> DuckDB {
        let values = columns.enumerated().map { ValueSQL(isForDocuments: false).text("c\($0)", $1.field.type) }
        return try copy((values + (values.count == 1 ? ["NULL"] : [])).joined(separator: ", "), of: file, options: "")
    }

    /// Starts a process that writes each row as a line of Extended JSON.
    package func json(of file: OpenFile) throws(ParquetError) -> DuckDB {
        let object = ValueSQL(isForDocuments: true).object(columns.enumerated().map { ("c\($0)", $1.field) })
        return try copy(object, of: file, options: ", QUOTE '', ESCAPE ''")
    }

    private func copy(_ values: String, of file: OpenFile, options: String) throws(ParquetError) -> DuckDB {
        let chosen = columns.enumerated().map { ($1.flaw == nil ? "#\($0 + 1)" : "NULL") + " AS c\($0)" }.joined(separator: ", ")
        let statement = """
            COPY (SELECT \(values) FROM (SELECT \(chosen) FROM read_parquet('\(file.path)')))
            TO '/dev/stdout' (FORMAT csv, HEADER false, USE_TMP_FILE false\(options));
            """
        return try DuckDB(running: statement, settings: settings, reading: file, interruption: interruption)
    }
}
