// SPDX-License-Identifier: Apache-2.0

import Cluster
import Environment
import Model
import Testing

@Suite struct BulkWindowTests {
    /// Sends pieces for ten seconds over a link with a queue, and returns the bytes of the last round trip and the longest wait there.
    private func run(delay: UInt64, rate: UInt64) -> (perRoundTrip: Int, queueing: UInt64) {
        let piece = 256 << 10
        var window = BulkWindow(sizes: 2 * piece...32 << 20)
        var flights: [(sent: UInt64, answered: UInt64)] = []
        var answers: [UInt64] = []
        var (now, free, queueing): (UInt64, UInt64, UInt64) = (0, 0, 0)
        while now < 10_000_000_000 {
            while window.admits(piece) {
                window.send(piece)
                if now > 5_000_000_000 { queueing = max(queueing, max(free, now) - now) }
                free = max(free, now) + UInt64(piece) * 1_000_000_000 / rate
                flights.append((now, free + delay))
            }
            let flight = flights.removeFirst()
            now = flight.answered
            answers.append(now)
            window.answered(piece, after: now - flight.sent)
            window.release(piece)
        }
        return (answers.count { $0 > now - delay } * piece, queueing)
    }

    @Test func aLongLinkIsFilled() {
        #expect(run(delay: 80_000_000, rate: 200_000_000).perRoundTrip > 15_000_000)
    }

    @Test func aNarrowLinkGetsNoLongQueue() {
        // One piece takes 131 ms there, and a full window would take 16 s.
        #expect(run(delay: 20_000_000, rate: 2_000_000).queueing < 4 * 131_000_000)
    }

    @Test func aMessageLargerThanTheWindowGoesAlone() {
        var window = BulkWindow(sizes: 10...10)
        #expect(window.admits(100))
        window.send(100)
        #expect(!window.admits(1))
    }
}

@Suite struct FilePiecesTests {
    /// Answers come in any order, and the estimate of a part is too low or too high.
    @Test(arguments: 1...200 as ClosedRange<UInt64>) func theFileIsWrittenWholeAndInOrder(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let isPart = seed % 4 != 0
        let size = [0, 4096, 8192, Int.random(in: 1...100_000, using: &random)][isPart ? Int(seed / 4 % 4) : 3]
        let content = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) }
        let announced = isPart ? Int.random(in: 1...100_000, using: &random) : size
        var pieces = FilePieces(StreamOffer.File(number: 1, size: announced, isDamaged: false, isPart: isPart, ranges: [.all]))
        var (asked, written): ([Range<Int>], [UInt8]) = ([], [])
        while !pieces.isComplete {
            while asked.count < 5, let piece = pieces.next(sizeMax: 4096) {
                pieces.noteRequested(piece)
                asked.append(piece)
            }
            let piece = asked.remove(at: Int.random(in: asked.indices, using: &random))
            let isTaken = pieces.take(Array(content[piece.clamped(to: content.indices)]), for: piece)
            #expect(isTaken)
            written += pieces.takeWritable().flatMap(\.bytes)
        }
        #expect(written == content)
    }

    @Test func aWholeFileThatIsCutShortIsRefused() {
        var pieces = FilePieces(StreamOffer.File(number: 1, size: 10, isDamaged: false, ranges: [.all]))
        let isTaken = pieces.take([1, 2, 3], for: 0..<10)
        #expect(!isTaken)
    }
}

@Suite struct UnitPlanTests {
    @Test(arguments: 1...100 as ClosedRange<UInt64>) func unitsCoverTheWantedTokensOnceAndAreShort(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let map = ShardMap(count: Int.random(in: 1...4, using: &random), ignoredBits: Int.random(in: 0...3, using: &random))
        let edges = (0..<8).map { _ in Token(Int64(bitPattern: random.next())) }.sorted()
        let wanted = seed % 5 == 0 ? [TokenRange.all] : stride(from: 0, to: 8, by: 2).map { TokenRange(edges[$0], edges[$0 + 1]) }
        let shares = (0..<map.count).map { shard in
            let ranges = map.ranges(of: shard).common(with: wanted)
            let files = (0..<5).map { _ in
                let ends = [random.next(), random.next()].map { Token(Int64(bitPattern: $0)) }.sorted()
                return ranges.common(with: [TokenRange(ends[0], ends[1])]).map {
                    UnitPlan.Extent($0, size: Int($0.fraction * 1e10))
                }
            }
            return UnitPlan.Share(ranges: ranges, files: files.filter { !$0.isEmpty })
        }
        let units = UnitPlan.units(of: shares, sizeMin: 1)
        let covered = units.flatMap(\.ranges).sorted { $0.first < $1.first }
        #expect(zip(covered, covered.dropFirst()).allSatisfy { $0.last < $1.first })
        let expected = shares.filter { !$0.files.isEmpty }.flatMap(\.ranges)
        #expect(covered.reduce([], TokenRange.union) == expected.reduce([], TokenRange.union))
        let total = shares.flatMap { $0.files.joined() }.reduce(0) { $0 + $1.size }
        #expect(abs(units.reduce(0) { $0 + $1.size } - total) <= total / 1000 + 100)
        #expect(units.allSatisfy { $0.size <= total / 4 })
    }

    @Test(arguments: [(100 << 10, 1), (3 << 30, 40)]) func aYearOfWindowsIsCutIntoFewUnits(windowSize: Int, countMax: Int) {
        let files = (0..<365).map { _ in [UnitPlan.Extent(.all, size: windowSize)] }
        let units = UnitPlan.units(of: [UnitPlan.Share(ranges: [.all], files: files)], sizeMin: 4 << 20)
        #expect((1...countMax).contains(units.count))
    }

    @Test func aFlushedFileOfAUnitsSizeDoesNotMakeOneUnitOfAll() {
        let files = [23 << 20, 1 << 20].map { [UnitPlan.Extent(.all, size: $0)] }
        let units = UnitPlan.units(of: [UnitPlan.Share(ranges: [.all], files: files)], sizeMin: 1)
        #expect(units.allSatisfy { $0.size <= 2 << 20 })
    }

    @Test func filesOfAUnitsSizeAreNotCut() {
        let spans = (0..<32).map { TokenRange(Token(biased: $0 << 59), Token(biased: $0 << 59 | (1 << 59 - 1))) }
        let files = spans.map { [UnitPlan.Extent($0, size: 1 << 20)] } + [[UnitPlan.Extent(.all, size: 100_000)]]
        let units = UnitPlan.units(of: [UnitPlan.Share(ranges: [.all], files: files)], sizeMin: 1)
        #expect(units.count == 16)
        for span in spans { #expect(units.contains { $0.ranges.common(with: [span]) == [span] }) }
    }
}

@Suite struct MarkedScopeTests {
    private static let now: Int64 = 100 * 86_400_000_000

    private func scope(_ marks: RepairAnswer.Marks?..., unproven: Int = 0, isFull: Bool = false) -> RepairScope {
        let answers = marks.map { marks in
            var answer = RepairAnswer()
            (answer.size, answer.marks) = (1000, marks)
            answer.marks?.unprovenSize = unproven
            return answer
        }
        return RepairScope(of: .all, answers, isFull: isFull, now: Self.now)
    }

    @Test func anyDoubtBringsAFullComparison() {
        let proven = RepairAnswer.Marks(proof: 7, fullAt: Self.now - 5)
        #expect(scope(proven, proven).proof == 7)
        #expect(scope(proven, proven).fullAt == Self.now - 5)
        let old = RepairAnswer.Marks(proof: 7, fullAt: Self.now - RepairScope.fullInterval - 1)
        let future = RepairAnswer.Marks(proof: 7, fullAt: Self.now + 1)
        let none = RepairAnswer.Marks(proof: nil, fullAt: 0)
        let doubts = [
            scope(proven, RepairAnswer.Marks(proof: 9, fullAt: Self.now - 5)), scope(proven, none), scope(none, none),
            scope(old, old),
            scope(future, future), scope(proven, proven, isFull: true), scope(proven, proven, unproven: 600),
        ]
        for doubt in doubts { #expect(doubt.ranges == [.all] && doubt.proof == nil && doubt.fullAt == Self.now) }
        #expect(scope(proven, nil).proof == nil && scope(proven, nil).fullAt == nil)
    }
}
