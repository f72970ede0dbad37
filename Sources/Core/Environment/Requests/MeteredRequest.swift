// SPDX-License-Identifier: Apache-2.0

import Glibc
internal import Synchronization

/// The threads and memory for requests that compute too long to stay on a shard; one for each node.
package final class ComputePool: Sendable {
    /// So many requests compute at once.
    ///
    /// `Environment.computing` needs as many threads.
    package static let threadCount: Int = 32

    package let memory: MemoryBudget
    package let clock: any Clock
    fileprivate let executor: any Executor
    fileprivate let timer: any Executor
    fileprivate let runningCount: Atomic<Int> = Atomic(0)
    private let parallelism: Int

    /// - Parameter parallelism: how many CPUs the computations share.
    package init(_ environment: Environment, memory: MemoryBudget, parallelism: Int = 1) {
        self.parallelism = parallelism
        (self.memory, clock, executor, timer) = (memory, environment.clock, environment.computing, environment.background)
    }

    /// Sleeps at the end of each turn, so long that on average `parallelism` computations run at once.
    ///
    /// Otherwise a shard that wakes would queue behind all of them, whatever their priority.
    func giveWay(after turnEnd: inout UInt64) {
        let (turn, excess): (Int, Int) = (1_000_000, runningCount.load(ordering: .relaxed) - parallelism)
        guard excess > 0, clock.monotonicNanoseconds() >= turnEnd else { return }
        if turnEnd != 0 { usleep(UInt32(turn / 1000 * excess / parallelism)) }
        turnEnd = clock.monotonicNanoseconds() + UInt64(turn)
    }

    fileprivate func pause() async {
        await withUnsafeContinuation { continuation in timer.schedule(after: 5_000_000) { continuation.resume() } }
    }
}

/// A request whose computation is metered by `Work`.
///
/// It computes on a shard for one time slice. The step at which that ends is abandoned, and runs again on the `ComputePool`.
package protocol MeteredRequest: AnyObject, Sendable {
    var pool: ComputePool { get }
    /// What its reservations draw on: the pool's memory, or `MemoryBudget.forRequest` of that if it holds several at once.
    var budget: MemoryBudget { get }
    /// Throws if the request's time is up, it was cancelled, or its client has left. Any thread may call it.
    func checkDeadline() throws
    /// Adds nanoseconds to an atomic counter that starts at 0, and returns the sum, but at least 0.
    func addShardTime(_ nanoseconds: Int) -> Int
    /// `Executor.isAwaited` of its shard. It then leaves that before its time slice ends.
    func isAwaited(after quantumEnd: inout UInt64) -> Bool
}

extension MeteredRequest {
    /// What a trip off the shard takes from the request's shard time, which keeps such trips below a twentieth of its work.
    private static var tripCredit: Int { 500_000 }
    /// How many nanoseconds a request waits for memory before it is refused.
    private static var memoryWaitMax: UInt64 { 5_000_000_000 }

    package var budget: MemoryBudget { pool.memory }

    package func isAwaited(after _: inout UInt64) -> Bool { false }

    /// Runs a short computation in the midst of a shard's work; nil if it was abandoned, so that `compute` must repeat it.
    package func attempt<Output, Failure>(_ body: () throws(Failure) -> Output) throws(Failure) -> Output? {
        var result: Result<Output, Failure>?
        let isComplete: Bool = completes {
            do throws(Failure) { result = .success(try body()) } catch { result = .failure(error) }
        }
        return isComplete ? try result?.get() : nil
    }

    /// The part of `attempt` that is not generic; false if `body` was abandoned.
    package func completes(_ body: () -> Void) -> Bool {
        guard !Work.isMetered else {
            body()
            return true
        }
        var scope: Work.Scope = Work.Scope(request: self, reservation: nil)
        Work.run(&scope, body)
        if scope.end != 0 {
            let left: Int = Int(truncatingIfNeeded: scope.end &- pool.clock.monotonicNanoseconds())
            _ = addShardTime(max(Int(Work.slice) - left - addShardTime(0), 0))
        }
        return scope.stop == nil
    }

    /// Runs a computation on the caller's shard while the request's time slice lasts, and else off it.
    ///
    /// `body` may be ended at any `Work.charge` and called again. So it must be repeatable, or resume at the step that failed.
    package func compute<Output>(_ body: () throws -> Output) async throws -> Output {
        var output: Output?
        if try computesOnShard({ output = try body() }), let output { return output }
        output = nil
        return try await computeOffShard(body)
    }

    /// The part of `compute` that is neither generic nor `async`; false if `body` must run off the shard.
    package func computesOnShard(_ body: () throws -> Void) throws -> Bool {
        try checkDeadline()
        guard case let spent = addShardTime(0), spent < Work.slice else { return false }
        let clock = pool.clock
        let start = clock.monotonicNanoseconds()
        var scope = Work.Scope(request: self, reservation: nil, end: start + Work.slice - UInt64(spent))
        var failure: (any Error)?
        Work.run(&scope) { do { try body() } catch { failure = error } }
        _ = addShardTime(Int(clock.monotonicNanoseconds() - start))
        if scope.stop == nil, let failure { throw failure }
        return scope.stop == nil
    }

    /// Runs a computation on the `ComputePool`.
    ///
    /// - Parameter isRepeatable: whether `body` may be called again after a wait for memory. If not, a shortage is thrown at once.
    package func computeOffShard<Output>(isRepeatable: Bool = true, _ body: () throws -> Output) async throws -> Output {
        // It does not count as the request's own, since the request's computations on other shards may wait for it.
        let reservation: MemoryReservation = MemoryReservation(pool.memory, .values)
        var waitStart: UInt64?
        while true {
            var scope: Work.Scope = Work.Scope(request: self, reservation: reservation)
            var result: Result<Output, any Error>?
            try await onPool { Work.run(&scope) { result = Result { try body() } } }
            switch scope.stop {
            case .memory(let needed):
                guard isRepeatable else { throw budget.shortage(of: needed, for: .values) }
                // Asking for more than it lacked spares further attempts.
                let obtainable: Int = pool.memory.available(for: .values) + reservation.size
                waitStart = waitStart ?? pool.clock.monotonicNanoseconds()
                try await wait(for: reservation, size: max(needed, min(2 * needed, obtainable)), since: waitStart)
            case .deadline, .tooCostly: try checkDeadline()
            case nil: if let result { return try result.get() }
            }
        }
    }

    /// Resizes a reservation, and waits a while if the budget is short; throws `MemoryShortage` then.
    ///
    /// It gives back what it has before it waits, so that two requests never wait for each other.
    package func wait(for reservation: MemoryReservation, size: Int, since start: UInt64? = nil) async throws {
        var start: UInt64? = start
        while !reservation.resize(to: size) {
            reservation.resize(to: 0)
            let (now, shortage) = (pool.clock.monotonicNanoseconds(), budget.shortage(of: size, for: reservation.kind))
            start = start ?? now
            guard shortage.isTemporary, now - (start ?? now) < Self.memoryWaitMax else { throw shortage }
            await pool.pause()
            try checkDeadline()
        }
    }

    private func onPool(_ body: () -> Void) async throws {
        // A job in the pool's own queue could not obey its deadline.
        while pool.runningCount.add(1, ordering: .relaxed).newValue > ComputePool.threadCount {
            pool.runningCount.subtract(1, ordering: .relaxed)
            await pool.pause()
            try checkDeadline()
        }
        await withTaskExecutorPreference(pool.executor) {
            let start: UInt64 = pool.clock.monotonicNanoseconds()
            body()
            pool.runningCount.subtract(1, ordering: .relaxed)
            // The time counts, so that a request with long steps stays off the shard.
            let duration: Int = Int(pool.clock.monotonicNanoseconds() - start)
            let spent: Int = addShardTime(0)
            _ = addShardTime(max(min(spent + duration, 4 * Int(Work.slice)) - Self.tripCredit, 0) - spent)
        }
    }
}
