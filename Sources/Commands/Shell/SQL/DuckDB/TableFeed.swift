// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Parquet
import ShellLanguage
internal import ToolSupport

/// Reads a table through CQL, which applies the role's masks.
final class TableFeed: RowFeed {
    /// Each partition takes a request, so a longer list is left to a scan.
    private static let partitionCountMax: Int = 10_000
    /// Each value of an index asks every node.
    private static let lookupCountMax: Int = 100

    let source: SQLSource
    let rows: RowFile
    var rowLimit: Int?
    var cutoff: SortCutoff?
    /// The columns of these types are written a second time, as the records of `OrderKey`.
    var keyedTypes: [CQLType] = []
    /// The WHERE clause of each partition or indexed value to read; nil for the whole table.
    private var partitions: [String]?
    /// The columns that those clauses name.
    private var narrowing: [SQLSource.Column] = []
    let sent: [SQLSource.Column]
    /// The columns whose cells go to the stored rows, as the fields of a tuple.
    private let stored: [SQLSource.Column]
    private let shapes: [ColumnShape]
    private let shell: ShellSession

    init(
        _ source: SQLSource,
        sending sent: [SQLSource.Column],
        storing stored: [SQLSource.Column] = [],
        _ shell: ShellSession
    )
        throws
    {
        self.source = source
        self.sent = sent
        self.stored = stored
        self.shell = shell
        shapes = sent.map { ColumnShape($0.type) }
        rows = try RowFile(storesRows: !stored.isEmpty)
    }

    var readsAll: Bool { partitions == nil && rowLimit == nil }
    var columns: [RowFile.Column] { sent.indices.map { ("f\($0)", .init(sent[$0].name, shapes[$0].duckType)) } }
    var losses: [String] { zip(sent, shapes).flatMap { column, shape in shape.losses.map { "\(column.name) \($0)" } } }

    /// A column that narrows the read is left out, since other spellings of its times have not been read.
    var textTimes: [(name: String, type: String)] {
        zip(sent, shapes).compactMap { column, shape in
            partitions != nil && narrowing.contains { $0.path == column.path } ? nil : shape.timeType.map { (column.name, $0) }
        }
    }

    /// The columns with values that DuckDB orders otherwise than CQL does.
    var misordered: [SQLSource.Column] { zip(sent, shapes).filter { $1.isMisordered }.map { $0.0 } }

    /// The record that stands for a column, if that has this type of `keyedTypes`.
    func keyed(_ column: RowFile.Column, of type: CQLType) -> RowFile.Column? {
        guard let place = sent.firstIndex(where: { $0.name == column.field.name }), sent[place].type == type else { return nil }
        return ("f\(sent.count + place)", .init(column.field.name, OrderKey.recordType(for: type)))
    }

    /// Reads only the partitions, or the values of an index, that the query names wherever it uses the table.
    func narrow(to uses: [QuerySyntax.TableUse]) async {
        narrowing = await shell.keyColumns(of: source).partition
        partitions = clauses(for: narrowing, in: uses)
        guard partitions == nil, uses.allSatisfy({ use in source.columns.contains { use.values(of: $0.name) != nil } }) else {
            return
        }
        let table = TableName(keyspace: source.keyspace, table: source.table)
        // The query must see the masked values, and an index has the clear ones.
        guard await shell.statementWarnings.schema(["column_name"], from: "column_masks", of: table).isEmpty else { return }
        for index in await shell.statementWarnings.indexes(of: table) where !index.isAnalyzed && partitions == nil {
            narrowing = source.columns.filter { $0.name == index.column }
            guard let found = clauses(for: narrowing, in: uses), let first = found.first, found.count <= Self.lookupCountMax
            else { continue }
            // The index may still be in its build.
            let probe: String = "SELECT \(CQLIdentifier.quoted(index.column)) FROM \(source.quotedName)\(first) LIMIT 1"
            if (try? await shell.backend.rows(probe, options: StatementOptions())) != nil { partitions = found }
        }
    }

    /// One for each combination of values that the query lists for some columns; nil if it does not list them all.
    private func clauses(for key: [SQLSource.Column], in uses: [QuerySyntax.TableUse]) -> [String]? {
        guard !key.isEmpty else { return nil }
        var all: Set<[[UInt8]]> = []
        for use in uses {
            var keys: [[[UInt8]]] = [[]]
            for column in key {
                guard source.columns.count(where: { $0.name.foldingCase == column.name.foldingCase }) == 1,
                    let literals = use.values(of: column.name), keys.count * literals.count <= Self.partitionCountMax
                else { return nil }
                let values = literals.compactMap { Self.value(of: $0, as: column.type) }
                guard values.count == literals.count else { return nil }
                keys = keys.flatMap { start in values.map { start + [$0] } }
            }
            all.formUnion(keys)
        }
        return all.map { values in
            let tests = zip(key, values).map { "\(CQLIdentifier.quoted($0.name)) = \($1.withView($0.type.literal))" }
            return " WHERE " + tests.joined(separator: " AND ")
        }.sorted()
    }

    /// Nil unless DuckDB finds exactly one stored value equal to the literal, and that can be a key.
    private static func value(of literal: SQLSelect.Literal, as type: CQLType) -> [UInt8]? {
        switch literal {
        case .number(let text) where [.tinyint, .smallint, .int, .bigint, .varint].contains(type): try? type.parse(text: text)
        case .string(let text) where [.text, .ascii, .uuid, .timeuuid, .inet].contains(type) && (1...1000).contains(text.count):
            try? type.parse(text: text)
        case .string(let text) where [.date, .timestamp].contains(type) && SQLField.isPlainTime(text, of: type):
            try? type.parse(text: text)
        default: nil
        }
    }

    func read() async throws {
        var selected = sent + stored.filter { column in !sent.contains { $0.path == column.path } }
        if selected.isEmpty { selected = Array(source.columns.prefix(1)) }
        let storedPlaces = stored.compactMap { column in selected.firstIndex { $0.path == column.path } }
        let select = "SELECT \(selected.map { CQLIdentifier.quoted($0.name) }.joined(separator: ", ")) FROM \(source.quotedName)"
        for clause in partitions ?? [rowLimit.map { " LIMIT \($0)" } ?? ""] {
            var options = StatementOptions()
            (options.consistency, options.pageSize) = (shell.settings.consistency, ShellSettings.pageSizeStreaming)
            repeat {
                try shell.checkInterrupt()
                let page = try await shell.backend.rows(select + clause, options: options)
                guard page.metadata.columns.columns.map(\.type) == selected.map(\.type) else {
                    throw ShellError.usage("the columns of \(source.name) changed during the read; run the statement again")
                }
                try append(page, width: selected.count, storing: storedPlaces)
                options.pagingState = page.metadata.pagingState
            } while options.pagingState != nil
        }
        try rows.flush()
    }

    private func append(_ page: RowsResult, width: Int, storing storedPlaces: [Int]) throws {
        var row: [ByteView?] = Array(repeating: nil, count: width)
        let (rows, shapes, cutoff) = (self.rows, self.shapes, self.cutoff)
        let sortPlace = sent.firstIndex { $0.path == cutoff?.column.path }
        let keyedPlaces = sent.indices.filter { keyedTypes.contains(sent[$0].type) }
        var scratch = ByteWriter()
        try page.withCells { cells in
            while cells.left > 0 {
                for place in 0..<width { row[place] = cells.next() }
                if let sortPlace, cutoff?.admits(cell: row[sortPlace]) == false { continue }
                rows.beginRow()
                for place in shapes.indices {
                    ScalarWriter.append(key: place, isFirst: place == 0, to: &rows.out)
                    try shapes[place].append(row[place], to: &rows.out)
                }
                for place in keyedPlaces {
                    guard let value = row[place], !value.isEmpty else { continue }
                    ScalarWriter.append(key: shapes.count + place, isFirst: false, to: &rows.out)
                    try shapes[place].append(keyed: value, through: &scratch, to: &rows.out)
                }
                for place in storedPlaces {
                    rows.stored.appendBigEndian(Int32(row[place]?.count ?? -1))
                    rows.stored.append(row[place] ?? .empty)
                }
                try rows.endRow()
            }
        }
    }
}
