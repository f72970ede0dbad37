// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQLProtocol
internal import Client
internal import Model
public import TholosClient

extension TholosSession {
    /// Starts a near cache for reads by primary key of a table with `cdc = true`. A row is read again before any TTL in it ends.
    ///
    /// - Parameters:
    ///   - table: a name as in CQL, with or without its keyspace.
    ///   - type: what its rows decode as.
    ///   - capacity: the most bytes of its entries.
    ///   - maxStaleness: the longest time for which a read may lack a write of another session; at least 0.1 seconds.
    /// - Returns: the cache, once its change stream is open.
    /// - Throws: if the table lacks `cdc`, or a column of its key is a `float`, `double`, `decimal` or made of other values.
    public func cache<Row>(
        table: String,
        of type: Row.Type = Row.self,
        capacity: Int = 64 << 20,
        maxStaleness: Duration = .seconds(1)
    ) async throws(TholosError) -> TholosCache<Row> {
        let column = try await columns(of: table)[0]
        let name = OwnWrites.Table(keyspace: column.keyspace, name: column.table)
        return try await TholosCache(name, in: self, capacity: capacity, maxStaleness: maxStaleness) {
            () async throws(TholosError) in
            let rows = try await KeyedRows(name, self)
            return CacheSource(locate: rows.locate) { (key) async throws(TholosError) in try await rows.read(key) }
        }
    }
}

/// Reads the rows of a table by their primary key, and names them as change events do.
private struct KeyedRows: Sendable {
    private let session: TholosSession
    /// As CQL writes it.
    private let table: String
    private let keyColumns: [ColumnSpecification]
    private let bind: BindMetadata

    init(_ name: OwnWrites.Table, _ session: TholosSession) async throws(TholosError) {
        self.session = session
        table = "\(CQLIdentifier.quoted(name.keyspace)).\(CQLIdentifier.quoted(name.name))"
        // The stream may tell of a schema change before CQL's event does.
        session.statements.expireAll()
        let kinds = try await session.fetchAll(
            String.self,
            "SELECT kind FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?",
            arguments: [name.keyspace, name.name]
        )
        let partitionCount = kinds.count { $0 == "partition_key" }
        keyColumns = Array(try await session.columns(of: table).prefix(partitionCount + kinds.count { $0 == "clustering" }))
        bind = BindMetadata(columns: .none, partitionKeyIndices: (0..<partitionCount).map { UInt16($0) })
        guard partitionCount > 0 else { throw TholosError(.invalidArgument, "the table \(table) was dropped") }
        // Equal values of these types can be different keys, as 1.0 and 1.00 are.
        for column in keyColumns where column.type.isComposed || [.float, .double, .decimal].contains(column.type) {
            throw TholosError(.invalidArgument, "a cache does not support the type \(column.type) of the key column \(column.name)")
        }
    }

    func locate(_ key: [CodedValue]) throws(TholosError) -> CacheKey {
        guard key.count == keyColumns.count, !key.contains(where: \.isNull) else {
            let given = key.count { !$0.isNull }
            throw TholosError(.invalidArgument, "the key of \(table) is \(keyColumns.map(\.name)), but got \(given) values")
        }
        var values = BoundValuesBuilder()
        var fields: [(String, Value)] = []
        for (part, column) in zip(key, keyColumns) {
            let bytes = try part.serialized(as: column.type, marker: column.name) ?? []
            values.append(bytes)
            fields.append((column.name, try Self.bson(bytes, column.type)))
        }
        let token = PreparedStatement.token(bind, values.finish())
        return CacheKey(id: fields.count == 1 ? fields[0].1 : .document(Document(fields)), partition: Int(token?.value ?? 0))
    }

    /// A value of a key column as an `_id` has it.
    private static func bson(_ bytes: [UInt8], _ type: CQLType) throws(TholosError) -> Value {
        if type == .date, let day = bytes.withView({ UInt32(cql: $0) }) { return .date((Int64(day) - 1 << 31) * 86_400_000) }
        if type == .timestamp, let time = bytes.withView({ Int64(cql: $0) }) { return .date(time) }
        guard let value = bytes.withView({ try? CodedValue($0, type) }) else { return .null }
        return try Value(coded: value)
    }

    func read<Row: Decodable>(_ key: [CodedValue]) async throws(TholosError) -> CacheEntry<Row> {
        let start = Instant.now
        let names = try await session.columns(of: table).map(\.name)
        let columns = names.map(CQLIdentifier.quoted)
        // Without an argument, it is the TTL of the row itself.
        let selectors = columns + ["ttl()"] + columns.dropFirst(keyColumns.count).map { "ttl(\($0))" }
        let conditions = keyColumns.map { "\(CQLIdentifier.quoted($0.name)) = ?" }
        let cql = "SELECT \(selectors.joined(separator: ", ")) FROM \(table) WHERE \(conditions.joined(separator: " AND "))"
        var rows = session.rows(cql, arguments: TholosArguments(positions: key), options: .init(consistency: .quorum))
            .makeAsyncIterator()
        guard let row = try await rows.next() else { return CacheEntry(element: nil, size: 0) }
        let fields = CodedValue(.fields(Array(zip(names, row.cells))))
        let seconds = row.values.dropFirst(names.count).flatMap { $0.array ?? [$0] }.compactMap(\.int).filter { $0 > 0 }.min()
        // The server counts whole seconds, so nearly one of them may have passed.
        let expiry = seconds.map { start + .seconds($0 - 1) }
        return CacheEntry(element: try fields.decode(Row.self, isCQL: true), size: fields.size, expiry: expiry)
    }
}
