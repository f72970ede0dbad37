// SPDX-License-Identifier: Apache-2.0

/// Lets the steps of concurrent commits share a sync, like PostgreSQL's `commit_delay`.
///
/// A step comes a round trip after the last one, so `CommitLogWindow` cannot expect it. But its shard knows how many commits are
/// under way, the *siblings*. A batch waits until it has most of them, and they then take their further steps together.
struct SiblingWindow {
    /// Fewer commits never wait.
    private static let siblingsMin: Int = 4
    private static let wantedPercent: Int = 80
    /// A batch waits for at most the time of so many syncs, so a fast disk means a short wait.
    private static let syncsMax: UInt64 = 4

    /// How many nanoseconds the last sync took.
    var syncTime: UInt64 = 0
    /// Of the filling batch: the steps that can wait, how many it should have, and when the first came.
    private var stepCount: Int = 0
    private var wantedCount: Int = 0
    private var start: UInt64 = 0

    /// - Parameter siblingCount: with the step's own commit.
    mutating func noteStep(siblingCount: Int, now: @autoclosure () -> UInt64) {
        guard siblingCount >= Self.siblingsMin else { return }
        if stepCount == 0 { start = now() }
        stepCount += 1
        wantedCount = (siblingCount * Self.wantedPercent + 99) / 100
    }

    /// Until when a batch with so many writers waits; nil if it is due. Any other writer makes it due.
    func end(waiting count: Int, now: @autoclosure () -> UInt64) -> UInt64? {
        guard count > 0, count == stepCount, count < wantedCount else { return nil }
        let end: UInt64 = start + min(Self.syncsMax * syncTime, CommitLogWindow.waitMax)
        return now() < end ? end : nil
    }

    mutating func beginBatch() { stepCount = 0 }
}
