// SPDX-License-Identifier: Apache-2.0

/// How often numbers have come up: times, sizes, counts.
///
/// Numbers below 8 are counted by themselves, larger ones in steps of an eighth of a power of two: a percentile is at most
/// 12.5 % too high. The smallest and the largest are exact.
package struct Histogram: Sendable {
    private static let stepsPerOctave = 8

    /// By step, up to the highest that has come up, or some more.
    private var counts: [UInt32] = []
    /// How many have come up.
    package private(set) var total = 0
    /// Of none, the smallest is above the largest.
    package private(set) var smallest = UInt64.max
    package private(set) var largest: UInt64 = 0

    package init() {}

    package mutating func note(_ number: UInt64) {
        let step = Self.step(of: number)
        if step >= counts.count { grow(to: step) }
        counts[step] &+= 1
        total += 1
        if number < smallest { smallest = number }
        if number > largest { largest = number }
    }

    private mutating func grow(to step: Int) {
        counts += repeatElement(0, count: step + Self.stepsPerOctave - counts.count)
    }

    /// Adds what another has counted.
    package mutating func add(_ other: Histogram) {
        if other.counts.count > counts.count { grow(to: other.counts.count) }
        for (step, count) in other.counts.enumerated() { counts[step] &+= count }
        total += other.total
        smallest = min(smallest, other.smallest)
        largest = max(largest, other.largest)
    }

    /// Halves all counts: what comes up from now on weighs the more.
    package mutating func halve() {
        total = 0
        for step in counts.indices {
            counts[step] /= 2
            total += Int(counts[step])
        }
    }

    /// Forgets everything but its memory.
    package mutating func removeAll() {
        for step in counts.indices { counts[step] = 0 }
        total = 0
        smallest = .max
        largest = 0
    }

    /// A number that so many percent of those that have come up don't exceed; 0 without any.
    package func percentile(_ percent: Double) -> UInt64 {
        // The end of the last step of all is one more than there are numbers.
        min(end(ofPercentile: percent) &- 1, largest)
    }

    /// About what they come to on average, since each counts as the middle of its step; 0 without any.
    package var mean: Double {
        guard total > 0 else { return 0 }
        var (sum, first) = (0.0, 0.0)
        for (step, count) in counts.enumerated() {
            let end = Double(Self.end(of: step) &- 1) + 1
            sum += Double(count) * (first + end - 1) / 2
            first = end
        }
        return min(max(sum / Double(total), Double(smallest)), Double(largest))
    }

    /// The first number behind the step in which a percentile is.
    package func end(ofPercentile percent: Double) -> UInt64 {
        let wanted = Double(total) * percent / 100
        var seen = 0
        for (step, count) in counts.enumerated() where count > 0 {
            seen += Int(count)
            if Double(seen) >= wanted { return Self.end(of: step) }
        }
        return Self.end(of: counts.count)
    }

    /// The step of a number, counted from 0.
    package static func step(of number: UInt64) -> Int {
        guard number >= UInt64(stepsPerOctave) else { return Int(number) }
        let octave = 63 - number.leadingZeroBitCount
        let within = Int(number >> (octave - 3)) & (stepsPerOctave - 1)
        return (octave - 2) * stepsPerOctave + within
    }

    /// The first number behind a step.
    package static func end(of step: Int) -> UInt64 {
        guard step >= stepsPerOctave else { return UInt64(step) + 1 }
        let octave = step / stepsPerOctave + 2
        let within = UInt64(step % stepsPerOctave)
        return (UInt64(stepsPerOctave) + within + 1) << (octave - 3)
    }
}

/// How often numbers have come up in the last five to ten minutes.
package struct RecentHistogram: Sendable {
    /// In nanoseconds.
    private static let window: UInt64 = 300_000_000_000

    private var running = Histogram()
    /// What came in the window before.
    private var former = Histogram()
    private var endsAt: UInt64 = 0

    package init() {}

    /// - Parameter now: in nanoseconds of the monotonic clock.
    package mutating func note(_ number: UInt64, at now: UInt64) {
        if now >= endsAt { turn(now) }
        running.note(number)
    }

    /// What has come up of late.
    ///
    /// - Parameter now: in nanoseconds of the monotonic clock.
    package func counts(at now: UInt64) -> Histogram {
        guard now < endsAt + Self.window else { return Histogram() }
        var counts = running
        if now < endsAt { counts.add(former) }
        return counts
    }

    private mutating func turn(_ now: UInt64) {
        swap(&running, &former)
        running.removeAll()
        let late = now - endsAt
        if late >= Self.window { former.removeAll() }
        // Where the last one ended, however late it is: else what came in that one would count for up to a quarter of an hour.
        endsAt = now - late % Self.window + Self.window
    }
}
