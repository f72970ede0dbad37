// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// Drops the rows that cannot be among the first of a sort, so that they are neither written for DuckDB nor parsed by it.
///
/// It ranks a row by its first sort key, as a double. Different values may share a rank, but never swap. A row is dropped only
/// if enough earlier ones have a strictly better rank, so DuckDB still decides all ties.
final class SortCutoff {
    /// The ranks of different kinds cannot be compared.
    private enum Kind {
        case number, text, time
    }

    private static let countMax: Int = 1 << 20
    private static let powersOfTen: [Double] = Array(sequence(first: 1.0) { $0 < 1e22 ? $0 * 10 : nil })

    let column: SQLSource.Column
    private let count: Int
    private let sign: Double
    private let nullRank: Double
    /// That of the first value.
    private var kind: Kind?
    /// It has the `count` best ranks so far, among others.
    private var best: [Double] = []
    /// No worse rank is admitted.
    private var bound: Double = .infinity

    /// Nil if the result has too many rows to keep their ranks.
    init?(_ column: SQLSource.Column, _ ordering: SQLSelect.Ordering, limit: Int, offset: Int) {
        guard (1...Self.countMax).contains(limit), (0...Self.countMax).contains(offset) else { return nil }
        self.column = column
        count = limit + offset
        sign = ordering.isDescending ? -1 : 1
        nullRank = ordering.hasNullsFirst ? -.infinity : .infinity
    }

    /// Takes a table's value.
    func admits(cell: ByteView?) -> Bool {
        guard let cell else { return admits(rank: nullRank) }
        switch column.type {
        case .text, .ascii: return admits(Self.prefix(of: cell), .text)
        case .tinyint, .smallint, .int, .bigint, .counter, .varint, .timestamp, .time:
            return admits(ColumnShape.integer(cell).map { Double($0) }, .number)
        case .date: return admits(UInt32(cql: cell).map { Double($0) }, .number)
        case .double: return admits(Double(cql: cell), .number)
        case .float: return admits(Float(cql: cell).map { Double($0) }, .number)
        case .decimal: return admits(Self.number(ofDecimal: cell), .number)
        default: return true
        }
    }

    func admits(_ document: Document) -> Bool {
        var parent = document
        for name in column.path.dropLast() {
            guard let field = parent.field(name), field.type == .document, let inner = field.container else { return true }
            parent = inner
        }
        guard let field = parent.field(column.path[column.path.count - 1]) else { return admits(rank: nullRank) }
        switch field.type {
        case .null: return admits(rank: nullRank)
        case .int32: return admits(Double(field.payload.loadLittleEndian(0, as: Int32.self)), .number)
        case .int64: return admits(Double(field.payload.loadLittleEndian(0, as: Int64.self)), .number)
        case .double: return admits(Double(bitPattern: field.payload.loadLittleEndian(0, as: UInt64.self)), .number)
        case .date: return admits(Double(field.payload.loadLittleEndian(0, as: Int64.self)), .time)
        case .string: return admits(field.stringBytes.map(Self.prefix), .text)
        default: return true
        }
    }

    /// A value without a rank, or of another kind, must reach the feed, which notes mixed types.
    private func admits(_ value: Double?, _ found: Kind) -> Bool {
        if kind == nil { kind = found }
        guard let value, kind == found else { return true }
        return admits(rank: sign * (value.isNaN ? .infinity : value))
    }

    private func admits(rank: Double) -> Bool {
        guard rank < bound else { return rank == bound }
        best.append(rank)
        if best.count >= 2 * count {
            best.sort()
            best.removeLast(best.count - count)
            bound = best[count - 1]
        }
        return true
    }

    /// The first six bytes as a number, which a double holds exactly.
    private static func prefix(of text: ByteView) -> Double {
        var number: UInt64 = 0
        for index in 0..<6 { number = number << 8 | (index < text.count ? UInt64(text[index]) : 0) }
        return Double(number)
    }

    /// Nil unless both operands of the division are exact. More than one rounding could swap two values.
    private static func number(ofDecimal cell: ByteView) -> Double? {
        guard cell.count > 4, let scale = Int32(cql: cell.prefix(4)), powersOfTen.indices.contains(Int(scale)),
            let unscaled = ColumnShape.integer(cell.dropFirst(4)), unscaled.magnitude <= 1 << 53
        else { return nil }
        return Double(unscaled) / powersOfTen[Int(scale)]
    }
}
