// SPDX-License-Identifier: Apache-2.0

package import Environment
package import Model
package import ToolSupport

/// Where imported rows go: an embedded engine, a node behind a connection, or memory in tests.
///
/// The importer calls `table` and the functions that create first, `begin` once, then `write` from several tasks at a
/// time, then `sync` and `close`.
package protocol ImportTarget: AnyObject, Sendable {
    /// What to call the target in messages, such as "the embedded database db/".
    var name: String { get }

    /// Whether a keyspace exists.
    func hasKeyspace(_ name: String) async throws -> Bool

    /// The columns of a table; nil when it does not exist.
    func table(_ name: TableName) async throws -> ImportTable?

    /// Whether a table is known to have rows.
    func hasRows(_ name: TableName) async -> Bool

    /// Where the cluster's nodes are; a database in this process has none.
    func nodes() async throws -> [NodeLocation]

    /// Runs CREATE KEYSPACE, and returns when the keyspace is there.
    func createKeyspace(_ name: String, statement: String) async throws

    /// Makes a table with its user-defined types, and returns when it is there.
    func createTable(_ table: ImportTable) async throws

    /// Announces the table and the columns that the cells of every later row stand for, in order.
    ///
    /// - Parameter timer: schedules the pauses before a write is tried again.
    func begin(_ table: ImportTable, columns: [ImportColumn], consistency: Consistency, timer: any Executor) async throws

    /// Whether the table ignores the rows' timestamps, so that a batch must wait for the one before. Known after `begin`.
    var needsOrder: Bool { get }

    /// Writes all rows of a batch as upserts, or as increments of counters, and returns once they are acknowledged: they will be
    /// found after a crash. Cells hold CQL values in the serialized form of the native protocol.
    ///
    /// The batch may be read until the call returns, and not after.
    func write(_ batch: RowBatch) async throws

    /// Returns when everything acknowledged is on its way to no later failure (a barrier).
    func sync() async throws

    /// Gives back what the target holds. What was acknowledged stays so, whatever this throws.
    func close() async throws(ImportError)
}

extension ImportTarget {
    package func hasRows(_ name: TableName) async -> Bool { false }
    package var needsOrder: Bool { false }
}

/// A target that takes CQL.
protocol SchemaTarget: ImportTarget {
    var connection: DatabaseConnection { get }

    /// Runs a statement that changes the schema.
    func execute(_ statement: String) async throws
}

/// A table that rows are imported into.
package struct ImportTable: Equatable, Sendable {
    package let name: TableName
    package let columns: [ImportColumn]
    /// What tells it from a table that had its name before; nil when the target doesn't know.
    package let identity: String?
    let hasViews: Bool
    let constraints: [ColumnSchema: [ColumnConstraint]]
    /// For a table to create: what follows `WITH`.
    var properties: String?

    package init(
        name: TableName,
        columns: [ImportColumn],
        identity: String? = nil,
        hasViews: Bool = false,
        constraints: [ColumnSchema: [ColumnConstraint]] = [:]
    ) {
        self.name = name
        self.columns = columns
        self.identity = identity
        self.hasViews = hasViews
        self.constraints = constraints
    }

    /// The columns of the primary key: the partition key's, then the clustering columns, in order.
    package var keyColumns: [ImportColumn] {
        columns.filter { $0.role.isKey }.sorted { $0.role.keyOrder < $1.role.keyOrder }
    }

    /// Whether its columns outside the key are counters.
    package var hasCounters: Bool { columns.contains { $0.type == .counter } }

    /// The statements that make the user-defined types of its columns, inner ones first.
    var typeStatements: [String] {
        var types: [UserType] = []
        for column in columns { column.type.addUserTypes(to: &types) }
        return types.map { type in
            let fields = type.fields.map { "\(CQLIdentifier.quotedIfNeeded($0.name)) \($0.type)" }.joined(separator: ", ")
            return "CREATE TYPE IF NOT EXISTS \(TableName(keyspace: type.keyspace, table: type.name).cql) (\(fields))"
        }
    }

    var key: KeyClause {
        var partition: [String] = []
        var clustering: [String] = []
        for column in keyColumns {
            if case .partitionKey = column.role {
                partition.append(column.name)
            } else {
                clustering.append(column.name)
            }
        }
        return KeyClause(partition: partition, clustering: clustering)
    }

    /// The statement that makes the table.
    package var createStatement: String {
        var lines = columns.map { column in
            "    \(CQLIdentifier.quotedIfNeeded(column.name)) \(column.type)"
                + (column.role == .static ? " static," : ",")
        }
        lines.append("    PRIMARY KEY \(key.cql)")
        return "CREATE TABLE \(name.cql) (\n" + lines.joined(separator: "\n") + "\n)" + (properties.map { " WITH " + $0 } ?? "")
    }
}

/// One column of a table.
package struct ImportColumn: Equatable, Sendable {
    /// What a column is to the primary key.
    package enum Role: Equatable, Sendable {
        case partitionKey(Int)
        case clustering(Int)
        case `static`
        case regular

        /// Whether every row must have a value here.
        package var isKey: Bool {
            switch self {
            case .partitionKey, .clustering: true
            case .static, .regular: false
            }
        }

        var isClustering: Bool { if case .clustering = self { true } else { false } }

        fileprivate var keyOrder: Int {
            switch self {
            case .partitionKey(let position): position
            case .clustering(let position): 1 << 20 + position
            case .static, .regular: Int.max
            }
        }
    }

    package let name: String
    package let type: CQLType
    package let role: Role
    /// The parts of it that have indexes: what they hold has a bound.
    package let indexes: [IndexPart]
    /// That of its vector index, which refuses some vectors.
    package let metric: VectorMetric?

    package init(name: String, type: CQLType, role: Role, indexes: [IndexPart] = [], metric: VectorMetric? = nil) {
        self.metric = metric
        self.name = name
        self.type = type
        self.role = role
        self.indexes = indexes
    }
}
