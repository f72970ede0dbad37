// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQL
internal import CQLProtocol
internal import Model

/// The CQL statement that writes one kind of row of a batch, and the binding of its markers.
struct WriteStatement: Sendable {
    /// Rows of one kind share a statement.
    struct Kind: Hashable {
        /// Whether the row has no clustering, and so only static cells.
        let isStatic: Bool
        /// Counters are appended to.
        let mode: RowWrite.Mode
        /// If set, it only compares this column with the stored one, as an `ImportedList` or as `ImportedKeys`.
        var list: Int?
    }

    private enum Marker {
        case cell(Int)
        /// A field of the user-defined type in a cell.
        case field(Int, place: Int)
        case list(Int)
        case listTimes
        case timestamp
        case timeToLive
    }

    let text: String
    private let markers: [Marker]

    init(_ table: ImportTable, columns: [ImportColumn], kind: Kind, isTransactional: Bool) {
        let used = columns.indices.filter { !kind.isStatic || (columns[$0].role != .regular && !columns[$0].role.isClustering) }
        let names = columns.map { CQLIdentifier.quotedIfNeeded($0.name) }
        let using = table.hasCounters ? "" : isTransactional ? " USING TTL ?" : " USING TIMESTAMP ? AND TTL ?"
        let times: [Marker] = table.hasCounters ? [] : isTransactional ? [.timeToLive] : [.timestamp, .timeToLive]
        guard kind.mode != .insert else {
            let (list, values) = (used.map { names[$0] }.joined(separator: ", "), used.map { _ in "?" }.joined(separator: ", "))
            text = "INSERT INTO \(table.name.cql) (\(list)) VALUES (\(values))\(using)"
            markers = used.map(Marker.cell) + times
            return
        }
        var assignments: [(text: String, marker: Marker)] = []
        let required: [Int] = RecordCheck(table.constraints, names: columns.map(\.name))?.requiredPlaces ?? []
        for index in used where kind.mode == .append && (columns[index].type.isMultiCell || columns[index].type == .counter) {
            guard case .userDefined(let type, _) = columns[index].type else {
                assignments.append(("\(names[index]) = \(names[index]) + ?", .cell(index)))
                continue
            }
            for (place, field) in type.fields.enumerated() {
                assignments.append(("\(names[index]).\(CQLIdentifier.quotedIfNeeded(field.name)) = ?", .field(index, place: place)))
            }
        }
        if let list = kind.list { assignments = [("\(names[list]) += ? AT ?", .list(list))] }
        // Each write must give the `NOT NULL` columns, also one that adds elements.
        let replaced = used.filter {
            kind.mode == .update ? !columns[$0].role.isKey : required.contains($0) && !columns[$0].type.isMultiCell
        }
        assignments.insert(contentsOf: replaced.map { ("\(names[$0]) = ?", .cell($0)) }, at: 0)
        let listTimes: [Marker] = kind.list == nil ? [] : [.listTimes]
        let key = used.filter { columns[$0].role.isKey }
        text =
            "UPDATE \(table.name.cql)\(using) SET \(assignments.map(\.text).joined(separator: ", ")) WHERE "
            + key.map { "\(names[$0]) = ?" }.joined(separator: " AND ")
        markers = times + assignments.map(\.marker) + listTimes + key.map(Marker.cell)
    }

    /// - Parameter emptied: the columns that get null instead of their values.
    func bind(_ batch: RowBatch, row: Int, emptied: [Int] = [], with builder: inout BoundValuesBuilder) -> BoundValues {
        for marker in markers {
            switch marker {
            case .cell(let column) where emptied.contains(column): builder.appendNull()
            case .listTimes: builder.append(batch.write(row: row).whole?.times ?? [])
            case .list where batch.write(row: row).whole != nil: builder.append(batch.write(row: row).whole?.value ?? [])
            case .cell(let column), .list(let column):
                switch batch.cell(row: row, column: column) {
                case .unset: builder.appendUnset()
                case .null: builder.appendNull()
                case .value(let view): builder.append(view)
                }
            case .field(let column, let place):
                if case .value(let view) = batch.cell(row: row, column: column), let field = view.field(place) {
                    builder.append(field)
                } else {
                    builder.appendUnset()
                }
            case .timestamp: builder.append(integer: batch.timestamp(row: row))
            case .timeToLive:
                if let seconds = batch.write(row: row).timeToLive {
                    builder.append(integer: seconds)
                } else {
                    builder.appendUnset()
                }
            }
        }
        return builder.finish()
    }
}
