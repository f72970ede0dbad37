// SPDX-License-Identifier: Apache-2.0

package import Environment

/// Has the commit logs of a node's shards sync at the same time, and tells all who wait for that at the same time, each on its own
/// shard.
///
/// A client has writes at several shards. If each log took its own time, the client would get its answers in as many packets as
/// there are shards, and send its next writes in as many: each packet costs as much as some writes. So the logs take turns together,
/// as one would: what comes while they sync waits for the next round, and that begins when all are back who were served.
///
/// Few writers wait for nobody. Nor does anybody wait for long: if a round takes longer than `waitMax`, each log goes on by itself.
/// Thus one whose disk hangs holds up only those who wrote to it.
package final class CommitLogRounds: @unchecked Sendable {  // State: `lock`.
    /// What a log does with the batch that it has filled.
    enum Turn: Equatable {
        /// Writes it as part of a round, or by itself.
        case round, alone
        /// Looks again when more writers come, and at that time of the clock.
        case held(until: UInt64)
        /// Looks again when the round is over that is under way.
        case next
    }

    /// What a shard does when a batch is written.
    struct Part: Sendable {
        let shard: Int
        let run: @Sendable () -> Void
    }

    private struct Member {
        weak var log: CommitLog?
    }

    /// How long, in nanoseconds, batches wait for others of their round.
    private static let waitMax: UInt64 = 10_000_000

    private let clock: any Clock
    /// Of each shard, as all arrays but `parts`.
    private let executors: [any Executor]
    private let lock = Lock()
    private var members: [Member]
    /// How many writers wait for the batch that a log fills.
    private var waitingCounts: [Int]
    /// Whether a log looks again when the round is over.
    private var areCalled: [Bool]
    private var window = CommitLogWindow()
    private var replicaWindow: ReplicaWindow = ReplicaWindow()

    /// When the current round began, how many of its batches are being written, and for how many writers.
    private var start: UInt64 = 0
    private var writingCount = 0
    private var servedCount = 0
    private var hasConditionalWriter = false
    /// What is done when all of them are written.
    private var parts: [Part] = []
    /// Whether nobody waits any more for those of the current round that are still being written.
    private var isLate = false
    private var isTimed = false

    /// - Parameter executors: of each shard of the node.
    package init(executors: [any Executor], clock: any Clock) {
        self.executors = executors
        self.clock = clock
        members = executors.map { _ in Member() }
        waitingCounts = executors.map { _ in 0 }
        areCalled = executors.map { _ in false }
    }

    /// Has the log of a shard take part.
    func add(_ log: CommitLog, ofShard shard: Int) {
        lock.withLock { members[shard].log = log }
    }

    // MARK: Its beginning

    /// What the log of a shard does with its batch, for which so many writers wait. If it begins a round, the others are asked to
    /// join it.
    ///
    /// - Parameter replicatedSince: when the batch got its first write, if all its writes are plain ones of a cluster.
    func turn(ofShard shard: Int, waiting count: Int, replicatedSince: UInt64?) -> Turn {
        lock.lock()
        // The round that has counted a batch does not always get it, and the batch must not wait a second time.
        let turn = turn(of: shard, count, replicatedSince: replicatedSince.flatMap { $0 > start ? $0 : nil })
        var asked: [(shard: Int, member: Member)] = []
        if turn == .round, servedCount + waitingCounts.reduce(0, +) >= CommitLogWindow.servedMin {
            for other in members.indices where waitingCounts[other] > 0 { asked.append((other, members[other])) }
        }
        // If nobody has joined the round, nobody looks yet whether it takes too long.
        let isUnwatched = turn == .next && !isTimed
        lock.unlock()
        if isUnwatched { lookLater(after: CommitLogRounds.waitMax, on: executors[shard]) }
        for (other, member) in asked { executors[other].execute { member.log?.joinRound() } }
        return turn
    }

    private func turn(of shard: Int, _ count: Int, replicatedSince: UInt64?) -> Turn {
        waitingCounts[shard] = count
        if writingCount > 0 {
            if !isLate, min(count, servedCount) >= CommitLogWindow.servedMin || replicatedSince != nil && replicaWindow.isActive {
                areCalled[shard] = true
                return .next
            }
            waitingCounts[shard] = 0
            return .alone
        }
        let now = clock.monotonicNanoseconds()
        let total = waitingCounts.reduce(0, +)
        if let replicatedSince, replicaWindow.isActive {
            if let end = replicaWindow.end(waiting: total, since: replicatedSince, now: now) { return .held(until: end) }
        } else if window.holds(waiting: total, now: now) {
            return .held(until: window.end)
        }
        if replicatedSince != nil { replicaWindow.noteSync(of: total, now: now) }
        waitingCounts[shard] = 0
        start = now
        writingCount = 1
        servedCount = count
        hasConditionalWriter = false
        isLate = false
        return .round
    }

    /// Notes that a log writes its batch whatever the others do.
    func leave(_ shard: Int) {
        lock.withLock { waitingCounts[shard] = 0 }
    }

    /// Adds a shard's batch for so many writers to the round that is under way; false if it is over, or some of it is written: who
    /// waits for that would wait for a whole sync more.
    func join(_ shard: Int, waiting count: Int) -> Bool {
        let isIn = lock.withLock {
            guard writingCount > 0, parts.isEmpty, !isLate else { return false }
            writingCount += 1
            servedCount += count
            waitingCounts[shard] = 0
            return true
        }
        if isIn { lookLater(after: CommitLogRounds.waitMax, on: executors[shard]) }
        return isIn
    }

    // MARK: Its end

    /// Notes that a batch of the round is written. Its parts are done when all batches are, or at once if that took too long.
    func finish(_ ended: [Part], hasConditionalWriter isConditional: Bool = false) {
        let due: [Part] = lock.withLock {
            if isConditional { hasConditionalWriter = true }
            parts += ended
            writingCount -= 1
            if writingCount == 0, !isLate {
                let now = clock.monotonicNanoseconds()
                let writerTime = hasConditionalWriter ? CommitLogWindow.conditionalWriterTime / UInt64(executors.count) : 0
                let waiting = waitingCounts.reduce(0, +)
                window.begin(served: servedCount, waiting: waiting, took: now - start, now: now, writerTime: writerTime)
            }
            if writingCount == 0 { replicaWindow.syncTime = clock.monotonicNanoseconds() - start }
            return writingCount == 0 || isLate ? takeParts() : []
        }
        run(due)
    }

    /// What is to be done now: also by the logs that have waited for the end of the round.
    private func takeParts() -> [Part] {
        for shard in members.indices where areCalled[shard] {
            areCalled[shard] = false
            parts.append(Part(shard: shard) { [member = members[shard]] in member.log?.dispatch() })
        }
        defer { parts = [] }
        return parts
    }

    /// Notes that so many writers have come to a log while it was writing: the next round is for them too.
    func expect(_ count: Int) {
        lock.withLock { window.expect(count) }
    }

    /// Looks after a while whether a round takes too long. One timer does for all, on the thread of the shard that sets it, where it
    /// wakes nobody.
    private func lookLater(after nanoseconds: UInt64, on executor: any Executor) {
        let isFirst = lock.withLock {
            defer { isTimed = true }
            return !isTimed
        }
        guard isFirst else { return }
        executor.schedule(after: nanoseconds) { [self] in look(on: executor) }
    }

    private func look(on executor: any Executor) {
        lock.lock()
        isTimed = false
        let isUnderWay = writingCount > 0 && !isLate
        let age = clock.monotonicNanoseconds() - start
        isLate = isLate || isUnderWay && age >= CommitLogRounds.waitMax
        let due = isLate ? takeParts() : []
        lock.unlock()
        run(due)
        if isUnderWay, age < CommitLogRounds.waitMax { lookLater(after: CommitLogRounds.waitMax - age, on: executor) }
    }

    /// Does parts on their shards: all of one in one turn, so that a client has its answers together.
    func run(_ parts: [Part]) {
        for (shard, executor) in executors.enumerated() {
            let own = parts.filter { $0.shard == shard }
            if !own.isEmpty { executor.execute { for part in own { part.run() } } }
        }
    }
}
