// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A token bucket in one word that all shards share (the generic cell rate algorithm).
///
/// Each request adds `1 / rate` seconds of debt, and time pays it off. The rate is an argument, so it can change at any time.
struct RateLimiter: ~Copyable, Sendable {
    /// In nanoseconds.
    ///
    /// A bucket holds the tokens of one second.
    static let second: UInt64 = 1_000_000_000

    /// When the debt is paid off, on the monotonic clock.
    private let paidAt: Atomic<UInt64> = Atomic(0)

    /// The new `paidAt` after one more request; nil if the debt would then exceed `burst`.
    static func advance(_ paidAt: UInt64, rate: Int, now: UInt64, burst: UInt64 = second) -> UInt64? {
        let next: UInt64 = max(paidAt, now) + second / UInt64(rate)
        return next - now <= burst ? next : nil
    }

    /// Takes a token and returns the debt before it in nanoseconds; nil if there is no token.
    func take(rate: Int, now: UInt64, burst: UInt64 = second) -> UInt64? {
        var current: UInt64 = paidAt.load(ordering: .relaxed)
        while let next = Self.advance(current, rate: rate, now: now, burst: burst) {
            let (isDone, found) = paidAt.compareExchange(expected: current, desired: next, ordering: .relaxed)
            if isDone { return max(current, now) - now }
            current = found
        }
        return nil
    }

    /// Returns a token that `take` gave at the same rate.
    func refund(rate: Int) { paidAt.wrappingSubtract(Self.second / UInt64(rate), ordering: .relaxed) }
}
