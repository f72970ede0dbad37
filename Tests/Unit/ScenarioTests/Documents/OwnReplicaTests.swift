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

        func earnBase() throws {
            for _ in 0..<24 {
                _ = try openOrders(starts: true)
                cluster.world.run(for: 100 * SimulatedTime.millisecond)
            }
        }

        func openOrders(starts: Bool = false) throws -> Int {
            number += starts ? 1 : 0
            let find: Document = ["find": "orders", "filter": ["status": "open"], "txnNumber": .int64(number), "autocommit": false]
            return try reader.run(starts ? find.appending(["startTransaction": true]) : find, on: 0).batch.count
        }

        func set(_ fields: Value, of id: Int) throws {
            try writer.run(["update": "orders", "updates": [["q": ["_id": .integer(id)], "u": ["$set": fields]]]], on: 1)
        }

        /// Node 0 gets nothing of the write.
        func setUnseen(_ fields: Value, of id: Int) throws {
            cluster.world.network.cut(from: 1, to: 0)
            try set(fields, of: id)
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
}
