// SPDX-License-Identifier: Apache-2.0

/// Adds up the pauses of a transfer, which must not lower its rate. Times are in the monotonic clock's nanoseconds.
package struct PauseTime: Sendable {
    private var earlier: UInt64 = 0
    private var since: UInt64?

    package init() {}

    package mutating func note(isPaused: Bool, at now: UInt64) {
        earlier = total(at: now)
        since = isPaused ? now : nil
    }

    package func total(at now: UInt64) -> UInt64 {
        // Another thread may have read the clock later.
        guard let since, since < now else { return earlier }
        return earlier + (now - since)
    }
}
