// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Testing

@testable import Simulator

/// Transactions through node 0, which has a base and so reads its own replica.
@Suite struct OwnReplicaTests {
    private final class Shop {
        let cluster: SmallCluster
        private let reader: CausalSession
        private let writer: CausalSession
        private var number: Int64 = 0

        init(planted: PlantedBugs = []) throws {
            cluster = try SmallCluster(seed: 1, planted: planted)
            (reader, writer) = (CausalSession(cluster), CausalSession(cluster, number: 2))
            let index: Value = ["key": ["status": 1], "name": "status"]
            try writer.run(["createIndexes": "orders", "indexes": [index]], on: 0)
            let orders: [Value] = (0..<4).map { ["_id": .integer($0), "status": "open"] }
            try writer.run(["insert": "orders", "documents": .array(orders)], on: 0)
        }

        deinit { cluster.world.end() }

        func earnBase(by status: Value = "open") throws {
            for _ in 0..<24 {
                _ = try openOrders(starts: true, status: status)
                cluster.world.run(for: 100 * SimulatedTime.millisecond)
            }
        }

        func openOrders(starts: Bool = false, status: Value = "open") throws -> Int {
            number += starts ? 1 : 0
            let find: Document = ["find": "orders", "filter": ["status": status], "txnNumber": .int64(number), "autocommit": false]
            return try reader.run(starts ? find.appending(["startTransaction": true]) : find, on: 0).batch.count
        }

        static func update(_ fields: Value, of id: Int) -> Document {
            ["update": "orders", "updates": [["q": ["_id": .integer(id)], "u": ["$set": fields]]]]
        }

        func set(_ fields: Value, of id: Int, through node: Int = 1) throws {
            try writer.run(Self.update(fields, of: id), on: node)
        }

        /// The other nodes forget which records node 0 has missed, and keep no hint.
        func restartOthers() throws {
            // A vote whose deletion is not logged yet would be resolved again, and so reach node 0.
            cluster.world.run(for: 800 * SimulatedTime.millisecond)
            for node in 1...2 { cluster.world.machines[node].crash(.all) }
            try cluster.start(cluster.world.machines[1])
            try cluster.cutPower(of: 2)
        }

        /// Node 0 gets nothing of the write.
        func setUnseen(_ fields: Value, of id: Int) throws {
            cluster.world.network.cut(from: 1, to: 0)
            try set(fields, of: id)
            cluster.world.run(for: SimulatedTime.millisecond)
            cluster.world.network.mend(from: 1, to: 0)
        }

        func remoteReads(_ action: () throws -> Void) rethrows -> Int {
            var count = 0
            cluster.world.network.observer = { if $0[1] == MessageKind.orderedRead.rawValue { count += 1 } }
            defer { cluster.world.network.observer = nil }
            try action()
            return count
        }
    }

    @Test func aStatementAsksNoOtherReplica() throws {
        let shop = try Shop()
        let before = try shop.remoteReads { _ = try shop.openOrders(starts: true) }
        #expect(before > 0)
        try shop.earnBase()
        try shop.set(["status": "paid"], of: 0)
        var found = 0
        let count = try shop.remoteReads { found = try shop.openOrders(starts: true) }
        #expect(found == 3 && count == 0)
    }

    @Test(arguments: [([], 3), ([.ignoreGap], 4)] as [(PlantedBugs, Int)])
    func aSnapshotHasAWriteThatItsNodeHasMissed(planted: PlantedBugs, count: Int) throws {
        let shop = try Shop(planted: planted)
        try shop.earnBase()
        try shop.setUnseen(["status": "paid"], of: 0)
        #expect(try shop.openOrders(starts: true) == count)
    }

    @Test(arguments: [([], 4), ([.ignoreSkippedVersion], 3)] as [(PlantedBugs, Int)])
    func aSnapshotFindsADocumentWhoseChangeCameWithALaterOne(planted: PlantedBugs, count: Int) throws {
        let shop = try Shop(planted: planted)
        try shop.earnBase()
        #expect(try shop.openOrders(starts: true) == 4)
        try shop.setUnseen(["status": "paid"], of: 0)
        try shop.set(["note": "gift"], of: 0)
        shop.cluster.world.run(for: 10 * SimulatedTime.millisecond)
        #expect(try shop.openOrders() == count)
    }

    @Test(arguments: [([], 3), ([.trustRestartedPartner], 4)] as [(PlantedBugs, Int)])
    func aSnapshotHasAWriteThatARestartedPartnerCannotName(planted: PlantedBugs, count: Int) throws {
        let shop = try Shop(planted: planted)
        try shop.earnBase()
        try shop.setUnseen(["status": "paid"], of: 0)
        // A restart begins a repair.
        shop.cluster.world.network.fate = { _, _, bytes in bytes[1] == MessageKind.repair.rawValue ? .lost : .usual }
        try shop.restartOthers()
        shop.cluster.world.run(for: SimulatedTime.second)
        #expect(try shop.openOrders(starts: true) == count)
    }

    @Test(arguments: [([], 3), ([.skipBaseRepair], 4)] as [(PlantedBugs, Int)])
    func aSnapshotHasAWriteFromBeforeItsBase(planted: PlantedBugs, count: Int) throws {
        let shop = try Shop(planted: planted)
        try shop.setUnseen(["status": "paid"], of: 0)
        try shop.earnBase(by: "lost")
        #expect(try shop.openOrders(starts: true) == count)
    }

    /// Node 2 has applied the change, but hangs. Node 1 has only voted for it, and node 0 gets it with a later version.
    @Test(arguments: [([], 4), ([.timesBeforeApply], 3)] as [(PlantedBugs, Int)])
    func aSnapshotLearnsOfAChangeFromAVote(planted: PlantedBugs, count: Int) throws {
        let shop = try Shop(planted: planted)
        let world: World = shop.cluster.world
        try shop.earnBase()
        #expect(try shop.openOrders(starts: true) == 4)
        world.network.fate = { from, to, bytes in
            switch RecordTraffic(bytes) {
            case .answer(.applied) where from == 2 && to == 1: .late(by: SimulatedTime.second)
            case .request where from == 1 && to == 0, .request(.vote) where to == 1: .lost
            default: .usual
            }
        }
        _ = try CausalSession(shop.cluster, number: 3).start(Shop.update(["status": "paid"], of: 0), in: "k", on: 1)
        world.run(for: 50 * SimulatedTime.millisecond)
        try shop.set(["note": "gift"], of: 0, through: 2)
        world.machines[2].hang()
        world.after(SimulatedTime.second) { world.machines[2].resume() }
        #expect(try shop.openOrders() == count)
    }
}
