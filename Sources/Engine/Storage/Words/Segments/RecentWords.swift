// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// A word index of the cells that are in no SSTable yet. Rows have their ordinals in the order of their arrival.
final class RecentWords: WordSegment {
    var mask: RowMask = RowMask()
    var nextExpiry: Int64 = .max
    let isOrdered: Bool = false
    let table: WordTable = WordTable()
    private var rows: [(keyEnd: Int, version: UInt64)] = []
    private var keys: ByteWriter = ByteWriter()
    /// The last row of each key.
    private var ordinals: [[UInt8]: Int] = [:]

    var rowCount: Int { rows.count }
    var byteCount: Int { table.byteCount + 2 * keys.count + 96 * rows.count }

    /// The row of a key, unless it is masked.
    func ordinal(of key: [UInt8]) -> Int? { ordinals[key].flatMap { mask.contains($0) ? nil : $0 } }

    /// Makes a row of the terms that `table` has collected.
    ///
    /// - Parameter expiry: in seconds since 1970.
    func endRow(key: [UInt8], version: UInt64, expiry: Int64) {
        table.endRow(rows.count)
        ordinals[key] = rows.count
        keys.append(key)
        rows.append((keys.count, version))
        nextExpiry = min(nextExpiry, expiry)
    }

    func cursor(of term: ByteView) -> WordCursor { WordCursor(table.list(of: term)) }

    func cursor(withPositionsOf term: ByteView) -> WordCursor {
        WordCursor(table.list(of: term), positions: table.positions(of: term))
    }

    func terms(in ranges: [WordRange]) -> any TermCursor { RecentTerms(table, ranges) }

    func row(_ ordinal: Int) -> (key: ByteView, version: UInt64) {
        (keys.view[(ordinal == 0 ? 0 : rows[ordinal - 1].keyEnd)..<rows[ordinal].keyEnd], rows[ordinal].version)
    }

    func ordinals(of tokens: [TokenRange]) -> [Range<Int>] {
        guard tokens != [.all] else { return [0..<rowCount] }
        var runs: [Range<Int>] = []
        for ordinal in 0..<rowCount where tokens.holds(Key.token(of: row(ordinal).key)) {
            let start: Int = runs.last?.upperBound == ordinal ? runs.removeLast().lowerBound : ordinal
            runs.append(start..<ordinal + 1)
        }
        return runs
    }
}

private final class RecentTerms: TermCursor {
    private let table: WordTable
    private let ranges: [WordRange]
    private var numbers: Range<Int>

    init(_ table: WordTable, _ ranges: [WordRange]) { (self.table, self.ranges, numbers) = (table, ranges, 0..<table.termCount) }

    func current(_ budget: inout Int) -> ByteView? {
        while let number = numbers.first {
            let term: ByteView = table.name(number)
            budget -= 2
            let count: Int = ranges.prefixCount { $0.lower.withView { $0.compare(term) <= 0 } }
            if count > 0, ranges[count - 1].upper.withView({ term.compare($0) < 0 }) { return term }
            numbers.removeFirst()
        }
        return nil
    }

    func advance(sharing size: Int?) { numbers = numbers.dropFirst() }
}
