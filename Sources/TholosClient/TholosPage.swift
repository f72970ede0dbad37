// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol

/// One page of a result.
public struct TholosPage: Sendable {
    /// The rows.
    ///
    /// A page may be empty and still be followed by another.
    public private(set) var rows: [TholosRow] = []
    /// Pass it as `TholosOptions.pagingState` to get the next page; nil on the last page.
    public private(set) var pagingState: [UInt8]?

    init(_ message: ResponseMessage) throws(TholosError) {
        guard case .result(.rows(let result)) = message.response else { return }
        let columns: [ColumnSpecification] = result.metadata.columns.columns
        let names: [String] = columns.map(\.name)
        pagingState = result.metadata.pagingState
        do throws(MalformedBytes) {
            for cells in result.arrays {
                var values: [CodedValue] = []
                for (cell, column) in zip(cells, columns) {
                    let value = try cell?.withView { (view) throws(MalformedBytes) in try CodedValue(view, column.type) }
                    values.append(value ?? CodedValue(.scalar(.null), origin: column.type))
                }
                rows.append(TholosRow(columns: names, values: values.map(\.tholosValue), cells: values))
            }
        } catch {
            throw TholosError(.connection, "invalid response from the server: \(error)")
        }
    }
}

/// One row of a result.
public struct TholosRow: Sendable {
    /// The column names, in the order of the query.
    public let columns: [String]
    /// One value for each column.
    public let values: [TholosValue]
    package let cells: [CodedValue]

    /// The value of a column; nil if the result has no such column.
    public subscript(column: String) -> TholosValue? { columns.firstIndex(of: column).map { values[$0] } }

    /// The row as a value whose properties are named like the columns, apart from case and underscores.
    ///
    /// A row of one column also decodes as the value of that column, such as an `Int?`, an enum or an array.
    public func decode<Row: Decodable>(_ type: Row.Type = Row.self) throws(TholosError) -> Row {
        if columns.count == 1 { return try cells[0].decode(type, onlyColumn: columns[0]) }
        return try CodedValue(.fields(Array(zip(columns, cells)))).decode(type, isCQL: true)
    }

    /// The value of one column.
    public func decode<Value: Decodable>(_ type: Value.Type = Value.self, from column: String) throws(TholosError) -> Value {
        guard let index = columns.firstIndex(resembling: column) else {
            let known: String = columns.joined(separator: ", ")
            throw TholosError(.invalidArgument, "the result has no column \(column); it has \(known)", reason: .decoding)
        }
        return try cells[index].decode(type, name: column, isCQL: true)
    }
}

/// The rows of all pages of a query, for `for try await`.
public struct TholosRows: AsyncSequence, Sendable {
    let options: TholosOptions
    let fetch: @Sendable (TholosOptions) async throws(TholosError) -> TholosPage

    /// Runs the query from its first page.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: self, options: options) }

    /// Holds one page at a time.
    public struct AsyncIterator: AsyncIteratorProtocol {
        let source: TholosRows
        /// Those of the next page; nil after the last.
        var options: TholosOptions?
        var rows: ArraySlice<TholosRow> = []

        /// The next row; nil after the last.
        public mutating func next() async throws(TholosError) -> TholosRow? {
            while rows.isEmpty, let current = options {
                let page: TholosPage = try await source.fetch(current)
                rows = page.rows[...]
                options?.pagingState = page.pagingState
                if page.pagingState == nil { options = nil }
            }
            return rows.popFirst()
        }
    }
}
