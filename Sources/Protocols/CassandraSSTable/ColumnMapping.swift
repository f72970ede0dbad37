// SPDX-License-Identifier: Apache-2.0

package import Model

/// The table that SSTables are loaded into.
package struct LoadDestination: Sendable {
    package let table: TableSchema
    /// When columns were dropped, in microseconds since 1970.
    ///
    /// Cells up to then are skipped, as Cassandra's reads skip them.
    package private(set) var dropTimes: [String: Int64] = [:]
    /// The columns whose drop Cassandra has recorded, and not only the table.
    package private(set) var droppedInSource: Set<String> = []
    /// Whether columns that the table lacks are skipped instead of refused.
    package let ignoresUnknown: Bool
    let valueOrder: ValueOrder

    package init(table: TableSchema, ignoresUnknown: Bool = false, valueOrder: ValueOrder = .unchanged) {
        self.table = table
        self.valueOrder = valueOrder
        self.ignoresUnknown = ignoresUnknown
        dropTimes = Dictionary(table.droppedColumns.map { ($0.name, $0.droppedTime) }, uniquingKeysWith: max)
    }

    package mutating func noteDrop(of column: String, at time: Int64) {
        dropTimes[column] = max(time, dropTimes[column] ?? .min)
        droppedInSource.insert(column)
    }
}

/// Where the cells of one column of an SSTable go.
final class ColumnMapping {
    enum Target {
        case column(id: UInt32)
        /// The hidden value of a compact table that has key columns only: it says that the row exists.
        case rowMarker
        case skipped
        /// The column was added again with another type, so no cell may be later than the drop.
        case refused(String)
    }

    let name: String
    /// The type in the table, where a user-defined type may have more fields by now.
    let type: CQLType
    let isComplex: Bool
    let fixedLength: Int?
    let target: Target
    let dropTime: Int64
    let sorters: ValueOrder.Column?
    var skippedCellCount: Int = 0

    init(_ column: SerializationHeader.Column, _ target: Target, type: CQLType?, dropTime: Int64?, order: ValueOrder) {
        name = column.name
        self.type = type ?? column.type.type
        sorters = type.flatMap(order.column)
        isComplex = column.type.isComplex
        fixedLength = column.type.fixedLength
        self.target = target
        self.dropTime = dropTime ?? .min
    }
}

/// Matches the columns of an SSTable with those of the table.
struct TableMapping {
    private(set) var statics: [ColumnMapping] = []
    private(set) var regulars: [ColumnMapping] = []
    /// Cassandra stores a compact table without clustering columns as static rows, beside a hidden clustering column.
    let isStaticCompact: Bool
    /// A column whose type the SSTable does not call frozen, but which is read as frozen because the table's is.
    private(set) var assumedFrozen: String?
    private var problems: [String] = []
    private let destination: LoadDestination
    private let sstable: SSTableDescriptor

    /// - Throws: with every difference between the two schemas.
    init(_ sstable: SSTableDescriptor, _ header: SerializationHeader, _ destination: LoadDestination) throws(CassandraError) {
        let table = destination.table
        self.destination = destination
        self.sstable = sstable
        isStaticCompact =
            table.clustering.isEmpty && header.clustering.count == 1 && header.clustering[0].type == .text
            && header.regulars.allSatisfy { $0.name.hasPrefix("value") && table.column($0.name) == nil }
        compareKey("partition key", header.partitionKey, table.partitionKey)
        if !isStaticCompact { compareKey("clustering key", header.clustering, table.clustering) }
        statics = map(header.statics, as: isStaticCompact ? .regular : .static)
        if !isStaticCompact { regulars = map(header.regulars, as: .regular) }
        guard !problems.isEmpty else { return }
        let title = "\(sstable.dataPath) does not match the table \(table.keyspace).\(table.name):"
        throw .mismatch(([title] + problems).joined(separator: "\n  "))
    }

    private mutating func compareKey(_ key: String, _ types: [CassandraType], _ columns: [ColumnSchema]) {
        guard types.count == columns.count else {
            let source = types.map(\.type.description).joined(separator: ", ")
            let target = columns.map { "\($0.name) \($0.type)" }.joined(separator: ", ")
            return problems.append("the \(key) is (\(source)) in the SSTable, but (\(target)) in the table")
        }
        for (type, column) in zip(types, columns) {
            if !type.fits(column.type) {
                problems.append(Self.difference(column, type.type.definitionText, column.type.definitionText))
            } else if type.isDescending != column.isDescending {
                let orders = column.isDescending ? ("ASC", "DESC") : ("DESC", "ASC")
                problems.append(Self.difference(column, "\(type.type) \(orders.0)", "\(column.type) \(orders.1)"))
            }
        }
    }

    private static func difference(_ column: ColumnSchema, _ source: String, _ target: String) -> String {
        "column \(column.name) is \(source) in the SSTable, but \(target) in the table"
    }

    /// Returns the columns in the order of a row's cells: simple columns first.
    private mutating func map(_ columns: [SerializationHeader.Column], as kind: ColumnKind) -> [ColumnMapping] {
        var mappings: [ColumnMapping] = []
        for var column in columns {
            let existing = destination.table.column(column.name)
            let dropTime = destination.dropTimes[column.name]
            // Cassandra 3.0 has only frozen user types, and does not mark them. Only frozen ones can be dropped.
            if sstable.isBeforeCassandra4, column.type.isComplex, column.type.type.isUserDefined,
                existing.map({ $0.type.isUserDefined && !$0.type.isMultiCell }) ?? (dropTime != nil)
            {
                column.type = column.type.frozen
                assumedFrozen = column.name
            }
            let target = target(of: column, kind, existing, wasDropped: dropTime != nil)
            if case .refused(let problem) = target, dropTime == nil { problems.append(problem) }
            mappings.append(ColumnMapping(column, target, type: existing?.type, dropTime: dropTime, order: destination.valueOrder))
        }
        return mappings.filter { !$0.isComplex } + mappings.filter(\.isComplex)
    }

    private func target(
        of column: SerializationHeader.Column,
        _ kind: ColumnKind,
        _ existing: ColumnSchema?,
        wasDropped: Bool
    ) -> ColumnMapping.Target {
        if column.type.isEmptyType { return kind == .regular ? .rowMarker : .skipped }
        let source = column.type.type.definitionText + (kind == .static ? " static" : "")
        guard let existing else {
            if wasDropped || destination.ignoresUnknown { return .skipped }
            return .refused("column \(column.name) (\(source)) is not in the table; add it, or skip it with --ignore-unknown")
        }
        if existing.kind == kind, column.type.fits(existing.type) { return .column(id: existing.id) }
        let role = existing.isInKey ? " (primary key)" : existing.kind == .static ? " static" : ""
        return .refused(Self.difference(existing, source, existing.type.definitionText + role))
    }
}
