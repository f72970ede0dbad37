// SPDX-License-Identifier: Apache-2.0

package import Arguments
internal import Model

/// What a number counts in a timestamp, date or time column (`--time-unit`).
package enum TimeUnit: String, CaseIterable, Sendable, ExpressibleByArgument {
    case s, ms, us, ns, days
    /// Days since 1899-12-30, as spreadsheets count them.
    case excel

    package init?(argument: String) {
        let words: [String: Self] = [
            "seconds": .s, "milliseconds": .ms, "microseconds": .us, "nanoseconds": .ns, "d": .days, "spreadsheet": .excel,
        ]
        guard let unit = Self(rawValue: argument.lowercased()) ?? words[argument.lowercased()] else { return nil }
        self = unit
    }

    var nanoseconds: Int {
        switch self {
        case .s: 1_000_000_000
        case .ms: 1_000_000
        case .us: 1000
        case .ns: 1
        case .days, .excel: 86_400_000_000_000
        }
    }

    /// Whether it counts days of the local calendar, rather than time since an instant.
    var isCalendar: Bool { self == .days || self == .excel }
}

/// How the text of a field becomes a value.
package struct ValueOptions: Equatable, Sendable {
    /// The program that wrote the files (`--dialect`).
    package var dialect: ImportDialect?
    /// The decimal separator, `.` or `,` (`--decimal`); nil if the user named none.
    ///
    /// With one, thousands separators are accepted.
    package var decimal: UInt8?
    /// COPY's THOUSANDSSEP, which is empty by default; nil outside of COPY.
    package var thousands: String?
    /// The arguments of `--type` in an import into a table, as given.
    package var types: [String] = []
    /// The column for a field (`--map`); `-` leaves the field out.
    package var fieldColumns: [String: String] = [:]
    /// Patterns that are tried before ISO 8601 (`--date-format`).
    package var dateFormats: [String] = []
    package var timeUnit: TimeUnit?
    /// The zone of local times; nil is UTC.
    package var timeZone: String?
    /// Further words for true and for false, in that order.
    package var booleans: [String] = []

    package init() {}

    /// The options that are not at their defaults; an import is resumed only with the same ones.
    var fingerprint: [String] {
        let single = [
            dialect.map { "dialect=\($0)" }, decimal.map { "decimal=\($0)" }, timeUnit.map { "time-unit=\($0)" },
            timeZone.map { "time-zone=\($0)" },
        ]
        return single.compactMap { $0 } + types + fieldColumns.map { "map=\($0)=\($1)" }.sorted() + dateFormats + booleans
    }

    /// One of the given options that only dates and times obey.
    var timeOption: String? {
        !dateFormats.isEmpty ? "--date-format" : timeUnit != nil ? "--time-unit" : timeZone != nil ? "--time-zone" : nil
    }

    /// The arguments of `--type`, taken apart.
    ///
    /// - Parameter userTypes: the user-defined types that they may name.
    func chosenTypes(userTypes: [String: UserType] = [:]) throws(ImportError) -> [(column: String, type: CQLType)] {
        try types.map { (text) throws(ImportError) in
            guard let sign = text.lastIndex(of: "="),
                let type = CQLType(parsing: String(text[sign...].dropFirst()), types: userTypes)
            else {
                throw .usage("--type: expected COLUMN=TYPE with a CQL type such as text, decimal or list<int>, got \"\(text)\"")
            }
            return (String(text[..<sign]), type)
        }
    }
}

/// The arguments that become `ValueOptions`.
package struct ValueArguments: ParsableArguments {
    @Option(
        name: .customLong("map"),
        help: ArgumentHelp("Give a field another name or column; - drops it. May be repeated.", valueName: "field=column")
    )
    package var maps: [String] = []

    @Option(
        name: .customLong("date-format"),
        help: ArgumentHelp(
            "The pattern of dates, timestamps or times that are not in ISO 8601: '%m/%d/%Y %H:%M' or 'dd.MM.yyyy'. May be repeated.",
            valueName: "pattern"
        )
    )
    package var dateFormats: [String] = []

    @Option(help: ArgumentHelp("The unit of numbers in timestamp, date and time columns, counted from 1970.", valueName: "unit"))
    package var timeUnit: TimeUnit?

    @Option(
        // An offset may begin with a minus.
        parsing: .unconditional,
        help: ArgumentHelp("The zone of timestamps that name none: Europe/Oslo or -05:00. (default: UTC)", valueName: "zone")
    )
    package var timeZone: String?

    @Flag(
        help: "Ignore the options, such as --decimal, that the table or collection was first imported with. --append reuses them."
    )
    var noRecipe: Bool = false

    package init() {}

    /// Adds these arguments to `options`, in which all others are set.
    func apply(to options: inout ImportOptions) throws(ImportError) {
        for text in maps {
            guard let sign = text.lastIndex(of: "="), text.last != "=" else {
                throw .usage("--map: expected FIELD=COLUMN, got \"\(text)\"")
            }
            guard options.values.fieldColumns.updateValue(String(text[sign...].dropFirst()), forKey: String(text[..<sign])) == nil
            else { throw .usage("--map names the field \"\(text[..<sign])\" twice") }
        }
        options.values.dateFormats = dateFormats
        options.values.timeUnit = timeUnit
        options.values.timeZone = timeZone
        options.usesRecipe = !noRecipe
    }
}
