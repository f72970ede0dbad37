// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// The bounds that a filter sets to the `_id` of a CQL table's rows, as the tools do that read a table in parts.
///
/// Rows are stored by token, so each part still passes all keys. But it tests them in place, and converts only its own rows.
final class TableIDRange: @unchecked Sendable {  // Owner: the shard that reads the scan's current page.
    private let table: TableSchema
    private let isPlain: Bool
    private let firstKeyType: CQLType
    private var lower: Value?
    private var upper: Value?
    private var partitionKey: ByteWriter = ByteWriter(capacity: 64)

    /// Nil if the filter has no such bounds.
    init?(_ table: TableSchema, filter: Document) {
        // A partition whose rows were all left out would show as one that has only static cells.
        guard table.statics.isEmpty else { return nil }
        self.table = table
        isPlain = RowDocuments.hasPlainID(table) && table.decimalKeyColumns.isEmpty
        firstKeyType = table.partitionKey[0].type
        collect(filter)
        if lower == nil, upper == nil { return nil }
    }

    private func collect(_ filter: Document) {
        for field in filter.prefix(16) {
            if field.name == "$and" {
                for clause in field.container?.prefix(4) ?? Document().prefix(0) { collect(clause.container ?? Document()) }
            } else if field.name == "_id", field.type == .document, let operators = field.container, operators.size <= 4096,
                operators.first?.nameBytes.buffer.first == UInt8(ascii: "$")
            {
                lower = lower ?? operators["$gte"] ?? operators["$gt"]
                upper = upper ?? operators["$lte"] ?? operators["$lt"]
            }
        }
    }

    /// False if the row cannot match. A damaged row passes, so that converting it reports the damage.
    func mayHold(key: ByteView, fragment: ByteView) -> Bool {
        guard let id = try? id(key: key, fragment: fragment) else { return true }
        if let lower, id.compare(lower) < 0 { return false }
        return upper.map { id.compare($0) <= 0 } ?? true
    }

    private func id(key: ByteView, fragment: ByteView) throws(MalformedBytes) -> Value {
        guard isPlain else {
            let decoded: KeyText.Decoded = try KeyText(table: table).decode(key, row: RowFragment(fragment))
            return try RowDocuments.id(decoded.partition + decoded.clustering, in: table).id
        }
        partitionKey.removeAll()
        var reader: ByteReader = ByteReader(key)
        _ = try Key.readPartitionKey(from: &reader, into: &partitionKey)
        return try firstKeyType.bson(partitionKey.view)
    }
}
