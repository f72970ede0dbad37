// SPDX-License-Identifier: Apache-2.0

import Environment
import FaultInjection
import Model
import Testing

@testable import ModelHarness
@testable import Node
@testable import Storage

/// A lone node's commit is one record. The test of each of its four rules also runs without that rule, and must then find a loss.
@Suite struct LocalCommitTests {
    enum Freeing: CaseIterable { case flush, renew, drain, close }

    @Test(arguments: Freeing.allCases, [false, true])
    func aRecordStaysUntilAllShardsHaveFlushedIt(freeing: Freeing, isPlanted: Bool) throws {
        var found: Set<[UInt8]> = []
        for shard in 0..<2 {
            let fixture = try CommitFixture(planted: isPlanted ? [.discardPinnedSegment] : [])
            try fixture.commit(1)
            let hasSucceeded = Box(false)
            let crashes = fixture.crashes {
                fixture.onShard(shard) { store in
                    let done: @Sendable (StorageError?) -> Void = { hasSucceeded.value = $0 == nil }
                    switch freeing {
                    case .flush:
                        store.log?.endSegment()
                        store.flushAll(done: done)
                    case .renew: store.renewLog(done: done)
                    case .drain: store.drain(done: done)
                    case .close: store.close(done: done)
                    }
                }
            }
            #expect(hasSucceeded.value)
            for crash in crashes { found.insert(try fixture.numbers(at: fixture.keys(), after: crash)) }
        }
        #expect((found == [[1, 1]]) != isPlanted, "\(found)")
    }

    @Test(arguments: [false, true]) func aTombstoneStaysWhileAnotherLogCanReplayItsRow(isPlanted: Bool) throws {
        var found: [UInt8] = []
        for shard in 0..<2 {
            let fixture = try CommitFixture(planted: isPlanted ? [.purgeDespiteRecord] : [])
            let key = fixture.keys()[shard]
            try fixture.commit(1)
            fixture.startWrite(nil, at: key)
            fixture.test.drain()
            fixture.test.advance(seconds: 5)
            fixture.onShard(shard) { $0.renewLog { #expect($0 == nil) } }
            try fixture.test.compact(CommitFixture.table)
            found += try fixture.numbers(at: [key], after: fixture.memory.crashClone(keepUnsynced: .none))
            fixture.onShard(shard) { $0.renewOtherLogs() }
            try fixture.test.compact(CommitFixture.table)
            #expect(fixture.test.store(CommitFixture.table, key)?.sstables.count == 0)
        }
        #expect(found.contains(1) == isPlanted)
    }

    @Test(arguments: [false, true], [false, true])
    func aCommitDoesNotOutlastTheRowsThatItHasTested(isPeriodic: Bool, isPlanted: Bool) throws {
        let isLost = try (1...UInt64(isPlanted ? 50 : 6)).contains { seed in
            let fixture = try CommitFixture(seed: seed, isPeriodic: isPeriodic, planted: isPlanted ? [.commitOnUnsyncedRow] : [])
            try fixture.commit(1)
            let tested = fixture.keys("b")
            let conditions = tested.map { GroupPart(rows: [RowKey(CommitFixture.table, $0)], mutation: []) { $0[0] != nil } }
            for key in tested { fixture.startWrite(7, at: key) }
            fixture.test.settleShards()
            let outcome = fixture.startCommit(conditions + fixture.parts(writing: 2, at: fixture.keys()))
            fixture.test.settleShards()
            let found = try fixture.crashes {}.map { try fixture.numbers(at: fixture.keys() + tested, after: $0) }
            #expect(outcome.value?.isCommitted == true)
            return found.contains { $0[0] == 2 && $0 != [2, 2, 7, 7] }
        }
        #expect(isLost == isPlanted)
    }

    @Test(arguments: [false, true]) func nobodyOvertakesACommitWhoseSyncHasFailed(isPlanted: Bool) throws {
        let fixture = try CommitFixture(planted: isPlanted ? [.unlatchInDoubt] : [])
        for key in fixture.keys() { fixture.startWrite(1, at: key) }
        fixture.test.drain()
        // Only the log that has the commit fails, and it stays so. Otherwise it would write the record again.
        let badFolder = Box<String?>(nil)
        fixture.disk.plan = .matching { operation, path in
            guard operation == .sync, let name = path.firstRange(of: "commitlog-") else { return false }
            let folder = String(path[..<name.lowerBound])
            badFolder.value = badFolder.value ?? folder
            return folder == badFolder.value
        }
        let outcome = fixture.startCommit(fixture.parts(writing: 2, at: fixture.keys()))
        fixture.test.drain()
        #expect(outcome.value?.isUnknown == true)
        #expect(try fixture.numbers(at: fixture.keys()) == [1, 1])
        for key in fixture.keys() { fixture.startWrite(9, at: key) }
        let asked = fixture.start { await $0.outcome(of: [1], homeKeyspace: "k") }
        let isClosed = fixture.start { (try? await $0.close($0.currentTime(in: "k"), in: "k")) != nil }
        for _ in 0..<20 { fixture.test.advance(seconds: 1) }
        #expect(isPlanted || asked.value?.isUnknown == true && isClosed.value == false)
        #expect(throws: StorageError.self) { try fixture.test.close() }
        let found = try fixture.numbers(at: fixture.keys(), after: fixture.memory.crashClone(keepUnsynced: .all))
        #expect((found == [2, 2]) != isPlanted, "\(found)")
    }

    /// A segment has 4,096 bytes.
    @Test(arguments: [1, 20_000], [false, true]) func aCrashLeavesAllOfACommitOrNone(size: Int, isPeriodic: Bool) throws {
        let fixture = try CommitFixture(isPeriodic: isPeriodic)
        try fixture.commit(1)
        let crashes = try fixture.crashes { try fixture.commit(2, size: size) }
        let found = try crashes.map { try fixture.numbers(at: fixture.keys(), after: $0) }
        #expect(Set(found) == [[1, 1], [2, 2]])
        #expect(found.last == [2, 2])
    }

    @Test(arguments: [FileError.Reason.diskFull, .injected])
    func aCommitThatTheLogCannotWriteIsAppliedOnceItCan(reason: FileError.Reason) throws {
        let fixture = try CommitFixture()
        try fixture.commit(1)
        fixture.disk.reason = reason
        fixture.disk.plan = .matching { $0 == .append && $1.contains("commitlog") }
        let outcome = fixture.startCommit(fixture.parts(writing: 2, at: fixture.keys()))
        for _ in 0..<3 { fixture.test.advance(seconds: 1) }
        #expect(outcome.value?.isUnknown == true)
        #expect(try fixture.numbers(at: fixture.keys()) == [1, 1])
        let refusal = Box<ProxyError?>(nil)
        let update = CompareAndSet([RowKey(CommitFixture.table, fixture.keys()[0])]) { _, _ in .write([], 0) }
        fixture.node.proxy.compareAndSet([update]) { if case .failure(let error) = $0[0] { refusal.value = error } }
        let hasWaited = fixture.start { (try? await $0.awaitLatches(in: "k")) != nil }
        fixture.test.advance(seconds: 1)
        #expect(refusal.value?.kind == (reason == .diskFull ? .diskFull : .failure) && refusal.value?.mayHaveWritten == false)
        #expect(hasWaited.value == false)
        fixture.disk.plan = .none
        let asked = fixture.start { await $0.outcome(of: [2], homeKeyspace: "k") }
        for _ in 0..<(reason == .diskFull ? 3 : 10) { fixture.test.advance(seconds: 1) }
        #expect(asked.value?.isCommitted == true)
        #expect(try fixture.numbers(at: fixture.keys()) == [2, 2])
        for crash in try fixture.crashes(during: fixture.test.close) {
            #expect(try fixture.numbers(at: fixture.keys(), after: crash) == [2, 2])
        }
    }

    /// Earlier releases leave such locks, and so does a group that writes a table with views.
    @Test(arguments: [false, true]) func locksFromBeforeACrashAreObeyedAndResolved(isFull: Bool) throws {
        let old = try CommitFixture()
        try old.commit(1)
        old.node.commits.stop {}
        var outcomes: Set<Bool?> = []
        for crash in try old.crashes(during: { try old.commit(2) }) {
            let fixture = try CommitFixture(after: crash, isFull: isFull)
            let keys = fixture.keys()
            let seen = try fixture.numbers(at: keys)
            let next = fixture.startCommit(fixture.parts(writing: 3, at: keys))
            for _ in 0..<10 { fixture.test.advance(milliseconds: 5) }
            fixture.node.recoverOpenWrites {}
            for _ in 0..<10 { fixture.test.advance(seconds: 1) }
            let found = try fixture.numbers(at: keys)
            let asked = fixture.start { await $0.outcome(of: [2], homeKeyspace: "k") }
            fixture.test.drain()
            let isCommitted = asked.value?.isCommitted == true
            outcomes.insert(asked.value?.isCommitted)
            if next.value?.isCommitted == true {
                #expect(found == [3, 3] && seen == (isCommitted ? [2, 2] : [1, 1]))
            } else {
                #expect(found == (isCommitted ? [2, 2] : [1, 1]))
            }
            #expect(fixture.node.shards.allSatisfy { $0.openWrites.count == 0 })
        }
        #expect(outcomes == [false, true])
    }

    @Test func aCommitThatWasReportedAsAbortedStaysAborted() throws {
        let fixture = try CommitFixture()
        _ = fixture.start { await $0.outcome(of: [1], homeKeyspace: "k") }
        fixture.test.drain()
        let outcome = fixture.startCommit(fixture.parts(writing: 1, at: fixture.keys()))
        fixture.test.drain()
        #expect(outcome.value?.isCommitted == false)
        #expect(try fixture.numbers(at: fixture.keys()) == [0, 0])
    }

    @Test(arguments: [false, true]) func aStopOrDropDuringACommitLeavesNoLog(drops: Bool) throws {
        for seed in 1...UInt64(8) {
            let fixture = try CommitFixture(seed: seed)
            try fixture.commit(1)
            let outcome = fixture.startCommit(fixture.parts(writing: 2, at: fixture.keys()))
            fixture.test.settleShards()
            if drops { try fixture.test.change(.dropTable(keyspace: "k", name: "c")) }
            try fixture.test.close()
            #expect(outcome.value?.isCommitted == true)
            let restarted = try TestNode(fixture.memory.crashClone(keepUnsynced: .none))
            #expect(restarted.node.recovery.replayedRecords == 0)
            #expect(try restarted.scan(CommitFixture.table).values.map { $0.cells.values[0].bytes } == (drops ? [] : [[2], [2]]))
        }
    }

    @Test(arguments: [false, true]) func aWriteDoesNotOutlastItsPrerequisite(isPeriodic: Bool) throws {
        let fixture = try CommitFixture(isPeriodic: isPeriodic)
        var parts = fixture.parts(writing: 1, at: fixture.keys())
        parts[0].isPrerequisite = true
        _ = fixture.start { [parts] in await $0.writeTogether(parts, options: UpdateOptions()) }
        fixture.test.drain()
        let unsynced = try fixture.numbers(at: fixture.keys(), after: fixture.memory.crashClone(keepUnsynced: .none))
        #expect(unsynced == (isPeriodic ? [0, 0] : [1, 1]))
        fixture.onShard(1) { $0.whenDurable { #expect($0 == nil) } }
        #expect(try fixture.numbers(at: fixture.keys(), after: fixture.memory.crashClone(keepUnsynced: .none)) == [1, 1])
    }

    @Test func neitherABusyLogNorAnIdleOneKeepsOldSegments() throws {
        let fixture = try CommitFixture(memtableSpace: 64 << 10)
        for key in fixture.keys("b") { fixture.startWrite(1, at: key) }
        fixture.test.drain()
        for number in 1...UInt8(140) { try fixture.commit(number, size: 2000) }
        for store in fixture.node.shards.map(\.store) {
            #expect(store.oldestLogSegment > 1)
            #expect(store.shared.segments.count <= 65)
        }
    }
}
