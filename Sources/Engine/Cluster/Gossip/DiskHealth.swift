// SPDX-License-Identifier: Apache-2.0

/// Judges from one check a second whether a node's disk is failing: a machine without I/O.
///
/// Each change moves clients, so a disk counts as healthy again only when it has been so for a while.
/// That time doubles with each relapse.
package struct DiskHealth: Sendable {
    /// A longer wait for the disk is a fault, in nanoseconds.
    package static let delayMax: UInt64 = 10_000_000_000
    /// These are numbers of checks. The shortest probation is long enough to see whether the next write is slow too.
    private static let probationMin: Int = 8
    private static let probationMax: Int = 50
    private static let relapseWindow: Int = 600
    private static let delayWindow: Int = 30

    package private(set) var isFailing: Bool = false
    private var hasError: Bool = false
    private var recentDelays: [UInt64] = []
    /// How many good checks in a row end the failure, and how many there have been.
    private var probation: Int = 0
    private var goodCount: Int = DiskHealth.relapseWindow

    package init() {}

    /// The longest recent wait, in nanoseconds; 0 while the disk fails for another reason than its speed.
    package var delay: UInt64 { isFailing && hasError ? 0 : recentDelays.max() ?? 0 }

    /// - Parameters:
    ///   - hasError: whether something cannot be stored.
    ///   - delay: for how many nanoseconds the oldest write has waited.
    package mutating func check(hasError: Bool, delay: UInt64) {
        recentDelays = recentDelays.suffix(Self.delayWindow - 1) + [delay]
        if hasError || delay > Self.delayMax {
            if !isFailing {
                let isRelapse = goodCount < Self.relapseWindow
                probation =
                    isRelapse ? min(max(2 * probation, Self.probationMin), Self.probationMax) : hasError ? 0 : Self.probationMin
            }
            (isFailing, self.hasError, goodCount) = (true, hasError, 0)
        } else if isFailing, delay > Self.delayMax / 2 {
            goodCount = 0
        } else {
            goodCount = min(goodCount + 1, Self.relapseWindow)
            if goodCount >= probation { isFailing = false }
        }
    }
}
