// SPDX-License-Identifier: Apache-2.0

/// Rows whose columns stand under each other.
package struct TextTable {
    private var rows: [[TextCell]] = []

    /// - Parameter heading: its first row, if any.
    package init(_ heading: [String] = []) {
        if !heading.isEmpty { add(heading) }
    }

    package mutating func add(_ row: [String]) { rows.append(row.map { TextCell($0, .plain) }) }

    /// - Parameter gap: the spaces between columns, at least.
    package func text(gap: Int) -> String { lines(gap: gap, right: []).map { $0 + "\n" }.joined() }

    /// Lines without spaces at their ends. The columns named in `right` are aligned to the right.
    func lines(gap: Int, right: Set<Int>) -> [String] {
        var widths = [Int](repeating: 0, count: rows.map(\.count).max() ?? 0)
        for (column, cell) in rows.flatMap({ $0.enumerated() }) { widths[column] = max(widths[column], cell.width) }
        return rows.map { row in
            var line = row.enumerated()
                .map { right.contains($0) ? $1.right(widths[$0], colour: false) : $1.left(widths[$0], colour: false) }
                .joined(separator: String(repeating: " ", count: gap))
            while line.last == " " { line.removeLast() }
            return line
        }
    }
}
