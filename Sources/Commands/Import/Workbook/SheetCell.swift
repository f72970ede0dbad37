// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A place in a sheet. Rows and columns count from 1.
struct CellAddress: Comparable, CustomStringConvertible {
    var row: Int
    var column: Int

    static func < (left: CellAddress, right: CellAddress) -> Bool { (left.row, left.column) < (right.row, right.column) }

    var description: String {
        var (letters, rest) = ("", column)
        while rest > 0 {
            letters = String(Unicode.Scalar(UInt8(ascii: "A") + UInt8((rest - 1) % 26))) + letters
            rest = (rest - 1) / 26
        }
        return letters + String(row)
    }
}

extension CellAddress {
    /// Reads an address such as `AB12`.
    init?(_ text: ByteView) {
        var (column, count) = (0, 0)
        while count < min(text.count, 4), case let letter = (text[count] | 0x20) &- UInt8(ascii: "a"), letter < 26 {
            column = column * 26 + Int(letter) + 1
            count += 1
        }
        guard count > 0, let row = FieldParser.integer(text.dropFirst(count)), row > 0 else { return nil }
        self.init(row: Int(row), column: column)
    }
}

/// The value of a cell.
enum CellValue {
    /// An error, or a formula without a result.
    case missing
    case text(ByteView)
    case boolean(Bool)
    /// Digits, of which there may be more than a double keeps.
    case integer(ByteView)
    case number(Double)
    /// A local time, counted from 1970.
    case date(milliseconds: Int64, showsTime: Bool)
    /// A time of day, or an elapsed time.
    case time(milliseconds: Int64)

    static let millisecondsPerDay: Int64 = 86_400_000
    /// Excel takes 1900 for a leap year, and other programs do not. Their day numbers agree from 1900-03-01 on.
    static let firstAgreedDay: Double = 61

    /// A count of days in the format of a date or a time; nil outside the years 1 to 9999.
    init?(days: Double, format: NumberFormat, countsFrom1904: Bool) {
        guard days.magnitude < 1e7 else { return nil }
        let day = Self.millisecondsPerDay
        let milliseconds = Int64((days * Double(day)).rounded())
        let isTime = format == .time ? days <= 1 : days >= 0 && days < 1 && !countsFrom1904
        guard format != .elapsed, !isTime else {
            self = .time(milliseconds: milliseconds)
            return
        }
        let origin: Int64 = countsFrom1904 ? -24_107 : days >= 1 && days < Self.firstAgreedDay - 1 ? -25_568 : -25_569
        let moment = milliseconds + origin * day
        guard moment >= -719_162 * day, moment < 2_932_897 * day else { return nil }
        self = .date(milliseconds: moment, showsTime: format != .date)
    }
}
