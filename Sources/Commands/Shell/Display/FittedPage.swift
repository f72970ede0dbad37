// SPDX-License-Identifier: Apache-2.0

internal import TextFormat

/// A page of rows that is made to fit a terminal's width: long values are shortened, and then the last columns are left out.
///
/// Numbers, times and UUIDs are never shortened, since a part of one looks like another value.
struct FittedPage {
    /// No value is shortened to less, unless the terminal is narrower.
    private static let widthMin: Int = 20

    private let header: [TextCell]
    private let rows: [[TextCell]]
    private let width: Int
    /// The widths of the columns that are shown.
    private var widths: [Int] = []

    init(header: [TextCell], rows: [[TextCell]], width: Int) {
        self.header = header
        self.rows = rows
        self.width = width
        // A space leads the line, the rule ends with a dash, and " | " stands between columns.
        var room = width + 1
        var wanted: [Int] = []
        for (index, name) in header.enumerated() {
            let cells = rows.map { $0[index] }
            let whole = cells.reduce(name.width) { max($0, $1.width) }
            let least = cells.reduce(min(whole, Self.widthMin)) { $1.style == .number ? max($0, $1.width) : $0 }
            guard least + 3 <= room || index == 0 else { break }
            widths.append(max(min(least, room - 3), 1))
            wanted.append(whole)
            room -= widths[index] + 3
        }
        while room > 0, let index = widths.indices.filter({ widths[$0] < wanted[$0] }).min(by: { widths[$0] < widths[$1] }) {
            widths[index] += 1
            room -= 1
        }
    }

    func text(colour: Bool) -> String {
        var layout = TableLayout(header: zip(header, widths).map(Self.shortened), colour: colour)
        return layout.page(rows.map { zip($0, widths).map(Self.shortened) }, withHeader: true) + note + "\n"
    }

    /// One line that says what is left out.
    private var note: String {
        let advice = "; see EXPAND, PAGER)"
        let omitted = header.dropFirst(widths.count).map(\.text)
        guard !omitted.isEmpty else { return "(values that end in … are shortened" + advice }
        let list = "(\(omitted.count) of \(header.count) columns not shown: " + omitted.joined(separator: ", ")
        return Self.shortened(TextCell(list, .plain), to: max(width - advice.count - 1, 1)).text + advice
    }

    private static func shortened(_ cell: TextCell, to width: Int) -> TextCell {
        guard cell.width > width else { return cell }
        var used = 0
        let kept = cell.text.prefix { character in
            used += DisplayWidth.of(character)
            return used < width
        }
        return TextCell(kept + "…", cell.style)
    }
}
