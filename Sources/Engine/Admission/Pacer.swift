// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Hands out time slots to connections that flood, so that together they take a bounded part of a shard's time.
package final class Pacer: Sendable {
    /// No wait is longer than this many nanoseconds, so heartbeats on a paced connection are still answered.
    package static let waitMax: UInt64 = 100_000_000

    private let freeAt: Mutex<UInt64> = Mutex(0)

    package init() {}

    /// Reserves the next `duration` nanoseconds that are free, and returns how long to wait for them.
    package func reserve(_ duration: UInt64, now: UInt64) -> UInt64 {
        freeAt.withLock { freeAt in
            let wait: UInt64 = min(max(freeAt, now) - now, Self.waitMax)
            freeAt = now + wait + duration
            return wait
        }
    }
}
