// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Storage

/// The table option `compaction`: the strategies of Cassandra 5.0, and ScyllaDB's default, and what each may be told.
enum CompactionOptions {
    static let package = "org.apache.cassandra.db.compaction."
    static let leveled = "LeveledCompactionStrategy"
    static let timeWindow = "TimeWindowCompactionStrategy"
    private static let unified = "UnifiedCompactionStrategy"

    /// What a sub-option may be set to.
    private enum Rule {
        case boolean
        /// A number of at least this.
        case number(Double)
        /// A whole number of at least this, and at most what the engine takes: it would pass over a larger one.
        case int(Int64, max: Int64 = Int64(Int32.max))
        /// One of these, in either case.
        case word([String])
        /// A size such as `100MiB`, of at least so many bytes.
        case size(Int)
        /// A part such as `0.333` or `33.3%`.
        case part
        /// A list such as `T4, N, L10, -2`.
        case scaling
    }

    private static let common: [String: Rule] = [
        "enabled": .boolean, "log_all": .boolean, "only_purge_repaired_tombstones": .boolean,
        "provide_overlapping_tombstones": .word(["NONE", "ROW", "CELL"]),
        "tombstone_compaction_interval": .int(0, max: .max), "tombstone_threshold": .number(0),
        "unchecked_tombstone_compaction": .boolean,
    ]

    private static let sizeTiered: [String: Rule] = [
        "bucket_high": .number(0), "bucket_low": .number(0), "max_threshold": .int(1),
        "min_sstable_size": .int(0, max: 1 << 59), "min_threshold": .int(1),
    ]

    private static let strategies: [String: [String: Rule]] = [
        "SizeTieredCompactionStrategy": sizeTiered,
        // ScyllaDB's: tables that were made there have it unless their schema says otherwise.
        "IncrementalCompactionStrategy": sizeTiered.merging([
            "min_sstable_age": .int(0, max: .max), "space_amplification_goal": .number(1),
            "sstable_size_in_mb": .int(1),
        ]) { $1 },
        leveled: sizeTiered.merging([
            "fanout_size": .int(1), "single_sstable_uplevel": .boolean,
            "sstable_size_in_mb": .int(1),
        ]) { $1 },
        timeWindow: sizeTiered.merging([
            "compaction_window_size": .int(1),
            "compaction_window_unit": .word(["MINUTES", "HOURS", "DAYS"]),
            "expired_sstable_check_frequency_seconds": .int(0, max: .max),
            "timestamp_resolution": .word(["SECONDS", "MILLISECONDS", "MICROSECONDS", "NANOSECONDS"]),
            "unsafe_aggressive_sstable_expiration": .boolean,
        ]) { $1 },
        unified: [
            "base_shard_count": .int(1), "expired_sstable_check_frequency_seconds": .int(1, max: .max),
            "flush_size_override": .size(1 << 20),
            // 0 and less are the default.
            "max_sstables_to_compact": .int(Int64(Int32.min)),
            // Not in Cassandra: what keeps the largest level merged.
            "max_space_amplification": .number(1),
            "max_sstables_per_shard_factor": .number(0), "parallelize_output_shards": .boolean,
            "min_sstable_size": .size(0),
            "overlap_inclusion_method": .word(["NONE", "SINGLE", "TRANSITIVE"]),
            "scaling_parameters": .scaling, "sstable_growth": .part,
            "target_sstable_size": .size(1 << 20), "unsafe_aggressive_sstable_expiration": .boolean,
        ],
    ]

    /// The option in the form that is stored: the class with its full name, the thresholds with
    /// their defaults where the strategy has them.
    static func check(_ given: TableOptions.Map) throws(CQLError) -> TableOptions.Map {
        var map = given
        guard let name = map.removeValue(forKey: "class") else {
            throw .configuration("Missing sub-option 'class' for the 'compaction' option")
        }
        let shortName = name.hasPrefix(package) ? String(name.dropFirst(package.count)) : name
        guard let rules = strategies[shortName] else {
            let className = name.contains(".") ? name : package + name
            let known = strategies.keys.sorted().joined(separator: ", ")
            throw .configuration(
                "Unable to find compaction strategy class '\(className)'; there are \(known)"
            )
        }
        if rules["min_threshold"] != nil {
            map["min_threshold"] = map["min_threshold"] ?? "4"
            map["max_threshold"] = map["max_threshold"] ?? "32"
        }
        let strangers = map.keys.filter { rules[$0] == nil && common[$0] == nil }.sorted()
        guard strangers.isEmpty else {
            throw .configuration(
                "Properties specified [\(strangers.joined(separator: ", "))] are not understood by"
                    + " \(shortName)"
            )
        }
        for (key, value) in map.sorted(by: { $0.key < $1.key }) {
            if let rule = rules[key] ?? common[key] { try check(key, value, rule) }
        }
        try checkThresholds(map)
        if let factor = map["max_sstables_per_shard_factor"].flatMap({ Double($0) }), factor > 0, factor < 1 {
            throw .configuration("max_sstables_per_shard_factor must be 0 or at least 1, but was \(factor)")
        }
        if shortName == unified { try checkSizes(map) }
        map["class"] = package + shortName
        return map
    }

    private static func checkThresholds(_ map: TableOptions.Map) throws(CQLError) {
        guard let minimum = map["min_threshold"].flatMap({ Int64($0) }),
            let maximum = map["max_threshold"].flatMap({ Int64($0) })
        else { return }
        guard minimum >= 2 else {
            throw .configuration(
                "Min compaction threshold cannot be less than 2 (got \(minimum))"
            )
        }
        guard minimum <= maximum else {
            throw .configuration(
                "Min compaction threshold (got \(minimum)) cannot be greater than max compaction"
                    + " threshold (got \(maximum))"
            )
        }
        let low = map["bucket_low"].flatMap { Double($0) } ?? 0.5
        let high = map["bucket_high"].flatMap { Double($0) } ?? 1.5
        guard high > low else {
            throw .configuration(
                "Bucket high value (\(SchemaText.doubleText(high))) is less than or equal bucket low"
                    + " value (\(SchemaText.doubleText(low)))"
            )
        }
    }

    /// The size below which files aren't cut must leave room for the one that they should have.
    private static func checkSizes(_ map: TableOptions.Map) throws(CQLError) {
        let target = CompactionSettings.bytes(map["target_sstable_size"]) ?? CompactionSettings().targetSize
        guard let least = CompactionSettings.bytes(map["min_sstable_size"]),
            Double(least) >= Double(target) * 0.5.squareRoot()
        else { return }
        throw .configuration(
            "Invalid configuration, min_sstable_size (\(map["min_sstable_size"] ?? "")) should be less than 70% of"
                + " the target_sstable_size (\(map["target_sstable_size"] ?? "1GiB"))"
        )
    }

    private static func check(
        _ name: String,
        _ value: String,
        _ rule: Rule
    ) throws(CQLError) {
        let expected: String
        switch rule {
        case .boolean:
            if ["true", "false"].contains(value.lowercased()) { return }
            expected = "'true' or 'false'"
        case .number(let minimum):
            if let number = Double(value), number.isFinite {
                if number >= minimum { return }
                throw .configuration(
                    "\(name) must be greater than \(Int64(minimum)), but was \(fixed(number))"
                )
            }
            expected = "a number of at least \(SchemaText.doubleText(minimum))"
        case .int(let minimum, let maximum):
            if let number = Int64(value) {
                if (minimum...maximum).contains(number) { return }
                if number > maximum { throw .configuration("\(name) must be at most \(maximum), but was \(number)") }
                throw .configuration(
                    minimum == 0
                        ? "\(name) must be non negative: \(number)"
                        : "\(name) must be larger than \(minimum - 1), but was \(number)"
                )
            }
            expected = "an integer of at least \(minimum)"
        case .word(let words):
            if words.contains(value.uppercased()) { return }
            throw .configuration(
                "\(value) is not valid for \(name): it must be one of"
                    + " [\(words.joined(separator: ", "))]"
            )
        case .size(let minimum):
            if let size = CompactionSettings.bytes(value) {
                if size >= minimum { return }
                throw .configuration(
                    "\(name) \(value) is not acceptable, size must be at least \(minimum >> 20)MiB"
                )
            }
            expected = "a size such as 100MiB"
        case .part:
            let number = value.hasSuffix("%") ? String(value.dropLast()) : value
            let whole = value.hasSuffix("%") ? 100.0 : 1.0
            if let number = Double(number), number >= 0, number <= whole { return }
            expected = "a number between 0 and 1, or a percentage"
        case .scaling:
            if value.split(separator: ",", omittingEmptySubsequences: false)
                .allSatisfy(isScalingParameter)
            {
                return
            }
            expected = "a list of N, T or L and a number of at least 2, or whole numbers"
        }
        throw .configuration(
            "Invalid value '\(value)' for '\(name)' compaction sub-option - must be \(expected)"
        )
    }

    /// A number with six decimals.
    private static func fixed(_ number: Double) -> String {
        guard abs(number) < 1e12 else { return "\(number)" }
        let millionths = Int64((abs(number) * 1_000_000).rounded())
        let decimals = TextDigits.padded(millionths % 1_000_000, 6)
        return "\(number < 0 ? "-" : "")\(millionths / 1_000_000).\(decimals)"
    }

    private static func isScalingParameter(_ text: Substring) -> Bool {
        let word = text.drop { $0 == " " }.prefix { $0 != " " }
        switch word.first {
        case "N": return word.count == 1
        case "T", "L": return Int32(word.dropFirst()).map { $0 >= 2 } ?? false
        default: return Int32(word) != nil
        }
    }
}
