// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A `$dateTrunc` of a field into bins of a fixed length, which a group can compute without evaluating the expression.
struct DateBins: Sendable {
    /// The start of the year 2000, in milliseconds since 1970.
    private static let origin: Int64 = 946_684_800_000

    let path: FieldPath
    /// In milliseconds.
    private let length: Int64

    /// Nil unless the unit is at most a day, the time zone is UTC, and only the date varies.
    init?(_ node: ExpressionNode) {
        guard case .call(let site) = node, site.name == "$dateTrunc", let path = site.arguments[0]?.plainPath,
            let unit = site.arguments[1]?.constant?.asString.flatMap(DateUnit.init(rawValue:)), unit.isFixed || unit == .day,
            site.arguments[3...].allSatisfy({ $0 == nil }),
            let size = site.arguments[2].map({ $0.constant?.asExactInt64 }) ?? 1, (1...1_000_000).contains(size)
        else { return nil }
        self.path = path
        length = size * Int64(unit.milliseconds)
    }

    /// Whether two times, in milliseconds, are in the same bin.
    func hasOneBin(from first: Int64, through last: Int64) -> Bool {
        guard case .date(let a) = start(of: .date(first)), case .date(let b) = start(of: .date(last)) else { return false }
        return a == b
    }

    /// Whether each bin begins at a multiple of so many milliseconds.
    func consist(ofWindows window: Int64) -> Bool {
        window > 0 && length.isMultiple(of: window) && Self.origin.isMultiple(of: window)
    }

    /// The start of a date's bin; `other` for any value that the expression must judge.
    func start(of value: BorrowedValue) -> BorrowedValue {
        guard case .date(let time) = value, time.magnitude < 1 << 60 else { return .other }
        let offset: Int64 = (time - Self.origin) % length
        return .date(time - (offset < 0 ? offset + length : offset))
    }
}
