// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import TextFormat

/// Finds the rows of a sheet that sum other rows.
///
/// A label alone proves little, since a record may be named "Total Recall". Such a row is reported, but never left out.
struct SheetTotals {
    private struct Row {
        var number: Int = 0
        var textCount: Int = 0
        var hasLabel: Bool = false
        /// Whether more words follow "Total", as in a name.
        var mayBeName: Bool = false
        var hasConstant: Bool = false
        var sumsOwnColumn: Bool = false
    }

    /// The sums of a column's numbers in all records so far, and in those since the last total.
    private struct Sums {
        var all: Double = 0
        var group: Double = 0

        func contains(_ value: Double) -> Bool {
            let tolerance = abs(value) * 1e-9
            return abs(all - value) < tolerance || abs(group - value) < tolerance
        }
    }

    private(set) var certain: [Int] = []
    private var doubtful: [Int] = []
    private var row: Row = Row()
    private var numbers: [(column: Int, value: Double)] = []
    private var sums: [Sums] = []
    /// The most texts in a row with numbers.
    private var textCountMax: Int = 0
    private var numberRowCount: Int = 0

    /// The addresses must ascend.
    mutating func add(_ value: CellValue, at address: CellAddress, hasFormula: Bool, sumsOwnColumn: Bool) {
        if address.row != row.number { endRow() }
        row.number = address.row
        if sumsOwnColumn { row.sumsOwnColumn = true }
        switch value {
        case .text(let text): addText(text.trimmed)
        case .number(let number):
            while sums.count <= address.column { sums.append(Sums()) }
            numbers.append((address.column, number))
            fallthrough
        default: if !hasFormula { row.hasConstant = true }
        }
    }

    private mutating func addText(_ text: ByteView) {
        guard !text.isEmpty else { return }
        row.textCount += 1
        var label = text
        if label[label.count - 1] == UInt8(ascii: ":") { label = label.prefix(label.count - 1) }
        if label.buffer.last.map({ $0 | 0x20 }) == UInt8(ascii: "s") { label = label.prefix(label.count - 1) }
        guard label.count >= 5 else { return }
        let beginsWithWord = label.count > 5 && label[5] == 0x20 && label.prefix(5).isWord("total")
        if beginsWithWord || label.dropFirst(label.count - 5).isWord("total") { row.hasLabel = true }
        if beginsWithWord { row.mayBeName = true }
    }

    private mutating func endRow() {
        let isLabelled = row.hasLabel && !numbers.isEmpty
        // The second record often has a number of the first.
        let mayBeRecord = row.mayBeName && numberRowCount < 2
        // A total leaves some text columns empty, if there are several.
        let addsUp =
            isLabelled && !mayBeRecord && row.textCount < max(textCountMax, 2)
            && numbers.count { sums[$0.column].contains($0.value) } * 2 >= numbers.count
        let isTotal = addsUp || (row.sumsOwnColumn && (row.hasLabel || (!row.hasConstant && row.textCount < 2)))
        if isTotal {
            certain.append(row.number)
        } else if isLabelled || row.sumsOwnColumn {
            doubtful.append(row.number)
        }
        for (column, value) in numbers {
            let old = sums[column]
            sums[column] = isTotal ? Sums(all: old.all) : Sums(all: old.all + value, group: old.group + value)
        }
        if !numbers.isEmpty {
            textCountMax = max(textCountMax, row.textCount)
            numberRowCount += 1
        }
        row = Row()
        numbers.removeAll(keepingCapacity: true)
    }

    /// Ends the last row, and forgets the titles and the header.
    mutating func finish(firstRecord: Int) {
        endRow()
        certain.removeAll { $0 < firstRecord }
        doubtful.removeAll { $0 < firstRecord }
    }

    func warnings(areSkipped: Bool) -> [String] {
        func list(_ rows: [Int]) -> String {
            let first = rows.prefix(10).map { String($0) }.joined(separator: ", ")
            return rows.count == 1
                ? "row \(first)" : "rows \(first)\(rows.count > 10 ? " and \((rows.count - 10).grouped) more" : "")"
        }
        let effect = areSkipped ? "left out" : "imported as records, so sums will be too high; --skip-totals leaves them out"
        let doubt = "are imported as records, even with --skip-totals; if they are totals, delete them in the sheet"
        return (certain.isEmpty ? [] : ["the totals in \(list(certain)) are \(effect)"])
            + (doubtful.isEmpty ? [] : ["possible totals in \(list(doubtful)) \(doubt)"])
    }
}
