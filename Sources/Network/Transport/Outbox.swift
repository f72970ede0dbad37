// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Glibc
package import NIOCore

/// What a shard's thread has for other event loops. It leaves all at once, after the events that the thread is handling: to wake
/// another thread costs more than most jobs, and who is awake already takes many as one.
package final class Outbox: @unchecked Sendable {  // Owner: the thread of its loop.
    /// A job in an array. By itself each would be wrapped when it is put in, and again when it is taken out, with memory for
    /// both.
    private struct Job: Sendable {
        let run: @Sendable () -> Void
    }

    /// What waits to go to another loop.
    private struct Destination {
        let loop: any EventLoop
        var jobs: [Job?] = []
        /// Set if it expects these jobs.
        var idleLock: IdleLock?
    }

    /// Jobs that go to another loop together. Whoever gets them keeps the memory, and sends its own jobs in it.
    private final class Parcel: @unchecked Sendable {  // Owner: the thread that sends it, then the one that opens it.
        /// Memory for more jobs isn't kept.
        private static let keptCapacity = 1024
        /// Nor are more parcels.
        private static let keptCount = 8

        var jobs: [Job?] = []
        var idleLock: IdleLock?

        func open() {
            idleLock.take()?.receiveJobs()
            jobs.withUnsafeMutableBufferPointer { jobs in
                // Taken out, and not copied: each copy would count a reference.
                for index in jobs.indices { jobs[index].take()?.run() }
            }
            jobs.removeAll(keepingCapacity: true)
            guard jobs.capacity <= Parcel.keptCapacity, let outbox = Outbox.current else { return }
            if outbox.emptyParcels.count < Parcel.keptCount { outbox.emptyParcels.append(self) }
        }
    }

    /// Jobs of this thread that wait until other loops have run what they were given in one turn.
    private final class Round: @unchecked Sendable {  // Owner: the thread of the outbox.
        /// How many loops aren't done.
        var pending = 0
        private var jobs: [Job]

        init(_ jobs: [Job]) { self.jobs = jobs }

        var isOver: Bool { jobs.isEmpty }

        func noteReturn() {
            pending -= 1
            if pending == 0 { end() }
        }

        func end() {
            let jobs = jobs
            self.jobs = []
            for job in jobs { job.run() }
        }
    }

    /// Where threads have their outboxes.
    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        let release: @convention(c) (UnsafeMutableRawPointer?) -> Void = { outbox in
            if let outbox { Unmanaged<Outbox>.fromOpaque(outbox).release() }
        }
        invariant(pthread_key_create(&key, release) == 0, "the process has no thread keys left")
        return key
    }()

    /// That of this thread; nil on threads that aren't shards'.
    private static var current: Outbox? {
        guard let outbox = pthread_getspecific(key) else { return nil }
        return Unmanaged<Outbox>.fromOpaque(outbox).takeUnretainedValue()
    }

    /// The number of the shard whose thread this is, among those of its node; nil on all other threads.
    static var currentShard: Int? { current?.shard }
    static var currentIdleLock: IdleLock? { current?.idleLock }

    private let loop: any EventLoop
    private let shard: Int
    private let idleLock: IdleLock
    private var destinations: [Destination] = []
    private var emptyParcels: [Parcel] = []
    /// Whether a job is there that sends them.
    private var isDue = false
    /// What waits until the jobs in `destinations` have been run.
    private var waiting: [Job] = []
    /// The rounds that have begun since the last look at them, and before.
    private var rounds: [Round] = []
    private var lateRounds: [Round] = []
    private let patience: TimeAmount
    private var isLookDue = false

    private init(_ loop: any EventLoop, _ shard: Int, _ idleLock: IdleLock, _ patience: TimeAmount) {
        self.loop = loop
        self.shard = shard
        self.idleLock = idleLock
        self.patience = patience
    }

    /// Gives the thread of a shard's loop an outbox.
    static func install(on loop: any EventLoop, ofShard shard: Int, _ idleLock: IdleLock, patience: TimeAmount) {
        loop.execute {
            let outbox = Unmanaged.passRetained(Outbox(loop, shard, idleLock, patience)).toOpaque()
            invariant(pthread_setspecific(key, outbox) == 0, "no memory for an outbox")
        }
    }

    /// Runs a job on `loop`, after those that this thread has posted there before.
    ///
    /// What comes from a thread that isn't a shard's also runs after what the loop's own thread has posted before has left: who
    /// has asked each shard for something from there knows that all they had given each other until then is in their queues.
    package static func post(to loop: any EventLoop, idleLock: IdleLock? = nil, _ job: @escaping @Sendable () -> Void) {
        guard let outbox = pthread_getspecific(key) else {
            idleLock?.expectJobs()
            return loop.execute {
                idleLock?.receiveJobs()
                current?.send()
                job()
            }
        }
        // The thread keeps it until it ends: no reference is counted for each job.
        Unmanaged<Outbox>.fromOpaque(outbox)._withUnsafeGuaranteedRef { outbox in
            if outbox.loop === loop {
                loop.execute(job)
            } else {
                outbox.add(job, for: loop, idleLock)
            }
        }
    }

    /// Runs a job of this thread when other loops have run what it has for them in this turn, and after what they have given back
    /// while they did. Who is busy for long isn't waited for: the job runs after the outbox's patience, or twice that, whatever
    /// others do.
    ///
    /// - Returns: false if there is nothing to wait for. The job isn't run then.
    package static func whenReturned(_ job: @escaping @Sendable () -> Void) -> Bool {
        guard let outbox = current, outbox.destinations.contains(where: { !$0.jobs.isEmpty }) else { return false }
        outbox.waiting.append(Job(run: job))
        return true
    }

    private func add(_ job: @escaping @Sendable () -> Void, for loop: any EventLoop, _ idleLock: IdleLock?) {
        let index = destinations.firstIndex { $0.loop === loop } ?? destinations.count
        if index == destinations.count { destinations.append(Destination(loop: loop)) }
        destinations[index].jobs.append(Job(run: job))
        if destinations[index].idleLock == nil {
            idleLock?.expectJobs()
            destinations[index].idleLock = idleLock
        }
        guard !isDue else { return }
        isDue = true
        self.loop.execute {
            self.isDue = false
            self.send()
        }
    }

    private func send() {
        let round = beginRound()
        for index in destinations.indices where !destinations[index].jobs.isEmpty {
            if let round {
                round.pending += 1
                let home = loop
                destinations[index].jobs.append(Job { Outbox.post(to: home) { round.noteReturn() } })
            }
            let parcel = emptyParcels.popLast() ?? Parcel()
            swap(&parcel.jobs, &destinations[index].jobs)
            parcel.idleLock = destinations[index].idleLock.take()
            destinations[index].loop.execute { parcel.open() }
        }
    }

    /// The round of what leaves now, if somebody waits for it.
    private func beginRound() -> Round? {
        guard !waiting.isEmpty else { return nil }
        let round = Round(waiting)
        waiting.removeAll(keepingCapacity: true)
        rounds.append(round)
        lookLater()
        return round
    }

    private func lookLater() {
        guard !isLookDue else { return }
        isLookDue = true
        loop.scheduleTask(in: patience) { self.lookAtRounds() }
    }

    /// Ends the rounds that weren't over at the last look either.
    private func lookAtRounds() {
        isLookDue = false
        let late = lateRounds
        lateRounds = rounds.filter { !$0.isOver }
        rounds.removeAll(keepingCapacity: true)
        if !lateRounds.isEmpty { lookLater() }
        for round in late { round.end() }
    }
}
