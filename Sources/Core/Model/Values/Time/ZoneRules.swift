// SPDX-License-Identifier: Apache-2.0

/// The offsets from UTC of a place, read from a TZif file (RFC 8536), or one fixed offset.
package struct ZoneRules: Sendable {
    /// In seconds since 1970, ascending.
    private var transitions: [Int] = []
    /// In seconds: before the first transition, then from each transition on.
    private var offsets: [Int]
    /// For times after the last transition.
    private var rule: DaylightRule?

    package init(offset: Int) { offsets = [offset] }

    /// Nil unless the text is `UTC`, `GMT` or an offset: `+01`, `+0130` or `+01:30`.
    init?(fixed name: String) {
        let text: [UInt8] = Array((name == "UTC" || name == "GMT" ? "+00" : name).utf8.prefix(8))
        var digits: [Int] = text.dropFirst().map { Int($0) - Int(UInt8(ascii: "0")) }
        if digits.count == 5, text[3] == UInt8(ascii: ":") { digits.remove(at: 2) }
        if digits.count == 2 { digits += [0, 0] }
        guard digits.count == 4, digits.allSatisfy((0...9).contains), "+-".utf8.contains(text[0]) else { return nil }
        let minutes: Int = (digits[0] * 10 + digits[1]) * 60 + digits[2] * 10 + digits[3]
        self.init(offset: minutes * (text[0] == UInt8(ascii: "-") ? -60 : 60))
    }

    /// Nil unless the file is a well-formed TZif file of version 2 or later.
    package init?(file: [UInt8]) {
        let headerSize = 44
        func number(at start: Int, size: Int) -> Int {
            file[start + 1..<start + size].reduce(Int(Int8(bitPattern: file[start]))) { $0 << 8 | Int($1) }
        }
        func block(at start: Int, timeSize: Int) -> (times: Int, types: Int, end: Int)? {
            guard start + headerSize <= file.count, file[start...].starts(with: "TZif".utf8) else { return nil }
            let counts = (0..<6).map { number(at: start + 20 + 4 * $0, size: 4) }
            let size = zip(counts, [1, 1, timeSize + 4, timeSize + 1, 6, 1]).map(*).reduce(0, +)
            guard counts.allSatisfy({ $0 >= 0 }), counts[4] > 0, start + headerSize + size <= file.count else { return nil }
            return (counts[3], counts[4], start + headerSize + size)
        }
        guard let old = block(at: 0, timeSize: 4), let (timeCount, typeCount, end) = block(at: old.end, timeSize: 8) else {
            return nil
        }
        let start = old.end + headerSize
        let types = [0] + file[start + 8 * timeCount..<start + 9 * timeCount].map { Int($0) }
        guard types.allSatisfy({ $0 < typeCount }) else { return nil }
        transitions = (0..<timeCount).map { number(at: start + 8 * $0, size: 8) }
        offsets = types.map { number(at: start + 9 * timeCount + 6 * $0, size: 4) }
        rule = DaylightRule(String(decoding: file[end...].filter { $0 != UInt8(ascii: "\n") }, as: UTF8.self))
    }

    /// Whether a name could be that of a TZif file, and cannot lead out of their folder.
    static func isFileName(_ name: String) -> Bool {
        name.utf8.count <= 64 && name.first?.isUppercase == true
            && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "/_+-".contains($0)) }
    }

    package var isUTC: Bool { offsets == [0] }

    /// Seconds east of UTC at a time in seconds since 1970.
    package func offset(atSecond second: Int) -> Int {
        let passed: Int = transitions.prefixCount { $0 <= second }
        return passed == transitions.count ? rule?.offset(atSecond: second) ?? offsets[passed] : offsets[passed]
    }

    /// Seconds east of UTC at a local time.
    ///
    /// A local time that occurs twice is the later one by default; one that is skipped moves forward.
    package func offset(atLocalSecond second: Int, prefersEarlier: Bool = false) -> Int {
        let (before, after) = (offset(atSecond: second - 86400), offset(atSecond: second + 86400))
        func holds(_ candidate: Int) -> Bool { offset(atSecond: second - candidate) == candidate }
        return holds(after) && !(prefersEarlier && holds(before)) ? after : before
    }
}

/// A POSIX rule for daylight saving time, such as `CET-1CEST,M3.5.0,M10.5.0/3`.
private struct DaylightRule: Sendable {
    private struct Change: Sendable {
        let month: Int
        /// 5 is the last week.
        let week: Int
        let weekday: Int
        let second: Int

        init?(_ text: Substring) {
            let parts = text.split(separator: "/")
            let numbers = (parts.first ?? "").dropFirst().split(separator: ".").compactMap { UInt8($0) }.map { Int($0) }
            guard text.first == "M", numbers.count == 3, (1...12).contains(numbers[0]) else { return nil }
            (month, week, weekday) = (numbers[0], numbers[1], numbers[2])
            second = parts.count > 1 ? DaylightRule.seconds(parts[1]) : 7200
        }

        func localSecond(in year: Int64) -> Int {
            let first: Int = Int(CivilDate(year: year, month: month, day: 1)?.daysSinceEpoch ?? 0)
            // 1970-01-01 was a Thursday, weekday 4.
            var day: Int = ((weekday - first - 4) % 7 + 7) % 7 + (week - 1) * 7
            if day >= CivilDate.daysInMonth(month, year: year) { day -= 7 }
            return (first + day) * 86400 + second
        }
    }

    private let standard: Int
    private let daylight: Int
    private let start: Change
    private let end: Change

    /// Nil for a zone without daylight saving time.
    init?(_ text: String) {
        let parts = text.split(separator: ",")
        guard parts.count == 3, let start = Change(parts[1]), let end = Change(parts[2]) else { return nil }
        var isQuoted = false
        let offsets = parts[0].split { character in
            if character == "<" || character == ">" { isQuoted.toggle() }
            return isQuoted || character == ">" || character.isLetter
        }
        guard let first = offsets.first else { return nil }
        standard = -Self.seconds(first)
        daylight = offsets.count > 1 ? -Self.seconds(offsets[1]) : standard + 3600
        (self.start, self.end) = (start, end)
    }

    private static func seconds(_ text: Substring) -> Int {
        let total = zip(text.split(separator: ":"), [3600, 60, 1]).map { abs(Int(Int16($0) ?? 0)) * $1 }.reduce(0, +)
        return text.first == "-" ? -total : total
    }

    func offset(atSecond second: Int) -> Int {
        let year: Int64 = CivilDate(daysSinceEpoch: Int64(second + standard).dividedDown(by: 86400)).year
        let (from, to) = (start.localSecond(in: year) - standard, end.localSecond(in: year) - daylight)
        let isDaylight = from < to ? second >= from && second < to : second >= from || second < to
        return isDaylight ? daylight : standard
    }
}
