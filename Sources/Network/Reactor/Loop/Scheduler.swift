// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Glibc

/// The part of an `EventLoop` that only its own thread uses: the queues, and the order in which they run.
///
/// A turn polls the sockets, and then runs jobs for one time slice at most. These rules hold:
///
/// 1. Ordered jobs run in the order in which they reached the loop, whichever thread posted them.
/// 2. No chain of jobs keeps the loop from polling for longer than a slice, plus the jobs that are then queued.
/// 3. Each turn runs at least one short job and one long one that wait, so neither kind starves.
/// 4. Responses leave together, but before long work begins, and before the loop sleeps.
/// 5. TLS handshakes run last in a turn, for a slice or for as long as the turn has taken. So neither they nor requests starve.
/// 6. A turn ends once long work has had a quantum, and a step that asks (`isAwaited`) ends then if anything else waits.
/// 7. An ordered job that long work has posted keeps its place, but is long work too. So is what it posts in turn.
final class Scheduler {
    /// How long jobs run between two polls, in nanoseconds.
    private static let slice: UInt64 = 2_000_000
    /// While jobs keep coming, responses wait this many nanoseconds for others that can share their write.
    private static let flushInterval: UInt64 = 200_000
    /// A stopping loop gives up on jobs that keep posting others after this many turns.
    private static let finalTurnsMax: Int = 1000

    /// The number of the shard; nil for the loop of a client or of the admin port.
    let shard: Int?
    let poller: Poller
    let inbox: Inbox
    let outbox: Outbox
    let timers: TimerHeap = TimerHeap()
    var isStopping: Bool = false
    var turns: TurnMeter = TurnMeter()
    /// When the jobs of this turn began.
    private(set) var sliceStart: UInt64 = 0

    private let clock: any Clock
    private var ready: RingBuffer<Job> = RingBuffer()
    /// Jobs of new requests that the last slice had no time for.
    private let shortJobs: Backlog = Backlog()
    private let longTasks: Backlog = Backlog()
    private let steps: Backlog = Backlog()
    /// Tasks and steps take turns, since one job of either may fill a slice.
    private var stepsAreNext: Bool = false
    /// Handshakes that have begun go first. Otherwise, in a storm, each would time out behind the first steps of all others.
    private let begunHandshakes: Backlog = Backlog()
    private let newHandshakes: Backlog = Backlog()
    private var unflushed: RingBuffer<Connection> = RingBuffer()
    private var lastFlush: UInt64 = 0
    /// When the long work of this turn has had its quantum; nil before it begins.
    private var longWorkEnd: UInt64?

    private final class Backlog {
        var jobs: RingBuffer<Job> = RingBuffer()
    }

    init(shard: Int?, patience: UInt64, clock: any Clock) throws(NetworkError) {
        self.shard = shard
        self.clock = clock
        poller = try Poller()
        inbox = Inbox(wakeDescriptor: poller.wakeDescriptor)
        outbox = Outbox(origin: inbox, patience: patience)
    }

    // MARK: The thread

    private static let threadKey: pthread_key_t = {
        var key = pthread_key_t()
        let status = pthread_key_create(&key, nil)
        invariant(status == 0, "the process has no thread keys left")
        return key
    }()

    /// That of the calling thread. It outlives each call, so no reference has to be counted.
    static var current: Unmanaged<Scheduler>? { pthread_getspecific(threadKey).map { Unmanaged.fromOpaque($0) } }

    /// Makes the calling thread the loop's own, for the time of `body`.
    func withCurrentThread(_ body: () -> Void) {
        pthread_setspecific(Self.threadKey, Unmanaged.passUnretained(self).toOpaque())
        defer { pthread_setspecific(Self.threadKey, nil) }
        // The lock stands for the shard, also in a turn that another thread takes.
        CurrentExecutor.with(inbox.idleLock, body)
    }

    // MARK: Posting

    /// Posts a job from any thread.
    static func post(_ job: consuming Job, to inbox: Inbox) {
        if let own = current?.takeUnretainedValue() {
            if own.inbox === inbox { return own.add(job) }
            if own.shard != nil { return own.outbox.add(job, for: inbox) }
        }
        let posted = job
        if case .ordered(let body) = posted { _ = inbox.post(.external(body)) } else { _ = inbox.post(posted) }
    }

    func add(_ job: consuming Job) {
        // Rule 1: the caller may know, through shared memory, of a job in the inbox.
        takeInbox()
        ready.append(job)
    }

    func addAfterPoll(_ job: @escaping () -> Void) { shortJobs.jobs.append(.ordered(job)) }

    func addHandshake(hasBegun: Bool, _ job: @escaping () -> Void) {
        (hasBegun ? begunHandshakes : newHandshakes).jobs.append(.ordered(job))
    }

    func addTimer(after nanoseconds: UInt64, _ job: @escaping () -> Void) -> LoopTimer {
        let start = now
        return timers.add(deadline: start + min(nanoseconds, .max - start), job)
    }

    func flushLater(_ connection: Connection) { unflushed.append(connection) }

    // MARK: Running

    var now: UInt64 { clock.monotonicNanoseconds() }

    var hasWork: Bool { hasReadyWork || hasLongWork || !shortJobs.jobs.isEmpty || hasHandshakes }
    private var hasReadyWork: Bool { !ready.isEmpty || !inbox.isEmpty || !unflushed.isEmpty || !outbox.isEmpty }
    private var hasLongWork: Bool { !longTasks.jobs.isEmpty || !steps.jobs.isEmpty }
    private var hasHandshakes: Bool { !begunHandshakes.jobs.isEmpty || !newHandshakes.jobs.isEmpty }

    func runTurn(maySleep: Bool) {
        let start = hasHandshakes ? now : nil
        if !maySleep || hasWork || !sleepUntilEvent() { poller.poll(sleeping: false) }
        turns.begin(at: now)
        poller.handleEvents()
        runSlice()
        if hasHandshakes { runHandshakes(afterWorkSince: start ?? sliceStart) }
        turns.end(at: now)
    }

    private func runHandshakes(afterWorkSince start: UInt64) {
        let time = now
        let end = time + max(Self.slice, time - start)
        repeat {
            guard let job = begunHandshakes.jobs.popFirst() ?? newHandshakes.jobs.popFirst() else { return }
            job.run()
        } while now < end
    }

    private func runSlice() {
        sliceStart = now
        lastFlush = sliceStart
        longWorkEnd = nil
        run(shortJobs, until: .max)
        var time = sliceStart
        repeat {
            runReadyJobs(from: time)
            flush()
            if hasLongWork {
                let runsSteps = longTasks.jobs.isEmpty || (stepsAreNext && !steps.jobs.isEmpty)
                stepsAreNext = !runsSteps
                beginLongWork()
                run(runsSteps ? steps : longTasks, until: longWorkEnd ?? .max)
                Work.isLong = false
            }
            guard hasReadyWork || hasLongWork else { return }
            time = now
        } while !isSliceOver(at: time) && time < longWorkEnd ?? .max
        holdLongTasks()
        flush()
    }

    private func beginLongWork() {
        longWorkEnd = longWorkEnd ?? now + Work.quantum
        Work.isLong = true
    }

    /// Runs an ordered job by rule 7. Otherwise a chain of such jobs would keep the loop from polling for a whole slice.
    static func runAsLongWork(_ job: () -> Void) {
        current?._withUnsafeGuaranteedRef { $0.beginLongWork() }
        job()
        Work.isLong = false
    }

    /// See `Executor.isAwaited`. Other long work is no reason to yield.
    func isAwaited(after quantumEnd: inout UInt64) -> Bool {
        let time: UInt64 = now
        // The quantum of long work has begun before its first call.
        if quantumEnd == 0 { quantumEnd = (Work.isLong ? longWorkEnd : nil) ?? time + Work.quantum }
        guard time >= quantumEnd else { return false }
        quantumEnd = time + Work.quantum
        return hasReadyWork || !shortJobs.jobs.isEmpty || timers.nextDeadline ?? .max <= time || poller.hasEvents
    }

    /// A task that has filled the slice must not begin the next one ahead of the requests that the poll brings.
    private func holdLongTasks() {
        for _ in 0..<ready.count {
            guard let job = ready.popFirst() else { return }
            if case .task(_, _, let length) = job, length != .short { longTasks.jobs.append(job) } else { ready.append(job) }
        }
    }

    /// Closes the connections, runs the jobs that are left, and drops the timers.
    func finish() {
        poller.closeConnections()
        inbox.close()
        for _ in 0..<Self.finalTurnsMax where hasWork {
            timers.cancelAll()
            runTurn(maySleep: false)
        }
        timers.cancelAll()
        poller.close()
    }

    private func sleepUntilEvent() -> Bool {
        if let deadline = timers.nextDeadline { poller.setAlarm(at: deadline, now: now) }
        return inbox.sleepIfEmpty { poller.poll(sleeping: true) }
    }

    private func takeInbox() { if !inbox.isEmpty { inbox.moveJobs(to: &ready) } }

    private func isSliceOver(at time: UInt64) -> Bool { time >= sliceStart + Self.slice }

    /// Runs the ready jobs and those that they post, until none is left or a flush is due.
    private func runReadyJobs(from start: UInt64) {
        takeInbox()
        while let timer = timers.popDue(at: start) { ready.append(.timer(timer)) }
        repeat {
            for _ in 0..<ready.count {
                if let job = ready.popFirst() { dispatch(job) }
            }
            sendOutbox()
            takeInbox()
        } while !ready.isEmpty && now < start + Self.flushInterval
    }

    private func dispatch(_ job: Job) {
        switch job {
        case .ordered, .timer: break
        case .external: sendOutbox()
        case .step: return steps.jobs.append(job)
        case .task(_, _, .long): return longTasks.jobs.append(job)
        case .task(_, _, let length):
            let (time, isShort): (UInt64, Bool) = (now, length == .short)
            guard !isSliceOver(at: time) else { return (isShort ? shortJobs : longTasks).jobs.append(job) }
            if !isShort { flushIfDue(at: time) }
        }
        job.run()
    }

    /// Runs the first job, and more of those that are there now while the slice lasts, but not beyond `end`.
    private func run(_ backlog: Backlog, until end: UInt64) {
        for _ in 0..<backlog.jobs.count {
            backlog.jobs.popFirst()?.run()
            let time = now
            guard !isSliceOver(at: time), time < end else { return }
            flushIfDue(at: time)
        }
    }

    private func flushIfDue(at time: UInt64) {
        guard time >= lastFlush + Self.flushInterval else { return }
        lastFlush = time
        flush()
    }

    private func flush() {
        sendOutbox()
        for _ in 0..<unflushed.count { unflushed.popFirst()?.flush() }
    }

    func sendOutbox() { if !outbox.isEmpty { outbox.send(from: self) } }
}
