// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQLProtocol
internal import Model
internal import MongoProtocol
internal import Parquet
import ShellLanguage

/// Lets DuckDB do the sort or the distinct count of a translation, with exactly the output of its pipeline.
///
/// For a sort, DuckDB gets only the columns that decide, and returns the positions of the rows. Their values never leave the shell.
final class DuckDBShortcut {
    /// With fewer rows, the pipeline has ended before DuckDB has started.
    private static let rowCountMin: Int = 10_000
    /// DuckDB and the document port give these types one order.
    private static let orderedTypes: [CQLType] = [
        .tinyint, .smallint, .int, .bigint, .text, .ascii, .boolean, .date, .time, .timestamp, .uuid, .timeuuid,
    ]

    private let select: SQLSelect
    private let translation: SQLTranslation
    private let reader: SQLReader
    private let shell: ShellSession
    /// The columns that `query` uses.
    private var sent: [SQLSource.Column] = []
    private var query: String = ""
    private var needsOrder: Bool = false
    private var feed: (any RowFeed)?

    private var source: SQLSource { translation.source }
    private var isSort: Bool { !select.orderBy.isEmpty }

    /// Nil where the pipeline is as fast for any number of rows, or its output would differ.
    init?(_ translation: SQLTranslation, _ reader: SQLReader, _ shell: ShellSession) async {
        select = translation.select
        self.translation = translation
        self.reader = reader
        self.shell = shell
        do {
            var query = isSort ? try sort() : try distinctCount()
            if source.isCollection { try await checkCollection() }
            if isSort { query += try await tieBreak() }
            self.query = query + (select.limit.map { " LIMIT \($0)" } ?? "") + (select.offset.map { " OFFSET \($0)" } ?? "")
        } catch {
            return nil
        }
    }

    /// Returns false, with nothing shown, if DuckDB is missing, the rows are few, or the values are not what the sample has promised.
    func answer() async throws(ShellError) -> Bool {
        var lines: ResultLines
        do {
            lines = ResultLines(try await run())
        } catch {
            let failure = ShellError(fromSQL: error)
            if failure.isInterruption { throw failure }
            return false
        }
        try await shell.show(pages: { size in
            let values = try lines.next(size).map { $0.compactMap { $0.text.flatMap { Int($0) } } }
            return try page(of: values, isLast: lines.isAtEnd)
        })
        return true
    }

    // MARK: The query

    private func sort() throws -> String {
        let hasComposedValues = try shown().contains { $0.type.isComposed || $0.type == .duration }
        // A collection's own sort runs where the documents are, and may use an index. A table's composed values become documents.
        guard !select.isGrouped, !select.isDistinct, source.isCollection ? !translation.sortsStoredFields : !hasComposedValues
        else { throw SQLSelect.Unsupported() }
        let keys = try select.orderBy.map {
            try name(translation.preferringAlias($0.term)) + ($0.isDescending ? " DESC" : "")
                + ($0.hasNullsFirst ? " NULLS FIRST" : "")
        }
        return "SELECT t.\(RowFile.positionColumn) FROM t\(try filter()) ORDER BY \(keys.joined(separator: ", "))"
    }

    private func distinctCount() throws -> String {
        let counts = try select.selectors.map { selector -> String in
            switch selector.term {
            case .countRows: "count(*)"
            case .aggregate(.count, let inner): "count(\(try name(inner)))"
            case .countDistinct(let inner): "count(DISTINCT \(try name(inner)))"
            default: throw SQLSelect.Unsupported()
            }
        }
        guard counts.contains(where: { $0.hasPrefix("count(DISTINCT") }), select.groupBy.isEmpty, select.having == nil else {
            throw SQLSelect.Unsupported()
        }
        return "SELECT \(counts.joined(separator: ", ")) FROM t\(try filter())"
    }

    /// The further sort keys that give ties the order that they have in the pipeline.
    private func tieBreak() async throws -> String {
        // A scan that sorts gives ties the order of their keys. A later stage leaves them in the order of the scan.
        let checked = translation.checkedNumbers
        let sortsInScan = translation.sortsStoredFields && !sent.contains { checked.contains($0.name) }
        if source.isCollection ? needsOrder : !sortsInScan { return ", t.\(RowFile.positionColumn)" }
        // The node moves only some filters before the check of a number, and the sort with them.
        guard checked.isEmpty || select.filter == nil else { throw SQLSelect.Unsupported() }
        let key = source.isCollection ? [source.column("_id")].compactMap { $0 } : await shell.keyColumns(of: source).primary
        let isOrdered = key.allSatisfy { Self.orderedTypes.contains($0.type) || ["number", "objectId"].contains($0.kind) }
        guard !key.isEmpty, isOrdered else { throw SQLSelect.Unsupported() }
        return try key.map { ", \(try name(of: $0)) NULLS FIRST" }.joined()
    }

    /// An index could serve the filter and would order the ties, and a collation changes what is equal.
    private func checkCollection() async throws {
        guard let entry = try await reader.listing(),
            entry["type"] == "collection", entry["options"]?.asDocument?["collation"] == nil
        else { throw SQLSelect.Unsupported() }
        let keepsInsertionOrder =
            entry["info"]?.asDocument?["insertionOrder"] == true || entry["options"]?.asDocument?["capped"] == true
        needsOrder = isSort && keepsInsertionOrder
        guard select.filter != nil else { return }
        let indexes = DocumentCursor(try await shell.documents.send(["listIndexes": .string(source.table)], to: source.keyspace))
        guard indexes.batch.count == 1, !sent.contains(where: { $0.path == ["_id"] }) else { throw SQLSelect.Unsupported() }
    }

    private func filter() throws -> String { try select.filter.map { " WHERE " + (try text(of: $0)) } ?? "" }

    private func text(of condition: SQLSelect.Condition) throws -> String {
        switch condition {
        case .all(let parts): "(" + (try parts.map(text(of:)).joined(separator: " AND ")) + ")"
        case .any(let parts): "(" + (try parts.map(text(of:)).joined(separator: " OR ")) + ")"
        case .not(let inner): "(NOT \(try text(of: inner)))"
        case .test(let term, .isNull): "(\(try name(term)) IS NULL)"
        case .test(let term, .oneOf(let values)): "(\(try name(term)) IN (\(values.map(\.text).joined(separator: ", "))))"
        case .test(let term, .compare(let comparison, let value)): "(\(try name(term)) \(comparison.sign) \(value.text))"
        case .test(let term, .like(let pattern)): "(\(try name(term)) LIKE \(CQLIdentifier.stringLiteral(pattern)))"
        case .compare(let left, let comparison, let right): "(\(try name(left)) \(comparison.sign) \(try name(right)))"
        }
    }

    private func name(_ term: SQLSelect.Term) throws -> String {
        guard let column = translation.column(term) else { throw SQLSelect.Unsupported() }
        return try name(of: column)
    }

    private func name(of column: SQLSource.Column) throws -> String {
        // For DuckDB, 30 days equal a month.
        guard !column.type.isComposed, column.type != .duration else { throw SQLSelect.Unsupported() }
        if !sent.contains(where: { $0.path == column.path }) { sent.append(column) }
        return column.quotedPath
    }

    /// The columns of a sort's result.
    private func shown() throws -> [SQLSource.Column] {
        guard !translation.selectsAll else { return source.starColumns }
        return try select.selectors.map {
            guard let column = translation.column($0.term) else { throw SQLSelect.Unsupported() }
            return column
        }
    }

    // MARK: Rows

    private func run() async throws -> OpenFile {
        guard try await hasManyRows() else { throw SQLSelect.Unsupported() }
        let session = try DuckDBSession(isInterrupted: shell.takeInterrupt)
        let feed = try makeFeed()
        self.feed = feed
        feed.cutoff = cutoff()
        try await feed.read()
        let columns = try feed.columns(spelledAs: sent.map { $0.path[0] }).kept
        guard feed.losses.isEmpty else { throw SQLSelect.Unsupported() }
        try session.restrict(to: [feed.rows.file])
        try session.define(["main", "t"], as: feed.rows.query(for: columns))
        return try session.rows(of: query, values: (0..<(isSort ? 1 : select.selectors.count)).map { "c\($0)" })
    }

    /// The command `count` would convert whole rows, and make the node count all of a collection in the background.
    private func hasManyRows() async throws -> Bool {
        let probe: any RowFeed
        if source.isCollection {
            let documents = try CollectionFeed(reader, paths: [], sendsAll: false, shell)
            documents.needsOrder = false
            probe = documents
        } else {
            probe = try TableFeed(source, sending: [], shell)
        }
        probe.rowLimit = Self.rowCountMin
        try await probe.read()
        return probe.rows.count == Self.rowCountMin
    }

    /// With a filter, only DuckDB knows which rows compete.
    private func cutoff() -> SortCutoff? {
        guard select.filter == nil, let limit = select.limit, let first = select.orderBy.first,
            let column = translation.column(translation.preferringAlias(first.term))
        else { return nil }
        return SortCutoff(column, first, limit: limit, offset: select.offset ?? 0)
    }

    private func makeFeed() throws -> any RowFeed {
        let stored = isSort ? try shown() : []
        guard source.isCollection else { return try TableFeed(source, sending: sent, storing: stored, shell) }
        let fields = translation.selectsAll ? [] : stored.map { $0.path[0] }
        let feed = try CollectionFeed(reader, paths: sent.map(\.path), sendsAll: false, storing: isSort ? fields : nil, shell)
        (feed.needsOrder, feed.needsPlainValues) = (needsOrder, true)
        return feed
    }

    private func page(of values: [[Int]], isLast: Bool) throws -> ShellRows {
        let titles = translation.columns.map(\.title)
        guard isSort, let rows = feed?.rows else {
            let cells = values.map { $0.map { SQLReader.cell(.int64(Int64($0)), of: .bigint) } }
            return ShellRows(columns: reader.specifications(of: translation.columns), cells: cells, isLast: isLast)
        }
        let columns = zip(titles, try shown()).map { (title: $0, place: $1) }
        let stored = try values.joined().map { try rows.storedRow(at: $0) }
        if source.isCollection {
            let documents = stored.map { $0.withView { Document(trusted: $0) } }
            return reader.page(of: documents, columns: columns, selectsAll: translation.selectsAll, isLast: isLast)
        }
        let checked = translation.checkedNumbers
        let cells = stored.map { row in
            row.withView { view in
                var fields = ElementReader(tuple: view)
                return columns.map { Self.cell(fields.nextField(), of: $0.place.type, isChecked: checked.contains($0.place.name)) }
            }
        }
        return ShellRows(columns: reader.specifications(of: columns), cells: cells, isLast: isLast)
    }

    /// A table's value as it comes from a pipeline, whose documents lack some of CQL's types.
    private static func cell(_ value: ByteView?, of type: CQLType, isChecked: Bool) -> ShellRows.Cell {
        guard let value, !value.isEmpty || [.text, .ascii, .blob].contains(type) else { return (nil, type) }
        switch type {
        case .float: return (Float(cql: value).flatMap { Double($0.description) }.map(ValueCoding.double), .double)
        // Adding 0 turns 1E+3 into 1000.
        case .decimal where isChecked:
            guard let number = Decimal128(type.display(value)) else { return (value.array, type) }
            return SQLReader.cell(.decimal(number + Decimal128(Int64(0))), of: type)
        case .time, .inet: return (ValueCoding.text(type.display(value)), .text)
        default: return (value.array, type)
        }
    }
}
