// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// The clustering values of a write whose decimals do not come back from their keys as they were written.
struct WrittenClustering {
    private let table: TableSchema
    /// By column id, the written values by their canonical ones.
    private var written: [UInt32: [[UInt8]: [UInt8]]] = [:]

    init(_ plan: WritePlan, _ bindings: borrowing Bindings) throws(CQLError) {
        table = plan.table
        guard !table.decimalKeyColumns.isEmpty, plan.kind != .delete else { return }
        for choice in plan.restrictions.clustering {
            for values in try choice.choice.values(choice.columns, bindings) {
                for (value, column) in zip(values, choice.columns) where column.type.hasDecimal {
                    let canonical: [UInt8] = value.withView(column.type.canonical)
                    if canonical != value { written[column.id, default: [:]][canonical] = value }
                }
            }
        }
    }

    /// Adds their cells to the fragment of the row with this key.
    func add(to row: inout ByteWriter, key: ByteView, timestamp: Int64) {
        guard !written.isEmpty, let decoded = try? KeyText(table: table).decode(key) else { return }
        var values: [UInt32: [UInt8]] = [:]
        for (part, column) in zip(decoded.clustering, table.clustering) { values[column.id] = written[column.id]?[part.value] }
        OriginalKey.add(values, timestamp: timestamp, to: &row)
    }
}
