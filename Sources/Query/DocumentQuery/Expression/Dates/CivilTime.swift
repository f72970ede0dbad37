// SPDX-License-Identifier: Apache-2.0

internal import Model

/// A date and time in the proleptic Gregorian calendar, without a time zone.
///
/// Fields may be set out of their range: month 13 is January of the next year.
struct CivilTime {
    static let dayLength = 86_400_000

    var year: Int
    var month = 1
    var day = 1
    /// Milliseconds since midnight.
    var time = 0

    var hour: Int { time / 3_600_000 }
    var minute: Int { time / 60_000 % 60 }
    var second: Int { time / 1000 % 60 }
    var millisecond: Int { time % 1000 }

    /// Days since 1970-01-01.
    var dayNumber: Int {
        let (years, months) = (month - 1).floorDivided(by: 12)
        return Int(CivilDate.daysSinceEpoch(year: Int64(year + years), month: months + 1, day: day))
    }

    /// Milliseconds since 1970-01-01, which may exceed 64 bits.
    var milliseconds: Int128 { Int128(dayNumber) * Int128(Self.dayLength) + Int128(time) }

    /// 0 is Sunday.
    var weekday: Int { (dayNumber + 4).floorDivided(by: 7).remainder }
    /// 1 is Monday.
    var isoWeekday: Int { (weekday + 6) % 7 + 1 }
    var dayOfYear: Int { dayNumber - CivilTime(year: year).dayNumber + 1 }
    /// Week 1 begins on the first Sunday of the year.
    var week: Int { (dayOfYear + 6 - weekday) / 7 }
    var isoWeek: Int { (thursday.dayOfYear + 6) / 7 }
    var isoYear: Int { thursday.year }
    var daysInMonth: Int { CivilTime(year: year, month: month + 1).dayNumber - CivilTime(year: year, month: month).dayNumber }

    /// An ISO week belongs to the year of its Thursday.
    private var thursday: CivilTime { CivilTime(dayNumber: dayNumber + 4 - isoWeekday) }
}

extension CivilTime {
    init(dayNumber: Int, time: Int = 0) {
        let date: CivilDate = CivilDate(daysSinceEpoch: Int64(dayNumber))
        self.init(year: Int(date.year), month: date.month, day: date.day, time: time)
    }

    /// The time `offset` seconds east of UTC.
    init(milliseconds: Int, offset: Int = 0) {
        let (days, rest) = milliseconds.floorDivided(by: Self.dayLength)
        let (carry, time) = (rest + offset * 1000).floorDivided(by: Self.dayLength)
        self.init(dayNumber: days + carry, time: time)
    }

    init(isoYear: Int, week: Int, weekday: Int, time: Int) {
        let inFirstWeek = CivilTime(year: isoYear, day: 4)
        self.init(dayNumber: inFirstWeek.dayNumber - inFirstWeek.isoWeekday + (week - 1) * 7 + weekday, time: time)
    }
}

extension SignedInteger {
    /// Division that rounds down, so that the remainder of a positive divisor is never negative.
    func floorDivided(by divisor: Self) -> (quotient: Self, remainder: Self) {
        let (quotient, remainder) = quotientAndRemainder(dividingBy: divisor)
        return remainder < 0 ? (quotient - 1, remainder + divisor) : (quotient, remainder)
    }
}
