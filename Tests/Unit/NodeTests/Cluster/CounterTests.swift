// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Environment
import Model
@testable import ModelHarness
@testable import Node
import Storage
import Testing

/// Increments: they count once, at a leader that tells the others.
@Suite struct CounterTests {
    private static let column: UInt32 = 9

    private static func increments(_ number: Int64, row: Int = 1) -> [UInt8] {
        var value = ByteWriter()
        RowEncoder.begin(liveness: nil, base: 10, to: &value)
        ValueCoding.int64(number).withView { bytes in
            let cell = Cell(column: column, flags: .path, timestamp: 10, path: .empty, value: bytes)
            RowEncoder.append(cell, base: 10, to: &value)
        }
        var mutation = TestMutation(TestCoordinator.partition)
        mutation.begin(TestCoordinator.table)
        mutation.add(TestTables.row(TestCoordinator.partition, row), value.array)
        return mutation.bytes
    }

    private func request(_ number: UInt64, adding: Int64, _ level: Consistency = .all) -> InternodeMessage {
        let request = IncrementRequest(timeout: 2_000_000, level: level, mutation: Self.increments(adding))
        return InternodeMessage(.counter, request: number, epoch: 10, body: request.bytes)
    }

    /// What this node has counted; nil if nothing.
    private func count(_ test: TestCoordinator) throws -> Int64? {
        let key = TestTables.row(TestCoordinator.partition, 1)
        guard let row = try test.node.get(TestCoordinator.table, key) else { return nil }
        // A node that is cut off appends a period to its id.
        let hosts = row.cells.keys.map { Array($0.path.prefix(16)) }
        #expect(hosts == [test.node.node.hostID.bytes])
        return row.cells.values.first?.bytes.withView { Int64(cql: $0) }
    }

    private func increment(_ test: TestCoordinator, _ number: Int64, _ level: Consistency) -> Box<[ReplicaOutcome]> {
        let outcomes = Box<[ReplicaOutcome]>([])
        let coordinator = test.coordinator
        test.node.node.shard(of: TestCoordinator.token).run { shard in
            coordinator.increment(Self.increments(number), token: TestCoordinator.token, in: "k", level, owner: shard) {
                outcomes.value.append($0)
            }
        }
        test.node.drain()
        return outcomes
    }

    /// Answers the leader's one read of deletions, as node 2, which has none.
    private func answerRead(_ test: TestCoordinator, drains: Bool = true) throws {
        let reads = test.network.takeSent().filter { $0.message.kind == .read }
        try #require(reads.count == 1)
        let answer = ReadAnswer(digest: .init(high: 0, low: 0), data: .init(horizon: nil, rowCount: 0, mutation: []))
        let message = InternodeMessage(.readAnswer, request: reads[0].message.request, epoch: 10, body: answer.bytes)
        test.network.give(message, from: TestCoordinator.address(2))
        if drains { test.node.drain() }
    }

    @Test func aLeaderCountsAndThenTellsTheOthers() throws {
        let test = try TestCoordinator(replicas: 2, owners: [1, 2, 3, 4])
        for (number, sum) in [(7, 5), (8, 10), (9, 15)] as [(UInt64, Int64)] {
            test.give(request(number, adding: 5), from: 3)
            try answerRead(test)
            #expect(try count(test) == sum)
            let sent = test.network.takeSent()
            #expect(sent.map(\.peer) == [TestCoordinator.address(2)])
            #expect(sent.map(\.message.kind) == [.write])
            let write = try #require(sent.first?.message.request)
            test.give(InternodeMessage(.writeAnswer, request: write, epoch: 10, body: []), from: 2)
            let answers = test.network.takeSent()
            #expect(answers.map(\.peer) == [TestCoordinator.address(3)])
            #expect(answers.first?.message.request == number)
            let body = try #require(answers.first?.message.body)
            #expect(try ReplicaOutcome(decoding: body) == .success)
        }
    }

    /// It would count on from less, under a later timestamp than they know.
    @Test func aLeaderTellsNobodyOfWhatItMayForget() throws {
        let files = MemoryFileSystem()
        let test = try TestCoordinator(replicas: 2, owners: [1, 2, 3, 4], on: files, nodeOptions: { options in
            options.commitLog.sync = .periodic(milliseconds: 1000)
        })
        test.give(request(7, adding: 5), from: 3)
        try answerRead(test)
        #expect(test.network.takeSent().map(\.message.kind) == [.write])
        let again = try TestNode(files.crashClone(keepUnsynced: .none))
        #expect(try again.get(TestCoordinator.table, TestTables.row(TestCoordinator.partition, 1)) != nil)
    }

    /// Others may have its rows by then, and it none.
    @Test func aLeaderThatWaitsForTheDiskCountsNothingWhenRowsMove() throws {
        let files = MemoryFileSystem()
        let test = try TestCoordinator(replicas: 1, owners: [1, 2, 3, 4], on: files, nodeOptions: { options in
            options.store.blockCacheSize = 0
        })
        test.give(request(7, adding: 5, .one), from: 3)
        #expect(test.network.takeSent().map(\.message.kind) == [.counterAnswer])
        try test.node.flush()
        files.cached = .nothing
        test.network.give(request(8, adding: 5, .one), from: TestCoordinator.address(3))
        test.node.settleShards()
        #expect(test.network.takeSent().isEmpty)
        // As its member does when it comes to an epoch at which rows have moved.
        for shard in test.node.node.shards { shard.executor.execute { shard.store.refuseHeldWrites() } }
        test.node.drain()
        let answer = try #require(test.network.takeSent().first?.message)
        #expect(try RequestFailure(decoding: answer.body).reason == .staleEpoch)
        #expect(try count(test) == 5)
    }

    @Test func aRequestThatComesTwiceCountsOnce() throws {
        let test = try TestCoordinator(replicas: 2, owners: [1, 2, 3, 4])
        test.give(request(7, adding: 5), from: 3)
        test.give(request(7, adding: 5), from: 3)
        try answerRead(test)
        #expect(try count(test) == 5)
        // From another sender the same number is another request.
        test.give(request(7, adding: 5), from: 4)
        try answerRead(test)
        #expect(try count(test) == 10)
    }

    @Test func nothingIsCountedWhenTooFewReplicasAreAlive() throws {
        let test = try TestCoordinator(replicas: 2, owners: [1, 2, 3, 4])
        test.coordinator.peers.note(test.id(2), isAlive: false)
        #expect(increment(test, 5, .all).value == [.unavailable(required: 2, alive: 1)])
        test.give(request(7, adding: 5), from: 3)
        let answer = try #require(test.network.takeSent().last?.message)
        #expect(try ReplicaOutcome(decoding: answer.body) == .unavailable(required: 2, alive: 1))
        #expect(try count(test) == nil)
        // With fewer it is done, and the other gets a hint.
        #expect(increment(test, 5, .one).value == [.success])
        #expect(try count(test) == 5)
    }

    /// Drivers send again what is told to be refused, and it would count twice.
    @Test func whatWasCountedIsNotToldToBeRefused() throws {
        let test = try TestCoordinator(replicas: 2, owners: [1, 2, 3, 4])
        test.give(request(7, adding: 5), from: 3)
        try answerRead(test, drains: false)
        // It is counted, and on its way to the disk.
        test.node.settleShards()
        #expect(test.network.takeSent().isEmpty)
        test.coordinator.peers.note(test.id(2), isAlive: false)
        test.node.drain()
        let answer = try #require(test.network.takeSent().last?.message)
        #expect(try ReplicaOutcome(decoding: answer.body) == .timeout(received: 1, required: 2, hasData: false))
        #expect(try count(test) == 5)
    }

    @Test func aNodeWhoseDiskHangsAnswersInTimeAndStepsAside() throws {
        let test = try TestCoordinator(replicas: 2, owners: [1, 2, 3, 4])
        let coordinator = test.coordinator
        let node = test.node.node
        node.diskWatch.start(node) { _ in }
        let outcomes = increment(test, 5, .one)
        try answerRead(test, drains: false)
        // Only the shards run, so the commit log's job never ends.
        // One leap of the clock would look like a paused process.
        func wait(seconds: Int) {
            test.node.settleShards()
            for _ in 0..<seconds {
                test.node.clock.advance(nanoseconds: 1_000_000_000)
                test.node.settleShards()
            }
        }
        wait(seconds: 3)
        #expect(outcomes.value == [.timeout(received: 0, required: 1, hasData: false)])
        #expect(!node.diskWatch.isFailing)
        node.shard(of: TestCoordinator.token).run { shard in
            coordinator.increment(Self.increments(1), token: TestCoordinator.token, in: "k", .one, owner: shard) { _ in }
        }
        wait(seconds: 11)
        #expect(test.network.takeSent().map(\.message.kind) == [.counter])
        #expect(node.diskWatch.isFailing)
        test.node.drain()
        wait(seconds: 9)
        #expect(!node.diskWatch.isFailing)
        #expect(outcomes.value.count == 1)
    }

    @Test func whoIsNoReplicaAsksOne() throws {
        let test = try TestCoordinator(replicas: 2, owners: [2, 3, 1, 4])
        let outcomes = increment(test, 5, .quorum)
        let sent = test.network.takeSent()
        #expect(sent.map(\.message.kind) == [.counter])
        #expect([2, 3].map(TestCoordinator.address).contains(try #require(sent.first?.peer)))
        let number = try #require(sent.first?.message.request)
        let peer = sent[0].peer == TestCoordinator.address(2) ? 2 : 3
        #expect(outcomes.value.isEmpty)
        let timeout = ReplicaOutcome.timeout(received: 1, required: 2, hasData: false)
        let answer = InternodeMessage(.counterAnswer, request: number, epoch: 10, body: timeout.bytes)
        test.give(answer, from: peer)
        test.give(answer, from: peer)
        #expect(outcomes.value == [timeout])
        #expect(try count(test) == nil)
    }

    /// Gossip takes it for alive for some seconds yet, and each increment that it gets is lost for its client.
    @Test func aReplicaThatSaysNothingIsSoonNoLeader() throws {
        let test = try TestCoordinator(replicas: 2, owners: [2, 3, 1, 4])
        var lost = 0
        for _ in 0..<100 {
            let outcomes = increment(test, 5, .one)
            let sent = try #require(test.network.takeSent().first)
            guard sent.peer == TestCoordinator.address(3) else {
                lost += 1
                continue
            }
            let body = ReplicaOutcome.success.bytes
            test.give(InternodeMessage(.counterAnswer, request: sent.message.request, epoch: 10, body: body), from: 3)
            #expect(outcomes.value == [.success])
        }
        #expect(lost < 10)
    }

    @Test func anIncrementBeginsAnewWhereTheRowsAreNow() throws {
        let test = try TestCoordinator(replicas: 1, owners: [2, 1, 3, 4])
        let outcomes = increment(test, 5, .one)
        let number = try #require(test.sentLast(to: 2))
        try test.change(owners: [1, 2, 3, 4], epoch: 11)
        let failure = RequestFailure(.staleEpoch, "said by the test")
        test.give(InternodeMessage(.failure, request: number, epoch: 11, body: failure.bytes), from: 2)
        #expect(outcomes.value == [.success])
        #expect(try count(test) == 5)
    }

    @Test func outcomesAreReadAsTheyWereWritten() throws {
        let failure = ReplicaFailure(NodeID(UUID(high: 3, low: 4)), RequestFailure(.diskFull, "no room"))
        let outcomes: [ReplicaOutcome] = [
            .success, .overloaded(limit: 16_384), .unavailable(required: 3, alive: 1),
            .timeout(received: 1, required: 2, hasData: false),
            .failure(received: 0, required: 2, failures: [failure, failure], hasData: false),
        ]
        for outcome in outcomes {
            #expect(try ReplicaOutcome(decoding: outcome.bytes) == outcome)
            for count in 0..<outcome.bytes.count {
                // What is cut off is refused, or is a failure of fewer replicas.
                let cut = try? ReplicaOutcome(decoding: Array(outcome.bytes[..<count]))
                #expect(cut != outcome)
            }
        }
        #expect(throws: MalformedBytes.self) { try ReplicaOutcome(decoding: [9, 0, 0, 0]) }
    }

    @Test func recentRequestsAreBounded() {
        var recent = RecentRequests()
        let sender = TestCoordinator.address(2)
        let newCount = (0..<200_000 as Range<UInt64>).count { recent.note($0, from: sender) }
        #expect(newCount == 200_000)
        let isKnown = !recent.note(199_000, from: sender) && !recent.note(151_000, from: sender)
        #expect(isKnown)
        let isForgotten = recent.note(5, from: sender)
        #expect(isForgotten)
    }
}
