// SPDX-License-Identifier: Apache-2.0

import Environment
import Glibc
import Testing

@testable import Reactor
@testable import SteppedNetwork

/// The rules of `Scheduler`. A job takes time by moving the clock.
@Suite struct SchedulerTests {
    /// Marks the jobs of its tasks as short, or as it is told.
    private final class ShortJobs: TaskExecutor, TaskJobRunner {
        private let loop: EventLoop
        private let length: RequestLength

        init(_ loop: EventLoop, _ length: RequestLength = .short) { (self.loop, self.length) = (loop, length) }

        func enqueue(_ job: consuming ExecutorJob) { loop.enqueue(UnownedJob(job), for: self, length) }
        func run(_ job: UnownedJob) { job.runSynchronously(on: asUnownedTaskExecutor()) }
    }

    enum Kind: String, CaseIterable {
        case ordered
        case timer
        case short
        case task
        case step
    }

    private static let slice: UInt64 = 2_000_000

    private let log: Collected<[String]> = Collected([])

    /// Posts the first of `count` jobs, each of which logs its kind, takes its time and posts the next.
    private func chain(_ kind: Kind, count: Int, each time: UInt64, on stepped: SteppedLoop) {
        let (loop, clock) = (stepped.loop, stepped.clock)
        @Sendable func post(left: Int) {
            let job: @Sendable () -> Void = {
                log.append(kind.rawValue)
                clock.advance(nanoseconds: time)
                if left > 1 { post(left: left - 1) }
            }
            switch kind {
            case .ordered: loop.execute(job)
            case .timer: loop.schedule(after: 0, job)
            case .short: Task(executorPreference: ShortJobs(loop)) { job() }
            case .task: Task(executorPreference: loop) { job() }
            case .step: loop.yield(to: job)
            }
        }
        post(left: count)
    }

    /// Runs a turn, and returns what it has logged.
    private func turn(_ stepped: SteppedLoop) -> [String] {
        log.change { $0 = [] }
        stepped.turn()
        return log.value
    }

    @Test func orderedJobsOfLongWorkEndTheTurnAfterAQuantum() throws {
        try SteppedLoop.run { stepped in
            Work.isLong = true
            chain(.ordered, count: 3, each: Work.quantum, on: stepped)
            Work.isLong = false
            for _ in 0..<3 { #expect(turn(stepped) == ["ordered"]) }
            chain(.ordered, count: 3, each: Work.quantum, on: stepped)
            #expect(turn(stepped).count == 3)
        }
    }

    @Test func orderedJobsKeepTheirOrderWhicheverThreadPostsThem() throws {
        let (outside, stages) = (ThreadExecutor(name: "outside"), Stages())
        defer { outside.stop() }
        try SteppedLoop.run { stepped in
            let loop = stepped.loop
            loop.execute { log.append("first") }
            outside.execute {
                loop.execute { log.append("second") }
                stages.reach(1)
            }
            stages.wait(for: 1)
            loop.execute { log.append("third") }
            #expect(turn(stepped) == ["first", "second", "third"])
        }
    }

    @Test(arguments: Kind.allCases) func noChainOfJobsDelaysThePollBeyondASlice(kind: Kind) throws {
        try withConnection { own, peer in
            chain(kind, count: 100, each: Self.slice / 10, on: peer.stepped)
            for count in 1...3 {
                peer.sendWithoutTurn([1])
                #expect((1...11).contains(turn(peer.stepped).count))
                #expect(own.received.count == count)
            }
        }
    }

    @Test func aTurnEndsWhenLongStepsHaveHadAQuantum() throws {
        try SteppedLoop.run { stepped in
            for _ in 0..<8 { chain(.step, count: 10, each: 50_000, on: stepped) }
            for _ in 0..<3 { #expect(turn(stepped).count == 4) }
        }
    }

    /// Runs a step of up to 10,000 rows of 1 µs, and returns after how many it was preempted.
    private func rowsOfStep(on stepped: SteppedLoop, afterFirstRow: @escaping @Sendable () -> Void = {}) -> Int {
        let (loop, clock, count) = (stepped.loop, stepped.clock, Collected(0))
        loop.yield {
            var preemption = Preemption()
            repeat {
                clock.advance(nanoseconds: 1_000)
                count.change { $0 += 1 }
                if count.value == 1 { afterFirstRow() }
            } while count.value < 10_000 && !preemption.isDue(on: loop)
        }
        stepped.turn()
        return count.value
    }

    @Test func aStepIsPreemptedAfterAQuantumOnlyIfOthersWait() throws {
        try withConnection { own, peer in
            let loop = peer.stepped.loop
            #expect(rowsOfStep(on: peer.stepped) == 10_000)
            #expect((200...270).contains(rowsOfStep(on: peer.stepped) { loop.execute {} }))
            peer.stepped.turn()
            nonisolated(unsafe) let sender = peer
            #expect((200...270).contains(rowsOfStep(on: peer.stepped) { sender.sendWithoutTurn([1]) }))
            peer.stepped.turn()
            #expect(own.received.count == 1)
            #expect((1_000...1_270).contains(rowsOfStep(on: peer.stepped) { loop.schedule(after: 1_000_000) {} }))
        }
    }

    @Test func noKindOfJobStarvesWhenEachFillsASlice() throws {
        try SteppedLoop.run { stepped in
            for kind in Kind.allCases {
                for _ in 0..<3 { chain(kind, count: 20, each: Self.slice, on: stepped) }
            }
            stepped.turn()
            for _ in 0..<4 {
                let turns = [Set(turn(stepped)), Set(turn(stepped))]
                #expect(
                    turns.allSatisfy {
                        $0.isSuperset(of: ["ordered", "timer", "short"]) && !$0.isDisjoint(with: ["task", "step"])
                    }
                )
                #expect(turns[0].union(turns[1]).isSuperset(of: ["task", "step"]))
            }
        }
    }

    @Test func responsesLeaveTogetherAndBeforeALongStep() throws {
        try withConnection { own, peer in
            own.onFlush = { log.append("flush") }
            chain(.step, count: 1, each: Self.slice, on: peer.stepped)
            for _ in 0..<2 {
                own.link.loop.execute {
                    log.append("response")
                    own.link.flushLater()
                }
            }
            #expect(turn(peer.stepped) == ["response", "response", "flush", "step"])
        }
    }

    @Test(arguments: [0, slice]) func theResponseOfALastStepLeavesBeforeTheLoopSleeps(time: UInt64) throws {
        try withConnection { own, peer in
            own.link.loop.yield { [clock = peer.stepped.clock] in
                clock.advance(nanoseconds: time)
                own.link.flushLater()
            }
            peer.stepped.turn()
            #expect(own.events == [.flush])
        }
    }

    @Test func aShortJobRunsAndSendsItsResponseBeforeLongOnesThatWereHeldEarlier() throws {
        try SteppedLoop.run { stepped in
            let loop = stepped.loop
            chain(.ordered, count: 1, each: Self.slice, on: stepped)
            for kind: Kind in [.task, .task, .step] { chain(kind, count: 1, each: 0, on: stepped) }
            Task(executorPreference: ShortJobs(loop)) {
                log.append("short")
                loop.execute { log.append("response") }
            }
            #expect(turn(stepped) == ["ordered", "task"])
            #expect(turn(stepped) == ["short", "response", "step", "task"])
        }
    }

    @Test(arguments: [Kind.task, .step]) func aNewRequestIsAnsweredBeforeALongTaskGoesOn(kind: Kind) throws {
        try withConnection { own, peer in
            own.onReceive = { link, _ in Task(executorPreference: ShortJobs(link.loop)) { link.flushLater() } }
            own.onFlush = { log.append("response") }
            chain(kind, count: 10, each: Self.slice, on: peer.stepped)
            peer.stepped.turn()
            for _ in 0..<3 {
                peer.sendWithoutTurn([1])
                #expect(turn(peer.stepped) == ["response", kind.rawValue])
            }
        }
    }

    @Test func theJobOfALongRequestRunsAfterLaterShortWorkAndIsMarkedAsLong() throws {
        try SteppedLoop.run { stepped in
            Task(executorPreference: ShortJobs(stepped.loop, .long)) { log.append("long \(Work.isLong)") }
            Task(executorPreference: ShortJobs(stepped.loop)) { log.append("short \(Work.isLong)") }
            stepped.loop.execute { log.append("ordered \(Work.isLong)") }
            #expect(turn(stepped) == ["short false", "ordered false", "long true"])
            #expect(!Work.isLong)
        }
    }

    @Test func turnsAreCountedAndOnlyThoseThatComputeAreStalls() throws {
        try SteppedLoop.run { stepped in
            let (loop, clock) = (stepped.loop, stepped.clock)
            loop.onStall { log.append($0.cause ?? "nobody") }
            clock.advance(nanoseconds: 1_000_000_000)
            loop.execute { clock.advance(nanoseconds: 20_000_000) }
            #expect(turn(stepped).isEmpty)
            loop.execute {
                var time = timespec()
                func used() -> Int {
                    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
                    return time.tv_sec * 1_000_000_000 + time.tv_nsec
                }
                let end = used() + Int(Stall.durationMin)
                while used() < end {}
                clock.advance(nanoseconds: 20_000_000)
                loop.blame("small", for: 6_000_000)
                loop.blame("large", for: 14_000_000)
            }
            #expect(turn(stepped) == ["large"])
            let bucket = try #require(TurnTimes.bounds.firstIndex(of: 25_000_000))
            #expect(loop.turnTimes.counts[bucket] == 2)
        }
    }

    @Test func aTimerThatIsDueCanStillBeCancelled() throws {
        try SteppedLoop.run { stepped in
            var second: LoopTimer?
            _ = stepped.loop.timer(after: 5) { second?.cancel() }
            second = stepped.loop.timer(after: 5) { log.append("second") }
            _ = stepped.loop.timer(after: 5) { log.append("third") }
            stepped.advance(nanoseconds: 4)
            _ = stepped.loop.timer(after: .max) { log.append("never") }
            #expect(log.value.isEmpty)
            stepped.advance(nanoseconds: 1)
            #expect(log.value == ["third"])
        }
    }
}
