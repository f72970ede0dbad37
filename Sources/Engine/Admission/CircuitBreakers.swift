// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Synchronization

/// What a circuit breaker guards: a statement without its literals, on one table, from one role.
package struct StatementShape: Hashable, Sendable {
    /// The most bytes of a statement that are kept and shown.
    package static let textSizeMax: Int = 1000

    package let role: String?
    /// As `keyspace.table`.
    package let table: String
    package let text: String
    /// Those of the partitions that it names, so that a costly partition opens no breaker for others. Empty for a scan.
    package let tokens: [Int64]
    /// The client's own time limit in milliseconds, rounded up to a power of two: a short one opens no breaker for a longer one.
    package let timeLimit: UInt64?
    fileprivate let tableVersion: UInt64
    /// Tells long statements apart.
    private let textHash: Int

    /// The time limit is in nanoseconds.
    package init(_ text: String, on table: TableSchema, tokens: [Int64] = [], role: String?, timeLimit: UInt64?) {
        self.tokens = tokens
        self.role = role
        self.table = "\(table.keyspace).\(table.name)"
        self.text = Self.shortened(text)
        self.timeLimit = timeLimit.map { 1 << UInt64(UInt64.bitWidth - (max($0 / 1_000_000, 1) - 1).leadingZeroBitCount) }
        tableVersion = Self.version(of: table)
        textHash = text.hashValue
    }

    package static func shortened(_ text: String) -> String {
        text.utf8.count <= textSizeMax ? text : String(decoding: text.utf8.prefix(textSizeMax), as: UTF8.self) + "…"
    }

    /// Changes when the table is created again, truncated or given an index, since each may cure a slow statement.
    fileprivate static func version(of table: TableSchema) -> UInt64 { table.storageID.low &+ UInt64(table.nextIndexID) }
}

/// A node's circuit breakers.
///
/// Safe to use from any thread.
///
/// A breaker opens after `failuresMax` failures in a row. After `openTime` it lets one request through as a probe. A success
/// closes it; a failed probe opens it for twice as long, up to eight times `openTime`.
package final class CircuitBreakers: Sendable {
    package enum Failure: String, Sendable {
        case timeout = "timed out"
        case workLimit = "exceeded its work limit"
    }

    package enum Outcome: Sendable {
        case success
        case failure(Failure)
        /// It says nothing about the statement: it was invalid or cancelled, or a node was down.
        case inconclusive

        package var isFailure: Bool { if case .failure = self { true } else { false } }
    }

    package struct Breaker: Sendable {
        package fileprivate(set) var failures: Int = 0
        package fileprivate(set) var reason: Failure = .timeout
        package fileprivate(set) var refusals: Int = 0
        /// When the next probe may run, on the monotonic clock; nil while the breaker is closed.
        package fileprivate(set) var probeAt: UInt64?
        package fileprivate(set) var isProbing: Bool = false
        fileprivate var failedProbes: Int = 0
        fileprivate var lastUse: UInt64 = 0
    }

    package static let countMax: Int = 1024
    /// A shape that has not been seen for this many nanoseconds past its open time is forgotten.
    private static let memoryTime: UInt64 = 900 * RateLimiter.second

    /// 0 turns the breakers off.
    package let failuresMax: Int
    /// In nanoseconds.
    package let openTime: UInt64
    private let breakers: Mutex<[StatementShape: Breaker]> = Mutex([:])
    /// One bit for each table that may have a breaker.
    private let watchedTables: Atomic<UInt64> = Atomic(0)
    private let nextSweep: Atomic<UInt64> = Atomic(0)

    init(failuresMax: Int, openTime: UInt64) {
        self.failuresMax = failuresMax
        self.openTime = openTime
    }

    /// The shapes whose last run failed.
    package var all: [StatementShape: Breaker] { breakers.withLock { $0 } }

    /// False if the table has no breaker, so that callers need not compute shapes for `admit` and for successes.
    package func watches(_ table: TableSchema) -> Bool {
        !isIdle && watchedTables.load(ordering: .relaxed) & Self.bit(StatementShape.version(of: table)) != 0
    }

    /// Whether no table has a breaker.
    package var isIdle: Bool { watchedTables.load(ordering: .relaxed) == 0 }

    /// Throws if the breaker of a request is open.
    func admit(_ shape: StatementShape, now: UInt64) throws(Refusal) {
        if now >= nextSweep.load(ordering: .relaxed) { sweep(now: now) }
        let open: Breaker? = breakers.withLock { breakers in
            guard var breaker = breakers[shape], let probeAt = breaker.probeAt else { return nil }
            defer { breakers[shape] = breaker }
            breaker.lastUse = now
            guard now >= probeAt else {
                breaker.refusals += 1
                return breaker
            }
            (breaker.isProbing, breaker.probeAt) = (true, now + wait(breaker))
            return nil
        }
        guard let open, let probeAt = open.probeAt else { return }
        let scope = shape.tokens.isEmpty ? "" : shape.tokens.count == 1 ? "this partition of " : "these partitions of "
        let message: String =
            "the circuit breaker for this statement on \(scope)\(shape.table) is open:"
            + " it \(open.reason.rawValue) \(open.failures) times"
            + " in a row (circuit_breaker_failures = \(failuresMax)); retry in \((probeAt - now) / 1_000_000 + 1) ms,"
            + " or ask for less at once"
        throw Refusal(limit: .breaker, table: shape.table, message: message)
    }

    /// Records how an admitted request ended.
    package func record(_ outcome: Outcome, of shape: StatementShape, now: UInt64) {
        if case .failure(let reason) = outcome { return failuresMax > 0 ? fail(shape, reason, now: now) : () }
        breakers.withLock { breakers in
            if case .success = outcome {
                if breakers.removeValue(forKey: shape) != nil { watch(breakers) }
            } else if breakers[shape]?.isProbing == true {
                breakers[shape]?.isProbing = false
                breakers[shape]?.probeAt = now
            }
        }
    }

    /// Closes all breakers and returns how many were open.
    package func reset() -> Int {
        breakers.withLock { breakers in
            let count: Int = breakers.values.count { $0.probeAt != nil }
            breakers = [:]
            watch(breakers)
            return count
        }
    }

    private func fail(_ shape: StatementShape, _ reason: Failure, now: UInt64) {
        breakers.withLock { breakers in
            if breakers.count >= Self.countMax, breakers[shape] == nil {
                breakers.min { $0.value.lastUse < $1.value.lastUse }.map { breakers[$0.key] = nil }
            }
            var breaker: Breaker = breakers[shape] ?? Breaker()
            breaker.failures += 1
            if breaker.isProbing { breaker.failedProbes += 1 }
            (breaker.reason, breaker.lastUse, breaker.isProbing) = (reason, now, false)
            if breaker.failures >= failuresMax { breaker.probeAt = now + wait(breaker) }
            breakers[shape] = breaker
            watchedTables.bitwiseOr(Self.bit(shape.tableVersion), ordering: .relaxed)
        }
    }

    private func sweep(now: UInt64) {
        nextSweep.store(now + Self.memoryTime / 16, ordering: .relaxed)
        breakers.withLock { breakers in
            breakers = breakers.filter { now < max($0.value.lastUse, $0.value.probeAt ?? 0) + Self.memoryTime }
            watch(breakers)
        }
    }

    private func wait(_ breaker: Breaker) -> UInt64 { openTime << UInt64(min(breaker.failedProbes, 3)) }

    private static func bit(_ tableVersion: UInt64) -> UInt64 { 1 << (tableVersion % 64) }

    private func watch(_ breakers: [StatementShape: Breaker]) {
        watchedTables.store(breakers.keys.reduce(0) { $0 | Self.bit($1.tableVersion) }, ordering: .relaxed)
    }
}
