// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A format of `$dateToString` and `$dateFromString`, such as `%Y-%m-%d`.
struct DateFormat: Sendable {
    enum Item: Sendable {
        case literal(Unicode.Scalar)
        case specifier(Unicode.Scalar)
    }

    static let monthNames = [
        "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December",
    ]
    static let isoLocal = DateFormat(unchecked: "%Y-%m-%dT%H:%M:%S.%L")
    static let iso = DateFormat(unchecked: "%Y-%m-%dT%H:%M:%S.%LZ")

    private(set) var items: [Item] = []
    private var endsInPercent = false

    private init(unchecked text: String) {
        for scalar in text.unicodeScalars {
            if endsInPercent {
                items.append(scalar == "%" ? .literal(scalar) : .specifier(scalar))
            } else if scalar != "%" {
                items.append(.literal(scalar))
            }
            endsInPercent = !endsInPercent && scalar == "%"
        }
    }

    init(_ text: String, forParsing: Bool = false) throws {
        try charge(4 * text.utf8.count)
        try allocate(MemoryLayout<Item>.stride * text.utf8.count)
        self.init(unchecked: text)
        let known = forParsing ? "bBdGHjLmMSuVYzZ" : "bBdGHjLmMSuUVwYzZ"
        for case .specifier(let letter) in items where !known.unicodeScalars.contains(letter) {
            throw DocumentError(18536, "the date format \(text.excerpt) has an unknown specifier; the letters are \(known)")
        }
        if endsInPercent { throw DocumentError(18535, "the date format \(text.excerpt) ends with %; write %% for a percent sign") }
    }

    func text(of time: Int64, in zone: TimeZone) throws -> String {
        try allocate(4 * items.count)
        let local = zone.local(time)
        var result = ""
        for item in items {
            try charge(4)
            switch item {
            case .literal(let scalar): result.unicodeScalars.append(scalar)
            case .specifier(let letter): result += try Self.text(letter, of: local, offsetMinutes: zone.offset(at: time) / 60)
            }
        }
        try ValueLimits.checkStringSize(result.utf8.count)
        return result
    }

    private static func text(_ letter: Unicode.Scalar, of local: CivilTime, offsetMinutes: Int) throws -> String {
        func padded(_ number: Int, _ width: Int = 2) throws -> String {
            guard (0...9999).contains(number) else { throw DocumentError(18537, "the year \(number) is outside 0 to 9999") }
            let digits = String(number)
            return String(repeating: "0", count: max(0, width - digits.utf8.count)) + digits
        }
        return switch letter {
        case "Y": try padded(local.year, 4)
        case "m": try padded(local.month)
        case "d": try padded(local.day)
        case "H": try padded(local.hour)
        case "M": try padded(local.minute)
        case "S": try padded(local.second)
        case "L": try padded(local.millisecond, 3)
        case "j": try padded(local.dayOfYear, 3)
        case "w": String(local.weekday + 1)
        case "u": String(local.isoWeekday)
        case "U": try padded(local.week)
        case "V": try padded(local.isoWeek)
        case "G": try padded(local.isoYear, 4)
        case "b": String(monthNames[local.month - 1].prefix(3))
        case "B": monthNames[local.month - 1]
        case "z": try (offsetMinutes < 0 ? "-" : "+") + padded(abs(offsetMinutes) / 60) + padded(abs(offsetMinutes) % 60)
        default: String(offsetMinutes)
        }
    }
}
