// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A unit of date arithmetic.
///
/// Days and longer units follow the calendar of a time zone; shorter ones have a fixed length.
enum DateUnit: String, Sendable {
    case year, quarter, month, week, day, hour, minute, second, millisecond

    private static let weekdays = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"]

    init(_ value: Value?, of name: String) throws {
        guard let text = value?.asString else { throw DocumentError(5_439_013, name, needs: "a string as its unit", got: value) }
        guard let unit = DateUnit(rawValue: text) else {
            throw DocumentError(.failedToParse, name, needs: "a unit from millisecond to year", got: value)
        }
        self = unit
    }

    /// 0 is Sunday.
    ///
    /// The name is whole or its first three letters, in any case.
    static func weekday(named name: String) -> Int? {
        let name = String(decoding: name.utf8.prefix(16), as: UTF8.self).lowercased()
        return weekdays.firstIndex { $0 == name || $0.prefix(3) == name }
    }

    /// Nil for units that are not made of months.
    var months: Int? { self == .year ? 12 : self == .quarter ? 3 : self == .month ? 1 : nil }

    /// The usual length; for units of months the average.
    var milliseconds: Int {
        switch self {
        case .year, .quarter, .month: (months ?? 1) * 2_629_746_000
        case .week: 7 * CivilTime.dayLength
        case .day: CivilTime.dayLength
        case .hour: 3_600_000
        case .minute: 60_000
        case .second: 1000
        case .millisecond: 1
        }
    }

    var isFixed: Bool { milliseconds < CivilTime.dayLength }

    /// Whether so many units fit between the first and the last date.
    func spans(_ amount: Int64) -> Bool { Int128(amount.magnitude) * Int128(milliseconds) <= Int128(UInt64.max) }

    /// Nil if out of range.
    ///
    /// A day that the resulting month lacks becomes its last day.
    func add(_ amount: Int64, to time: Int64, in zone: TimeZone) -> Int64? {
        guard spans(amount) else { return nil }
        if isFixed || amount == 0 { return Int64(exactly: Int128(time) + Int128(amount) * Int128(milliseconds)) }
        var local = zone.local(time)
        if let months {
            local.month += Int(amount) * months
            local.day = min(local.day, local.daysInMonth)
        } else {
            local.day += Int(amount) * (milliseconds / CivilTime.dayLength)
        }
        return zone.time(of: local, prefersEarlier: amount > 0)
    }

    /// How many boundaries of the unit lie between two times.
    func boundaries(from start: Int64, to end: Int64, in zone: TimeZone, startOfWeek: Int) -> Int128 {
        guard isFixed else { return Int128(number(of: zone.local(end), startOfWeek) - number(of: zone.local(start), startOfWeek)) }
        let (startOffset, endOffset) = (Int128(zone.offset(at: start) * 1000), Int128(zone.offset(at: end) * 1000))
        let length = Int128(milliseconds)
        let local =
            (Int128(end) + endOffset).floorDivided(by: length).quotient
            - (Int128(start) + startOffset).floorDivided(by: length).quotient
        return local - (endOffset - startOffset) / length
    }

    /// The start of the bin of `size` units that holds `time`; nil if out of range.
    ///
    /// Bins are counted from the year 2000.
    func truncate(_ time: Int64, size: Int, in zone: TimeZone, startOfWeek: Int) -> Int64? {
        var origin = CivilTime(year: 2000)
        if isFixed {
            let elapsed = Int128(time) - Int128(zone.time(of: origin) ?? 0)
            return Int64(exactly: Int128(time) - elapsed.floorDivided(by: Int128(size) * Int128(milliseconds)).remainder)
        }
        if self == .week { origin.day += (startOfWeek - origin.weekday + 7) % 7 }
        let units =
            (number(of: zone.local(time), startOfWeek) - number(of: origin, startOfWeek)).floorDivided(by: size).quotient * size
        if let months { origin.month += units * months } else { origin.day += units * (milliseconds / CivilTime.dayLength) }
        return zone.time(of: origin, prefersEarlier: true)
    }

    /// Numbers the calendar's units consecutively.
    private func number(of local: CivilTime, _ startOfWeek: Int) -> Int {
        if let months { return (local.year * 12 + local.month - 1).floorDivided(by: months).quotient }
        return self == .week ? (local.dayNumber + 4 - startOfWeek).floorDivided(by: 7).quotient : local.dayNumber
    }
}
