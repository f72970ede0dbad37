// SPDX-License-Identifier: Apache-2.0

/// Decides how long a login waits, from the recent failures of its address and name.
///
/// Nobody is locked out: waits are capped, and an address that has logged in under a name before is slowed only by its own
/// failures with that name. A wait comes before the password is looked at, so hanging up early tells an attacker nothing.
struct LoginThrottle {
    struct Attempt: Hashable {
        let host: String
        let name: String
    }

    private enum Key: Hashable {
        case attempt(Attempt)
        case host(String)
        case name(String)
    }

    private struct Failures {
        var count: Int
        var latest: UInt64
    }

    /// Failures that cause no wait: a user's typing errors.
    private static let freeCount: Int = 3
    private static let step: UInt64 = 125_000_000
    /// Both waits together stay below the 5 s after which drivers give up connecting.
    private static let waitMax: UInt64 = 1_000_000_000
    private static let failureWaitMax: UInt64 = 2_000_000_000
    private static let memory: UInt64 = 60_000_000_000
    private static let entriesMax: Int = 16_384
    /// Logins in progress: in all, and of one address and name that has failed recently.
    private static let pendingMax: Int = 8192
    static let suspectPendingMax: Int = 128
    /// An address with more logins in progress goes behind the others.
    private static let crowd: Int = 16

    private var failures: [Key: Failures] = [:]
    private var known: Set<Attempt> = []
    private var pending: [Key: Int] = [:]
    private var pendingCount: Int = 0

    /// Counts a login as in progress until `end`.
    ///
    /// - Returns: the nanoseconds to wait, and whether other logins go first; nil if too many are in progress.
    mutating func begin(_ attempt: Attempt, at now: UInt64) -> (wait: UInt64, isSuspect: Bool)? {
        let count: Int = failureCount(attempt, at: now)
        let isKnown: Bool = known.contains(attempt)
        let ofHost: Int = pending[.host(attempt.host)] ?? 0
        let isSuspect: Bool = count >= Self.freeCount || (!isKnown && ofHost >= Self.crowd)
        if count >= Self.freeCount {
            guard pending[.attempt(attempt)] ?? 0 < Self.suspectPendingMax, isKnown || ofHost < 4 * Self.suspectPendingMax else {
                return nil
            }
        }
        guard pendingCount < (isSuspect ? Self.pendingMax / 2 : Self.pendingMax) else { return nil }
        pendingCount += 1
        for key in [Key.attempt(attempt), .host(attempt.host)] { pending[key, default: 0] += 1 }
        return (count < Self.freeCount ? 0 : min(Self.step << (count - Self.freeCount), Self.waitMax), isSuspect)
    }

    mutating func end(_ attempt: Attempt) {
        pendingCount -= 1
        for key in [Key.attempt(attempt), .host(attempt.host)] { pending[key] = pending[key].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    mutating func noteSuccess(_ attempt: Attempt) {
        if known.count >= Self.entriesMax, !known.contains(attempt) { known.removeFirst() }
        known.insert(attempt)
        // Not reset: the owner's logins would clear the record of an attacker behind the same address.
        failures[.attempt(attempt)]?.count /= 2
    }

    /// - Returns: the nanoseconds by which the refusal is held back.
    mutating func noteFailure(_ attempt: Attempt, at now: UInt64) -> UInt64 {
        if failures.count >= Self.entriesMax {
            let newest = failures.sorted { $0.value.latest > $1.value.latest }.prefix(Self.entriesMax / 2)
            failures = Dictionary(uniqueKeysWithValues: newest.map { ($0.key, $0.value) })
        }
        for key in [Key.attempt(attempt), .host(attempt.host), .name(attempt.name)] {
            failures[key] = Failures(count: min(count(of: key, at: now) + 1, 16), latest: now)
        }
        return min(Self.step << max(0, failureCount(attempt, at: now) - Self.freeCount), Self.failureWaitMax)
    }

    private func failureCount(_ attempt: Attempt, at now: UInt64) -> Int {
        let own: Int = count(of: .attempt(attempt), at: now)
        guard !known.contains(attempt) else { return own }
        // Many users share an address, and many addresses a name.
        return max(own, count(of: .host(attempt.host), at: now) / 2, count(of: .name(attempt.name), at: now) / 2)
    }

    private func count(of key: Key, at now: UInt64) -> Int {
        failures[key].map { now < $0.latest + Self.memory ? $0.count : 0 } ?? 0
    }
}
