// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// The time zone of a date expression.
struct TimeZone: Sendable {
    static let utc = TimeZone(rules: ZoneRules(offset: 0))

    let rules: ZoneRules

    var isUTC: Bool { rules.isUTC }

    /// Seconds east of UTC.
    func offset(at time: Int64) -> Int { rules.offset(atSecond: Int(time).floorDivided(by: 1000).quotient) }

    func local(_ time: Int64) -> CivilTime { CivilTime(milliseconds: Int(time), offset: offset(at: time)) }

    /// Nil if out of range.
    ///
    /// A local time that occurs twice is the later one by default; one that is skipped moves forward.
    func time(of local: CivilTime, prefersEarlier: Bool = false) -> Int64? {
        guard let second = Int64(exactly: local.milliseconds).map({ Int($0).floorDivided(by: 1000).quotient }) else { return nil }
        let offset = rules.offset(atLocalSecond: second, prefersEarlier: prefersEarlier)
        return Int64(exactly: local.milliseconds - Int128(offset) * 1000)
    }
}

extension TimeZone {
    /// A name such as `Europe/Oslo`, or an offset: `+01`, `+0130` or `+01:30`.
    init(_ name: String) throws {
        guard !name.utf8.prefix(64).contains("//".utf8), let rules = TimeZoneNames.shared.rules(named: name) else {
            throw DocumentError(
                40485,
                "unknown time zone \(name.excerpt); use a name such as Europe/Oslo or an offset such as +01:00. "
                    + "Old names such as US/Eastern may need the package tzdata-legacy on the node"
            )
        }
        self.rules = rules
    }
}
