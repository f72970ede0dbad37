// SPDX-License-Identifier: Apache-2.0

extension CQLDuration {
    private static let millisecondsPerDay: Int64 = 86_400_000
    private static let nanosecondsPerMillisecond: Int64 = 1_000_000

    /// Whether nothing is in it that is shorter than a day.
    package var isOfWholeDays: Bool { nanoseconds == 0 }

    /// Whether nothing is in it that is shorter than a millisecond.
    package var isOfWholeMilliseconds: Bool { nanoseconds % Self.nanosecondsPerMillisecond == 0 }

    /// The moment that is this long after `moment`, or before it; nil if there is none.
    ///
    /// Both are in milliseconds since 1970. Months go first; where a month has no such day, its last one is meant.
    package func moved(_ moment: Int64, isBackward: Bool) -> Int64? {
        let sign: Int64 = isBackward ? -1 : 1
        let start = months == 0 ? moment : Self.moved(moment, months: sign * Int64(months))
        guard let start else { return nil }
        let rest = Int64(days) * Self.millisecondsPerDay + nanoseconds / Self.nanosecondsPerMillisecond
        let (end, overflow) = start.addingReportingOverflow(sign * rest)
        return overflow ? nil : end
    }

    /// Whether a part of it is below zero, and so none above.
    package var isNegative: Bool { months < 0 || days < 0 || nanoseconds < 0 }

    /// The last moment, not after `moment`, that is a whole number of these durations after `start`.
    ///
    /// Both are in milliseconds since 1970, `start` isn't the later one, and the duration isn't negative.
    package func floor(of moment: Int64, from start: Int64) -> Int64 {
        let rest = Int64(days) * Self.millisecondsPerDay + nanoseconds / Self.nanosecondsPerMillisecond
        if months == 0 {
            if rest == 0 { return moment }
            // The two may be further apart than a number with a sign can say.
            return moment - Int64(UInt64(bitPattern: moment &- start) % UInt64(rest))
        }
        func multiple(_ count: Int64) -> Int64? {
            let (sum, overflow) = count.multipliedReportingOverflow(by: rest)
            guard !overflow, let end = Self.moved(start, months: count * Int64(months)) else { return nil }
            let result = end.addingReportingOverflow(sum)
            return result.overflow ? nil : result.partialValue
        }
        // Months have no fixed length: the number of durations is found by halving.
        var fitting: Int64 = 0
        var tooMany = (Self.monthCount(moment) - Self.monthCount(start)) / Int64(months) + 1
        while tooMany - fitting > 1 {
            let middle = fitting + (tooMany - fitting) / 2
            if let end = multiple(middle), end <= moment { fitting = middle } else { tooMany = middle }
        }
        return multiple(fitting) ?? start
    }

    /// The months from the year 0 to the one in which a moment lies.
    private static func monthCount(_ moment: Int64) -> Int64 {
        let date = CivilDate(daysSinceEpoch: moment.dividedDown(by: millisecondsPerDay))
        return date.year * 12 + Int64(date.month - 1)
    }

    private static func moved(_ moment: Int64, months: Int64) -> Int64? {
        let date = CivilDate(daysSinceEpoch: moment.dividedDown(by: millisecondsPerDay))
        let month = monthCount(moment) + months
        let year = month.dividedDown(by: 12)
        let monthOfYear = Int(month - year * 12) + 1
        let day = min(date.day, CivilDate.daysInMonth(monthOfYear, year: year))
        guard let end = CivilDate(year: year, month: monthOfYear, day: day) else { return nil }
        let (shift, overflow) = (end.daysSinceEpoch - date.daysSinceEpoch)
            .multipliedReportingOverflow(by: millisecondsPerDay)
        let sum = moment.addingReportingOverflow(shift)
        return overflow || sum.overflow ? nil : sum.partialValue
    }
}
