// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
import Model

/// A time of the histories, in microseconds since 1970, as users write and read it.
enum ClusterTime {
    /// A time without a zone is refused: taken for UTC, it would silently restore the data of another hour.
    @Sendable static func parse(_ text: String) throws -> Int64 {
        let clock = text.dropFirst(10)
        guard clock.contains(":"), clock.dropFirst().contains(where: { $0.isLetter || "+-".contains($0) }),
            let milliseconds = TimestampText.parse(Array(text.utf8)[...]), (0..<253_402_300_800_000).contains(milliseconds)
        else {
            throw ValidationError("expected a date, a time and a zone, such as 2026-03-06T14:01:00Z or 2026-03-06T15:01:00+01:00")
        }
        let fraction = clock.drop { $0 != "." }.dropFirst().prefix(while: \.isNumber)
        return milliseconds * 1000 + (Int64((fraction + "000000").dropFirst(3).prefix(3)) ?? 0)
    }

    /// In ISO 8601, with a fraction only if there is one.
    static func text(_ time: Int64) -> String {
        let whole = TimestampText.iso(milliseconds: time / 1_000_000 * 1000).prefix(19)
        return whole + (time % 1_000_000 == 0 ? "" : "." + String(1_000_000 + time % 1_000_000).dropFirst()) + "Z"
    }

    /// The whole seconds within a range, or the range itself if it has none.
    static func rounded(_ range: ClosedRange<Int64>) -> (first: String, last: String) {
        let first = (range.lowerBound + 999_999) / 1_000_000 * 1_000_000
        let last = range.upperBound / 1_000_000 * 1_000_000
        return first <= last ? (text(first), text(last)) : (text(range.lowerBound), text(range.upperBound))
    }

    static func text(_ range: ClosedRange<Int64>) -> String {
        let (first, last) = rounded(range)
        return "\(first) to \(last)"
    }
}
