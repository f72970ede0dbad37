// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Numbers, sizes, times and tables as people read them.
package enum Text {
    /// A number with its noun: `1 file`, `2,000 files`.
    package static func count(_ value: Int, _ noun: String) -> String { "\(value.grouped) \(noun)\(value == 1 ? "" : "s")" }

    /// A size in the unit that suits it: `10.4 MiB`.
    package static func size(_ bytes: Int) -> String {
        if bytes < 1024 { return "\(bytes) B" }
        var value = Double(bytes) / 1024
        var units = ["KiB", "MiB", "GiB", "TiB"][...]
        while value >= 1000, units.count > 1 {
            value /= 1024
            units = units.dropFirst()
        }
        return decimal(value, digits: 1) + " " + (units.first ?? "")
    }

    /// A number with a fixed number of decimals.
    package static func decimal(_ value: Double, digits: Int = 2) -> String {
        guard value.isFinite, value.magnitude < 1e15 else { return "\(value)" }
        var scale = 1
        for _ in 0..<digits { scale *= 10 }
        let scaled = Int((value.magnitude * Double(scale)).rounded())
        let sign = value < 0 && scaled > 0 ? "-" : ""
        guard digits > 0 else { return sign + String(scaled) }
        return sign + String(scaled / scale) + "." + TextDigits.padded(String(scaled % scale), digits)
    }

    /// A write timestamp as a date: `2026-11-23T01:02:03.000004Z`; far off, as the number that it is.
    package static func time(microseconds: Int64) -> String {
        let days = microseconds.dividedDown(by: 86_400_000_000)
        // Timestamps are the client's: they need not be times.
        guard days > -1_000_000, days < 3_000_000 else { return String(microseconds) }
        let rest = microseconds - days * 86_400_000_000
        return CivilDate(daysSinceEpoch: days).description + "T" + TimeOfDay.clock(seconds: rest / 1_000_000) + "."
            + TextDigits.padded(rest % 1_000_000, 6) + "Z"
    }

    /// A local time as a date: `2026-11-23T01:02:03Z`.
    package static func time(seconds: Int64) -> String {
        let days = seconds.dividedDown(by: 86_400)
        guard days > -1_000_000, days < 3_000_000 else { return String(seconds) }
        let rest = seconds - days * 86_400
        return CivilDate(daysSinceEpoch: days).description + "T" + TimeOfDay.clock(seconds: rest) + "Z"
    }

    /// Rows of cells in columns; those named in `right` are aligned to the right.
    package static func table(_ rows: [[String]], right: Set<Int>) -> [String] {
        var table = TextTable()
        for row in rows { table.add(row.map { TerminalText.escaped($0) }) }
        return table.lines(gap: 2, right: right)
    }
}

extension Int {
    /// The number with separators between thousands: `1,234,567`.
    package var grouped: String {
        magnitude < 1000 ? String(self) : (self / 1000).grouped + "," + TextDigits.padded(Int64(abs(self % 1000)), 3)
    }
}
