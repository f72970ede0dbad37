// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQL
internal import CQLProtocol
package import Client
package import Environment
package import Model
internal import Synchronization
package import ToolSupport

/// A node or its cluster, through the CQL driver: rows go in unlogged batches to the nodes and shards that own them.
package final class RemoteImportTarget: ImportTarget, SchemaTarget {
    /// The metric counts only on a vector of floats.
    private typealias Index = (column: String, part: IndexPart, metric: VectorMetric?)

    let client: ClusterClient
    private let address: String
    private let writer = Mutex<RemoteRowWriter?>(nil)

    /// Connects to a node.
    ///
    /// - Throws: `ImportError.failure` when none answers there.
    package init(host: String, port: Int, security: ConnectionSecurity) async throws(ImportError) {
        address = "\(host):\(port)"
        do throws(ClientError) {
            client = try await DatabaseConnection.connect(ClientSettings(hosts: [host], port: port, security: security), toDo: "write")
        } catch {
            throw .failure(error.message)
        }
    }

    var connection: DatabaseConnection { .cluster(client) }
    package var name: String { "the node \(address)" }

    // MARK: Schema

    package func hasKeyspace(_ name: String) async throws -> Bool {
        try await !rows(
            "SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = "
                + CQLIdentifier.stringLiteral(name)
        ).isEmpty
    }

    package func table(_ name: TableName) async throws -> ImportTable? {
        let condition =
            "WHERE keyspace_name = \(CQLIdentifier.stringLiteral(name.keyspace)) "
            + "AND table_name = \(CQLIdentifier.stringLiteral(name.table))"
        let found = try await rows(
            "SELECT column_name, kind, position, type FROM system_schema.columns \(condition)"
        )
        guard !found.isEmpty else { return nil }
        var identity = try await value("SELECT id FROM system_schema.tables \(condition)")
        if let id = identity {
            // TRUNCATE leaves the id, and another value here each time.
            let text = id.withView { CQLType.uuid.literal($0) }
            identity = id + (try await value("SELECT truncated_at[\(text)] FROM system.local") ?? [])
        }
        let targets = try await rows(
            "SELECT options['target'], kind, options['\(VectorIndexSettings.metricOption)'],"
                + " options['\(IndexSchema.analyzerOption)'] FROM system_schema.indexes \(condition)"
        )
        let indexes = targets.compactMap { row -> Index? in
            let texts = row.map { String(decoding: $0 ?? [], as: UTF8.self) }
            // An analyzed index takes texts of any size.
            guard texts.count == 4, texts[3].isEmpty, let (column, part) = RemoteImportTarget.indexed(texts[0]) else { return nil }
            return (column, part, texts[1] == "CUSTOM" ? VectorMetric(rawValue: texts[2].uppercased()) ?? .cosine : nil)
        }
        let types = try await types(of: name.keyspace)
        let bases = try await rows(
            "SELECT base_table_name FROM system_schema.views WHERE keyspace_name = " + CQLIdentifier.stringLiteral(name.keyspace)
        )
        return ImportTable(
            name: name,
            columns: try found.map { (row) throws(ImportError) in try RemoteImportTarget.column(row, indexes, types) },
            identity: identity.map { $0.withView { CQLType.hex($0) } },
            hasViews: bases.contains([Array(name.table.utf8)]),
            // Another server does not tell them this way, and tests the rows by itself.
            constraints: (try? await BulkConnection.schema(of: name, connection))?.constraintsByColumn ?? [:]
        )
    }

    /// The user-defined types of a keyspace by name.
    private func types(of keyspace: String) async throws -> [String: UserType] {
        let found = try await rows(
            "SELECT type_name, field_names, field_types FROM system_schema.types WHERE keyspace_name = "
                + CQLIdentifier.stringLiteral(keyspace)
        )
        var types: [String: UserType] = [:]
        // Each is read after those that are inside of it: so many rounds are enough for any order.
        for _ in found where types.count < found.count {
            for row in found {
                guard let type = RemoteImportTarget.userType(row, of: keyspace, types) else { continue }
                types[type.name] = type
            }
        }
        return types
    }

    /// A row of `system_schema.types`; nil if a type inside of it isn't known.
    package static func userType(_ row: [[UInt8]?], of keyspace: String, _ known: [String: UserType]) -> UserType? {
        guard row.count == 3, let name = row[0], let names = row[1], let types = row[2] else { return nil }
        var fields: [UserType.Field] = []
        for (field, text) in zip(texts(names), texts(types)) {
            guard let type = CQLType(parsing: text, types: known) else { return nil }
            fields.append(UserType.Field(field, type))
        }
        return UserType(keyspace: keyspace, name: String(decoding: name, as: UTF8.self), fields: fields)
    }

    /// The elements of a list of texts.
    private static func texts(_ list: [UInt8]) -> [String] {
        list.withView { view in
            guard var reader = try? ElementReader(collection: view) else { return [] }
            var texts: [String] = []
            while !reader.isAtEnd, let text = try? reader.next() { texts.append(String(cql: text)) }
            return texts
        }
    }

    /// What an index is on, of which `system_schema.indexes` says `v` or `keys(m)`; nil if it says something else.
    package static func indexed(_ target: String) -> (column: String, part: IndexPart)? {
        var parser = IdentifierParser(target)
        guard let first = parser.identifier() else { return nil }
        guard parser.take("(") else { return (first, .whole) }
        let parts: [String: IndexPart] = ["keys": .keys, "values": .values, "entries": .entries, "full": .full]
        guard let part = parts[first], let column = parser.identifier() else { return nil }
        return (column, part)
    }

    private static func column(
        _ row: [[UInt8]?],
        _ indexes: [Index],
        _ types: [String: UserType]
    ) throws(ImportError) -> ImportColumn {
        guard row.count == 4, let name = row[0], let kind = row[1], let place = row[2],
            let typeText = row[3]
        else { throw .failure("system_schema.columns has a row without values") }
        let text = String(decoding: typeText, as: UTF8.self)
        guard let type = CQLType(parsing: text, types: types) else {
            throw .failure(
                "the column \(String(decoding: name, as: UTF8.self)) has the type \(text), which "
                    + "cannot be imported yet"
            )
        }
        let position = place.withView { $0.count == 4 ? $0.loadBigEndian(0, as: Int32.self) : 0 }
        let role: ImportColumn.Role =
            switch String(decoding: kind, as: UTF8.self) {
            case "partition_key": .partitionKey(Int(position))
            case "clustering": .clustering(Int(position))
            case "static": .static
            default: .regular
            }
        let column = String(decoding: name, as: UTF8.self)
        let own = indexes.filter { $0.column == column }
        let metric: VectorMetric? = if case .vector(.float, _) = type { own.compactMap(\.metric).first } else { nil }
        return ImportColumn(name: column, type: type, role: role, indexes: own.map(\.part), metric: metric)
    }

    private func rows(_ query: String) async throws -> [[[UInt8]?]] {
        guard case .rows(let rows) = try await DatabaseConnection.cluster(client).query(query) else { return [] }
        return rows.arrays
    }

    /// The only value of a query; nil also when it is null.
    private func value(_ query: String) async throws -> [UInt8]? {
        try await rows(query).first?.first ?? nil
    }

    package func hasRows(_ name: TableName) async -> Bool { (try? await rows("SELECT * FROM \(name.cql) LIMIT 1"))?.isEmpty == false }

    package func nodes() async throws -> [NodeLocation] { client.nodeLocations }

    func execute(_ statement: String) async throws { _ = try await client.query(statement) }

    package func createKeyspace(_ name: String, statement: String) async throws { try await execute(statement) }

    package func createTable(_ table: ImportTable) async throws {
        for statement in table.typeStatements + [table.createStatement] { _ = try await client.query(statement) }
    }

    // MARK: Rows

    package func begin(_ table: ImportTable, columns: [ImportColumn], consistency: Consistency, timer: any Executor) async throws {
        var fresh: RemoteRowWriter?
        do {
            fresh = try await RemoteRowWriter(client, table, columns, consistency, isTransactional: false, timer: timer)
        } catch let error as ClientError where error.message.contains("which has transactional_mode") {
            // `system_schema.tables` lacks the option, so only the refusal of `USING TIMESTAMP` tells.
            fresh = try await RemoteRowWriter(client, table, columns, consistency, isTransactional: true, timer: timer)
        }
        writer.withLock { $0 = fresh }
    }

    package var needsOrder: Bool { writer.withLock { $0?.isTransactional == true } }

    /// Whether rows of these columns are the same when they are written twice: each has its timestamp, but the
    /// elements of a list get new places each time, so that it would have them twice.
    package static func isIdempotent(_ columns: [ImportColumn]) -> Bool {
        !columns.contains { column in
            if case .list = column.type { return column.type.isMultiCell }
            return column.type == .counter
        }
    }

    package func write(_ batch: RowBatch) async throws {
        guard let writer = writer.withLock({ $0 }) else { invariantFailure("rows before the table was announced") }
        try await writer.write(batch)
    }

    /// A node acknowledges only what is in its commit log.
    package func sync() async throws {}

    package func close() async { await client.close() }
}
