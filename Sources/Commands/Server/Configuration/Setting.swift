// SPDX-License-Identifier: Apache-2.0

internal import ClientOptions

/// One setting: its name, what it means, and how text becomes its value and back.
package struct Setting: Sendable {
    /// A value is not one of those that the setting allows.
    struct Refusal: Error {
        /// How to correct it, where `allowed` doesn't say.
        var hint: String?
    }

    /// The name in tholos.yaml.
    package let name: String
    /// One sentence for whoever reads tholos.yaml.
    package let sentence: String
    /// The values that it takes, in words.
    package let allowed: String
    /// The value in `configuration`, as it would be written in tholos.yaml.
    package let text: @Sendable (_ configuration: Configuration) -> String
    /// Changes the value in a configuration.
    let change: @Sendable (inout Configuration, _ text: String) throws(Refusal) -> Void
    /// The word that stands for no value, such as `auto`; nil if the setting always has one.
    var absent: String?
    /// Whether a YAML list is accepted, and read as its items separated by commas.
    var isList: Bool = false
    /// Whether the value may also be written as a mapping with `class_name`, as in Cassandra 5.
    var isClassName: Bool = false

    /// The default, as it would be written in tholos.yaml.
    package var defaultText: String { text(Configuration()) }
}

extension Setting {
    typealias Path<Value> = any WritableKeyPath<Configuration, Value> & Sendable

    /// Any text that isn't empty.
    static func text(_ name: String, _ path: Path<String>, _ sentence: String) -> Setting {
        Setting(
            name: name,
            sentence: sentence,
            allowed: "a text",
            text: { $0[keyPath: path] },
            change: { (configuration, text) throws(Refusal) in
                configuration[keyPath: path] = try nonEmpty(text)
            }
        )
    }

    /// A text, or the word `absent` for nil.
    static func text(
        _ name: String,
        _ path: Path<String?>,
        absent: String,
        _ sentence: String
    ) -> Setting {
        optional(name, path, absent, sentence, allowed: "a text", text: { $0 }, parse: nonEmpty)
    }

    /// A name that needs no escaping in a URI, or `none`.
    static func identifier(_ name: String, _ path: Path<String?>, _ sentence: String) -> Setting {
        let allowed: String = "a name of up to 64 letters, digits, dots, hyphens and underscores"
        return optional(name, path, "none", sentence, allowed: allowed, text: { $0 }) { (text) throws(Refusal) in
            let isPlain: Bool = text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-_".contains($0)) }
            guard isPlain, (1...64).contains(text.count) else { throw Refusal() }
            return text
        }
    }

    /// Items separated by commas, a YAML list, or `none`.
    static func list(_ name: String, _ path: Path<String?>, _ sentence: String) -> Setting {
        var setting = optional(name, path, "none", sentence, allowed: "a list", text: { $0 }, parse: nonEmpty)
        setting.isList = true
        return setting
    }

    /// A list of absolute paths and addresses in S3, or `none`.
    static func locations(_ name: String, _ path: Path<String?>, _ sentence: String) -> Setting {
        let allowed: String = "a list of absolute paths and s3:// addresses"
        var setting = optional(name, path, "none", sentence, allowed: allowed, text: { $0 }) { (text) throws(Refusal) in
            guard BackupLocations.invalidItem(in: text) == nil else { throw Refusal() }
            return try nonEmpty(text)
        }
        setting.isList = true
        return setting
    }

    /// A path, in which `~` is the home folder.
    static func path(_ name: String, _ path: Path<String>, _ sentence: String) -> Setting {
        Setting(
            name: name,
            sentence: sentence,
            allowed: "a path",
            text: { $0[keyPath: path] },
            change: { (configuration, text) throws(Refusal) in configuration[keyPath: path] = try parsePath(text) }
        )
    }

    /// A path, or `none`.
    static func path(_ name: String, _ path: Path<String?>, _ sentence: String) -> Setting {
        optional(name, path, "none", sentence, allowed: "a path", text: { $0 }, parse: parsePath)
    }

    /// A boolean in any of YAML's spellings.
    static func flag(_ name: String, _ path: Path<Bool>, _ sentence: String) -> Setting {
        Setting(
            name: name,
            sentence: sentence,
            allowed: "true or false",
            text: { String($0[keyPath: path]) },
            change: { (configuration, text) throws(Refusal) in
                let words = ["true": true, "yes": true, "on": true, "false": false, "no": false, "off": false]
                guard let flag = words[text.lowercased()] else { throw Refusal() }
                configuration[keyPath: path] = flag
            }
        )
    }

    /// A whole number in `range`.
    static func number(
        _ name: String,
        _ path: Path<Int>,
        _ range: ClosedRange<Int>,
        _ sentence: String
    ) -> Setting {
        Setting(
            name: name,
            sentence: sentence,
            allowed: "a whole number from \(range.lowerBound) to \(range.upperBound)",
            text: { String($0[keyPath: path]) },
            change: { (configuration, text) throws(Refusal) in
                configuration[keyPath: path] = try inRange(try parseNumber(text), range)
            }
        )
    }

    /// A whole number in `range`, or the word `absent` for nil.
    static func number(
        _ name: String,
        _ path: Path<Int?>,
        _ range: ClosedRange<Int>,
        absent: String,
        _ sentence: String
    ) -> Setting {
        let allowed = "a whole number from \(range.lowerBound) to \(range.upperBound)"
        return optional(name, path, absent, sentence, allowed: allowed, text: { String($0) }) { (text) throws(Refusal) in
            try inRange(try parseNumber(text), range)
        }
    }

    /// MiB a second, with or without the unit that cassandra.yaml has.
    static func rate(
        _ name: String,
        _ path: Path<Int>,
        _ range: ClosedRange<Int>,
        _ sentence: String
    ) -> Setting {
        let unit = "MiB/s"
        return Setting(
            name: name,
            sentence: sentence,
            allowed: "a whole number from \(range.lowerBound) to \(range.upperBound), such as 64 or 64\(unit)",
            text: { String($0[keyPath: path]) },
            change: { (configuration, text) throws(Refusal) in
                let number = text.hasSuffix(unit) ? String(text.dropLast(unit.count)) : text
                configuration[keyPath: path] = try inRange(try parseNumber(number), range)
            }
        )
    }

    /// Bytes, with a unit.
    static func size(
        _ name: String,
        _ path: Path<Int>,
        _ range: ClosedRange<Int>,
        _ sentence: String
    ) -> Setting {
        let units = Quantity.sizes
        return Setting(
            name: name,
            sentence: sentence,
            allowed: "a size " + words(units, range),
            text: { units.format($0[keyPath: path]) },
            change: { (configuration, text) throws(Refusal) in
                configuration[keyPath: path] = try inRange(try units.parse(text), range)
            }
        )
    }

    /// Bytes, with a unit, or the word `absent` for nil.
    static func size(
        _ name: String,
        _ path: Path<Int?>,
        _ range: ClosedRange<Int>,
        absent: String,
        _ sentence: String
    ) -> Setting {
        let units = Quantity.sizes
        let allowed = "a size " + words(units, range)
        return optional(name, path, absent, sentence, allowed: allowed, text: { units.format($0) }) { (text) throws(Refusal) in
            try inRange(try units.parse(text), range)
        }
    }

    /// A duration, with a unit.
    static func duration(
        _ name: String,
        _ path: Path<Duration>,
        _ range: ClosedRange<Duration>,
        _ sentence: String
    ) -> Setting {
        let units = Quantity.durations
        let bounds = milliseconds(range.lowerBound)...milliseconds(range.upperBound)
        return Setting(
            name: name,
            sentence: sentence,
            allowed: "a duration " + words(units, bounds),
            text: { units.format(milliseconds($0[keyPath: path])) },
            change: { (configuration, text) throws(Refusal) in
                let value = try inRange(try units.parse(text), bounds)
                configuration[keyPath: path] = .milliseconds(value)
            }
        )
    }

    /// A duration, with a unit, or the word `absent` for nil.
    static func duration(
        _ name: String,
        _ path: Path<Duration?>,
        _ range: ClosedRange<Duration>,
        absent: String,
        _ sentence: String
    ) -> Setting {
        let units = Quantity.durations
        let bounds = milliseconds(range.lowerBound)...milliseconds(range.upperBound)
        return optional(
            name,
            path,
            absent,
            sentence,
            allowed: "a duration " + words(units, bounds),
            text: { units.format(milliseconds($0)) }
        ) { (text) throws(Refusal) in
            Duration.milliseconds(try inRange(try units.parse(text), bounds))
        }
    }

    /// A setting that may have no value, for which the word `absent` stands.
    private static func optional<Value: Sendable>(
        _ name: String,
        _ path: Path<Value?>,
        _ absent: String,
        _ sentence: String,
        allowed: String,
        text: @escaping @Sendable (Value) -> String,
        parse: @escaping @Sendable (String) throws(Refusal) -> Value
    ) -> Setting {
        Setting(
            name: name,
            sentence: sentence,
            allowed: "\(allowed), or \(absent)",
            text: { $0[keyPath: path].map(text) ?? absent },
            change: { (configuration, given) throws(Refusal) in
                var value: Value?
                if given != absent { value = try parse(given) }
                configuration[keyPath: path] = value
            },
            absent: absent
        )
    }

    /// What values with a unit may be, behind the word for them.
    private static func words(_ units: Quantity, _ range: ClosedRange<Int>) -> String {
        "from \(units.format(range.lowerBound)) to \(units.format(range.upperBound))"
    }

    /// One of a few words.
    static func choice<Choice>(
        _ name: String,
        _ path: Path<Choice>,
        _ sentence: String
    ) -> Setting
    where Choice: RawRepresentable & CaseIterable & Sendable, Choice.RawValue == String {
        let words = Choice.allCases.map(\.rawValue).joined(separator: ", ")
        return Setting(
            name: name,
            sentence: sentence,
            allowed: "one of \(words)",
            text: { $0[keyPath: path].rawValue },
            change: { (configuration, text) throws(Refusal) in
                guard let choice = Choice(rawValue: text.lowercased()) else { throw Refusal() }
                configuration[keyPath: path] = choice
            }
        )
    }

    private static func milliseconds(_ duration: Duration) -> Int {
        Int(duration / .milliseconds(1))
    }

    private static func parseNumber(_ text: String) throws(Refusal) -> Int {
        guard let number = Int(text.filter { $0 != "_" }) else { throw Refusal() }
        return number
    }

    @Sendable private static func nonEmpty(_ text: String) throws(Refusal) -> String {
        guard !text.isEmpty else { throw Refusal() }
        return text
    }

    @Sendable private static func parsePath(_ text: String) throws(Refusal) -> String {
        if let problem = LocalPath.problem(with: text) { throw Refusal(hint: problem) }
        guard let path = HomeFolder.expand(try nonEmpty(text)) else { throw Refusal(hint: "there is no such home folder") }
        return path
    }

    private static func inRange(
        _ number: Int,
        _ range: ClosedRange<Int>
    ) throws(Refusal) -> Int {
        guard range.contains(number) else { throw Refusal() }
        return number
    }
}
