// SPDX-License-Identifier: Apache-2.0

/// Collects a shard's jobs for other loops into one batch each, since waking a thread costs more than most jobs.
final class Outbox {
    private final class Batch {
        let inbox: Inbox
        var jobs: RingBuffer<Job> = RingBuffer()

        init(for inbox: Inbox) { self.inbox = inbox }
    }

    /// Jobs of this shard that wait until other loops have run the batches that left together.
    private final class Round {
        var pendingBatchCount: Int = 0
        var jobs: RingBuffer<Job> = RingBuffer()

        func noteReturn() {
            pendingBatchCount -= 1
            if pendingBatchCount == 0 { end() }
        }

        func end() { while let job = jobs.popFirst() { job.run() } }
    }

    private let origin: Inbox
    /// How long a round waits for a busy loop, in nanoseconds. It may take twice that.
    private let patience: UInt64
    /// One for each loop that has had a job. The search goes through `destinations`, which counts no references.
    private var batches: [Batch] = []
    private var destinations: [ObjectIdentifier] = []
    /// The indexes of the batches that have jobs.
    private var filled: RingBuffer<Int> = RingBuffer()
    private var nextRound: Round?
    /// The rounds that have begun since the last check, and those before it. One timer for all saves system calls.
    private var rounds: [Round] = []
    private var lateRounds: [Round] = []
    private var checkTimer: LoopTimer?

    init(origin: Inbox, patience: UInt64) {
        self.origin = origin
        self.patience = patience
    }

    var isEmpty: Bool { filled.isEmpty }

    func add(_ job: consuming Job, for inbox: Inbox) {
        let index = destinations.firstIndex(of: ObjectIdentifier(inbox)) ?? destinations.count
        if index == destinations.count {
            destinations.append(ObjectIdentifier(inbox))
            batches.append(Batch(for: inbox))
        }
        let batch = batches[index]
        if batch.jobs.isEmpty {
            inbox.idleLock.expectBatch()
            filled.append(index)
        }
        batch.jobs.append(job)
    }

    /// See `EventLoop.whenReturned`.
    func whenReturned(_ job: @escaping () -> Void) -> Bool {
        guard !isEmpty else { return false }
        if nextRound == nil { nextRound = Round() }
        nextRound?.jobs.append(.ordered(job))
        return true
    }

    func send(from scheduler: Scheduler) {
        let round = nextRound.take()
        while let index = filled.popFirst() {
            let batch = batches[index]
            if let round {
                round.pendingBatchCount += 1
                batch.jobs.append(.ordered { [origin] in Scheduler.post(.ordered(round.noteReturn), to: origin) })
            }
            guard !batch.inbox.post(draining: &batch.jobs) else { continue }
            // The loop has stopped. Freeing a job may post another, so the queue is not in use meanwhile.
            while batch.jobs.popFirst() != nil {}
        }
        guard let round else { return }
        rounds.append(round)
        checkLater(on: scheduler)
    }

    private func checkLater(on scheduler: Scheduler) {
        guard checkTimer == nil else { return }
        checkTimer = scheduler.addTimer(after: patience) { [self] in
            checkTimer = nil
            let overdue = exchange(&lateRounds, with: rounds.filter { !$0.jobs.isEmpty })
            rounds.removeAll(keepingCapacity: true)
            if !lateRounds.isEmpty { checkLater(on: scheduler) }
            for round in overdue { round.end() }
        }
    }
}
