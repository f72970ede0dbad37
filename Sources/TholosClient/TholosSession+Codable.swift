// SPDX-License-Identifier: Apache-2.0

package import CQLProtocol
internal import Model

/// Rows as `Codable` values. `TholosRow.decode(_:)` says how properties and columns match.
extension TholosSession {
    /// All rows of a query. For a result that may not fit into memory, decode each row of `rows`.
    public func fetchAll<Row: Decodable>(
        _ type: Row.Type = Row.self,
        _ cql: String,
        arguments: TholosArguments = [],
        options: TholosOptions = TholosOptions()
    ) async throws(TholosError) -> [Row] {
        var iterator = rows(cql, arguments: arguments, options: options).makeAsyncIterator()
        var values: [Row] = []
        while let row = try await iterator.next() { values.append(try row.decode(type)) }
        return values
    }

    /// The first row of a query; nil if it has none, or if its only column is null and `type` is a single value.
    public func fetchOne<Row: Decodable>(
        _ type: Row.Type = Row.self,
        _ cql: String,
        arguments: TholosArguments = [],
        options: TholosOptions = TholosOptions()
    ) async throws(TholosError) -> Row? {
        var iterator = rows(cql, arguments: arguments, options: options).makeAsyncIterator()
        guard let row = try await iterator.next() else { return nil }
        do {
            return try row.decode(type)
        } catch {
            guard row.values == [.null], CodedValue.keys(of: type) == nil else { throw error }
            return nil
        }
    }

    /// Writes each property of `row` to its column. A property that is nil deletes the column's value.
    ///
    /// `table` is a name as in CQL, with or without its keyspace.
    public func insert(
        _ row: some Encodable,
        into table: String,
        options: TholosOptions = TholosOptions()
    ) async throws(TholosError) {
        let properties = try TholosArguments.properties(of: row)
        let columns = try await columns(of: table).map(\.name)
        let names = try properties.map { (property) throws(TholosError) in
            guard let index = columns.firstIndex(resembling: property.name) else {
                throw TholosError(
                    .invalidArgument,
                    "\(table) has no column for \(type(of: row)).\(property.name); it has \(columns)"
                )
            }
            return CQLIdentifier.quoted(columns[index])
        }
        let markers = names.map { _ in "?" }.joined(separator: ", ")
        let cql = "INSERT INTO \(table) (\(names.joined(separator: ", "))) VALUES (\(markers))"
        try await execute(cql, arguments: TholosArguments(positions: properties.map(\.value)), options: options)
    }

    /// The columns of a table, at least one. It refuses a text that is more than a name, so the caller may put it into a statement.
    package func columns(of table: String) async throws(TholosError) -> [ColumnSpecification] {
        let isName = table.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_.\"".contains($0)) }
        let parts = table.split(separator: ".").map { $0.hasPrefix("\"") && $0.hasSuffix("\"") ? $0.dropFirst().dropLast() : $0 }
        if isName, !parts.isEmpty, parts.allSatisfy({ !$0.isEmpty && !$0.contains("\"") }) {
            let columns = try await statements.current(statements.statement("SELECT * FROM \(table)")).columns
            if !columns.isEmpty { return columns }
        }
        throw TholosError(.invalidArgument, "expected a table's name, such as shop.items, got \(table.debugDescription)")
    }
}
