// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// A machine's clock: runs faster or slower than the world's time, is off from it, and may be set.
package final class SimulatedClock: Clock, @unchecked Sendable {  // Owner: the world's thread.
    /// What every clock without an offset shows when the world begins: 2023-11-14.
    package static let epoch: Int64 = 1_700_000_000_000_000

    private let world: World
    /// The world's time since which the rate holds, and what the clock showed then.
    private var anchor: UInt64 = 0
    private var shown: UInt64 = 0
    /// By how many millionths it is fast; negative when it is slow.
    package private(set) var drift: Int64 = 0
    /// Microseconds by which the wall clock is ahead of the monotonic one.
    private var offset: Int64 = SimulatedClock.epoch
    /// When it was last set, or changed its rate.
    private var changedAt: UInt64 = 0
    /// The share of the looks at the clock before which the job has lost its CPU for longer than a time slice.
    var preemptionShare: Double = 0 { didSet { if oldValue > 0 { changedAt = world.now + lead } } }
    /// The world's time stands still within a job, so a preempted job sees this later time instead.
    private var preemptedUntil: UInt64 = 0
    private var random: SplitMix64

    init(_ world: World) {
        self.world = world
        random = SplitMix64(seed: SplitMix64.mixed(world.seed ^ 0x63_6c6f_636b &+ UInt64(world.machines.count)))
    }

    /// The nanoseconds by which a preempted job is ahead of the world. The machine's next jobs wait so long.
    var lead: UInt64 { max(preemptedUntil, world.now) - world.now }

    package func monotonicNanoseconds() -> UInt64 {
        // A job is preempted three times at most, so that the clock stays close to the world's.
        if random.chance(preemptionShare), world.current != nil, lead < 4 * Work.slice {
            preemptedUntil = world.now + lead + Work.slice * 3 / 2
        }
        let passed = Int64(world.now + lead - anchor)
        return shown + UInt64(passed + passed / 1000 * drift / 1000)
    }

    package func microsecondsSinceEpoch() -> Int64 {
        offset + Int64(monotonicNanoseconds() / 1000)
    }

    /// Changes the rate, from now on, to so many millionths above the true one (at most 100,000 either way).
    package func setDrift(_ millionths: Int64) {
        let now = monotonicNanoseconds()
        anchor = world.now + lead
        shown = now
        if millionths != drift { changedAt = world.now }
        drift = max(-100_000, min(millionths, 100_000))
    }

    /// Sets the wall clock forward, or back.
    package func jump(microseconds: Int64) {
        offset += microseconds
        if microseconds != 0 { changedAt = world.now }
    }

    /// Sets the wall clock to the world's time.
    func setRight() { jump(microseconds: -error) }

    /// Whether the wall clock has been less than `tolerance` nanoseconds off since a time of the world.
    func isRight(within tolerance: UInt64, since start: UInt64) -> Bool {
        drift == 0 && preemptionShare == 0 && changedAt < start && error.magnitude * 1000 < tolerance
    }

    /// The microseconds by which the wall clock is ahead.
    private var error: Int64 { microsecondsSinceEpoch() - Self.epoch - Int64((world.now + lead) / 1000) }

    /// How long the world takes until this clock has gone on by `nanoseconds`.
    func worldNanoseconds(_ nanoseconds: UInt64) -> UInt64 {
        guard nanoseconds < 1 << 60 else { return nanoseconds }
        return lead + UInt64(max(0, Int64(nanoseconds) - Int64(nanoseconds) / 1000 * drift / 1000))
    }
}
