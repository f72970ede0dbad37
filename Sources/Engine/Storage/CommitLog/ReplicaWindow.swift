// SPDX-License-Identifier: Apache-2.0

/// Lets a replica sync once for concurrent writes that come through several coordinators.
///
/// Such writes arrive in several packets, and the first would start a sync that the others miss. So a batch waits until it has as
/// many writers as the last one had. Few writers never wait, and nobody does for a while if that number is often wrong.
struct ReplicaWindow {
    /// All times are in nanoseconds.
    private static let waitPerWriter: UInt64 = 100_000
    private static let pause: UInt64 = 500_000_000
    private static let creditMax: Int = 16

    /// How long the last sync took. One that is cheap is not worth a long wait.
    var syncTime: UInt64 = 0
    private var expectedCount: Int = 0
    private var lastCount: Int = 0
    /// How many batches in a row have waited in vain.
    private var missCount: Int = 0
    private var credit: Int = creditMax
    private var pauseEnd: UInt64 = 0

    var isActive: Bool { expectedCount >= CommitLogWindow.servedMin && syncTime > 0 }

    /// Until when a batch waits whose first write came at `start`; nil if it is due.
    func end(waiting count: Int, since start: UInt64, now: UInt64) -> UInt64? {
        guard isActive, count < expectedCount else { return nil }
        let spread = min(UInt64(expectedCount) * Self.waitPerWriter, 8 * syncTime, CommitLogWindow.waitMax)
        // A writer that misses the batch loses the time of a sync, so a slow disk is worth as long a wait.
        let end = start + max(spread, min(syncTime, 5 * CommitLogWindow.waitMax))
        return now < end ? end : nil
    }

    /// Notes that a sync begins for `count` writers.
    mutating func noteSync(of count: Int, now: UInt64) {
        guard now >= pauseEnd else { return }
        missCount = isActive && count < expectedCount ? missCount + 1 : 0
        credit = min(credit + (missCount > 0 ? -2 : 1), Self.creditMax)
        // A short batch is likely the rest of the one before it, unless that happens again and again.
        expectedCount = (1...2).contains(missCount) ? lastCount + count : count
        lastCount = count
        guard credit <= 0 else { return }
        self = ReplicaWindow()
        pauseEnd = now + Self.pause
    }
}
