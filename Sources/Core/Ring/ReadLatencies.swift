// SPDX-License-Identifier: Apache-2.0

internal import Model

/// How long the reads of a table take, as its `speculative_retry` wants to know it.
///
/// What is old counts ever less: all counts are halved now and then. As of any `Histogram`, a percentile is at most 12.5 % too
/// high.
package struct ReadLatencies: Sendable {
    /// Nearly nine minutes: longer ones count as this.
    private static let microsecondsMax: UInt64 = (1 << 29) - 1
    /// The number of counted reads at which all counts are halved.
    private static let countMax = 8192
    /// With fewer, a percentile says nothing.
    private static let countMin = 100

    private var microseconds = Histogram()

    package init() {}

    /// Notes a read that took so many nanoseconds.
    package mutating func note(_ nanoseconds: UInt64) {
        microseconds.note(min(nanoseconds / 1000, Self.microsecondsMax))
        if microseconds.total >= Self.countMax { microseconds.halve() }
    }

    /// The time in nanoseconds within which that share of the reads ended; nil as long as there are too few.
    package func percentile(_ percent: Double) -> UInt64? {
        microseconds.total < Self.countMin ? nil : microseconds.end(ofPercentile: percent) * 1000
    }
}

/// After how long another replica is asked: a table's `speculative_retry`, in the form in which it is stored.
package enum SpeculationRule: Hashable, Sendable {
    case never, always
    case after(SpeculationTime)
    case min(SpeculationTime, SpeculationTime)
    case max(SpeculationTime, SpeculationTime)

    /// - Parameter text: `NEVER`, `ALWAYS`, `99p`, `50ms`, `MIN(99p,50ms)` or `MAX(99p,50ms)`; anything else is taken
    ///   for `99p`, Cassandra's default.
    package init(_ text: String) {
        let parts = text.dropFirst(4).dropLast().split(separator: ",").compactMap { SpeculationTime($0) }
        switch text {
        case "NEVER": self = .never
        case "ALWAYS": self = .always
        case _ where text.hasPrefix("MIN(") && parts.count == 2: self = .min(parts[0], parts[1])
        case _ where text.hasPrefix("MAX(") && parts.count == 2: self = .max(parts[0], parts[1])
        default: self = .after(SpeculationTime(Substring(text)) ?? .percentile(99))
        }
    }

    /// The time in nanoseconds; nil for never.
    ///
    /// - Parameter unknown: stands for percentiles as long as nothing is known of them.
    package func delay(_ latencies: ReadLatencies, unknown: UInt64) -> UInt64? {
        let resolve = { (time: SpeculationTime) in time.nanoseconds(latencies) ?? unknown }
        return switch self {
        case .never: nil
        case .always: 0
        case .after(let time): resolve(time)
        case .min(let a, let b): Swift.min(resolve(a), resolve(b))
        case .max(let a, let b): Swift.max(resolve(a), resolve(b))
        }
    }
}

/// A part of a `SpeculationRule`.
package enum SpeculationTime: Hashable, Sendable {
    case percentile(Double)
    case milliseconds(Double)

    init?(_ text: Substring) {
        if text.hasSuffix("ms"), let number = Double(text.dropLast(2)) {
            self = .milliseconds(number)
        } else if text.hasSuffix("p"), let number = Double(text.dropLast()) {
            self = .percentile(number)
        } else {
            return nil
        }
    }

    func nanoseconds(_ latencies: ReadLatencies) -> UInt64? {
        switch self {
        case .percentile(let percent): latencies.percentile(percent)
        case .milliseconds(let number): UInt64(Swift.max(0, Swift.min(number, 1e9)) * 1e6)
        }
    }
}
