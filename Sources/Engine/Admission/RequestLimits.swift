// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// The request rates of a node and of its roles.
///
/// Safe to use from any thread.
///
/// The node's limit is shared fairly: a role that stays within its share draws on a reserve that the others cannot reach.
package final class RequestLimits: Sendable {
    /// What one role has used on this node.
    ///
    /// Without logins, all clients share one account.
    package final class Account: Sendable {
        fileprivate let role: String?
        fileprivate let own: RateLimiter = RateLimiter()
        fileprivate let share: RateLimiter = RateLimiter()
        /// The last second in which it counted as active.
        fileprivate let activeSecond: Atomic<UInt64> = Atomic(.max)

        fileprivate init(role: String?) { self.role = role }
    }

    package enum Verdict: Sendable {
        case admitted
        /// Admitted, but the role is sending faster than its limit or its share, and so uses up its burst.
        case admittedInBurst
        case refused(Refusal)
    }

    package static let rateMax: Int = 1_000_000_000
    /// A debt above this many nanoseconds is a burst.
    private static let burstThreshold: UInt64 = 2_000_000
    /// Beyond this many accounts, those that are not in use are dropped.
    private static let accountsMax: Int = 10_000

    private let rate: Atomic<Int>
    private let limiter: RateLimiter = RateLimiter()
    private let accounts: Mutex<[String?: Account]> = Mutex([:])
    /// The number of roles that sent requests in a second, and in the second before it.
    private let census: Mutex<(second: UInt64, current: Int, previous: Int)> = Mutex((0, 0, 0))
    private let activeCount: Atomic<Int> = Atomic(1)

    init(nodeRate: Int) { rate = Atomic(nodeRate) }

    /// Requests per second; 0 for no limit.
    package var nodeRate: Int {
        get { rate.load(ordering: .relaxed) }
        set { rate.store(newValue, ordering: .relaxed) }
    }

    /// Takes a lock, so a busy connection should keep the result.
    package func account(of role: String?) -> Account {
        accounts.withLock { accounts in
            if let known = accounts[role] { return known }
            if accounts.count >= Self.accountsMax {
                for name in Array(accounts.keys) where isKnownUniquelyReferenced(&accounts[name]) { accounts[name] = nil }
            }
            let account: Account = Account(role: role)
            accounts[role] = account
            return account
        }
    }

    /// Counts one request.
    ///
    /// A refused request counts against no limit.
    ///
    /// - Parameters:
    ///   - account: of the request's role.
    ///   - roleRate: the role's requests per second; 0 for no limit.
    ///   - now: on the monotonic clock.
    package func admit(_ account: Account, roleRate: Int, now: UInt64) -> Verdict {
        var debt: UInt64 = 0
        if roleRate > 0 {
            guard let own = account.own.take(rate: roleRate, now: now) else {
                return .refused(Refusal(role: account.role ?? "", rate: roleRate))
            }
            debt = own
        }
        let nodeRate: Int = nodeRate
        if nodeRate > 0 {
            // One share stays free for a role that has not been active yet.
            let shareRate: Int = max(nodeRate / (activeRoles(with: account, now: now) + 1), 1)
            let share: UInt64? = account.share.take(rate: shareRate, now: now)
            guard limiter.take(rate: nodeRate, now: now, burst: RateLimiter.second * (share == nil ? 1 : 2)) != nil else {
                if roleRate > 0 { account.own.refund(rate: roleRate) }
                return .refused(Refusal(nodeRate: nodeRate))
            }
            debt = max(debt, share ?? .max)
        }
        return debt > Self.burstThreshold ? .admittedInBurst : .admitted
    }

    private func activeRoles(with account: Account, now: UInt64) -> Int {
        let second: UInt64 = now / RateLimiter.second
        let last: UInt64 = account.activeSecond.load(ordering: .relaxed)
        if last == .max || last < second, account.activeSecond.exchange(second, ordering: .relaxed) != second {
            census.withLock { census in
                if census.second < second { census = (second, 0, census.second + 1 == second ? census.current : 0) }
                census.current += 1
                activeCount.store(max(census.current, census.previous), ordering: .relaxed)
            }
        }
        return activeCount.load(ordering: .relaxed)
    }
}
