// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// The way between any two data centers.
package struct LongLink: Sendable, Equatable {
    /// In nanoseconds, one way.
    package let delay: UInt64
    /// In bytes a second, for each connection.
    package let bandwidth: Int

    package init(delay: UInt64, bandwidth: Int) {
        self.delay = delay
        self.bandwidth = bandwidth
    }

    init(_ random: inout SplitMix64) {
        delay = [0, 1, 10, 40][random.pick(0...3)] * SimulatedTime.millisecond
        bandwidth = [500_000, 5_000_000, 1_000_000_000][random.pick(0...2)]
    }

    /// How many nanoseconds a message occupies the link.
    func time(toSend count: Int) -> UInt64 { UInt64(count) * SimulatedTime.second / UInt64(bandwidth) }
}
