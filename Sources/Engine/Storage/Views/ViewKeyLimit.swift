// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Finds the rows that a materialized view cannot show, because their key there would be too long.
package enum ViewKeyLimit {
    private static let sizeMax: Int = 65_535

    /// A cheap test that nearly all rows fail. The encoding of keys can shrink a collection to a fraction of its size.
    package static func mayApply(key: ByteView, row: ByteView) -> Bool { 16 * key.count + row.count > sizeMax }

    /// Why the view would lack a row, or the written part of one; nil if it would not.
    package static func problem(key: ByteView, row: ByteView, of base: TableSchema, in view: TableSchema) -> String? {
        guard mayApply(key: key, row: row), EntryHeader.timestampToDelete(row) != .min, var fragment = try? RowFragment(row),
            let decoded = try? KeyText(table: base).decode(key), decoded.kind == Key.clustered
        else { return nil }
        var values: [UInt32: [UInt8]] = [:]
        for (column, part) in zip(base.partitionKey + base.clustering, decoded.partition + decoded.clustering) {
            values[column.id] = part.value
        }
        let keyColumns = (view.partitionKey + view.clustering).map(\.id)
        while let cell = try? fragment.nextCell() {
            guard cell.flags.hasValue, !cell.isOriginalKey, keyColumns.contains(cell.column) else { continue }
            values[cell.column] = cell.value.array
        }
        guard keyColumns.allSatisfy({ values[$0] != nil }) else { return nil }
        for condition in view.view?.conditions ?? [] {
            guard let value = values[condition.column], let column = base.column(id: condition.column) else { continue }
            guard value.withView({ condition.isMet(by: $0, of: column.type) }) else { return nil }
        }
        // Each part of a composite partition key has a length and an end byte.
        var partitionSize = view.partitionKey.count > 1 ? 3 * view.partitionKey.count : 0
        for column in view.partitionKey {
            let value = values[column.id] ?? []
            partitionSize += view.options.lineage.padsKeys ? column.type.padded(value).count : value.count
        }
        let size = max(partitionSize, view.clustering.reduce(0) { $0 + (values[$1.id]?.count ?? 0) })
        guard size > sizeMax else { return nil }
        let names = (size == partitionSize ? view.partitionKey : view.clustering).map(\.name).joined(separator: ", ")
        return "Key length of \(size) is longer than maximum of \(sizeMax) (\(names) in the view \(view.keyspace).\(view.name));"
            + " write a shorter value, or give the view another key"
    }
}
