// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Synchronization
internal import TLS

/// One thread that serves sockets, timers and jobs. Each shard has one, and so have the admin port and the clients.
///
/// All times are nanoseconds. `Scheduler` has the order in which things run. A loop runs until `stop` or `shutdown`, and then drops
/// new jobs and all timers.
package final class EventLoop: Executor, TaskJobRunner, @unchecked Sendable {  // Owner of `scheduler`: the loop's thread.
    /// How long `whenReturned` waits for a busy shard, unless the loop is given another time.
    package static let defaultPatience: UInt64 = 500_000

    let scheduler: Scheduler
    private let inbox: Inbox
    private let clock: any Clock
    /// The callers of `shutdown`; nil once the thread has ended.
    private let stopWaiters: Mutex<[CheckedContinuation<Void, Never>]?> = Mutex([])

    /// A loop without a thread, whose turns the caller runs.
    init(shard: Int?, patience: UInt64, clock: any Clock) throws(NetworkError) {
        OpenSSL.disableCleanupAtExit()
        scheduler = try Scheduler(shard: shard, patience: patience, clock: clock)
        inbox = scheduler.inbox
        self.clock = clock
    }

    /// Starts a loop on a thread of that name. Throws if the process has no three descriptors left.
    package convenience init(name: String, shard: Int? = nil, patience: UInt64 = defaultPatience) throws(NetworkError) {
        try self.init(shard: shard, patience: patience, clock: SystemClock())
        let thread = ThreadExecutor(name: name, priority: shard == nil ? .normal : .high)
        thread.execute { [self] in
            scheduler.withCurrentThread {
                while !scheduler.isStopping { scheduler.runTurn(maySleep: true) }
                scheduler.finish()
            }
            // A thread cannot join itself.
            Task.detached {
                thread.stop()
                for waiter in self.stopWaiters.withLock({ $0.take() }) ?? [] { waiter.resume() }
            }
        }
    }

    // MARK: From any thread

    /// The number of the shard whose thread this is; nil on all other threads.
    package static var currentShard: Int? { Scheduler.current?._withUnsafeGuaranteedRef { $0.shard } }

    package var isCurrent: Bool { Scheduler.current?.toOpaque() == Unmanaged.passUnretained(scheduler).toOpaque() }

    /// The time of the monotonic clock.
    package var now: UInt64 { clock.monotonicNanoseconds() }

    /// Runs a job after those that this thread has posted here before.
    ///
    /// Before a shard runs a job from a thread that is not a shard's, it sends what it has posted to others. So such a thread can
    /// ask each shard for something, and then knows that all their earlier jobs for each other are queued.
    package func execute(_ job: @escaping @Sendable () -> Void) {
        guard Work.isLong else { return Scheduler.post(.ordered(job), to: inbox) }
        Scheduler.post(.ordered { Scheduler.runAsLongWork(job) }, to: inbox)
    }

    package func yield(to job: @escaping @Sendable () -> Void) { Scheduler.post(.step(job), to: inbox) }

    /// In a turn that another shard has taken, the jobs of that one wait.
    package func isAwaited(after quantumEnd: inout UInt64) -> Bool {
        Scheduler.current?._withUnsafeGuaranteedRef { $0.isAwaited(after: &quantumEnd) } ?? false
    }

    package func schedule(after nanoseconds: UInt64, _ job: @escaping @Sendable () -> Void) {
        let start = now
        let deadline = start + min(nanoseconds, .max - start)
        guard isCurrent else { return execute { _ = self.scheduler.timers.add(deadline: deadline, job) } }
        _ = scheduler.timers.add(deadline: deadline, job)
    }

    package func enqueue(_ job: consuming ExecutorJob) { enqueue(UnownedJob(job), for: self, .unknown) }

    package func run(_ job: UnownedJob) { job.runSynchronously(on: asUnownedTaskExecutor()) }

    /// Queues a job of a task whose executor is built on this loop.
    package func enqueue(_ job: UnownedJob, for runner: any TaskJobRunner, _ length: RequestLength) {
        Scheduler.post(.task(job, runner, length), to: inbox)
    }

    /// Posts a job at once, for a caller that must know whether it will run. Returns false if the loop has stopped.
    package func submit(_ job: @escaping @Sendable () -> Void) -> Bool { inbox.post(.external(job)) }

    /// Runs `body` on the loop, and returns its result; nil if the loop has stopped.
    @discardableResult
    package func run<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async -> Value? {
        await withCheckedContinuation { (continuation: CheckedContinuation<Value?, Never>) in
            if !submit({ continuation.resume(returning: .some(body())) }) { continuation.resume(returning: nil) }
        }
    }

    /// Blocks the calling thread, which must not be a loop's, until the jobs that it has posted here have run.
    package func waitForPostedJobs() {
        let lock = Lock()
        let isDone = Atomic(false)
        let isPosted = submit {
            lock.withLock { isDone.store(true, ordering: .relaxed) }
            lock.signal()
        }
        lock.withLock { while isPosted, !isDone.load(ordering: .relaxed) { lock.wait() } }
    }

    package var isIdle: Bool { inbox.idleLock.isIdle }

    package func runIfIdle(_ body: () -> Void) -> Bool { inbox.idleLock.runIfIdle(body) }

    /// Makes the loop close its connections, run the jobs that it has accepted, and end its thread.
    package func stop() { _ = submit { self.scheduler.isStopping = true } }

    /// Stops the loop, and waits until its thread has ended.
    package func shutdown() async {
        stop()
        await withCheckedContinuation { continuation in
            if stopWaiters.withLock({ $0?.append(continuation) }) == nil { continuation.resume() }
        }
    }

    // MARK: On the loop only

    /// Runs a job after a delay, unless the timer is cancelled.
    package func timer(after nanoseconds: UInt64, _ job: @escaping () -> Void) -> LoopTimer {
        assert(isCurrent)
        return scheduler.addTimer(after: nanoseconds, job)
    }

    /// For how long jobs have run since the sockets were read.
    package var timeSincePoll: UInt64 { scheduler.now - scheduler.sliceStart }

    /// For how long the current turn has lasted, with the time that its input has taken.
    package var turnDuration: UInt64 { scheduler.now - scheduler.turns.start }

    /// The turns since the start.
    package var turnTimes: TurnTimes { scheduler.turns.times }

    /// Has `report` called at the end of each stall. It must not use the loop's turns.
    package func onStall(_ report: @escaping (Stall) -> Void) { scheduler.turns.onStall = report }

    /// Names a request that has just computed for some nanoseconds, in case that makes the turn a stall.
    package func blame(_ name: @autoclosure () -> String, for duration: UInt64) { scheduler.turns.blame(name(), for: duration) }

    /// Sends the jobs that this shard has posted to others, so that those of another thread cannot overtake them.
    package func sendPostedJobs() { scheduler.sendOutbox() }

    /// Runs a short job after the sockets have been read again.
    package func afterPoll(_ job: @escaping () -> Void) {
        assert(isCurrent)
        scheduler.addAfterPoll(job)
    }

    /// Runs a job once other shards have run the jobs that this one has just posted, and after the jobs that those post back.
    /// A busy shard is waited for only for the loop's patience, or twice that.
    ///
    /// - Returns: false if there is nothing to wait for. The job does not run then.
    package func whenReturned(_ job: @escaping () -> Void) -> Bool {
        assert(isCurrent)
        return scheduler.outbox.whenReturned(job)
    }
}
