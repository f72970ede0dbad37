// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Client
internal import Environment
internal import Model
internal import ToolSupport

/// The statements that a repair or its undo sends to one row.
struct RowWrites: Sendable {
    private static let batchBytes: Int = 256 << 10

    private let table: ComparedTable
    private let key: ComparedTable.RowKey
    private var statements: [(text: String, values: [[UInt8]])] = []

    var isEmpty: Bool { statements.isEmpty }

    init(at key: ComparedTable.RowKey, of table: ComparedTable) { (self.key, self.table) = (key, table) }

    /// Without a lifetime, the table's default applies.
    mutating func insertKey(at time: Int64, lifetime: Int32?) {
        let names = table.keys.map { CQLIdentifier.quoted($0.name) }.joined(separator: ", ")
        let markers = key.map { _ in "?" }.joined(separator: ", ")
        statements.append(("INSERT INTO \(table.name.cql) (\(names)) VALUES (\(markers)) \(Self.using(time, lifetime))", key))
    }

    mutating func deleteRow(at time: Int64) { add("DELETE FROM \(table.name.cql) \(Self.using(time))") }

    /// Deletes a counter if there is no time.
    mutating func delete(_ column: ClusterCatalog.Column, at time: Int64?) {
        add("DELETE \(CQLIdentifier.quoted(column.name)) FROM \(table.name.cql)" + (time.map { " " + Self.using($0) } ?? ""))
    }

    mutating func increment(_ column: ClusterCatalog.Column, by amount: Int64) {
        add("UPDATE \(table.name.cql) SET \(CQLIdentifier.quoted(column.name)) += ?", [ValueCoding.int64(amount)])
    }

    /// Applies an operation such as `+= ?` to a column.
    mutating func update(
        _ column: ClusterCatalog.Column,
        _ operation: String,
        at time: Int64,
        lifetime: Int32?,
        _ values: [[UInt8]]
    ) {
        add("UPDATE \(table.name.cql) \(Self.using(time, lifetime)) SET \(CQLIdentifier.quoted(column.name))\(operation)", values)
    }

    /// Writes one cell outside a list, or deletes it if there is no value. Returns false if the column's type has no such field.
    mutating func assign(
        _ column: ClusterCatalog.Column,
        _ path: [UInt8],
        _ value: [UInt8]?,
        at time: Int64,
        lifetime: Int32?
    ) -> Bool {
        var operation = value == nil ? " = null" : " = ?"
        var values = value.map { [$0] } ?? []
        switch column.hasElements ? column.type : nil {
        case .set: (operation, values) = (value == nil ? " -= ?" : " += ?", [ValueCoding.collection([path])])
        case .map: (operation, values) = ("[?]" + operation, [path] + values)
        case .userDefined(let type, _):
            guard let place = path.withView(type.place(ofPath:)) else { return false }
            operation = ".\(CQLIdentifier.quoted(type.fields[place].name))" + operation
        default: break
        }
        update(column, operation, at: time, lifetime: lifetime, values)
        return true
    }

    /// Returns why a write failed. It may have been applied all the same.
    func send(to target: ComparedCluster) async throws(ImportError) -> String? {
        var pending = statements[...]
        while !pending.isEmpty {
            var text = "BEGIN \(table.hasCounters ? "COUNTER" : "UNLOGGED") BATCH "
            var values: [[UInt8]] = []
            var byteCount = 0
            while text.utf8.count + byteCount < Self.batchBytes, let statement = pending.popFirst() {
                text += statement.text + "; "
                values += statement.values
                byteCount += statement.values.reduce(0) { $0 + 4 + $1.count }
            }
            let parameters = QueryParameters(consistency: target.consistency, values: BoundValues(values))
            // A second attempt could double an increment or a list's elements.
            do throws(ClientError) {
                _ = try await target.connection.query(text + "APPLY BATCH", parameters, isIdempotent: false)
            } catch {
                guard error.serverError?.kind == .unauthorized else { return "the write failed: \(error.message)" }
                throw .failure("cannot write to \(table.name): \(error.message)")
            }
        }
        return nil
    }

    private static func using(_ time: Int64, _ lifetime: Int32? = nil) -> String {
        "USING TIMESTAMP \(time)" + (lifetime.map { " AND TTL \($0)" } ?? "")
    }

    private mutating func add(_ text: String, _ values: [[UInt8]] = []) {
        statements.append(("\(text) WHERE \(table.condition(for: key))", values + key))
    }
}
