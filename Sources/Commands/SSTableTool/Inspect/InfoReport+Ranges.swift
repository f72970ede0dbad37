// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage
internal import TextFormat

/// Between what the values of a column lie in a file, by which reads with conditions pass over it.
struct RangeFacts {
    let column: ColumnSchema
    private let least: [UInt8]
    private let greatest: [UInt8]

    /// Those of the columns of which the file knows it, by id.
    static func of(_ reader: SSTableReader, _ table: TableSchema?) -> [RangeFacts] {
        guard let table else { return [] }
        let fine = reader.statistics.columnRanges?.columns ?? [:]
        let ranges = fine.merging(reader.statistics.coarseRanges.columns) { own, _ in own }
        return table.columns.sorted { $0.id < $1.id }.compactMap { column in
            guard let range = ranges[column.id], range.valueCount > 0, range.isBounded else { return nil }
            let order = ColumnOrder(column.type)
            guard let least = order.value(of: range.least), let greatest = order.value(of: range.greatest) else { return nil }
            return RangeFacts(column: column, least: least, greatest: greatest)
        }
    }

    var text: String { "\(column.name) \(literal(least)) to \(literal(greatest))" }

    /// Of a long value only the beginning is known.
    private func literal(_ value: [UInt8]) -> String {
        value.withView { column.type.literal($0) } + (value.count == ColumnRange.bytesMax ? "…" : "")
    }

    var json: JSON {
        .object([
            ("least", least.withView { DumpEntry.json($0, column.type) }),
            ("greatest", greatest.withView { DumpEntry.json($0, column.type) }),
        ])
    }
}
