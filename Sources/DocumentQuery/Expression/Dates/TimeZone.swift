// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// The offsets from UTC of a place, read from a TZif file (RFC 8536), or one fixed offset.
struct TimeZone: Sendable {
    static let utc = TimeZone(offset: 0)

    private let rules: ZoneRules

    init(offset: Int) { rules = ZoneRules(offset: offset) }

    /// A name such as `Europe/Oslo`, or an offset: `+01`, `+0130` or `+01:30`.
    init(_ name: String, context: QueryContext) throws {
        if let offset = name == "UTC" || name == "GMT" ? 0 : Self.offset(Array(name.utf8.prefix(8))) {
            self.init(offset: offset)
        } else if ZoneRules.isFileName(name), let file = context.timeZoneFile(name), let zone = TimeZone(file: file) {
            try charge(4 * file.count)
            try allocate(2 * file.count)
            self = zone
        } else {
            throw DocumentError(
                40485,
                "unknown time zone \(name.excerpt); use a name such as Europe/Oslo or an offset such as +01:00"
            )
        }
    }

    private static func offset(_ text: [UInt8]) -> Int? {
        var digits = text.dropFirst().map { Int($0) - Int(UInt8(ascii: "0")) }
        if digits.count == 5, text[3] == UInt8(ascii: ":") { digits.remove(at: 2) }
        if digits.count == 2 { digits += [0, 0] }
        guard digits.count == 4, digits.allSatisfy((0...9).contains), "+-".utf8.contains(text[0]) else { return nil }
        let minutes = (digits[0] * 10 + digits[1]) * 60 + digits[2] * 10 + digits[3]
        return minutes * (text[0] == UInt8(ascii: "-") ? -60 : 60)
    }

    /// Nil unless the file is a well-formed TZif file of version 2 or later.
    init?(file: [UInt8]) {
        guard let rules = ZoneRules(file: file) else { return nil }
        self.rules = rules
    }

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

extension Array {
    /// The first index whose element satisfies `isBeyond`, which must hold for all later ones; `count` if there is none.
    func partitionPoint(_ isBeyond: (Element) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if isBeyond(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
