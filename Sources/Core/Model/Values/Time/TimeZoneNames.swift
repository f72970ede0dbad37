// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Resolves the time zone names of timestamps: `Europe/Oslo`, `EST` or `Eastern Standard Time`.
///
/// As in Cassandra, an abbreviation or a long name stands for a region with its daylight saving time: `EST` in July is New York's
/// summer time. Names with several common meanings, such as `IST` and `BST`, are unknown.
package final class TimeZoneNames: Sendable {
    /// Returns the TZif file of a name such as `Europe/Oslo`; nil if there is none.
    package typealias FileReader = @Sendable (String) -> [UInt8]?

    private struct State {
        var readFile: FileReader?
        var zones: [String: ZoneRules] = [:]
    }

    /// The zones of both query languages and of the import: only offsets until the program calls `use`.
    package static let shared: TimeZoneNames = TimeZoneNames()

    /// A region, the names of its standard time, and those of its daylight saving time.
    private static let regions: [(file: String, standard: [String], daylight: [String])] = [
        ("America/New_York", ["EST", "Eastern Standard Time"], ["EDT", "ET", "Eastern Daylight Time", "Eastern Time"]),
        ("America/Chicago", ["CST", "Central Standard Time"], ["CDT", "CT", "Central Daylight Time", "Central Time"]),
        ("America/Denver", ["MST", "Mountain Standard Time"], ["MDT", "Mountain Daylight Time", "Mountain Time"]),
        ("America/Los_Angeles", ["PST", "Pacific Standard Time"], ["PDT", "PT", "Pacific Daylight Time", "Pacific Time"]),
        ("America/Juneau", ["AKST", "Alaska Standard Time"], ["AKDT", "Alaska Daylight Time"]),
        ("America/Halifax", ["AST", "Atlantic Standard Time"], ["ADT", "Atlantic Daylight Time"]),
        ("America/St_Johns", ["NST", "Newfoundland Standard Time"], ["NDT", "Newfoundland Daylight Time"]),
        ("America/Sao_Paulo", ["BRT", "Brasilia Standard Time"], ["BRST", "Brasilia Summer Time"]),
        ("America/Argentina/Buenos_Aires", ["ART", "Argentina Standard Time"], []),
        ("Pacific/Honolulu", ["HST", "Hawaii Standard Time"], []),
        ("Etc/UTC", ["UT", "Coordinated Universal Time", "Greenwich Mean Time"], []),
        ("Europe/London", [], ["British Summer Time"]),
        ("Atlantic/Canary", ["WET", "Western European Standard Time"], ["WEST", "Western European Summer Time"]),
        ("Europe/Paris", ["CET", "MET", "Central European Time", "Central European Standard Time"], []),
        ("Europe/Paris", [], ["CEST", "MEST", "Central European Summer Time"]),
        ("Europe/Bucharest", ["EET", "Eastern European Standard Time"], ["EEST", "Eastern European Summer Time"]),
        ("Europe/Moscow", ["MSK", "Moscow Standard Time"], ["MSD"]),
        ("Africa/Lagos", ["WAT", "West Africa Standard Time"], []),
        ("Africa/Maputo", ["CAT", "Central Africa Time"], []),
        ("Africa/Nairobi", ["EAT", "East Africa Time"], []),
        ("Africa/Johannesburg", ["SAST", "South Africa Standard Time"], []),
        ("Asia/Karachi", ["PKT", "Pakistan Standard Time"], []),
        ("Asia/Kolkata", ["India Standard Time"], []),
        ("Asia/Bangkok", ["ICT", "Indochina Time"], []),
        ("Asia/Jakarta", ["WIB"], []),
        ("Asia/Makassar", ["WITA"], []),
        ("Asia/Jayapura", ["WIT"], []),
        ("Asia/Singapore", ["SGT", "Singapore Standard Time"], []),
        ("Asia/Hong_Kong", ["HKT", "Hong Kong Standard Time"], []),
        ("Asia/Shanghai", ["China Standard Time"], []),
        ("Asia/Seoul", ["KST", "Korean Standard Time"], []),
        ("Asia/Tokyo", ["JST", "Japan Standard Time"], []),
        ("Australia/Perth", ["AWST", "Australian Western Standard Time"], []),
        ("Australia/Adelaide", ["Australian Central Standard Time"], ["ACDT", "Australian Central Daylight Time"]),
        ("Australia/Sydney", ["AEST", "Australian Eastern Standard Time"], ["AEDT", "Australian Eastern Daylight Time"]),
        ("Pacific/Auckland", ["NZST", "New Zealand Standard Time"], ["NZDT", "New Zealand Daylight Time"]),
    ]

    private static let aliases: [String: (file: String, isStandard: Bool)] = regions.reduce(into: [:]) { aliases, region in
        for name in region.standard { aliases[name] = (region.file, true) }
        for name in region.daylight { aliases[name] = (region.file, false) }
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    /// Sets where zones come from; each file is read once.
    package func use(_ readFile: @escaping FileReader) { state.withLock { $0 = State(readFile: readFile) } }

    /// Seconds east of UTC at a local time in the zone of a name; nil if the name is unknown.
    ///
    /// A skipped local time moves forward. A repeated one is the earlier, unless the name is that of standard time.
    package func offset(of name: String, atLocalSecond second: Int) -> Int? {
        let (file, isStandard) = Self.aliases[name] ?? (name, false)
        return rules(ofFile: file)?.offset(atLocalSecond: max(-1 << 54, min(second, 1 << 54)), prefersEarlier: !isStandard)
    }

    /// The zone of a file's name such as `Europe/Oslo`, or of an offset such as `+01:00`; nil for other names.
    package func rules(named name: String) -> ZoneRules? { ZoneRules(fixed: name) ?? rules(ofFile: name) }

    private func rules(ofFile name: String) -> ZoneRules? {
        let (known, readFile) = state.withLock { ($0.zones[name], $0.readFile) }
        if let known { return known }
        guard ZoneRules.isFileName(name), let rules = readFile?(name).flatMap(ZoneRules.init) else { return nil }
        // `Europe//Oslo` is another name of the same file, and such names would grow the cache without bound.
        if !name.contains("//") { state.withLock { $0.zones[name] = rules } }
        return rules
    }
}
