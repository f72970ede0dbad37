// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Storage
import Testing

@testable import ControlPlane
@testable import Server

@Suite struct MonitoringTests {
    @Test func aTimeIsInTheFirstBucketWhoseBoundItDoesNotExceed() {
        let bounds: [UInt64] = RequestCounters.bounds
        for time in [0, 1, .max] + (bounds + (1..<64).map { 1 << $0 }).flatMap({ [$0 - 1, $0, $0 + 1] }) {
            var counters: RequestCounters = RequestCounters()
            counters.count(.otherCommand, error: .server, nanoseconds: time)
            #expect(counters.buckets(.otherCommand).count == bounds.count + 1)
            #expect(counters.buckets(.otherCommand).firstIndex(of: 1) == bounds.count { $0 < time }, "\(time)")
            #expect(counters.requests(.otherCommand) == 1 && counters.errors(.otherCommand, .server) == 1)
            #expect(counters.seconds(.otherCommand) == Double(time) / 1e9)
        }
    }

    @Test func theDoctorWarnsOfAColocatedKeyspaceThatCannotDouble() {
        var doctor = Doctor(NodeCondition())
        doctor.checkColocated(["Large": 401 << 30, "small": 399 << 30], free: 400 << 30)
        #expect(doctor.problems.map(\.advice) == [#"Spread it over all nodes: ALTER KEYSPACE "Large" WITH colocated = false;"#])
    }

    @Test func theDoctorWarnsOfAFillingDiskBeforeItIsFull() {
        var state: NodeCondition = NodeCondition()
        state.disk = (size: 1000 << 30, free: 101 << 30)
        #expect(Doctor(state).problems.isEmpty)
        state.disk?.free = 99 << 30
        #expect(Doctor(state).problems.map(\.text) == ["The disk is nearly full: 99 GiB of 1000 GiB are free."])
        state.admissions = [WriteAdmission(shard: 0)]
        state.admissions[0].isDiskFull = true
        state.repairs.overdue = 2
        #expect(Doctor(state).problems.map(\.kind) == ["repair_overdue", "disk_full"])
    }

    @Test(arguments: [true, false]) func theDoctorWarnsOfHintsThatALiveNodeDoesNotGet(isUp: Bool) {
        let (id, address) = (NodeID(UUID(high: 1, low: 2)), NodeAddress(ip: [127, 0, 0, 2], port: 7000))
        let record = NodeRecord(
            id: id,
            address: address,
            clientAddress: address,
            location: NodeLocation(dataCenter: "a", rack: "b")
        )
        var state = NodeCondition()
        state.peers = [NodeCondition.Peer(record: record, isUp: isUp, otherSchema: nil, hintBytes: 3 << 20)]
        state.hints = HintCounts()
        state.hints?.stuck = [(id, "it has timed out")]
        let problems = Doctor(state).problems
        #expect(problems.map(\.kind) == [isUp ? "hints_not_shrinking" : "node_down"])
        #expect(problems[0].advice.hasSuffix("it has timed out") == isUp)
    }

    @Test func aClockIsNamedWhenItIsOffByMoreThanTheLimit() {
        var state = NodeCondition()
        state.clockOffset = 500_000
        #expect(Doctor(state).problems.isEmpty)
        state.clockOffset = -2_460_000
        #expect(Doctor(state).problems.map(\.text) == ["The clock of this node is 2.5 s behind the other nodes'."])
    }
}
