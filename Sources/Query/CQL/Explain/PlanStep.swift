// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// A node of the tree that `EXPLAIN` returns.
struct PlanStep: Sendable {
    /// The most items of a list that a plan shows.
    static let listedMax: Int = 10

    var operation: String
    var detail: String
    var children: [PlanStep]
    /// Set on the step that stands for a replica.
    var replica: NodeID?
    /// Set on the step that stands for an index of a SELECT.
    var index: UInt32?
    var figures: ReadFigures?
    var rowsReturned: Int?
    /// In nanoseconds.
    var time: UInt64?

    init(_ operation: String, _ detail: String, _ children: [PlanStep] = []) {
        self.operation = operation
        self.detail = detail
        self.children = children
    }

    /// A count with its noun: `1 row`, `2 rows`.
    static func count(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }

    /// The columns of a plan's rows; with figures for `EXPLAIN ANALYZE`.
    static func columns(withFigures: Bool) -> ResultColumns {
        var columns: [(String, CQLType)] = [("id", .int), ("parent", .int), ("operation", .text), ("detail", .text)]
        if withFigures { columns += ReadFigures.columnNames.map { ($0, .bigint) } + [("time_ms", .double)] }
        return ResultColumns(columns.map { ColumnSpecification(keyspace: "system", table: "explain", name: $0, type: $1) })
    }

    /// The tree as rows, in depth-first order.
    func rows(withFigures: Bool, omitsColumns: Bool) -> RowsResult {
        var cells: ByteWriter = ByteWriter(capacity: 1024)
        var count: Int32 = 0
        append(to: &cells, count: &count, parent: nil, withFigures: withFigures)
        let metadata: ResultMetadata = ResultMetadata(columns: Self.columns(withFigures: withFigures), omitsColumns: omitsColumns)
        return RowsResult(metadata: metadata, rowCount: Int(count), cells: cells.array)
    }

    /// Puts each replica's figures on its step.
    mutating func attach(_ replicas: [NodeID: ReadUsage]) {
        if let replica { figures = replicas[replica]?.figures }
        for index in children.indices { children[index].attach(replicas) }
    }

    /// Marks the indexes that lose to others.
    mutating func reject(_ reasons: RejectedIndexes.Reasons) {
        for place in children.indices {
            guard let reason = children[place].index.flatMap({ reasons[$0] }) else { continue }
            children[place].operation = "Rejected index"
            children[place].detail += "; \(reason)"
        }
    }

    private func append(to cells: inout ByteWriter, count: inout Int32, parent: Int32?, withFigures: Bool) {
        let id: Int32 = count
        count += 1
        var values: [[UInt8]?] = [ValueCoding.int32(id), parent.map(ValueCoding.int32), Array(operation.utf8), Array(detail.utf8)]
        if withFigures {
            values += ReadFigures.values(figures, rowsReturned: rowsReturned) + [time.map(ValueCoding.milliseconds)]
        }
        for value in values { cells.appendBytes(value) }
        for child in children { child.append(to: &cells, count: &count, parent: id, withFigures: withFigures) }
    }
}

extension ReadFigures {
    /// The columns that plans and `system_views.slow_queries` have in common.
    static let columnNames: [String] = ["rows_read", "rows_filtered", "rows_returned", "tombstones", "sstables", "blocks"]

    /// The values of `columnNames`; null for what was not counted.
    static func values(_ figures: ReadFigures?, rowsReturned: Int?) -> [[UInt8]?] {
        let counts: [Int?] = [
            figures?.rowsRead, figures?.rowsFiltered, rowsReturned, figures?.tombstones, figures?.sstables, figures?.blocks,
        ]
        return counts.map { count in count.map { ValueCoding.int64(Int64($0)) } }
    }
}

extension ValueCoding {
    /// A time in nanoseconds as a `double` of milliseconds, to the microsecond.
    static func milliseconds(_ nanoseconds: UInt64) -> [UInt8] { double(Double(nanoseconds / 1000) / 1000) }
}
