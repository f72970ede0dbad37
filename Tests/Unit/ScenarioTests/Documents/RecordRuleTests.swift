// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Testing

@testable import Node
@testable import Simulator

/// Each test brings about the order of events that some rules of records exist for. It must go wrong exactly if one is planted out.
@Suite struct RecordRuleTests {
    /// The nodes that get a vote from a coordinator, in order.
    private func voters(of coordinator: Int, for id: Int, _ stage: RecordStage) throws -> [Int] {
        let found = Box<[Int]>([])
        stage.direct { from, to, traffic in
            if case .request(.vote) = traffic, from == coordinator, !found.value.contains(to) { found.value.append(to) }
            return .usual
        }
        let reply = try stage.push(100 + 10 * id + coordinator, to: id, through: coordinator)
        try stage.wait { reply.value != nil }
        stage.wait(300)
        return found.value
    }

    /// Node 0 coordinates, the first of these votes with it, and the second is the spare replica.
    private func roles(_ stage: RecordStage) throws -> (voter: Int, spare: Int) {
        let voter: Int = try #require(voters(of: 0, for: 0, stage).first)
        return (voter, 3 - voter)
    }

    private func expect(_ faults: [String], _ planted: PlantedBugs) { #expect(faults.isEmpty == planted.isEmpty, "\(faults)") }

    /// Holds back all that a coordinator says from its proposal on, except what `passes`.
    private func stall(
        _ coordinator: Int,
        _ stage: RecordStage,
        passes: @escaping (_ to: Int, RecordTraffic) -> Bool = { _, _ in false },
        observer: @escaping (_ from: Int, RecordTraffic) -> Void = { _, _ in }
    ) {
        let hasProposed = Box(false)
        stage.direct { from, to, traffic in
            observer(from, traffic)
            if case .request(.accept) = traffic, from == coordinator { hasProposed.value = true }
            return from == coordinator && hasProposed.value && !passes(to, traffic) ? RecordStage.late(4000) : .usual
        }
    }

    @Test(arguments: [[], [.dropOverdueVote], [.acceptAfterPromise], [.applyBeforeDecided]] as [PlantedBugs])
    func aLateProposalDoesNotUndoAnAbort(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted)
        let (_, spare) = try roles(stage)
        stall(0, stage)
        try stage.push(1, to: [0, 1], through: 0)
        stage.wait(1000)
        try stage.push(2, to: 0, through: spare)
        stage.wait(2000)
        expect(try stage.faults(), planted)
    }

    /// The coordinator is no replica of the documents. Whether it is one of the transaction's receipt depends on the session.
    private func faults(afterAbortInSession number: Int, planted: PlantedBugs) throws -> [String] {
        let stage = try RecordStage(planted: planted, nodeCount: 4, documentCount: 8)
        let foreign: [Int] = try stage.ids.filter { try voters(of: 0, for: $0, stage).count == 2 }
        try #require(foreign.count >= 2)
        for _ in 0..<number { _ = stage.session() }
        stall(0, stage)
        try stage.push(1, to: foreign, through: 0)
        stage.wait(1000)
        try stage.push(2, to: foreign[0], through: 1)
        stage.wait(2000)
        return try stage.faults()
    }

    @Test func decidersRememberAnAbortThatAllVotersKnow() throws {
        let number = try (0..<16).first { try !faults(afterAbortInSession: $0, planted: [.forgetAbort]).isEmpty }
        #expect(try faults(afterAbortInSession: #require(number), planted: []) == [])
    }

    @Test(arguments: [[], [.resolverIgnoresAcceptance]] as [PlantedBugs])
    func aResolverCommitsWhatTheOthersHaveDecided(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted)
        let (_, spare) = try roles(stage)
        stall(0, stage, passes: { to, traffic in if case .request(.accept) = traffic { to == spare } else { false } })
        try stage.push(1, to: [0, 1], through: 0)
        stage.wait(1000)
        try stage.push(2, to: 0, through: spare)
        stage.wait(2000)
        expect(try stage.faults(), planted)
    }

    @Test(arguments: [[], [.voteBeforeSync], [.forgetVote]] as [PlantedBugs])
    func aVoteSurvivesAPowerLoss(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted)
        let (voter, spare) = try roles(stage)
        let commit = try stage.prepare(1, to: [0, 1], through: 0)
        let (machine, hasVoted) = (stage.world.machines[voter], Box(false))
        machine.diskSlowness = 2 * SimulatedTime.millisecond
        stall(0, stage, observer: { from, traffic in if case .answer(.voted) = traffic, from == voter { hasVoted.value = true } })
        try commit()
        try stage.wait { hasVoted.value }
        try stage.cluster.cutPower(of: voter)
        try stage.push(2, to: 0, through: voter)
        try stage.push(3, to: 0, through: spare)
        stage.wait(2000)
        expect(try stage.faults(), planted)
    }

    /// The spare has voted for a rival before the record's rows come, and the voter gets that rival's vote after it has resolved.
    @Test(arguments: [[], [.endAtAnyMajority]] as [PlantedBugs])
    func aDecisionStaysUntilAllVotersHaveIt(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted)
        let (voter, spare) = try roles(stage)
        let commit = try stage.prepare(1, to: [0, 1], through: 0)
        let isRivalUnderWay = Box(false)
        stage.direct { from, to, traffic in
            switch traffic {
            case .request(.vote) where from == spare && to == 0: return .lost
            case .request(.vote) where from == spare && !isRivalUnderWay.value:
                isRivalUnderWay.value = true
                return RecordStage.late(480)
            case .request(.accept) where from == 0 && to == voter, .request(.commit) where from == 0: return .lost
            case .answer(.decider) where from == spare && to == voter: return .lost
            default: return .usual
            }
        }
        // A large record waits longer for its voter.
        try stage.push(2, to: 0, through: spare, padding: 100_000)
        try stage.wait { isRivalUnderWay.value }
        try commit()
        stage.wait(2000)
        expect(try stage.faults(), planted)
    }

    @Test(arguments: [[], [.answerBeforeApplied]] as [PlantedBugs])
    func anyMajorityHasAnAcknowledgedWrite(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted)
        let (voter, spare) = try roles(stage)
        stage.direct { [world = stage.world] _, _, traffic in
            if case .request(.accept) = traffic { world.machines[0].diskSlowness = 500 * SimulatedTime.millisecond }
            if case .request(.write) = traffic { return .lost }
            return .usual
        }
        let reply = try stage.push(1, to: 0, through: 0)
        try stage.wait { reply.value != nil }
        try #require(reply.value?.isSuccess == true)
        stage.world.machines[voter].hang()
        #expect(try stage.list(0, through: spare).contains(1) == planted.isEmpty)
    }

    @Test(arguments: [[], [.applyWithoutClock]] as [PlantedBugs])
    func aSnapshotFollowsACommitByAFastClock(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted)
        let (_, spare) = try roles(stage)
        stage.world.machines[0].clock.jump(microseconds: 400_000)
        let reply = try stage.push(1, to: 0, through: 0)
        try stage.wait { reply.value != nil }
        stage.world.machines[0].hang()
        let snapshot: Document = ["txnNumber": .int64(1), "autocommit": false, "startTransaction": true]
        #expect(try stage.list(0, through: spare, snapshot).contains(1) == planted.isEmpty)
    }

    /// A vote stays on its node, so the new node and the spare would be a majority that knows nothing of it.
    @Test(arguments: [[], [.streamBeforeDrain]] as [PlantedBugs])
    func aNewOwnerWaitsForEarlierVotes(planted: PlantedBugs) throws {
        let stage = try RecordStage(planted: planted, documentCount: 8)
        let (voter, spare) = try roles(stage)
        let hasProposed = Box(false)
        let world: World = stage.world
        // The coordinator and the spare decide the record, but nobody learns that.
        stage.direct { from, to, traffic in
            switch traffic {
            case .request(.accept) where from == 0:
                hasProposed.value = true
                return to == spare ? .usual : .lost
            case .request(.prepare): return .lost
            case .answer(.decider) where to == 0: return .lost
            case .request(.vote) where hasProposed.value && [0, voter].contains(to): return .lost
            default: return .usual
            }
        }
        try stage.push(1, to: Array(stage.ids), through: 0)
        try stage.wait { hasProposed.value }
        var settings = Machine.Settings()
        settings.planted = planted
        let newcomer = world.addMachine(settings)
        try stage.cluster.start(newcomer)
        _ = world.run(for: 30 * SimulatedTime.second) { (newcomer.process as? DatabaseProcess)?.isReady == true }
        for id in stage.ids { try stage.push(2 + id, to: id, through: spare) }
        stage.wait(6000)
        world.network.fate = nil
        try stage.wait { (newcomer.process as? DatabaseProcess)?.isReady == true }
        expect(try stage.faults(), planted)
    }

    /// A group of the previous level stops after some of its messages, and a record writes one of its documents.
    private func faults(afterPaxosMessages count: Int, planted: PlantedBugs) throws -> [String] {
        let stage = try RecordStage(planted: planted, isHeld: true)
        let commit = try stage.prepare(1, to: [0, 1], through: 0)
        let left = Box(count)
        stage.world.network.fate = { _, _, bytes in
            guard [MessageKind.paxos, .paxosBatch].contains(where: { $0.rawValue == bytes[1] }) else { return .usual }
            left.value -= 1
            return left.value < 0 ? .lost : .usual
        }
        try commit()
        stage.wait(100)
        try stage.cluster.database(0).node.raiseFeatureLevel { _ in }
        let nodes: [Node] = try (0..<3).map { try stage.cluster.database($0).node }
        try stage.wait { nodes.allSatisfy { $0.featureLevel == .current } }
        try stage.push(2, to: 0, through: 1)
        try stage.push(3, to: 1, through: 2)
        stage.wait(1000)
        return try stage.faults()
    }

    @Test func aRecordWaitsForWhatPaxosHasLeft() throws {
        let count = try stride(from: 4, to: 40, by: 2).first {
            try !faults(afterPaxosMessages: $0, planted: [.voteDespitePaxos]).isEmpty
        }
        #expect(try faults(afterPaxosMessages: #require(count), planted: []) == [])
    }

    /// How many milliseconds a write takes while a node hangs.
    private func duration(of write: () throws -> Collected<Document?>, hanging node: Int, _ stage: RecordStage) throws -> UInt64 {
        stage.world.machines[node].hang()
        let (start, reply) = (stage.world.now, try write())
        try stage.wait { reply.value != nil }
        #expect(reply.value?.isSuccess == true)
        return (stage.world.now - start) / SimulatedTime.millisecond
    }

    @Test func aVoterThatHasHungBeforeIsLeftAsSoon() throws {
        let stage = try RecordStage(planted: [], documentCount: 16)
        let (voter, _) = try roles(stage)
        stage.world.machines[voter].hang()
        for id in stage.ids { try stage.push(1, to: id, through: 0) }
        stage.wait(3000)
        stage.world.machines[voter].resume()
        stage.wait(6000)
        #expect(try duration(of: { try stage.push(2, to: 0, through: 0) }, hanging: voter, stage) < 100)
    }
}
