// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Environment
import Testing

@testable import Simulator

/// The commit-log syncs, messages and log bytes of several operations with their deferred work, on all nodes together.
///
/// On a slow machine, real nodes repeat requests and ask about overdue writes. In virtual time they do not.
struct OperationCost {
    private var syncs: [Int] = []
    private(set) var messages: [Int] = []
    private var logBytes: [Int] = []

    /// Starts a cluster, loads it, and counts each operation alone. Operations are numbered from 1.
    static func measure<Client>(
        nodes: Int,
        shards: Int,
        count: Int = 11,
        load: (SmallCluster) throws -> Client,
        operate: (Client, _ number: Int) throws -> Void
    ) throws -> OperationCost {
        let cluster = try SmallCluster(seed: 1, nodeCount: nodes, shardCount: shards)
        defer { cluster.world.end() }
        let client = try load(cluster)
        cluster.world.run(for: 5 * SimulatedTime.second)
        return try measure(in: cluster.world, count: count) { try operate(client, $0) }
    }

    /// Counts in a running cluster, so that several kinds of operations can share a large one.
    static func measure(in world: World, count: Int = 11, operate: (_ number: Int) throws -> Void) rethrows -> OperationCost {
        func total(_ counter: (SimulatedDisk) -> Int) -> Int { world.machines.reduce(0) { $0 + counter($1.disk) } }
        defer { world.network.observer = nil }
        var cost = OperationCost()
        for number in 1...count {
            var sent = 0
            world.network.observer = { sent += weight(of: $0) }
            let syncsBefore = total(\.logSyncCount)
            let bytesBefore = total(\.logByteCount)
            try operate(number)
            world.run(for: SimulatedTime.second * 7 / 10)
            cost.syncs.append(total(\.logSyncCount) - syncsBefore)
            cost.logBytes.append(total(\.logByteCount) - bytesBefore)
            cost.messages.append(sent)
        }
        return cost
    }

    /// Compares the medians, because some operations meet periodic work or share a sync. Log bytes may be off by a twentieth.
    ///
    /// - Parameter percent: by how much the syncs and the messages may be off.
    func expect(
        syncs: Int,
        messages: Int,
        logBytes: Int? = nil,
        percent: Int = 0,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        func median(_ counts: [Int]) -> Int { counts.sorted()[counts.count / 2] }
        for (counts, pinned) in [(self.syncs, syncs), (self.messages, messages)] {
            let difference = abs(median(counts) - pinned)
            #expect(100 * difference <= percent * pinned, "\(pinned) is not the median in \(self)", sourceLocation: sourceLocation)
        }
        guard let logBytes else { return }
        let allowed = (logBytes - logBytes / 20)...(logBytes + logBytes / 20)
        #expect(allowed.contains(median(self.logBytes)), "\(self)", sourceLocation: sourceLocation)
    }

    /// What a message adds to the count. Gossip and the like add nothing.
    private static func weight(of bytes: [UInt8]) -> Int {
        guard let message = try? bytes.withView({ try InternodeMessage(decoding: $0) }) else { return 0 }
        switch message.kind {
        case .write, .writeAnswer, .read, .readAnswer, .orderedRead, .orderedReadAnswer, .failure: return 1
        case .paxos, .paxosBatch, .paxosAnswer, .intent, .intentAnswer, .survey, .surveyAnswer: return 1
        case .reservation, .reservationAnswer, .record, .recordAnswer: return 1
        // One release serves all the scans of 100 ms.
        case .clock where message.body.first == ClockMessage.releaseScans([]).bytes.first: return 0
        // Nodes sample each other's wall clocks all the time. All clock answers look alike, so they count with their requests.
        case .clock where message.body != ClockMessage.readWallClock.bytes: return message.request == 0 ? 1 : 2
        default: return 0
        }
    }
}
