// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// Reads a date from text: by a format, or in the usual notations, such as ISO 8601, `1/31/2020` and `31 Jan 2020 10:00 PM EST`.
struct DateParser {
    /// Hours east of UTC, for abbreviations that have one common meaning.
    private static let zoneHours: [String: Int] = [
        "z": 0, "ut": 0, "utc": 0, "gmt": 0, "wet": 0, "west": 1, "bst": 1, "cet": 1, "cest": 2, "eet": 2, "eest": 3, "msk": 3,
        "jst": 9, "kst": 9, "aest": 10, "aedt": 11, "nzst": 12, "nzdt": 13, "est": -5, "edt": -4, "cst": -6, "cdt": -5, "mst": -7,
        "mdt": -6, "pst": -8, "pdt": -7, "akst": -9, "akdt": -8, "hst": -10,
    ]

    private var rest: ArraySlice<UInt8>
    /// The parts read so far, by their letters in a format.
    ///
    /// "z" is the offset in minutes.
    private var parts: [Unicode.Scalar: Int] = [:]

    static func time(of text: String, format: DateFormat?, in zone: TimeZone) throws -> Int64 {
        // Without a format, many notations are tried.
        try charge(format == nil ? 1024 + 16 * text.utf8.count : 64 + 4 * text.utf8.count)
        var parser = DateParser(rest: ArraySlice(text.utf8))
        let isRead = format.map { parser.read($0) } ?? parser.readFreeForm()
        guard isRead, parser.rest.isEmpty, let local = parser.civilTime() else {
            throw DocumentError(
                .conversionFailure,
                "\(text.excerpt) is not a valid date" + (format == nil ? "" : " in that format")
            )
        }
        let offset = parser.parts["z"]
        guard offset == nil || zone.isUTC else {
            throw DocumentError(.conversionFailure, "\(text.excerpt) names its time zone; leave out the timezone argument")
        }
        return (offset.map { TimeZone(rules: ZoneRules(offset: $0 * 60)) } ?? zone).time(of: local) ?? 0
    }

    private func civilTime() -> CivilTime? {
        let (hour, minute, second) = (parts["H"] ?? 0, parts["M"] ?? 0, parts["S"] ?? 0)
        guard hour < 24, minute < 60, second < 60, parts["H"] != nil || (parts["M"] ?? parts["S"]) == nil else { return nil }
        let time = ((hour * 60 + minute) * 60 + second) * 1000 + (parts["L"] ?? 0)
        if let year = parts["G"] {
            let (week, weekday) = (parts["V"] ?? 1, parts["u"] ?? 1)
            guard (1...53).contains(week), (1...7).contains(weekday), (parts["Y"] ?? parts["m"] ?? parts["d"]) == nil else {
                return nil
            }
            return CivilTime(isoYear: year, week: week, weekday: weekday, time: time)
        }
        guard let year = parts["Y"], (parts["V"] ?? parts["u"]) == nil else { return nil }
        // As in MongoDB, the day of the year is read from 0, although it is written from 1.
        if let days = parts["j"] { return days <= 365 ? CivilTime(year: year, day: days + 1, time: time) : nil }
        guard let month = parts["m"], let day = parts["d"], (1...12).contains(month) else { return nil }
        let local = CivilTime(year: year, month: month, day: day, time: time)
        return (1...local.daysInMonth).contains(day) ? local : nil
    }

    private mutating func read(_ format: DateFormat) -> Bool {
        format.items.allSatisfy { item in
            switch item {
            case .literal(let scalar): scalar.utf8.allSatisfy { rest.popFirst() == $0 }
            case .specifier(let letter): read(letter)
            }
        }
    }

    private mutating func read(_ letter: Unicode.Scalar, digits: ClosedRange<Int>? = nil) -> Bool {
        switch letter {
        case "b", "B": return set("m", month())
        case "z": return set("z", zoneOffset())
        case "Z": return set("z", sign().flatMap { sign in number(1...4).map { sign * $0 } })
        case "L": return set("L", fraction(digitsMax: digits?.upperBound ?? 3))
        case "Y", "G": return set(letter, number(digits ?? 1...4))
        case "j": return set(letter, number(1...3))
        case "u": return set(letter, number(1...1))
        case "M", "S": return set(letter, number(digits ?? 2...2))
        default: return set(letter, number(digits ?? 1...2))
        }
    }

    private mutating func set(_ letter: Unicode.Scalar, _ value: Int?) -> Bool {
        guard let value else { return false }
        parts[letter] = value
        return true
    }

    /// The notations of a date, tried in order.
    ///
    /// A space stands for any separators.
    private static let dateNotations = [
        "Y-m-d", "Y/m/d", "G-WV-u", "GWVu", "G-WV", "Ymd", "YmdHMS", "m/d/Y", "d-m-Y", "d.m.Y", "Y-b-d", "d/b/Y", "b d Y", "d b Y",
        "m/d/y", "d b y", "y-m-d", "Y-m", "b Y", "b d",
    ]
    private static let whitespace: String = " \t\n\r\u{B}\u{C}"
    private static let timeNotations = ["H:M:S.L", "H:M:S", "H:M", "H.M.S", "HMS", "HM", "H"]

    private mutating func readFreeForm() -> Bool {
        skip(Self.whitespace)
        if skip("@") { return readEpochSeconds() }
        attempt { DateUnit.weekday(named: $0.word()) != nil && $0.skip(", ") }
        guard read(firstOf: Self.dateNotations) else { return false }
        if parts["G"] == nil, parts["d"] == nil { parts["d"] = 1 }
        if attempt({ $0.skip(" ,:Tt") && $0.read(firstOf: Self.timeNotations) }) { attempt { $0.readMeridiem() } }
        skip(" ")
        attempt { $0.read("z") }
        // The year comes last in the output of the `date` command.
        if (parts["Y"] ?? parts["G"]) == nil {
            skip(" ")
            guard read(notation: "Y") else { return false }
        }
        skip(Self.whitespace)
        // JavaScript appends the name of the zone in parentheses.
        if parts["z"] != nil, rest.first == UInt8(ascii: "("), rest.last == UInt8(ascii: ")") { rest = [] }
        return true
    }

    private mutating func readEpochSeconds() -> Bool {
        let sign: Int = rest.first == UInt8(ascii: "-") ? sign() ?? 1 : 1
        guard let seconds = number(1...15) else { return false }
        let time: CivilTime = CivilTime(milliseconds: sign * seconds * 1000)
        parts = ["Y": time.year, "m": time.month, "d": time.day, "H": time.hour, "M": time.minute, "S": time.second, "z": 0]
        return true
    }

    private mutating func read(firstOf notations: [String]) -> Bool {
        notations.contains { notation in attempt { $0.read(notation: notation) } }
    }

    private mutating func read(notation: String) -> Bool {
        let isCompact = notation.allSatisfy(\.isLetter) && notation.utf8.count > 1
        let isRead = notation.unicodeScalars.allSatisfy { letter in
            switch letter {
            case " ":
                attempt { ["st", "nd", "rd", "th"].contains($0.word()) }
                return skip(" ,.-")
            case "Y", "G": return read(letter, digits: 4...4)
            case "y": return set("Y", number(2...2).map { $0 + ($0 < 70 ? 2000 : 1900) }) && rest.first != UInt8(ascii: ":")
            case "L": return read(letter, digits: 1...12)
            case "-", "/", ".", ":", "W": return rest.popFirst() == UInt8(ascii: letter)
            default: return read(letter, digits: isCompact ? 2...2 : 1...2)
            }
        }
        return isRead && rest.first.map(Self.isDigit) != true
    }

    private mutating func readMeridiem() -> Bool {
        skip(" ")
        let word = word()
        guard word == "am" || word == "pm", let hour = parts["H"], (1...12).contains(hour) else { return false }
        return set("H", hour % 12 + (word == "pm" ? 12 : 0))
    }

    /// Runs `step`, and undoes it if it fails.
    @discardableResult
    private mutating func attempt(_ step: (inout DateParser) -> Bool) -> Bool {
        var trial = self
        guard step(&trial) else { return false }
        self = trial
        return true
    }

    @discardableResult
    private mutating func skip(_ characters: String) -> Bool {
        let count = rest.prefix(while: characters.utf8.contains).count
        rest = rest.dropFirst(count)
        return count > 0
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }

    private mutating func number(_ digits: ClosedRange<Int>) -> Int? {
        let text = rest.prefix(digits.upperBound).prefix(while: Self.isDigit)
        rest = rest.dropFirst(text.count)
        return digits.contains(text.count) ? text.reduce(0) { $0 * 10 + Int($1 & 15) } : nil
    }

    /// The digits after a decimal point, as thousandths.
    private mutating func fraction(digitsMax: Int) -> Int? {
        let before = rest.count
        guard var value = number(1...digitsMax).map({ $0 * 1000 }) else { return nil }
        for _ in rest.count..<before { value /= 10 }
        return value
    }

    /// The letters that follow, in lowercase.
    private mutating func word() -> String {
        let letters = rest.prefix(16).prefix { ($0 | 0x20) &- UInt8(ascii: "a") < 26 }
        rest = rest.dropFirst(letters.count)
        return String(decoding: letters.map { $0 | 0x20 }, as: UTF8.self)
    }

    private mutating func month() -> Int? {
        let word = word()
        if word == "sept" { return 9 }
        return DateFormat.monthNames.firstIndex { $0.lowercased() == word || $0.prefix(3).lowercased() == word }.map { $0 + 1 }
    }

    private mutating func sign() -> Int? {
        guard let byte = rest.first, "+-".utf8.contains(byte) else { return nil }
        rest = rest.dropFirst()
        return byte == UInt8(ascii: "-") ? -1 : 1
    }

    /// Minutes east of UTC, from `Z`, `EST`, `+01:30` or `GMT+2`.
    private mutating func zoneOffset() -> Int? {
        let name = word()
        guard name.isEmpty || name == "gmt" || name == "utc", let sign = sign() else { return Self.zoneHours[name].map { $0 * 60 } }
        let before = rest.count
        guard let first = number(1...4) else { return nil }
        if before - rest.count > 2 { return sign * (first / 100 * 60 + first % 100) }
        guard first <= 24 else { return nil }
        return skip(":") ? number(2...2).map { sign * (first * 60 + $0) } : sign * first * 60
    }
}
