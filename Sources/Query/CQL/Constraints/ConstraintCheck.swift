// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQLProtocol
internal import DocumentQuery
internal import Model

/// Tests the entries of a write against its table's constraints. As in SQL, null passes all but `NOT NULL`.
///
/// Used by one thread at a time.
final class ConstraintCheck {
    private static let expressionsMax: Int = 256

    /// By pattern, since to compile one costs more than a write.
    private var expressions: [[UInt8]: RegularExpression] = [:]
    private var keyValue: ByteWriter = ByteWriter(capacity: 0)

    /// A pattern that must match the whole text, as in Cassandra.
    static func expression(_ pattern: [UInt8]) throws(CQLError) -> RegularExpression {
        let text: String = String(decoding: pattern, as: UTF8.self)
        do {
            // By itself first, so that an unbalanced parenthesis cannot close the group around it.
            _ = try RegularExpression(pattern: text, options: "")
            return try RegularExpression(pattern: "\\A(?:\(text)\\E)\\z", options: "")
        } catch {
            throw .invalid("REGEXP() has an \(error.message)")
        }
    }

    func check(key: ByteView, value: ByteView, of table: TableSchema) throws(CQLError) {
        let kindOffset: Int = Key.partitionLength(of: key)
        let isStatic: Bool = key[kindOffset] == Key.staticRow
        // Rows may always be deleted.
        guard isStatic || key[kindOffset] == Key.clustered && !Key.isMarker(key) else { return }
        let row: Row = try Self.decoding { () throws(MalformedBytes) in try Row(value) }
        for (id, constraints) in table.options.constraints.sorted(by: { $0.key < $1.key }) {
            guard let column = table.column(id: id), column.kind == .partitionKey || (column.kind == .static) == isStatic else {
                continue
            }
            let cell: ByteView?
            if column.isInKey {
                cell =
                    row.isLive ? try Self.decoding { () throws(MalformedBytes) in try self.value(of: column, in: key, table) } : nil
            } else {
                cell = row.values[id]
            }
            for constraint in constraints {
                if let cell {
                    try check(cell, of: column, against: constraint)
                } else if constraint.kind == .notNull, row.isLive || row.deleted.contains(id) {
                    throw Self.refusal(ofNullIn: column)
                }
            }
        }
    }

    /// A write that leaves all static columns unset has no entry for them to be tested.
    static func checkUnsetStatics(of table: TableSchema) throws(CQLError) {
        guard table.hasConstraints else { return }
        for column in table.statics where table.options.constraints[column.id]?.contains(where: { $0.kind == .notNull }) == true {
            throw refusal(ofNullIn: column)
        }
    }

    static func refusal(ofNullIn column: ColumnSchema) -> CQLError {
        .invalid("Column value does not satisfy value constraint for column '\(column.name)' as it is null.")
    }

    func check(_ value: ByteView, of column: ColumnSchema, against constraint: ColumnConstraint) throws(CQLError) {
        let refusal: String = "Column value does not satisfy value constraint for column '\(column.name)'"
        if value.isEmpty, !column.type.hasEmptyValue, !column.type.isMultiCell { throw .invalid("\(refusal) as it is empty.") }
        switch constraint.kind {
        case .notNull: break
        case .scalar:
            guard !constraint.holds(try column.type.order(value.array, constraint.operand)) else { return }
            throw .invalid("\(refusal). It should be \(constraint.text(of: column))")
        case .length, .octetLength:
            try charge(value.count / 32)
            let isOfBytes: Bool = constraint.kind == .octetLength || column.type == .blob
            let length: Int = isOfBytes ? value.count : GenericFunction.length(of: value)
            let bound: Int = Int(constraint.operand.withView { Int32(cql: $0) } ?? 0)
            guard !constraint.holds(length - bound) else { return }
            throw .invalid("\(refusal). It has a length of \(length) and it should be \(constraint.sign) \(bound)")
        case .json:
            do { _ = try JSONValue.parse(value.array) } catch {
                try charge(0)
                throw .invalid(
                    "Value for column '\(column.name)' violated JSON constraint as it is not a valid JSON: \(error.reason)"
                )
            }
        case .regexp:
            let isMatch: Bool = try matches(value, constraint.operand)
            guard !constraint.holds(isMatch ? 0 : 1) else { return }
            let pattern: String = constraint.operand.withView { CQLType.text.literal($0) }
            throw .invalid("Value does \(isMatch ? "" : "not ")match regular expression \(pattern) of column '\(column.name)'")
        }
    }

    private func matches(_ text: ByteView, _ pattern: [UInt8]) throws(CQLError) -> Bool {
        if expressions.count >= Self.expressionsMax { expressions.removeAll() }
        if expressions[pattern] == nil { expressions[pattern] = try Self.expression(pattern) }
        do { return try expressions[pattern]?.matches(text) == true } catch {
            try charge(0)
            throw .invalid(error.message)
        }
    }

    /// The value of a key column; valid until the next call.
    private func value(of column: ColumnSchema, in key: ByteView, _ table: TableSchema) throws(MalformedBytes) -> ByteView {
        var reader: ByteReader = ByteReader(key)
        keyValue.removeAll()
        _ = try Key.readPartitionKey(from: &reader, into: &keyValue)
        guard column.kind == .clustering else {
            return try Key.splitPartitionKey(keyValue.view, count: table.partitionKey.count)[column.position]
        }
        _ = try reader.readByte()
        for component in table.clustering[...column.position] {
            keyValue.removeAll()
            try Key.readComponent(of: component, from: &reader, into: &keyValue)
        }
        return keyValue.view
    }

    private static func decoding<Value>(_ body: () throws(MalformedBytes) -> Value) throws(CQLError) -> Value {
        do { return try body() } catch { throw .invalid("malformed row: \(error)") }
    }

    /// What a fragment writes, by column id.
    private struct Row {
        /// Of a collection, that of any one element.
        var values: [UInt32: ByteView] = [:]
        var deleted: Set<UInt32> = []
        /// Whether the row exists after it, whatever was there before.
        let isLive: Bool

        init(_ bytes: ByteView) throws(MalformedBytes) {
            var fragment: RowFragment = try RowFragment(bytes)
            while let cell = try fragment.nextCell() {
                if cell.flags.contains(.originalKey) { continue }
                if cell.flags.hasValue {
                    values[cell.column] = cell.value
                } else if !cell.flags.contains(.path) {
                    deleted.insert(cell.column)
                }
            }
            isLive = fragment.liveness != nil || !values.isEmpty
        }
    }
}
