// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import TextFormat

/// Draws the rows of `EXPLAIN` as a tree.
struct PlanTree {
    private static let stepColumns: [String] = ["id", "parent", "operation", "detail"]

    private let columns: [ColumnSpecification]
    private let rows: [[[UInt8]?]]
    private let colour: Bool

    /// Nil if the rows are not a plan.
    init?(_ result: ShellRows, colour: Bool) {
        guard result.columns.map(\.name).starts(with: Self.stepColumns), result.columns[0].keyspace == "system",
            result.columns[0].table == "explain", result.rows.allSatisfy({ $0.count == result.columns.count })
        else { return nil }
        columns = result.columns
        rows = result.rows
        self.colour = colour
    }

    var text: String {
        var text: String = "\n"
        // By a step's id: what stands before the lines of its children.
        var indents: [[UInt8]?: String] = [:]
        var lastChildren: [[UInt8]?: Int] = [:]
        for (index, row) in rows.enumerated() { lastChildren[row[1]] = index }
        for (index, row) in rows.enumerated() {
            let isLast: Bool = lastChildren[row[1]] == index
            let outer: String? = indents[row[1]]
            let indent: String = outer.map { $0 + (isLast ? "   " : "│  ") } ?? ""
            indents[row[0]] = indent
            text += (outer.map { $0 + (isLast ? "└─ " : "├─ ") } ?? "") + paint(value(row, 2), .heading) + ": \(value(row, 3))\n"
            let figures: [String] = figures(row)
            guard !figures.isEmpty else { continue }
            text += indent + (lastChildren[row[0]] == nil ? "  " : "│ ") + figures.joined(separator: ", ") + "\n"
        }
        return text + "\n"
    }

    private func figures(_ row: [[UInt8]?]) -> [String] {
        columns.indices.dropFirst(Self.stepColumns.count).filter { row[$0] != nil }.map { index in
            let (name, figure): (String, String) = (columns[index].name, paint(value(row, index), .number))
            return name == "time_ms" ? "\(figure) ms" : "\(ValueText.escaped(String(name.map { $0 == "_" ? " " : $0 }))) \(figure)"
        }
    }

    private func value(_ row: [[UInt8]?], _ index: Int) -> String {
        ValueText.escaped(ValueText.plain(row[index], columns[index].type))
    }

    private func paint(_ text: String, _ style: Style) -> String { colour ? style.paint(text) : text }
}
