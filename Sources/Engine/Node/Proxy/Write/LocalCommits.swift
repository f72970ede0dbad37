// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// The running `LocalCommit`s of a node, for which closes, schema changes, joins and a stop must wait. Use it on any thread.
package final class LocalCommits: Sendable {
    /// How often deadlines are checked, in nanoseconds.
    private static let sweepInterval: UInt64 = 100_000_000

    package typealias Completion = @Sendable (ProxyError?) -> Void

    private struct Commit {
        let keyspaces: Set<String>
        /// Its first timestamp, once it has one.
        var time: Int64 = .max
        /// Why its sync has failed. Requests that depend on it fail with this, because a wait could last until a restart.
        var doubt: ProxyError?
    }

    private struct Waiter {
        /// It waits for the commits up to this number that pass the test.
        let lastNumber: UInt64
        let test: @Sendable (Commit) -> Bool
        var count: Int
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
    private let clock: any Clock
    private let timers: any Executor

    init(clock: any Clock, timers: any Executor) {
        self.clock = clock
        self.timers = timers
        contention = Contention(clock: clock)
    }

    /// Returns the number of a new commit; nil after `stop`.
    func begin(in keyspaces: Set<String>) -> UInt64? {
        state.withLock { state in
            guard !state.isStopped else { return nil }
            state.lastNumber += 1
            state.commits[state.lastNumber] = Commit(keyspaces: keyspaces)
            return state.lastNumber
        }
    }

    /// Picks a commit's timestamp. A close has raised the clock before it takes the lock, so it is either earlier or waits.
    func pickTime(of number: UInt64, above floor: Int64, by hybridClock: HybridClock) -> Int64 {
        state.withLock { state in
            let time = max(floor, hybridClock.now()) + 1
            state.commits[number]?.time = time
            return time
        }
    }

    func noteDoubt(of number: UInt64, cause: ProxyError) {
        update(number) { $0?.doubt = cause }
        let failed: [Waiter] = state.withLock { state in
            guard let commit = state.commits[number] else { return [] }
            return state.takeWaiters { $0.failsInDoubt && number <= $0.lastNumber && $0.test(commit) }
        }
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
            for index in state.waiters.indices where number <= state.waiters[index].lastNumber {
                let test = state.waiters[index].test
                if test(old), new.map(test) != true { state.waiters[index].count -= 1 }
            }
            return state.takeWaiters { $0.count == 0 }
        }
        for waiter in ended { waiter.done(nil) }
    }

    /// Calls back when the commits that are running now have ended, or with an error after the deadline.
    ///
    /// - Parameters:
    ///   - keyspace: nil for all.
    ///   - time: leaves out the commits with later timestamps. The hybrid clock must have reached it.
    package func wait(
        in keyspace: String?,
        upTo time: Int64 = .max,
        deadline: UInt64 = .max,
        failsInDoubt: Bool = false,
        done: @escaping Completion
    ) {
        wait(
            for: { $0.time <= time && keyspace.map($0.keyspaces.contains) != false },
            deadline: deadline,
            failsInDoubt: failsInDoubt,
            done: done
        )
    }

    /// Refuses new commits, and calls back when the others have ended or are in doubt.
    func stop(done: @escaping @Sendable () -> Void) {
        state.withLock { $0.isStopped = true }
        wait(for: { $0.doubt == nil }, deadline: .max, failsInDoubt: false, done: { _ in done() })
    }

    private func wait(
        for test: @escaping @Sendable (Commit) -> Bool,
        deadline: UInt64,
        failsInDoubt: Bool,
        done: @escaping Completion
    ) {
        var doubt: ProxyError?
        let count = state.withLock { state in
            if failsInDoubt {
                doubt = state.commits.filter { $0.value.doubt != nil && test($0.value) }.min { $0.key < $1.key }?.value.doubt
            }
            let count = state.commits.values.count(where: test)
            guard count > 0, doubt == nil else { return 0 }
            state.waiters.append(
                Waiter(
                    lastNumber: state.lastNumber,
                    test: test,
                    count: count,
                    deadline: deadline,
                    failsInDoubt: failsInDoubt,
                    done: done
                )
            )
            return count
        }
        if count == 0 { done(doubt) } else { sweepLater() }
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
