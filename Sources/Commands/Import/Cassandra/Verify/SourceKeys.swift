// SPDX-License-Identifier: Apache-2.0

internal import CQL
internal import CQLProtocol
internal import Model
internal import ToolSupport

/// Finds the source's form of primary keys that have sets or maps inside.
///
/// Cassandra keeps those in the driver's order, and finds a row only by exactly those bytes. Tholos sorts them, and finds the row by
/// either form. So a row that is read by its key in Tholos would seem to be missing in the source, and a repair would delete it.
struct SourceKeys {
    private typealias RowKey = ComparedTable.RowKey

    private static let partitionCountMax: Int = 1_000_000

    /// Whether the source's partition keys are yet to be read, once a row is missing there.
    var searchesTable: Bool
    private let table: ComparedTable
    private let source: ComparedCluster
    private let pace: RowPace
    private let hasUnsortedPartitions: Bool
    private let hasUnsortedClustering: Bool
    /// The source's unsorted partition keys, by their sorted forms.
    private var partitions: [RowKey: RowKey] = [:]

    init(of table: ComparedTable, _ job: CassandraVerification) {
        (self.table, source, pace) = (table, job.source, job.pace)
        let kinds = table.keys.filter { Self.mayBeUnsorted($0.type) }.map(\.kind)
        (hasUnsortedPartitions, hasUnsortedClustering) = (kinds.contains(.partitionKey), kinds.contains(.clustering))
        searchesTable = hasUnsortedPartitions
    }

    /// Learns from keys that have the source's form.
    mutating func note(_ keys: [ComparedTable.RowKey]) throws(ImportError) {
        guard hasUnsortedPartitions else { return }
        for partition in keys.map(table.partitionKey) {
            if case let sorted = table.sorted(partition), sorted != partition { partitions[sorted] = partition }
        }
        guard partitions.count > Self.partitionCountMax else { return }
        throw .failure(
            "cannot compare \(table.name): over \(Migration.count(Self.partitionCountMax, "partition key")) have unsorted sets or "
                + "maps in the source; --exclude leaves the table out"
        )
    }

    /// Returns each key once, and in the source's form if it has the row.
    mutating func resolve(_ keys: [ComparedTable.RowKey]) async throws -> [ComparedTable.RowKey] {
        guard hasUnsortedPartitions || hasUnsortedClustering else { return keys }
        let missing = try await pace.map(keys) { [table, source] key in
            let parameters = QueryParameters(consistency: source.consistency, values: BoundValues(key))
            return try await source.page(table.statement(for: key), parameters).rowCount == 0 ? key : nil
        }.compactMap(\.self)
        if searchesTable, !missing.isEmpty {
            searchesTable = false
            try await source.forEachPage(of: "SELECT DISTINCT \(names(table.partitionKeyCount)) FROM \(table.name.cql)") {
                try note($0.arrays.map { $0.compactMap(\.self) })
            }
        }
        var forms: [RowKey: RowKey] = [:]
        for (sorted, rows) in Dictionary(grouping: missing, by: table.partitionKey) {
            let partition = partitions[sorted] ?? sorted
            for key in rows { forms[key] = partition + key.dropFirst(partition.count) }
            guard hasUnsortedClustering else { continue }
            let wanted = Dictionary(rows.map { (table.sorted($0), $0) }) { $1 }
            let query = "SELECT \(names(table.keys.count)) FROM \(table.name.cql) WHERE \(table.condition(for: partition))"
            try await source.forEachPage(of: query, values: partition) { page in
                for form in page.arrays.map({ $0.compactMap(\.self) }) {
                    if let key = wanted[table.sorted(form)] { forms[key] = form }
                }
            }
        }
        var seen: Set<RowKey> = []
        return keys.map { forms[$0] ?? $0 }.filter { seen.insert($0).inserted }
    }

    private func names(_ count: Int) -> String {
        table.keys.prefix(count).map { CQLIdentifier.quoted($0.name) }.joined(separator: ", ")
    }

    /// Cassandra does sort a set that is the whole value.
    private static func mayBeUnsorted(_ type: CQLType) -> Bool {
        if case .set(let element, _) = type { element.sorter != nil } else { type.sorter != nil }
    }
}
