// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Testing

@testable import Simulator

/// A cluster whose documents hold lists, and whose messages a test holds back or loses.
final class RecordStage {
    typealias Fate = SimulatedNetwork.Fate

    let cluster: SmallCluster
    let ids: Range<Int>
    var world: World { cluster.world }
    private var sessionCount: UInt8 = 0
    private var pushes: [(element: Int, ids: [Int], reply: Collected<Document?>)] = []

    init(planted: PlantedBugs, nodeCount: Int = 3, documentCount: Int = 2, isHeld: Bool = false) throws {
        cluster = try SmallCluster(seed: 1, nodeCount: nodeCount, planted: planted, isHeld: isHeld)
        ids = 0..<documentCount
        world.run(for: 5 * SimulatedTime.second)
        let documents: [Value] = ids.map { ["_id": .integer($0), "list": []] }
        try session().run(["insert": "c", "documents": .array(documents), "writeConcern": ["w": 3]], on: 0)
        // The first transaction starts the database's history.
        try push(0, to: Array(ids), through: 0)
        wait(2000)
    }

    deinit { cluster.world.end() }

    func wait(_ milliseconds: UInt64) { world.run(for: milliseconds * SimulatedTime.millisecond) }

    func wait(until condition: @escaping () -> Bool) throws { try #require(world.run(for: SimulatedTime.minute, until: condition)) }

    static func late(_ milliseconds: UInt64) -> Fate { .late(by: milliseconds * SimulatedTime.millisecond) }

    /// Decides on the messages of records from now on.
    func direct(_ fate: @escaping (_ from: Int, _ to: Int, RecordTraffic) -> Fate) {
        world.network.fate = { from, to, bytes in RecordTraffic(bytes).map { fate(from, to, $0) } ?? .usual }
    }

    func session() -> CausalSession {
        sessionCount += 1
        return CausalSession(cluster, number: sessionCount)
    }

    /// Runs the statements of a transaction that appends to some lists. The result starts its commit.
    func prepare(_ element: Int, to ids: [Int], through node: Int) throws -> () throws -> Void {
        let (session, fields): (CausalSession, Document) = (session(), ["txnNumber": .int64(1), "autocommit": false])
        try session.run(Self.update(element, ids).appending(fields).appending(["startTransaction": true]), on: node)
        return { [unowned self] in
            let commit: Document = (["commitTransaction": 1] as Document).appending(fields)
            pushes.append((element, ids, try session.start(commit, in: "admin", on: node)))
        }
    }

    /// Starts the commit of such a transaction.
    func push(_ element: Int, to ids: [Int], through node: Int) throws { try prepare(element, to: ids, through: node)() }

    /// Starts a plain write that appends to one list.
    @discardableResult
    func push(_ element: Int, to id: Int, through node: Int, padding: Int = 0) throws -> Collected<Document?> {
        let reply = try session().start(Self.update(element, [id], padding: padding), in: "k", on: node)
        pushes.append((element, [id], reply))
        return reply
    }

    private static func update(_ element: Int, _ ids: [Int], padding: Int = 0) -> Document {
        let change: Value = [
            "$push": ["list": .integer(element)], "$set": ["pad": .string(String(repeating: "x", count: padding))],
        ]
        return ["update": "c", "updates": .array(ids.map { ["q": ["_id": .integer($0)], "u": change] })]
    }

    func list(_ id: Int, through node: Int, _ fields: Document = Document()) throws -> [Int] {
        let find: Document = ["find": "c", "filter": ["_id": .integer(id)]]
        let elements = try session().run(find.appending(fields), on: node).batch.first?["list"]?.asArray
        return try #require(elements).compactMap(\.asExactInt64).map(Int.init)
    }

    /// Lets all messages pass and all writes end. Returns the writes that are lost, torn or repeated.
    func faults() throws -> [String] {
        world.network.fate = nil
        for machine in world.machines { machine.resume() }
        wait(15_000)
        // The second round sees what the first has repaired.
        for node in world.machines.indices { for id in ids { _ = try list(id, through: node) } }
        let lists: [[Int]] = try ids.map { try list($0, through: 0) }
        return pushes.compactMap { element, ids, reply in
            let counts: Set<Int> = Set(ids.map { lists[$0].count { $0 == element } })
            let isRight: Bool = counts == [1] || counts == [0] && reply.value?.isSuccess != true
            return isRight ? nil : "\(element) for \(ids) in \(lists), after \(reply.value?.json ?? "no reply")"
        }
    }
}
