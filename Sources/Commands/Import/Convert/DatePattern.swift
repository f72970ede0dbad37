// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// An argument of `--date-format`: in the notation of strftime (`%m/%d/%Y`), or of Java and spreadsheets (`MM/dd/yyyy`).
struct DatePattern: Sendable {
    enum Match {
        case value(DateTime)
        /// The text has the pattern's shape, but there is no such date or time. No other reading may be tried.
        case outOfRange
        case none
    }

    private enum Item: Equatable {
        case year, twoDigitYear, month, day, dayOfYear, hour, minute, second, fraction
        case monthName, weekday, meridiem, zone, space
        case literal(UInt8)

        var isNumber: Bool {
            switch self {
            case .year, .twoDigitYear, .month, .day, .dayOfYear, .hour, .minute, .second, .fraction: true
            default: false
            }
        }
    }

    /// The numbers that have been read.
    private struct Parts {
        var (year, month, day) = (0, 1, 1)
        var (hour, minute, second, fraction) = (0, 0, 0, 0)
        var dayOfYear: Int?
        var meridiem: Int?
        var offset: Int?
    }

    /// Forms that have one meaning only, and so are read without being asked for.
    static let unambiguous: [DatePattern] = [
        "%d %b %Y", "%d-%b-%Y", "%b %d, %Y", "%b %d %Y", "%a, %d %b %Y", "%Y%m%dT%H%M%S", "%Y%m%dT%H%M%S%z",
    ].compactMap { try? DatePattern($0) }

    private static let months: [String] = [
        "january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december",
    ]
    private static let weekdays: [String] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"]
    private static let directives: [Character: Item] = [
        "Y": .year, "y": .twoDigitYear, "m": .month, "d": .day, "e": .day, "j": .dayOfYear, "H": .hour, "I": .hour, "M": .minute,
        "S": .second, "f": .fraction, "N": .fraction, "L": .fraction, "b": .monthName, "B": .monthName, "a": .weekday,
        "A": .weekday, "p": .meridiem, "z": .zone, "Z": .zone, "%": .literal(UInt8(ascii: "%")),
    ]

    private let items: [Item]
    let hasDate: Bool
    private let hasTime: Bool

    /// - Throws: `ImportError.usage` for an unknown letter, or a pattern that names neither a whole date nor a time.
    init(_ text: String) throws(ImportError) {
        let items = text.contains("%") ? Self.strftimeItems(text) : Self.letterItems(text)
        let has = { (kinds: [Item]) in kinds.contains { items?.contains($0) == true } }
        let parts = [has([.year, .twoDigitYear]), has([.month, .monthName, .dayOfYear])]
        hasDate = !parts.contains(false)
        hasTime = has([.hour])
        guard let items, hasDate || (hasTime && !parts.contains(true) && !has([.day])), hasTime || !has([.minute, .second]),
            !text.contains("%I") || has([.meridiem])
        else {
            throw .usage(
                "--date-format: expected a pattern of a date, a time or both, such as '%m/%d/%Y %H:%M' or 'dd.MM.yyyy', got "
                    + "\"\(text)\"; the directives are %Y %y %m %b %d %j %a %H %I %p %M %S %f %z"
            )
        }
        self.items = items
    }

    private static func literals(_ character: Character) -> [Item] {
        character == " " ? [.space] : character.utf8.map(Item.literal)
    }

    private static func strftimeItems(_ text: String) -> [Item]? {
        var rest = Substring(text.replacing("%F", with: "%Y-%m-%d").replacing("%T", with: "%H:%M:%S").replacing("%-", with: "%"))
        var items: [Item] = []
        while let character = rest.popFirst() {
            guard character == "%" else {
                items += literals(character)
                continue
            }
            guard let item = rest.popFirst().flatMap({ directives[$0] }) else { return nil }
            items.append(item)
        }
        return items
    }

    private static func letterItems(_ text: String) -> [Item]? {
        var rest = Substring(text)
        var items: [Item] = []
        while let character = rest.popFirst() {
            if character == "'" {
                items += rest.prefix { $0 != "'" }.flatMap(literals)
                rest = rest.drop { $0 != "'" }.dropFirst()
            } else if character.isASCII, character.isLetter, character != "T" {
                let count = 1 + rest.prefix { $0 == character }.count
                rest = rest.dropFirst(count - 1)
                guard let item = item(character, count: count, after: items.last(where: \.isNumber)) else { return nil }
                items.append(item)
            } else {
                items += literals(character)
            }
        }
        return items
    }

    /// People write both `HH:MM:SS` and `mm/dd/yyyy`, so the preceding number decides what M and S are.
    private static func item(_ letter: Character, count: Int, after previous: Item?) -> Item? {
        switch letter {
        case "y", "Y", "u": count == 2 ? .twoDigitYear : .year
        case "M", "m": count > 2 ? .monthName : previous == .hour ? .minute : .month
        case "d", "D": count > 2 ? (letter == "D" ? .dayOfYear : .weekday) : .day
        case "H", "h": .hour
        case "S", "s", "f": previous == .second ? .fraction : .second
        case "E": .weekday
        case "a": .meridiem
        case "X", "x", "Z", "z": .zone
        default: nil
        }
    }

    /// Reads a whole text.
    ///
    /// Behind a pattern without a time, the text may have one in the usual form.
    func match(_ view: ByteView) -> Match {
        var parser = TimeParser(view)
        var parts = Parts()
        for index in items.indices {
            // Without a separator, only the widths tell the numbers apart.
            let isPacked = (index > 0 && items[index - 1].isNumber) || (index + 1 < items.count && items[index + 1].isNumber)
            guard Self.read(items[index], digitsMin: isPacked ? 2 : 1, &parser, into: &parts) else { return .none }
        }
        var result = DateTime(offset: parts.offset, hasTwoDigitYear: items.contains(.twoDigitYear))
        guard parser.isAtEnd || (!hasTime && parser.finish(&result)) else { return .none }
        if hasDate {
            result.days = TimeParser.days(year: parts.year, month: parts.month, day: parts.day)
            if let day = parts.dayOfYear, let first = result.days {
                let length = TimeParser.days(year: parts.year, month: 2, day: 29) == nil ? 365 : 366
                result.days = (1...length).contains(day) ? first + day - 1 : nil
            }
            guard result.days != nil else { return .outOfRange }
        }
        if hasTime {
            guard (parts.meridiem == nil ? 0...23 : 1...12).contains(parts.hour), parts.minute < 60, parts.second < 60
            else { return .outOfRange }
            let hour = parts.meridiem.map { parts.hour % 12 + $0 } ?? parts.hour
            result.time = ((hour * 60 + parts.minute) * 60 + parts.second) * TimeParser.second + parts.fraction
        }
        return .value(result)
    }

    private static func read(_ item: Item, digitsMin: Int, _ parser: inout TimeParser, into parts: inout Parts) -> Bool {
        func set(_ part: inout Int, _ value: Int?) -> Bool {
            part = value ?? 0
            return value != nil
        }
        switch item {
        case .year: return set(&parts.year, parser.number(4, 4))
        // The pivot of POSIX.
        case .twoDigitYear: return set(&parts.year, parser.number(2, 2).map { $0 + ($0 < 69 ? 2000 : 1900) })
        case .month: return set(&parts.month, parser.number(digitsMin, 2))
        case .day: return set(&parts.day, parser.number(digitsMin, 2))
        case .hour: return set(&parts.hour, parser.number(digitsMin, 2))
        case .minute: return set(&parts.minute, parser.number(digitsMin, 2))
        case .second: return set(&parts.second, parser.number(digitsMin, 2))
        case .fraction: return set(&parts.fraction, parser.fraction())
        case .monthName: return set(&parts.month, name(among: months, &parser))
        case .weekday: return name(among: weekdays, &parser) != nil
        case .dayOfYear:
            parts.dayOfYear = parser.number(1, 3)
            return parts.dayOfYear != nil
        case .meridiem:
            parts.meridiem = parser.meridiem()
            return parts.meridiem != nil
        case .zone:
            parts.offset = parser.zone()
            return parts.offset != nil
        case .space: return parser.skipSpaces()
        case .literal(let byte): return parser.take(byte: byte)
        }
    }

    /// The number, from 1, of the name that stands here in full or with its first three letters.
    private static func name(among names: [String], _ parser: inout TimeParser) -> Int? {
        names.firstIndex { parser.take(word: $0.utf8) || parser.take(word: $0.utf8.prefix(3)) }.map { $0 + 1 }
    }
}
