// SPDX-License-Identifier: Apache-2.0

/// A field name with a type, as in the header for `mongoimport --columnsHaveTypes`: `born.date(2006-01-02)`.
struct TypedName {
    let name: String
    /// Nil for `auto()`.
    let type: FieldType?
    /// The layout of a date, in the notation of `--date-format`.
    private(set) var dateFormats: [String] = []

    private static let types: [Substring: FieldType?] = [
        "auto()": nil, "string()": .string, "int32()": .int, "int64()": .long, "double()": .double, "decimal()": .decimal,
        "boolean()": .bool, "binary(base64)": .base64, "binary(hex)": .hex,
    ]
    /// The words of each notation of dates, longest first, with their directives.
    private static let goWords: String = """
        January=%B Jan=%b Monday=%A Mon=%a MST=%z 2006=%Y Z07:00=%z Z0700=%z Z07=%z -07:00=%z -0700=%z -07=%z 002=%j 01=%m 02=%d \
        _2=%d 03=%H 04=%M 05=%S 06=%y 15=%H PM=%p pm=%p 1=%m 2=%d 3=%H 4=%M 5=%S
        """
    private static let dateWords: [Substring: String] = [
        "date": goWords, "date_go": goWords,
        "date_ms": """
        yyyy=%Y yy=%y MMMM=%B MMM=%b MM=%m M=%m dddd=%A ddd=%a dd=%d d=%d HH=%H H=%H hh=%H h=%H mm=%M m=%M ss=%S s=%S tt=%p \
        zzz=%z zz=%z K=%z
        """,
        "date_oracle": """
        YYYY=%Y RRRR=%Y YY=%y RR=%y MONTH=%B MON=%b MM=%m DAY=%A DY=%a DD=%d HH24=%H HH12=%H HH=%H MI=%M SS=%S AM=%p PM=%p \
        TZH:TZM=%z TZHTZM=%z TZH=%z TZD=%z
        """,
    ]

    /// Nil for a name without a known type.
    init?(_ text: String) {
        guard let (name, call) = Self.parts(text) else { return nil }
        self.name = String(name)
        if let type = Self.types[call] {
            self.type = type
            return
        }
        let function = call.prefix { $0 != "(" }
        guard let words = Self.dateWords[function] else { return nil }
        type = .date
        let layout = call.dropFirst(function.count + 1).dropLast()
        let pattern = Self.pattern(function == "date_oracle" ? layout.uppercased()[...] : layout, words: words)
        // A fraction may follow the seconds, whether or not the layout has one.
        if !pattern.isEmpty { dateFormats = [pattern] + (pattern.contains("%S") ? [pattern.replacing("%S", with: "%S.%f")] : []) }
    }

    /// Splits `NAME.TYPE(…)`; nil for any other text.
    static func parts(_ text: String) -> (name: Substring, call: Substring)? {
        guard text.hasSuffix(")"), let open = text.lastIndex(of: "("), let dot = text[..<open].lastIndex(of: ".") else {
            return nil
        }
        return (text[..<dot], text[dot...].dropFirst())
    }

    private static func pattern(_ layout: Substring, words: String) -> String {
        let pairs = words.split(separator: " ").map { $0.split(separator: "=") }
        var (rest, pattern) = (layout, "")
        while let first = rest.first {
            let pair = pairs.first { rest.hasPrefix($0[0]) }
            pattern += pair.map { String($0[1]) } ?? (first == "%" ? "%%" : String(first))
            rest = rest.dropFirst(pair?[0].count ?? 1)
            if pair?[1] == "%S", rest.first == "." { rest = rest.dropFirst().drop { "0369fF".contains($0) } }
        }
        return pattern
    }
}
