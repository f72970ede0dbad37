// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import ToolSupport

/// The columns of a Parquet file, and its rows as text that the import reads.
package struct ParquetReader {
    /// What the import's target has for a column.
    package enum Destination { case missing, withDurations, withoutDurations }

    /// DuckDB converts this many rows at once, however large they are.
    private static let vectorSize: Int = 2048
    /// The most bytes of values to convert at once, since each step of the conversion copies them. No stored value exceeds 16 MiB.
    private static let sliceSize: Int = min(max(DuckDB.memoryLimit / 32, 16 << 20), 256 << 20)

    package private(set) var columns: [ParquetColumn]
    /// What the metadata says and the import cannot keep, apart from the warnings of the columns.
    package private(set) var warnings: [String] = []
    package private(set) var rowCount: Int = 0
    /// Whether the metadata has added a column, a unit or a calendar.
    package var usesMetadata: Bool {
        columns.count > storedNames.count || columns.contains { $0.field.type.scalars.contains { $0.durationUnit != nil } }
            || zip(columns, storedNames).contains { $0.flaw == nil && $0.source != $1 }
    }
    /// Whether `json` can have a name that begins with `$`.
    package var mayEscapeNames: Bool {
        let schema = Array(ParquetType.record(columns.map(\.field)).description.utf8)
        return ["\"$", "MAP(", ParquetType.Scalar.extendedJSON.rawValue].contains { schema.contains(Array($0.utf8)) }
    }
    /// What SQL calls the file's own columns.
    private let storedNames: [String]
    /// The first rows of the slices that are converted one after the other.
    private var sliceStarts: [Int] = [0]
    private let interruption: Interruption
    /// DuckDB 2.0 would queue its output in memory while the import is busy. Earlier versions lack that setting.
    private let settings: String

    /// Decodes the whole file once, so that damage is found before any row is used.
    ///
    /// `isTaken` tells whether the place of a pandas index already gets other values, given the names of the file's columns.
    package init(
        _ file: OpenFile,
        interruption: Interruption,
        destination: (String) -> Destination,
        isTaken: (String, [String]) -> Bool
    ) throws(ParquetError) {
        self.interruption = interruption
        let statements = """
            SELECT json_group_array(column_type) FROM (DESCRIBE FROM read_parquet('\(file.path)'));
            SELECT json_array(max(name)) FROM duckdb_settings() WHERE name = 'async_threads';
            """
        let answers = try DuckDB(running: statements, reading: file, interruption: interruption).answers(count: 2)
        settings = answers[1].first?.asString == nil ? "" : "SET async_threads = 0;"
        let footer = try ParquetFooter(endingAt: file.size, read: file.read)
        let schema = footer.columns
        guard schema.count == answers[0].count else { throw .failure("its schema is damaged") }
        let exported = footer.metadata(ParquetType.metadataKey).flatMap { ParquetType($0) }?.records.first ?? []
        let names = schema.indices.map { "c\($0)" }
        storedNames = names
        columns = schema.indices.map {
            ParquetColumn(typeName: answers[0][$0].asString ?? "", elements: schema[$0], exported: exported, source: names[$0])
        }
        for (name, range) in footer.chunks {
            guard let page = try PageChecksums(file: file, interruption: interruption).firstMismatch(in: range) else { continue }
            let reason = "is damaged: the page at byte \(page) fails its checksum"
            guard let index = columns.firstIndex(where: { $0.field.name == name }) else { throw .failure("it \(reason)") }
            columns[index].refuse(reason)
        }
        try decode(file)
        applyMetadata(of: footer, destination: destination, isTaken: isTaken)
    }

    // MARK: Metadata

    private mutating func applyMetadata(
        of footer: ParquetFooter,
        destination: (String) -> Destination,
        isTaken: (String, [String]) -> Bool
    ) {
        func parsed<Result>(_ key: String, _ parse: (String) -> Result?) -> Result? {
            guard let text = footer.metadata(key) else { return nil }
            let result = parse(text)
            if result == nil { warnings.append("its metadata \"\(key)\" cannot be read, so an index or a unit may be lost") }
            return result
        }
        for (index, elements) in footer.columns.enumerated() { columns[index].rebase(footer.julianScalars(in: elements)) }
        let described =
            parsed(ArrowField.metadataKey, ArrowField.columns(of:))
            ?? parsed(ArrowField.sparkMetadataKey, ArrowField.columns(ofSpark:))
        let arrow = Dictionary(grouping: described ?? []) { Array($0.name.utf8) }
        let pandas = parsed(PandasMetadata.key, PandasMetadata.init)
        for (index, name) in columns.map(\.field.name).enumerated() {
            if columns[..<index].contains(where: { $0.field.name.utf8.elementsEqual(name.utf8) }) {
                columns[index].warnings.append("stands twice in the file")
            } else if let field = arrow[Array(name.utf8)]?.first {
                columns[index].apply(field, takesDurations: destination(name) == .withDurations)
            } else if let type = pandas?.foreignTypes[name] {
                columns[index].warnings.append("has the type \(type), of which only the stored values are imported")
            }
        }
        for index in pandas?.indexes ?? [] {
            guard let name = index.name else {
                warnings.append(
                    "the pandas index from \(index.start) has no name, and is left out; to_parquet(index=True) stores it"
                )
                continue
            }
            let leftOut = "the pandas index \"\(name)\" is left out, because "
            if columns.contains(where: { $0.field.name == name }) {
                warnings.append(leftOut + "a column has that name")
            } else if index.count != rowCount {
                warnings.append(leftOut + "it has \(index.count) values for \(rowCount) rows; to_parquet(index=True) stores it")
            } else if destination(name) == .missing {
                warnings.append(leftOut + "the table has no column for it; see --map")
            } else if isTaken(name, columns.map(\.field.name)) {
                warnings.append(leftOut + "another field takes its place; see --map and --row-number")
            } else {
                let source = "(\(index.start) + file_row_number::HUGEINT * (\(index.step)))::BIGINT"
                columns.append(ParquetColumn(.init(name, .scalar(.int64)), source: source))
            }
        }
    }

    // MARK: Damage and size

    /// Refuses the columns that cannot be decoded or are too large, and divides large rows into slices.
    private mutating func decode(_ file: OpenFile) throws(ParquetError) {
        guard try decode(columns.indices, of: file) > Self.sliceSize else { return }
        let size = ValueSQL.sum(columns.compactMap { ValueSQL.size($0.source, $0.field.type) })
        let query = """
            SELECT json_group_array(start) FROM (SELECT min(n) AS start FROM (SELECT n, sum(size) OVER (ROWS UNBOUNDED PRECEDING) AS total
            FROM (SELECT file_row_number AS n, \(size) AS size FROM \(table(file)))) GROUP BY total // \(Self.sliceSize));
            """
        sliceStarts = Set([0] + (try numbers(query, file))).sorted()
    }

    /// Returns the size of the largest vector of some columns. After a failure, it halves them to find the cause.
    private mutating func decode(_ range: Range<Int>, of file: OpenFile) throws(ParquetError) -> Int {
        let sized = range.compactMap { index in
            ValueSQL.size(columns[index].source, columns[index].field.type).map { (index: index, size: $0) }
        }
        let query = """
            SELECT json_array(sum(n)::BIGINT, bit_xor(h) % 2, max(size)::BIGINT\(sized.map { ", max(s\($0.index))::BIGINT" }.joined()))
            FROM (SELECT count(*) AS n, bit_xor(hash(\(columns[range].map(\.source).joined(separator: ", ")))) AS h,
            sum(\(ValueSQL.sum(sized.map(\.size)))) AS size\(sized.map { ", max(\($0.size)) AS s\($0.index)" }.joined())
            FROM \(table(file)) GROUP BY file_row_number // \(Self.vectorSize));
            """
        let found: [Int]
        do {
            found = try numbers(query, file)
        } catch {
            guard case .failure(let reason) = error, !range.isEmpty else { throw error }
            if range.count == 1 {
                columns[range.lowerBound].refuse("cannot be read: \(reason)")
                return 0
            }
            let middle = range.lowerBound + range.count / 2
            let flawCount = columns.count { $0.flaw != nil }
            let size = try decode(range.lowerBound..<middle, of: file) + decode(middle..<range.upperBound, of: file)
            guard columns.count(where: { $0.flaw != nil }) == flawCount else { return size }
            let names = sized.prefix(10).map { "\"\(columns[$0.index].field.name)\"" }.joined(separator: ", ")
            throw names.isEmpty ? error : .failure("the columns \(names) cannot be read together: \(reason)")
        }
        rowCount = found.first ?? 0
        for (column, size) in zip(sized, found.dropFirst(3)) where size > Self.sliceSize {
            columns[column.index].refuse("has a value of about \(size >> 20) MiB, and a row can have at most 16 MiB")
        }
        return found.dropFirst(2).first ?? 0
    }

    private func numbers(_ query: String, _ file: OpenFile) throws(ParquetError) -> [Int] {
        // The rest of the memory must be enough for the conversion, later.
        let limit = "SET memory_limit = '\(DuckDB.memoryLimit / 2)B';"
        let process = try DuckDB(running: query, settings: settings + limit, reading: file, interruption: interruption)
        return try process.answers(count: 1)[0].map { Int($0.asExactInt64 ?? 0) }
    }

    private func table(_ file: OpenFile) -> String { "read_parquet('\(file.path)') t(\(storedNames.joined(separator: ", ")))" }

    // MARK: Rows

    /// Starts a process that writes the rows as CSV without a header. Lists, maps and records are JSON.
    ///
    /// A single column is followed by an empty field, so that its null is no empty line.
    package func csv(of file: OpenFile) throws(ParquetError) -> DuckDB {
        let values = columns.map { ValueSQL(isForDocuments: false).text($0.source, $0.field.type) }
        return try copy((values + (values.count == 1 ? ["NULL"] : [])).joined(separator: ", "), of: file, options: "")
    }

    /// Starts a process that writes each row as a line for `ExtendedJSON.parse`.
    ///
    /// - Parameter localTimes: the columns whose dates and times without a zone become text, so that the reader can give them one.
    package func json(of file: OpenFile, localTimes: Set<String> = []) throws(ParquetError) -> DuckDB {
        let object = ValueSQL(isForDocuments: true).object(columns.map { ($0.source, $0.field) }, localTimes: localTimes)
        return try copy(object, of: file, options: ", QUOTE '', ESCAPE ''")
    }

    private func copy(_ values: String, of file: OpenFile, options: String) throws(ParquetError) -> DuckDB {
        let statements = zip(sliceStarts, sliceStarts.dropFirst() + [.max]).map { start, end in
            let filter = sliceStarts.count == 1 ? "" : "WHERE file_row_number >= \(start) AND file_row_number < \(end)"
            return """
                COPY (SELECT \(values) FROM \(table(file)) \(filter))
                TO '/dev/stdout' (FORMAT csv, HEADER false, USE_TMP_FILE false\(options));
                """
        }
        return try DuckDB(
            running: statements.joined(separator: "\n"),
            settings: settings,
            reading: file,
            interruption: interruption
        )
    }
}
