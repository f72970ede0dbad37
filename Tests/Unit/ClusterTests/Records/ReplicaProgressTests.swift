// SPDX-License-Identifier: Apache-2.0

import Cluster
import Environment
import Model
import Testing

/// A replica and the two others, which vote for all records, under a random scheduler.
private struct ProgressWorld {
    private struct Record {
        let entry: MissedRecords.Entry
        let first: Int64
        let last: Int64
        var isApplied: Bool = false
    }

    private struct Question {
        let time: Int64
        let after: Int64
    }

    private struct Answer {
        let time: Int64
        let after: Int64
        let missed: [UUID]?
    }

    private(set) var progress: ReplicaProgress = ReplicaProgress()
    /// It is at least all timestamps and all closed times.
    private(set) var clock: Int64 = 0
    private var random: SplitMix64
    private let losesWrites: Bool
    private let restartsPartners: Bool
    private var records: [Record] = []
    private var lists: [MissedRecords] = [MissedRecords(start: 0), MissedRecords(start: 0)]
    /// The messages that are on their way. A write is the index of its record.
    private var writes: [Int] = []
    private var questions: [Question] = []
    private var answers: [Answer] = []
    private var lastEnd: Int64?

    init(seed: UInt64, losesWrites: Bool, restartsPartners: Bool) {
        random = SplitMix64(seed: seed)
        self.losesWrites = losesWrites
        self.restartsPartners = restartsPartners
    }

    /// Whether the replica has applied each record that has a timestamp within its span.
    var isSound: Bool {
        guard let span = progress.span else { return true }
        for record in records where !record.isApplied {
            if max(record.first, span.start + 1) <= min(record.last, span.end) { return false }
        }
        return true
    }

    mutating func step() {
        switch draw(16) {
        case 0..<3: commit()
        case 3..<7: deliverWrite()
        case 7..<9: ask()
        case 9..<12: answer()
        case 12..<15: deliverAnswer()
        default: if restartsPartners, draw(4) == 0 { restartPartner() } else { forget() }
        }
    }

    /// Delivers all that is on its way, and then closes the present.
    mutating func settle() {
        drain()
        ask()
        drain()
    }

    private mutating func drain() {
        while !questions.isEmpty { answer() }
        while !answers.isEmpty { deliverAnswer() }
        while !writes.isEmpty { deliverWrite() }
    }

    private mutating func draw(_ count: Int) -> Int { Int(random.next() % UInt64(count)) }

    private mutating func commit() {
        // The timestamps of a batch may lie on both sides of a time that is being closed.
        let first: Int64 = clock + 1
        let last: Int64 = first + Int64(draw(3))
        let entry: MissedRecords.Entry = MissedRecords.Entry.fixture(records.count, first: first, last: last)
        let isLost: Bool = draw(12) == 0
        if !(losesWrites && isLost) { writes.append(records.count) }
        records.append(Record(entry: entry, first: first, last: last))
        for index in lists.indices { lists[index].add(entry) }
        clock = last
    }

    private mutating func deliverWrite() {
        guard !writes.isEmpty else { return }
        let place: Int = draw(writes.count)
        let index: Int = writes.remove(at: place)
        records[index].isApplied = true
        let entry: MissedRecords.Entry = records[index].entry
        progress.noteApplied(entry)
    }

    private mutating func ask() {
        let after: Int64 = progress.span?.end ?? clock
        questions.append(Question(time: clock, after: after))
    }

    private mutating func answer() {
        guard !questions.isEmpty else { return }
        let place: Int = draw(questions.count)
        let partner: Int = draw(2)
        let question: Question = questions.remove(at: place)
        let time: Int64 = question.time + Int64(draw(4))
        clock = max(clock, time)
        let missed: [UUID]? = lists[partner].names(after: question.after, upTo: time)
        answers.append(Answer(time: time, after: question.after, missed: missed))
    }

    private mutating func deliverAnswer() {
        guard !answers.isEmpty else { return }
        let place: Int = draw(answers.count)
        let arrived: Answer = answers.remove(at: place)
        progress.noteClose(of: arrived.time, missed: arrived.missed, after: arrived.after)
    }

    private mutating func restartPartner() {
        let partner: Int = draw(2)
        lists[partner] = MissedRecords(start: clock)
    }

    private mutating func forget() {
        if let end = lastEnd {
            progress.forget(upTo: end)
            let partner: Int = draw(2)
            lists[partner].forget(upTo: end)
        }
        lastEnd = progress.span?.end
    }
}

@Suite struct ReplicaProgressTests {
    private typealias Entry = MissedRecords.Entry

    private func names(_ numbers: Int...) -> [UUID] { numbers.map { Entry.fixtureName($0) } }

    private func started(at time: Int64) -> ReplicaProgress {
        var progress: ReplicaProgress = ReplicaProgress()
        progress.noteClose(of: time, missed: nil, after: time)
        return progress
    }

    private func end(of progress: ReplicaProgress) -> Int64 { progress.span?.end ?? -1 }

    @Test func theSpanWaitsForAllNamedRecords() {
        var progress: ReplicaProgress = started(at: 10)
        progress.noteApplied(Entry.fixture(1, first: 11))
        progress.noteClose(of: 20, missed: names(1, 2, 3), after: 10)
        #expect(progress.expects(20))
        #expect(!progress.expects(21))
        progress.noteApplied(Entry.fixture(3, first: 13))
        #expect(end(of: progress) == 10)
        progress.noteApplied(Entry.fixture(2, first: 12))
        #expect(end(of: progress) == 20)
        #expect(!progress.expects(20))
    }

    @Test func anAnswerCountsOnlyIfItReachesBackToTheSpan() {
        var progress: ReplicaProgress = started(at: 10)
        progress.noteClose(of: 20, missed: nil, after: 10)
        progress.noteClose(of: 20, missed: [], after: 11)
        progress.noteClose(of: 5, missed: [], after: 0)
        #expect(end(of: progress) == 10)
        progress.noteClose(of: 20, missed: [], after: 9)
        #expect(end(of: progress) == 20)
    }

    @Test func aLateAnswerThatNamesAForgottenRecordHoldsUpNoLaterClose() {
        var progress: ReplicaProgress = started(at: 10)
        progress.noteApplied(Entry.fixture(1, first: 11))
        progress.noteClose(of: 20, missed: names(1), after: 10)
        progress.forget(upTo: 20)
        progress.noteClose(of: 30, missed: names(1), after: 10)
        progress.noteClose(of: 40, missed: [], after: 20)
        #expect(end(of: progress) == 40)
    }

    @Test func theSpanNeverPassesARecordThatWasNotApplied() {
        var advancedCount: Int = 0
        for seed in UInt64(0)..<200 {
            var world: ProgressWorld = ProgressWorld(seed: seed, losesWrites: seed % 2 == 0, restartsPartners: seed % 4 < 2)
            var isSound: Bool = true
            for _ in 0..<150 where isSound {
                world.step()
                isSound = world.isSound
            }
            world.settle()
            isSound = isSound && world.isSound
            #expect(isSound, "seed \(seed)")
            if let span = world.progress.span, span.end > span.start { advancedCount += 1 }
        }
        #expect(advancedCount >= 100)
    }

    @Test func withoutLossTheSpanReachesThePresent() {
        for seed in UInt64(0)..<100 {
            var world: ProgressWorld = ProgressWorld(seed: seed, losesWrites: false, restartsPartners: false)
            for _ in 0..<150 { world.step() }
            world.settle()
            let reached: Int64 = end(of: world.progress)
            let present: Int64 = world.clock
            #expect(reached == present, "seed \(seed)")
        }
    }
}
