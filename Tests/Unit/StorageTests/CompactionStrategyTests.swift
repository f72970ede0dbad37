// SPDX-License-Identifier: Apache-2.0

import Environment
import Foundation
import Model
import Testing

@testable import Storage

/// Sets of files and what is chosen of them, in `testdata/compaction.txt`.
///
/// A case is a strategy's class, its options, and files: `NUMBER size MIB [tokens PERCENT..PERCENT]
/// [written SECONDS..SECONDS] [dead SECONDS] [deletions SECONDS] [blocks N] [dead N] [expiring PERCENT] [ends SECONDS]
/// [age SECONDS] [rows N] [deletes N] [replacing PERCENT] [busy]`.
/// With `REWRITE=1` in the environment the answers are written instead of compared.
@Suite struct CompactionStrategyTests {
    static let now: Int64 = 1_700_000_000

    @Test func choicesAreAsWritten() throws {
        let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("testdata/compaction.txt")
        let text = try String(contentsOf: file, encoding: .utf8)
        var output: [String] = []
        var lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)[...]
        var count = 0
        while let line = lines.popFirst() {
            output.append(line)
            guard line.hasPrefix("class ") else { continue }
            var input = [line]
            while let next = lines.popFirst() {
                output.append(next)
                if next == "----" { break }
                input.append(next)
            }
            var expected: [String] = []
            while let next = lines.popFirst(), !next.isEmpty { expected.append(next) }
            let answer = try CompactionCase(input).answer()
            if ProcessInfo.processInfo.environment["REWRITE"] != "1" {
                #expect(answer == expected, "\(input)")
            }
            output += answer + [""]
            count += 1
        }
        #expect(count > 30)
        if ProcessInfo.processInfo.environment["REWRITE"] == "1" {
            while output.last == "" { output.removeLast() }
            try (output.joined(separator: "\n") + "\n").write(to: file, atomically: true, encoding: .utf8)
        }
    }
}

/// One case of the file.
struct CompactionCase {
    struct Malformed: Error { let line: String }

    var options = TableOptions()
    var conditions: CompactionConditions
    var files: [SSTableFacts] = []
    private let space = TokenSpace([.all])

    init(_ lines: [String]) throws {
        let now = CompactionStrategyTests.now
        conditions = CompactionConditions(
            space: space,
            now: now,
            graceHorizon: PurgeHorizon(PurgeRule(TableOptions()).graceHorizon(now: now)),
            flushSize: 64 << 20
        )
        options.compaction = [:]
        for line in lines {
            let words = line.split(separator: " ").map(String.init)
            guard let word = words.first, words.count > 1 else { throw Malformed(line: line) }
            if let number = UInt64(word) {
                files.append(try file(number, words.dropFirst(), line))
            } else if word == "replaced" {
                conditions.replacedShare = Double(words[1])
            } else if word == "room" {
                conditions.sizeMax = (Int(words[1]) ?? 0) << 20
            } else if word == "memtable" {
                conditions.memtableMinTimestamp = (now - (Int64(words[1]) ?? 0)) * 1_000_000
            } else {
                options.compaction[word] = words.dropFirst().joined(separator: " ")
            }
        }
    }

    private func token(_ percent: Double) -> Token {
        Token(biased: UInt64(min(percent / 100, 0.9999999999) * 0x1p64))
    }

    private func file(
        _ number: UInt64,
        _ given: ArraySlice<String>,
        _ line: String
    ) throws -> SSTableFacts {
        var words = given
        var facts = SSTableFacts(number: number, size: 0, tokens: TokenRange(token(0), token(100)))
        let scale: Int64 = options.compaction["timestamp_resolution"] == "MILLISECONDS" ? 1_000 : 1_000_000
        func pair(_ text: String) throws -> (Double, Double) {
            let parts = text.replacingOccurrences(of: "..", with: " ").split(separator: " ")
            guard parts.count == 2, let a = Double(parts[0]), let b = Double(parts[1]) else {
                throw Malformed(line: line)
            }
            return (a, b)
        }
        while let word = words.popFirst() {
            if word == "busy" {
                facts.isBusy = true
                continue
            }
            guard let value = words.popFirst() else { throw Malformed(line: line) }
            let seconds = CompactionStrategyTests.now - (Int64(value) ?? 0)
            switch word {
            case "size": facts.size = (Int(value) ?? 0) << 20
            case "tokens":
                let (first, last) = try pair(value)
                let end = token(last + 1)
                facts.tokens = TokenRange(token(first), Token(end.value - 1))
            case "written":
                let (first, last) = try pair(value)
                facts.minTimestamp = (CompactionStrategyTests.now - Int64(first)) * scale
                facts.maxTimestamp = (CompactionStrategyTests.now - Int64(last)) * scale
            case "dead":
                if facts.oldestDeletion == nil {
                    facts.deadAt = seconds
                } else {
                    facts.deadBlockCount = Int(value) ?? 0
                }
            case "deletions": facts.oldestDeletion = seconds
            case "blocks": facts.blockCount = Int(value) ?? 0
            case "expiring": facts.expiringShare = (Double(value) ?? 0) / 100
            case "ends": facts.latestDeletion = seconds
            case "age": facts.createdAt = seconds
            case "rows": facts.rowCount = Int(value) ?? 0
            case "deletes": facts.deletedRowCount = Int(value) ?? 0
            case "replacing": facts.replacingShare = (Double(value) ?? 0) / 100
            default: throw Malformed(line: line)
            }
        }
        return facts
    }

    /// What is chosen, a line each.
    func answer() -> [String] {
        CompactionStrategy(CompactionSettings(options), conditions).choose(files).map { choice in
            let numbers = choice.inputs.map(String.init).joined(separator: " ")
            switch choice.reason {
            case .expired: return "drop \(numbers): expired"
            case .level(let level): return "merge \(numbers) in \(choice.sliceCount): level \(level)"
            case .replaced: return "merge \(numbers) in \(choice.sliceCount): into the largest level"
            case .window(let start):
                let age = (CompactionStrategyTests.now - start) / 3_600
                return "merge \(numbers) in \(choice.sliceCount): the window of \(age) hours ago"
            case .tombstones: return "merge \(numbers) in \(choice.sliceCount): deletions"
            case .request: return "merge \(numbers) in \(choice.sliceCount): asked for"
            case .index: return "merge \(numbers) in \(choice.sliceCount): an index"
            }
        }
    }
}

/// What holds of all choices, over random sets of files.
@Suite struct CompactionPropertyTests {
    static let classes: [[String: String]] = [
        [:], ["scaling_parameters": "T4"], ["scaling_parameters": "L10"],
        ["scaling_parameters": "T2, N, L4"], ["class": "SizeTieredCompactionStrategy"],
        ["class": "LeveledCompactionStrategy"], ["class": "TimeWindowCompactionStrategy"],
    ]

    private func randomFiles(_ random: inout SplitMix64) -> [SSTableFacts] {
        let count = Int(random.next(upperBound: 40 as UInt64))
        return (0..<count).map { index in
            let a = Token(biased: random.next())
            let b = Token(biased: random.next())
            let isWhole = random.next(upperBound: 2 as UInt64) == 0
            var facts = SSTableFacts(
                number: UInt64(index + 1),
                size: 1 << Int(random.next(upperBound: 32 as UInt64)),
                tokens: isWhole ? .all : TokenRange(min(a, b), max(a, b))
            )
            facts.minTimestamp = Int64(random.next(upperBound: 1_000 as UInt64)) * 86_400_000_000
            facts.maxTimestamp = facts.minTimestamp + Int64(random.next(upperBound: 86_400_000_000 as UInt64))
            if random.next(upperBound: 5 as UInt64) == 0 { facts.deadAt = Int64(random.next(upperBound: 2_000 as UInt64)) }
            if random.next(upperBound: 5 as UInt64) == 0 { facts.oldestDeletion = 0 }
            facts.blockCount = 10
            facts.deadBlockCount = Int(random.next(upperBound: 10 as UInt64))
            facts.isBusy = random.next(upperBound: 10 as UInt64) == 0
            if facts.size.trailingZeroBitCount % 3 != 0 { facts.replacingShare = Double(index % 4) / 100 }
            return facts
        }
    }

    @Test(arguments: classes) func choicesAreDisjointIdleAndUseful(map: [String: String]) {
        var random = SplitMix64(seed: 7)
        var options = TableOptions()
        options.compaction = map
        for _ in 0..<300 {
            let files = randomFiles(&random)
            let conditions = CompactionConditions(
                space: TokenSpace([.all]),
                now: 1_000_000,
                graceHorizon: PurgeHorizon(1_000),
                flushSize: 1 << 20
            )
            let choices = CompactionStrategy(CompactionSettings(options), conditions).choose(files)
            var seen: Set<UInt64> = []
            for choice in choices {
                #expect(seen.isDisjoint(with: choice.inputs))
                seen.formUnion(choice.inputs)
                let inputs = files.filter { choice.inputs.contains($0.number) }
                #expect(inputs.count == choice.inputs.count)
                #expect(!inputs.contains { $0.isBusy })
                #expect(choice.sliceCount >= 1 && choice.sliceCount <= 1 << 17)
                switch choice.reason {
                case .expired, .tombstones, .request, .index: break
                case .level, .replaced, .window: #expect(inputs.count >= 2)
                }
            }
        }
    }

    /// Where repairs decide, it takes a proof for all tokens of a file.
    @Test(arguments: [true, false]) func filesOfDeletionsStayThatReachIntoUnprovenTokens(areDead: Bool) {
        var horizon = PurgeHorizon.never
        horizon.append(TokenRange(.min, Token(-1)), 500_000)
        let conditions = CompactionConditions(
            space: TokenSpace([.all]),
            now: 1_000_000,
            graceHorizon: horizon,
            flushSize: 1 << 20
        )
        func reasons(_ first: Int64, _ last: Int64) -> [CompactionChoice.Reason] {
            var file = SSTableFacts(number: 1, size: 1 << 20, tokens: TokenRange(Token(first), Token(last)))
            file.oldestDeletion = 100
            file.latestDeletion = 100
            file.deadAt = areDead ? 100 : nil
            file.blockCount = 10
            file.deadBlockCount = 10
            return CompactionStrategy(CompactionSettings(), conditions).choose([file]).map(\.reason)
        }
        #expect(reasons(-20, -10) == [areDead ? .expired : .tombstones])
        #expect(reasons(-20, 10) == [])
        #expect(reasons(10, 20) == [])
    }

    /// A memtable may have something older, for which deletions stay: the output is as full of them as the input was.
    @Test func whatWasMergedForItsDeletionsIsNotMergedAgainAtOnce() {
        let conditions = CompactionConditions(
            space: TokenSpace([.all]),
            now: 1_000_000,
            graceHorizon: PurgeHorizon(999_000),
            flushSize: 1 << 20
        )
        var options = TableOptions()
        options.compaction["tombstone_compaction_interval"] = "0"
        func reasons(isFlushed: Bool, age: Int64, size: Int = 1 << 20) -> [CompactionChoice.Reason] {
            var file = SSTableFacts(number: 1, size: size, tokens: .all)
            file.oldestDeletion = 100
            file.latestDeletion = 100
            file.blockCount = 10
            file.deadBlockCount = 10
            file.isFlushed = isFlushed
            file.createdAt = conditions.now - age
            return CompactionStrategy(CompactionSettings(options), conditions).choose([file]).map(\.reason)
        }
        #expect(reasons(isFlushed: true, age: 0) == [.tombstones])
        #expect(reasons(isFlushed: false, age: 0) == [])
        #expect(reasons(isFlushed: false, age: 59) == [])
        #expect(reasons(isFlushed: false, age: 60) == [.tombstones])
        // To write a large file may have taken longer than that.
        #expect(reasons(isFlushed: false, age: 1023, size: 1 << 30) == [])
        #expect(reasons(isFlushed: false, age: 1024, size: 1 << 30) == [.tombstones])
    }

    @Test func slicesMayBeLargerThanASixteenthButNotThanTheTarget() {
        var conditions = CompactionConditions(space: TokenSpace([.all]), now: 0, graceHorizon: PurgeHorizon(0), flushSize: 1 << 20)
        var settings = CompactionSettings(TableOptions())
        let files = [SSTableFacts(number: 1, size: 1 << 30, tokens: .all)]
        #expect(Levels(settings, conditions).sliceCount(for: files, of: files) == 16)
        conditions.sliceSizeMin = 256 << 20
        #expect(Levels(settings, conditions).sliceCount(for: files, of: files) == 4)
        settings.targetSize = 128 << 20
        settings.growth = 0
        #expect(Levels(settings, conditions).sliceCount(for: files, of: files) == 8)
    }

    /// A table of 90 days has 90 files that overlap, and writes must not wait for that to change.
    @Test func whatOptionsWantToBeApartIsNoBacklog() {
        let day: Int64 = 86_400
        let conditions = CompactionConditions(
            space: TokenSpace([.all]),
            now: 100 * day,
            graceHorizon: PurgeHorizon(-1),
            flushSize: 1 << 20
        )
        func backlog(_ map: [String: String], days: ClosedRange<Int64>, filesEach: Int) -> Double {
            var options = TableOptions()
            options.compaction = map
            var files: [SSTableFacts] = []
            for day in days {
                for _ in 0..<filesEach {
                    var file = SSTableFacts(number: UInt64(files.count + 1), size: 1 << 20, tokens: .all)
                    file.minTimestamp = day * 86_400_000_000
                    file.maxTimestamp = file.minTimestamp + 1_000
                    files.append(file)
                }
            }
            return CompactionStrategy(CompactionSettings(options), conditions).backlog(files)
        }
        let windows = ["class": "TimeWindowCompactionStrategy"]
        #expect(backlog(windows, days: 10...99, filesEach: 1) == 0)
        #expect(backlog(windows, days: 98...99, filesEach: 64) == 1)
        let tiers = ["class": "SizeTieredCompactionStrategy"]
        #expect(backlog(tiers, days: 99...99, filesEach: 40) == 0.5)
        let wide = tiers.merging(["min_threshold": "32"]) { $1 }
        #expect(backlog(wide, days: 99...99, filesEach: 128) == 0)
        #expect(backlog(wide, days: 99...99, filesEach: 512) == 1)
    }

    @Test(arguments: classes) func compactionComesToAnEndAndFilesStayFew(map: [String: String]) {
        let result = CompactionPropertyTests.flush(500, of: 1 << 20, expected: 1 << 20, map)
        #expect(result.roundMax <= 24)
        #expect(CompactionPropertyTests.depth(result.files) <= 24)
    }

    /// Where a thousand tables share the memory, flushes are far smaller than those of one.
    @Test(arguments: [[:], ["scaling_parameters": "T4"], ["class": "TimeWindowCompactionStrategy"]] as [[String: String]])
    func whatComesOfSmallFlushesIsNotWrittenAnewWithEveryFew(map: [String: String]) {
        let result = CompactionPropertyTests.flush(400, of: 128 << 10, expected: 64 << 20, map)
        #expect(result.written < 12 * 400 * 128 << 10)
        #expect(CompactionPropertyTests.depth(result.files) <= 8)
    }

    /// Flushes come one after the other, and each compaction is as if it had run at once.
    ///
    /// - Returns: the files at the end, the most compactions after one flush, and the bytes that all of them have written.
    private static func flush(
        _ count: Int,
        of size: Int,
        expected: Int,
        _ map: [String: String]
    ) -> (files: [SSTableFacts], roundMax: Int, written: Int) {
        var options = TableOptions()
        options.compaction = map
        var conditions = CompactionConditions(
            space: TokenSpace([.all]),
            now: 0,
            graceHorizon: PurgeHorizon(-1),
            flushSize: expected
        )
        conditions.memtableMinTimestamp = 0
        let strategy = CompactionStrategy(CompactionSettings(options), conditions)
        var files: [SSTableFacts] = []
        var number: UInt64 = 1
        var (roundMax, written) = (0, 0)
        for _ in 0..<count {
            var flushed = SSTableFacts(number: number, size: size, tokens: .all)
            flushed.isFlushed = true
            files.append(flushed)
            number += 1
            var rounds = 0
            while rounds <= 50, let choice = strategy.choose(files).first {
                let inputs = files.filter { choice.inputs.contains($0.number) }
                files.removeAll { choice.inputs.contains($0.number) }
                let size = inputs.reduce(0) { $0 + $1.size }
                written += size
                let first = inputs.map(\.tokens.first).min() ?? .min
                let last = inputs.map(\.tokens.last).max() ?? .max
                let slices = slices(of: TokenRange(first, last), in: conditions.space, count: choice.sliceCount)
                for tokens in slices {
                    files.append(SSTableFacts(number: number, size: size / slices.count, tokens: tokens))
                    number += 1
                }
                rounds += 1
            }
            roundMax = max(roundMax, rounds)
        }
        return (files, roundMax, written)
    }

    /// The most files that have one token.
    private static func depth(_ files: [SSTableFacts]) -> Int {
        files.map { file in files.filter { $0.tokens.contains(file.tokens.first) }.count }.max() ?? 0
    }

    /// A range in slices of the space.
    private static func slices(of range: TokenRange, in space: TokenSpace, count: Int) -> [TokenRange] {
        var slices: [TokenRange] = []
        var next = range.first
        while true {
            let end = min(range.last, space.sliceEnd(of: next, count: count))
            slices.append(TokenRange(next, end))
            guard end < range.last else { return slices }
            next = Token(end.value + 1)
        }
    }

    @Test(arguments: [1, 2, 3, 4, 7, 16, 1_000]) func slicesHaveTheSameNumberOfTokens(count: Int) {
        for map in [ShardMap(count: 1), ShardMap(count: 3), ShardMap(count: 2, ignoredBits: 3)] {
            for shard in 0..<map.count {
                let space = TokenSpace(map.ranges(of: shard))
                var shares: [Token: Double] = [:]
                var halves: Set<Token> = []
                for range in space.ranges {
                    for slice in CompactionPropertyTests.slices(of: range, in: space, count: count) {
                        // It may go on in the next range.
                        let end = space.sliceEnd(of: slice.last, count: count)
                        #expect(end == space.sliceEnd(of: slice.first, count: count))
                        shares[end, default: 0] += space.share(of: slice)
                    }
                    for slice in CompactionPropertyTests.slices(of: range, in: space, count: 2 * count) {
                        halves.insert(space.sliceEnd(of: slice.last, count: 2 * count))
                    }
                }
                #expect(shares.count == count)
                #expect(shares.values.allSatisfy { abs($0 - 1 / Double(count)) < 1e-6 })
                #expect(halves.isSuperset(of: shares.keys))
            }
        }
    }
}
