// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// What to export of a table.
package struct TableSelection: Sendable {
    /// The table's name as CQL writes it.
    package var table: String
    /// The columns as CQL writes them; empty for all.
    package var columns: [String] = []
    package var includesTTL: Bool = false
    package var includesWriteTime: Bool = false
    package var tokens: ClosedRange<Int64> = .min ... .max

    package init(table: String) { self.table = table }
}

/// The statement that reads a selection, worked out from the schema.
struct TablePlan {
    /// A SELECT without a WHERE clause.
    let statement: String
    let names: [String]
    let types: [CQLType]
    /// `token(…)` of the partition key; nil for a table that is not read by token.
    let token: String?

    init(_ selection: TableSelection, fetch: RowExport.Fetch) async throws(ExportError) {
        func select(_ selectors: [String]) -> String {
            "SELECT \(selectors.isEmpty ? "*" : selectors.joined(separator: ", ")) FROM \(selection.table)"
        }
        let columns = try await fetch(select(selection.columns) + " LIMIT 1", 1, nil).metadata.columns.columns
        guard let first = columns.first else { throw .failure("\(selection.table) has no columns") }
        let key = try await Self.key(of: first, fetch: fetch)
        var names = columns.map(\.name)
        var selectors = selection.columns.isEmpty ? names.map(CQLIdentifier.quoted) : selection.columns
        let functions = (selection.includesWriteTime ? ["writetime"] : []) + (selection.includesTTL ? ["ttl"] : [])
        for column in columns where !key.all.contains(column.name) && column.type != .counter {
            names += functions.map { "\($0)(\(column.name))" }
            selectors += functions.map { "\($0)(\(CQLIdentifier.quoted(column.name)))" }
        }
        statement = select(selectors)
        self.names = names
        types = (functions.isEmpty ? columns : try await fetch(statement + " LIMIT 1", 1, nil).metadata.columns.columns).map(\.type)
        let isLocal = key.partition.isEmpty || first.keyspace == "system" || first.keyspace.hasPrefix("system_")
        token = isLocal ? nil : "token(\(key.partition.map(CQLIdentifier.quoted).joined(separator: ", ")))"
    }

    /// The key columns of a column's table; none if `system_schema` does not list it.
    private static func key(
        of column: ColumnSpecification,
        fetch: RowExport.Fetch
    ) async throws(ExportError) -> (partition: [String], all: Set<String>) {
        let query = """
            SELECT column_name, kind, position FROM system_schema.columns WHERE keyspace_name = \
            \(CQLIdentifier.stringLiteral(column.keyspace)) AND table_name = \(CQLIdentifier.stringLiteral(column.table))
            """
        let rows = try await fetch(query, 100_000, nil).arrays.filter { $0.count == 3 }.map { row in
            (
                name: String(decoding: row[0] ?? [], as: UTF8.self), kind: String(decoding: row[1] ?? [], as: UTF8.self),
                position: row[2]?.withView { Int32(cql: $0) } ?? 0
            )
        }
        let partition = rows.filter { $0.kind == "partition_key" }.sorted { $0.position < $1.position }.map(\.name)
        return (partition, Set(partition + rows.filter { $0.kind == "clustering" }.map(\.name)))
    }
}
