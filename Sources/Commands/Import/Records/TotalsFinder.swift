// SPDX-License-Identifier: Apache-2.0

/// Finds the rows that sum other rows.
///
/// A label alone proves nothing, since a firm may be called Total. Nor does a sum alone, since 5 may follow 2 and 3.
struct TotalsFinder {
    struct Sum {
        var value: SIMD2<Double> = .zero
        /// How many of its terms are not 0.
        var count: Int = 0

        mutating func add(_ number: SIMD2<Double>) {
            value += number
            if number != .zero { count += 1 }
        }

        /// The number of terms after `start`, if they add up to `number`.
        func terms(of number: SIMD2<Double>, after start: Sum = Sum()) -> Int? {
            let error = value - start.value - number
            let isEqual = (0..<2).contains { abs(error[$0]) < abs(number[$0]) * 1e-11 + abs(value[$0]) * 1e-13 }
            return isEqual && count > start.count ? count - start.count : nil
        }
    }

    /// What the records so far have in a column.
    struct Column {
        var filledCount: Int = 0
        var textCount: Int = 0
        var largest: Double = 0
        /// Whether it has values that are no numbers or are negative, so that a total need not be large.
        var hidesSum: Bool = false
        var last: RowCell?
        /// Whether each number is one more than that above it.
        var isCounter: Bool = true
        var sum: Sum = Sum()
        /// `sum` as it was at the last totals, where groups begin.
        var starts: [Sum] = []
        /// `sum` with the rows that may or may not be totals.
        var sumOfAll: Sum = Sum()
        /// `sum` as it was behind the last row that is called Total.
        var sumAtLabel: Sum = Sum()

        var holdsNoText: Bool { filledCount > 0 && textCount == 0 }
    }

    /// How a row compares with the records above it.
    struct Evidence {
        var label: RowCell.Label = .none
        var hasText: Bool = false
        /// Whether it has an identifier, a date or a second text, which totals lack.
        var hasOwnValues: Bool = false
        /// Whether it has a text where all records have numbers or dates.
        var hasMisplacedText: Bool = false
        /// Whether its text is no label of totals and stands where records have their names.
        var hasName: Bool = false
        /// Whether it has a label such as `Total` and only amounts behind it, not all of which can be checked.
        var isUnchecked: Bool = false
        /// How many fields it lacks that all records have.
        var gapCount: Int = 0
        var numberCount: Int = 0
        /// How many of its numbers are at least the largest of their column, and how many at least its sum.
        var largeCount: Int = 0
        var hugeCount: Int = 0
        /// How many of its numbers are sums, the most terms of one, and the significant digits of all.
        var sumCount: Int = 0
        var termCount: Int = 0
        var digitCount: Int = 0
        /// Whether its only sum is in the first column, which usually has identifiers.
        var sumsOnlyFirst: Bool = false
        /// Whether it has no text, and a number in the first column. That may be a key, however well it adds up.
        var mayHaveKey: Bool = false
        /// Whether some sum holds only if the earlier candidates are records.
        var countsCandidates: Bool = false

        var isOdd: Bool { hasMisplacedText || gapCount > 0 }
    }

    private struct Candidate {
        let line: Int
        /// Its verdict if records follow that no total closes, and its verdict otherwise.
        let open: RowVerdict
        let closed: RowVerdict
        let isSum: Bool
        /// What it adds to the proof that the file has subtotals, which takes 6. Nil if that proof does not cover it.
        let weight: Int?
    }

    private(set) var columns: [Column] = []
    private var recordCount: Int = 0
    private var candidates: [Candidate] = []
    /// How many candidates stand above the last record.
    private var passedCount: Int = 0
    /// The rows that are called Total, but are no sum of the rows above them.
    private var namesakes: [(line: Int, isFirst: Bool, cells: [RowCell])] = []
    private var followsSum: Bool = false
    /// Whether `isCategory` has held for a row.
    private var hasCategory: Bool = false

    private static let groupCountMax: Int = 64
    private static let namesakeCountMax: Int = 1000

    /// Whether the rest of the file could make a total of some row.
    var hasCandidates: Bool { candidates.contains { $0.open != .record || $0.weight == 3 } || !namesakes.isEmpty }
    /// Whether the last row is certain to be a total, unless records follow.
    var endsWithTotal: Bool { candidates.count > passedCount && candidates.last?.closed == .certain }

    /// Returns whether the row is taken for a record.
    ///
    /// - Parameter hasFormula: whether a formula in it sums its own column.
    mutating func add(_ cells: [RowCell], line: Int, hasFormula: Bool) -> Bool {
        while columns.count < cells.count { columns.append(Column()) }
        let row = evidence(cells)
        let repeatsCategory = !hasFormula && isCategory(row, cells) && exchange(&hasCategory, with: true)
        let (open, closed) = repeatsCategory ? (.record, .record) : verdicts(row, hasFormula: hasFormula)
        let isSum = closed != .record && (row.sumCount > 0 || hasFormula)
        followsSum = row.sumCount > 0
        if isSum, row.countsCandidates {
            candidates.removeAll { $0.open != .certain }
            passedCount = candidates.count
            for index in columns.indices { (columns[index].sum, columns[index].starts) = (columns[index].sumOfAll, []) }
        }
        if closed == .record {
            passedCount = candidates.count
        } else {
            let weight: Int? = !isSum || row.hasOwnValues || row.hasName ? nil : row.termCount < 2 ? 0 : row.label == .none ? 2 : 3
            candidates.append(Candidate(line: line, open: open, closed: closed, isSum: isSum, weight: weight))
        }
        if isSum {
            endGroup(with: open == .certain ? [] : cells)
        } else {
            if row.label == .whole, !row.hasOwnValues, row.numberCount > 0, namesakes.count < Self.namesakeCountMax {
                namesakes.append((line, recordCount == 0, cells))
            }
            addRecord(cells)
        }
        for index in columns.indices where row.label == .whole { columns[index].sumAtLabel = columns[index].sum }
        return closed == .record
    }

    /// Whether Total seems to be one value among others, in a complete row that is not even near the sums of its group.
    private func isCategory(_ row: Evidence, _ cells: [RowCell]) -> Bool {
        guard row.label == .whole, cells[0].isFilled, cells[0].label == .none, !row.isOdd, !row.hasOwnValues, row.termCount < 2,
            row.sumCount < row.numberCount
        else { return false }
        return !zip(cells, columns).contains { cell, column in
            let error = column.sum.value - column.sumAtLabel.value - cell.number
            return column.sum.count > column.sumAtLabel.count + 1 && (0..<2).contains { abs(error[$0]) < abs(cell.number[$0]) / 10 }
        }
    }

    private mutating func endGroup(with cells: [RowCell]) {
        for (index, cell) in cells.enumerated() where cell.kind == .number { columns[index].sumOfAll.add(cell.number) }
        for index in columns.indices {
            if columns[index].starts.count == Self.groupCountMax { columns[index].starts.removeFirst() }
            columns[index].starts.append(columns[index].sum)
        }
    }

    private mutating func addRecord(_ cells: [RowCell]) {
        recordCount += 1
        for (index, cell) in cells.enumerated() where cell.isFilled {
            if let last = columns[index].last, cell.number.x != last.number.x + 1 { columns[index].isCounter = false }
            columns[index].last = cell
            columns[index].filledCount += 1
            if cell.kind == .text { columns[index].textCount += 1 }
            if cell.kind != .number || cell.number.max() < 0 { columns[index].hidesSum = true }
            guard cell.kind == .number else { continue }
            columns[index].largest = max(columns[index].largest, cell.number.max())
            columns[index].sum.add(cell.number)
            columns[index].sumOfAll.add(cell.number)
        }
    }

    func evidence(_ cells: [RowCell]) -> Evidence {
        var row = Evidence()
        row.label = cells.lazy.map(\.label).max() ?? .none
        // Without a known word, the first text may be one of another language.
        let labelPlace = cells.firstIndex { $0.kind == .text && $0.label == row.label }
        row.hasText = labelPlace != nil
        var lastSum: Double?
        for (index, (cell, column)) in zip(cells, columns).enumerated() {
            // A subtotal may repeat the name of its group.
            let namesGroup = index < labelPlace ?? 0 && cell.hash == column.last?.hash
            switch cell.kind {
            case .missing: break
            case .blank: if recordCount > 0, column.filledCount == recordCount { row.gapCount += 1 }
            case .text, .code:
                if cell.kind == .text, column.holdsNoText { row.hasMisplacedText = true }
                if index != labelPlace, cell.label == .none, !namesGroup { row.hasOwnValues = true }
            case .number where namesGroup || cell.number == .zero: break
            case .number:
                let value = cell.number.max()
                let counts = column.isCounter && value - 1 == column.last?.number.x
                let terms = counts && index == 0 ? nil : terms(of: cell.number, in: column)
                if index < labelPlace ?? 1, terms == nil { row.hasOwnValues = true }
                if index == 0, labelPlace == nil {
                    row.mayHaveKey = true
                    // The rows of a partition repeat its key.
                    if cell.hash == column.last?.hash { row.hasOwnValues = true }
                }
                row.numberCount += 1
                if value >= column.largest { row.largeCount += 1 }
                if abs(value) >= abs(column.sum.value.max()) { row.hugeCount += 1 }
                guard let terms else { continue }
                row.sumCount += 1
                row.sumsOnlyFirst = index == 0
                row.termCount = max(row.termCount, terms.count)
                if terms.hasCandidates { row.countsCandidates = true }
                if exchange(&lastSum, with: value) != value { row.digitCount += Self.digitCount(of: value) }
            }
        }
        if row.sumsOnlyFirst, row.numberCount > 1, row.digitCount < 3, row.label == .none { row.hasOwnValues = true }
        if let labelPlace, labelPlace < columns.count, row.label == .none, !row.hasMisplacedText {
            row.hasName = !row.isOdd || cells[labelPlace].hash != columns[labelPlace].last?.hash
        }
        if let labelPlace, row.label == .whole, !cells[..<labelPlace].contains(where: \.isFilled) {
            let amounts = zip(cells, columns).dropFirst(labelPlace + 1).filter { $0.0.isFilled }
            row.isUnchecked =
                amounts.allSatisfy(\.0.hasDigit) && amounts.contains { $1.hidesSum || $0.kind != .number && $1.sum.count > 0 }
        }
        // The margins of pandas are called All, which is also a common value.
        if cells.first?.isAll == true, !row.hasText, row.termCount > 1, row.sumCount == row.numberCount { row.label = .whole }
        return row
    }

    private func terms(of number: SIMD2<Double>, in column: Column) -> (count: Int, hasCandidates: Bool)? {
        if let count = column.sum.terms(of: number) { return (count, false) }
        // The total of a wider group follows that of its last part.
        for start in column.starts.suffix(candidates.count > passedCount ? Self.groupCountMax : 1).reversed() {
            if let count = column.sum.terms(of: number, after: start) { return (count, false) }
        }
        return column.sumOfAll.terms(of: number).map { ($0, true) }
    }

    private static func digitCount(of value: Double) -> Int {
        String(abs(value)).utf8.filter(RowCell.isDigit).drop { $0 == 0x30 }.reversed().drop { $0 == 0x30 }.count
    }

    private func verdicts(_ row: Evidence, hasFormula: Bool) -> (open: RowVerdict, closed: RowVerdict) {
        if hasFormula { return row.hasOwnValues && row.label == .none ? (.doubtful, .doubtful) : (.certain, .certain) }
        if row.hasOwnValues {
            return (.record, row.isUnchecked || (row.label == .whole && row.termCount > 1) ? .doubtful : .record)
        }
        if row.label != .none, row.sumCount > 0 {
            if row.hasMisplacedText { return (.certain, .certain) }
            let isProven = row.termCount > 1 && (row.label == .whole || row.sumCount > 1 || (row.isOdd && row.digitCount > 2))
            return isProven ? (row.isOdd ? .certain : .doubtful, .certain) : (row.isOdd ? .doubtful : .record, .doubtful)
        }
        // In 1, 1, 2, 4, 8, each number is the sum of all before it.
        let isSeries = followsSum && (row.countsCandidates || candidates.count == passedCount)
        if row.termCount > 1, row.sumCount * 2 >= row.numberCount, row.isOdd || !isSeries {
            let isLong = row.termCount > 2
            guard row.isOdd else {
                if isLong, row.digitCount > 5, row.hasText, row.sumCount == row.numberCount { return (.doubtful, .doubtful) }
                return (.record, row.digitCount > (isLong ? 2 : 5) ? .doubtful : .record)
            }
            let isProven =
                row.hasMisplacedText
                || (row.hasText ? isLong && row.digitCount > 4 : isLong || row.sumCount > 1 || row.gapCount > 1)
            // A transfer that empties an account has the sum too.
            let isCertain = isProven && !row.hasName && !row.sumsOnlyFirst && !row.mayHaveKey
            return (isProven && row.digitCount > 2 ? .doubtful : .record, isCertain ? .certain : .doubtful)
        }
        // What remains may be a total whose sums are out of date, or an average below a total.
        guard row.isUnchecked || columns.contains(where: { $0.sum.count > 0 }) else { return (.record, .record) }
        let isLarge = row.largeCount > 0
        if row.label == .whole || (row.label == .partial && row.hasMisplacedText) {
            return (row.isOdd && isLarge ? .doubtful : .record, row.isOdd || isLarge || row.isUnchecked ? .doubtful : .record)
        }
        let isBare = !row.hasText && row.gapCount > 1 && isLarge
        return (.record, isBare || (endsWithTotal && row.isOdd) ? .doubtful : .record)
    }

    /// The verdicts by line, except `.record`.
    ///
    /// - Parameter isAtEnd: whether the file has no more rows.
    func verdicts(isAtEnd: Bool) -> [Int: RowVerdict] {
        var found: [Int: RowVerdict] = [:]
        let hasSubtotals = candidates.reduce(0) { $0 + ($1.weight ?? 0) } >= 6
        let isClosed = isAtEnd ? candidates[passedCount...].contains(where: \.isSum) : candidates.count { $0.weight == 3 } > 1
        for (index, candidate) in candidates.enumerated() {
            let isLast = isAtEnd && index >= passedCount
            let verdict = isLast || (isClosed && candidate.isSum) ? candidate.closed : candidate.open
            found[candidate.line] = isClosed && hasSubtotals && candidate.weight != nil ? .certain : verdict
        }
        let hasTotals = found.values.contains(.certain)
        for (line, isFirst, cells) in namesakes {
            // Statistics often put the total first, and sorting puts it anywhere.
            let sumsOthers = isAtEnd && zip(cells, columns).contains { $1.sum.terms(of: $0.number * 2) ?? 0 > 2 }
            if sumsOthers || hasTotals { found[line] = sumsOthers && isFirst ? .certain : .doubtful }
        }
        return found.filter { $0.value != .record }
    }
}
