// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
import Synchronization

/// The writes that a node has latched and not ended: a lone node's `LocalCommit`s, and a replica's votes until their release.
///
/// Closes, drains and some reads must wait for them. Use it on any thread.
package final class OpenCommits: Sendable {
    /// How often deadlines are checked, in nanoseconds.
    private static let sweepInterval: UInt64 = 100_000_000

    package typealias Completion = @Sendable (ProxyError?) -> Void

    /// What a vote adds to a commit.
    struct Vote: Sendable {
        /// The first timestamp that its rows were planned with.
        let plannedTime: Int64
        /// The storage ids of a transaction's tables, for which reads wait; empty for any other record, and nil for all tables.
        let tables: [UUID]?
        /// Its partitions on this node; nil if they may be any.
        var partitions: [Latches.Name]?
    }

    private struct Commit {
        /// Nil for all.
        let keyspaces: [String]?
        /// Its timestamps are this one or later. Without one, it cannot be decided yet, or is in no tracked table.
        var time: Int64 = .max
        /// Why its sync has failed. Requests that depend on it fail with this, because a wait could last until a restart.
        var doubt: ProxyError?
        var vote: Vote?

        var holdsReads: Bool { vote.map { $0.tables?.isEmpty != true } ?? false }
    }

    private struct Waiter {
        /// It waits for these commits, as long as they pass the test.
        var numbers: [UInt64]
        let test: @Sendable (Commit) -> Bool
        let deadline: UInt64
        let failsInDoubt: Bool
        let done: Completion
    }

    private struct State {
        var lastNumber: UInt64 = 0
        var commits: [UInt64: Commit] = [:]
        var waiters: [Waiter] = []
        var isStopped: Bool = false
        var isSweeping: Bool = false

        mutating func takeWaiters(where isOver: (Waiter) -> Bool) -> [Waiter] {
            let ended = waiters.filter(isOver)
            if !ended.isEmpty { waiters.removeAll(where: isOver) }
            return ended
        }
    }

    let contention: Contention
    private let state: Mutex<State> = Mutex(State())
    /// How many commits hold reads. Each read of a document asks.
    private let holdingCount: Atomic<Int> = Atomic(0)
    private let clock: any Clock
    private let timers: any Executor

    init(clock: any Clock, timers: any Executor) {
        self.clock = clock
        self.timers = timers
        contention = Contention(clock: clock)
    }

    /// Returns the number of a new commit; nil after `stop`.
    func begin(in keyspaces: [String], vote: Vote? = nil) -> UInt64? {
        state.withLock { $0.isStopped ? nil : add(Commit(keyspaces: keyspaces, vote: vote), to: &$0) }
    }

    /// The same for a vote from before the start, which may have any time.
    ///
    /// - Parameter keyspaces: nil for all, while the votes are not known yet.
    func resume(_ vote: Vote, in keyspaces: [String]?) -> UInt64 {
        state.withLock { add(Commit(keyspaces: keyspaces, time: 0, vote: vote), to: &$0) }
    }

    private func add(_ commit: Commit, to state: inout State) -> UInt64 {
        state.lastNumber += 1
        state.commits[state.lastNumber] = commit
        if commit.holdsReads { holdingCount.add(1, ordering: .sequentiallyConsistent) }
        return state.lastNumber
    }

    /// Picks a commit's first timestamp. A close has raised the clock before it takes the lock, so it is either earlier or waits.
    ///
    /// - Parameter partitions: those of a vote, if they are few.
    func pickTime(of number: UInt64, above floor: Int64, by hybridClock: HybridClock, partitions: [Latches.Name]? = nil) -> Int64 {
        state.withLock { state in
            let time = max(floor, hybridClock.now()) + 1
            state.commits[number]?.time = time
            if partitions != nil { state.commits[number]?.vote?.partitions = partitions }
            return time
        }
    }

    func noteDoubt(of number: UInt64, cause: ProxyError) {
        update(number) { $0?.doubt = cause }
        let failed: [Waiter] = state.withLock { $0.takeWaiters { $0.failsInDoubt && $0.numbers.contains(number) } }
        for waiter in failed { waiter.done(cause) }
    }

    /// Nil unless the holder of a latch is in doubt.
    func doubt(of holder: Latches.Holder?) -> ProxyError? {
        guard let holder else { return nil }
        return state.withLock { $0.commits[holder.number]?.doubt }
    }

    func end(_ number: UInt64) { update(number) { $0 = nil } }

    private func update(_ number: UInt64, _ change: (inout Commit?) -> Void) {
        let ended: [Waiter] = state.withLock { state in
            guard let old = state.commits.removeValue(forKey: number) else { return [] }
            var new: Commit? = old
            change(&new)
            if let new { state.commits[number] = new }
            if new == nil, old.holdsReads { holdingCount.subtract(1, ordering: .sequentiallyConsistent) }
            for index in state.waiters.indices {
                guard let place = state.waiters[index].numbers.firstIndex(of: number), new.map(state.waiters[index].test) != true
                else { continue }
                state.waiters[index].numbers.remove(at: place)
            }
            return state.takeWaiters { $0.numbers.isEmpty }
        }
        for waiter in ended { waiter.done(nil) }
    }

    // MARK: Votes

    /// Commits that begin later get greater numbers.
    var lastNumber: UInt64 { state.withLock { $0.lastNumber } }

    /// No vote can bring rows from before this time; `.max` without votes.
    package var oldestVoteTime: Int64 { state.withLock { $0.commits.values.lazy.compactMap(\.vote?.plannedTime).min() ?? .max } }

    /// Whether `awaitTransactions` may have to wait.
    var holdsReads: Bool { holdingCount.load(ordering: .sequentiallyConsistent) > 0 }

    /// The tables of the transactions for which this node has voted, up to a number.
    func transactionTables(upTo number: UInt64 = .max) -> Set<UUID> {
        state.withLock { Set($0.commits.lazy.filter { $0.key <= number }.compactMap(\.value.vote?.tables).joined()) }
    }

    /// Calls back when a majority has applied each transaction that may be decided by now with a vote of this node in a table.
    ///
    /// - Parameter token: that of the only partition that matters.
    func awaitTransactions(in table: UUID, at token: Token?, deadline: UInt64, done: @escaping Completion) {
        guard holdsReads else { return done(nil) }
        wait(deadline: deadline, failsInDoubt: false, done: done) { commit in
            guard let vote = commit.vote, commit.time < .max, vote.tables?.contains(table) != false else { return false }
            return token.flatMap { vote.partitions?.contains(Latches.Name(table: table, token: $0)) } != false
        }
    }

    // MARK: Waits

    /// Calls back when the commits that are open now have ended, or with an error after the deadline.
    ///
    /// - Parameter time: leaves out the commits with later timestamps. The hybrid clock must have reached it.
    package func wait(
        in keyspace: String,
        upTo time: Int64 = .max,
        deadline: UInt64 = .max,
        failsInDoubt: Bool = false,
        done: @escaping Completion
    ) {
        wait(deadline: deadline, failsInDoubt: failsInDoubt, done: done) {
            $0.time <= time && $0.keyspaces?.contains(keyspace) != false
        }
    }

    /// Calls back when the commits of a lone node that are open now have ended.
    package func awaitLocalCommits(done: @escaping @Sendable () -> Void) {
        wait(deadline: .max, failsInDoubt: false, done: { _ in done() }, for: { $0.vote == nil })
    }

    /// Refuses new commits, and calls back when those of a lone node have ended or are in doubt. Votes outlast a stop.
    func stop(done: @escaping @Sendable () -> Void) {
        state.withLock { $0.isStopped = true }
        wait(deadline: .max, failsInDoubt: false, done: { _ in done() }, for: { $0.doubt == nil && $0.vote == nil })
    }

    private func wait(
        deadline: UInt64,
        failsInDoubt: Bool,
        done: @escaping Completion,
        for test: @escaping @Sendable (Commit) -> Bool
    ) {
        var doubt: ProxyError?
        let waits: Bool = state.withLock { state in
            let numbers: [UInt64] = state.commits.compactMap { test($1) ? $0 : nil }.sorted()
            if failsInDoubt { for number in numbers where doubt == nil { doubt = state.commits[number]?.doubt } }
            guard !numbers.isEmpty, doubt == nil else { return false }
            state.waiters.append(Waiter(numbers: numbers, test: test, deadline: deadline, failsInDoubt: failsInDoubt, done: done))
            return true
        }
        if waits { sweepLater() } else { done(doubt) }
    }

    private func sweepLater() {
        let begins = state.withLock { state in
            state.waiters.contains { $0.deadline < .max } && !exchange(&state.isSweeping, with: true)
        }
        guard begins else { return }
        timers.schedule(after: Self.sweepInterval) { [self] in
            let now = clock.monotonicNanoseconds()
            let late = state.withLock { state in
                state.isSweeping = false
                return state.takeWaiters { $0.deadline <= now }
            }
            for waiter in late { waiter.done(.closeTimeout) }
            sweepLater()
        }
    }
}
