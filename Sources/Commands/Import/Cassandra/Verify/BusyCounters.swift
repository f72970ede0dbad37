// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import ToolSupport

/// Finds the counters that were incremented in the target during a comparison, or just before it.
///
/// An increment in flight can make up for a lost one, so such a counter may look equal although it is not.
struct BusyCounters: Sendable {
    /// In microseconds. The write time of a counter can lag by two write timeouts.
    private static let margin: Int64 = 30_000_000

    private let table: ComparedTable
    private let cluster: ComparedCluster
    private let select: String
    private let since: Int64

    /// Call it before the rows are compared.
    init(of table: ComparedTable, in cluster: ComparedCluster) {
        self.table = table
        self.cluster = cluster
        let selectors = table.columns.map { column, _ in
            column.isKey ? CQLIdentifier.quoted(column.name) : "writetime(\(CQLIdentifier.quoted(column.name)))"
        }
        select = "SELECT \(selectors.joined(separator: ", ")) FROM \(table.name.cql)"
        since = cluster.clock.microsecondsSinceEpoch() - Self.margin
    }

    func forEachPage(in range: ClosedRange<Int64>, _ body: ([ComparedTable.RowKey]) throws -> Void) async throws {
        try await cluster.forEachPage(of: "\(select) WHERE \(table.condition(for: range))") { try body(busyKeys(in: $0)) }
    }

    func keyIfBusy(_ key: ComparedTable.RowKey) async throws -> ComparedTable.RowKey? {
        let parameters = QueryParameters(consistency: cluster.consistency, values: BoundValues(key))
        let page = try await cluster.page("\(select) WHERE \(table.condition(for: key)) LIMIT 1", parameters)
        return busyKeys(in: page).contains(key) ? key : nil
    }

    private func busyKeys(in page: RowsResult) -> [ComparedTable.RowKey] {
        var keys: [ComparedTable.RowKey] = []
        var seen: Set<ComparedTable.RowKey> = []
        for row in page.arrays {
            for ((column, _), cell) in zip(table.columns, row) where !column.isKey {
                guard let time = cell?.withView({ Int64(cql: $0) }), time >= since else { continue }
                let key = zip(table.keys, row).compactMap { column.kind == .static && $0.kind == .clustering ? nil : $1 }
                if seen.insert(key).inserted { keys.append(key) }
            }
        }
        return keys
    }
}
