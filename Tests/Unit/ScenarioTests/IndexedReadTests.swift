// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Model
import Node
@testable import Simulator
import TestEffort
import Testing

/// Three nodes, each with all rows, and a client that does one thing after the other.
final class SmallCluster {
    let world: World
    private let client: SimulatedClient
    private struct Unanswered: Error {
        let statement: String
        let outcome: RequestOutcome?
    }
    /// The driver's timestamp of the last request.
    var lastTimestamp: Int64 = 1_700_000_000_000_000
    /// The node that the others don't hear, nor it them.
    private(set) var isolated: Int?
    private let pageWorkMax: Int?
    /// Of the nodes that start from now on.
    var shardCount: Int
    /// By machine; the others are in the first rack of dc1.
    private let locations: [NodeLocation]
    /// Whether it stays at the previous feature level, where documents are written by Paxos and groups.
    private let isHeld: Bool

    init(
        seed: UInt64,
        nodeCount: Int = 3,
        shardCount: Int = 2,
        pageWorkMax: Int? = nil,
        planted: PlantedBugs = [],
        locations: [NodeLocation] = [],
        isHeld: Bool = false
    ) throws {
        self.isHeld = isHeld
        self.locations = locations
        self.pageWorkMax = pageWorkMax
        self.shardCount = shardCount
        world = World(seed: seed)
        client = SimulatedClient(world)
        var settings = Machine.Settings()
        settings.planted = planted
        for _ in 0..<nodeCount { _ = world.addMachine(settings) }
        for machine in world.machines { try start(machine) }
        awaitAll()
        try ask(
            "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': \(min(nodeCount, 3))}"
        )
    }

    func start(_ machine: Machine) throws {
        let seeds = [world.machines[0].address]
        let location = locations.dropFirst(machine.index).first ?? NodeLocation(dataCenter: "dc1", rack: "r1")
        try machine.start(shardCount: shardCount) { [shardCount, pageWorkMax, isHeld] outside in
            var options = NodeOptions(dataDirectory: "/data", shardCount: shardCount)
            if isHeld { options.featureLevelLimit = Int(FeatureLevel.previous.rawValue) }
            return try DatabaseProcess(outside, options: options, seeds: seeds, location: location, pageWorkMax: pageWorkMax, note: { _ in })
        }
    }

    private func awaitAll() {
        let areReady = world.run(for: SimulatedTime.minute) { [world] in
            world.machines.allSatisfy { ($0.process as? any ClientService)?.isReady == true }
        }
        #expect(areReady)
    }

    /// Stops a node in good order, so that all of its rows are in SSTables, and starts it again.
    ///
    /// - Parameter change: what happens to its disk meanwhile.
    func restart(_ node: Int, _ change: (MemoryFileSystem) throws -> Void) throws {
        let machine = world.machines[node]
        let isClosed = Box(false)
        (machine.process as? DatabaseProcess)?.close { isClosed.value = true }
        _ = world.run(for: SimulatedTime.minute) { isClosed.value }
        #expect(isClosed.value)
        machine.stop()
        try change(machine.disk.files)
        try start(machine)
        awaitAll()
    }

    /// Starts a node again without anything that it has not synced.
    func cutPower(of node: Int) throws {
        world.machines[node].crash(.none)
        try start(world.machines[node])
        awaitAll()
    }

    /// Asks a node until it answers.
    @discardableResult
    func ask(
        _ statement: String,
        of node: Int = 0,
        _ level: Consistency = .quorum,
        pageSize: Int32? = nil,
        after pagingState: [UInt8]? = nil
    ) throws -> Answer {
        try ask(prepared: ClientStatement(statement), of: node, level, pageSize: pageSize, after: pagingState)
    }

    /// The same of a statement that is prepared if it has values, as drivers send it.
    func ask(
        prepared statement: ClientStatement,
        of node: Int = 0,
        _ level: Consistency = .quorum,
        pageSize: Int32? = nil,
        after pagingState: [UInt8]? = nil
    ) throws -> Answer {
        lastTimestamp += 1
        var request = ClientRequest(statement, consistency: level, timestamp: lastTimestamp)
        (request.pageSize, request.pagingState) = (pageSize, pagingState)
        let outcome = Box<RequestOutcome?>(nil)
        for _ in 0..<20 {
            outcome.value = nil
            client.send(request, to: world.machines[node]) { outcome.value = $0 }
            _ = world.run(for: SimulatedTime.minute) { outcome.value != nil }
            if let answer = outcome.value?.answer { return answer }
            world.run(for: SimulatedTime.second)
        }
        throw Unanswered(statement: statement.description, outcome: outcome.value)
    }

    /// The first node's reply to a MongoDB command, which may be an error.
    func run(_ command: Document, in database: String) throws -> Document {
        let outcome = Box<RequestOutcome?>(nil)
        let request = ClientRequest(command: command).adding(["$db": .string(database)]).acceptingErrors
        let client = SimulatedClient(world)
        client.timeout = SimulatedTime.minute
        client.send(request, to: world.machines[0]) { outcome.value = $0 }
        _ = world.run(for: SimulatedTime.minute) { outcome.value != nil }
        guard let reply = outcome.value?.answer?.reply else { throw Unanswered(statement: request.text, outcome: outcome.value) }
        return reply
    }

    /// What a node says against a statement; nil if it refuses nothing.
    func refusal(of statement: String, by node: Int) -> String? {
        lastTimestamp += 1
        let outcome = Box<RequestOutcome?>(nil)
        let request = ClientRequest(ClientStatement(statement), timestamp: lastTimestamp)
        client.send(request, to: world.machines[node]) { outcome.value = $0 }
        _ = world.run(for: SimulatedTime.minute) { outcome.value != nil }
        guard case .refused(let reason)? = outcome.value else { return nil }
        return reason
    }

    /// Lets a node, or none, be alone from now on.
    func isolate(_ node: Int?) {
        if let isolated { eachWay(of: isolated) { world.network.mend(from: $0, to: $1) } }
        isolated = node
        if let node { eachWay(of: node) { world.network.cut(from: $0, to: $1) } }
    }

    private func eachWay(of node: Int, _ body: (Int, Int) -> Void) {
        for other in 0..<3 where other != node {
            body(node, other)
            body(other, node)
        }
    }

    /// Reads all rows that meet a condition, as `p.c`, sorted; `p.` where a static row stands alone.
    func rows(_ condition: String, of node: Int, _ level: Consistency = .quorum) throws -> [String] {
        let answer = try ask("SELECT p, c FROM k.t WHERE \(condition)", of: node, level)
        return answer.rows.indices.map { row in
            let c = answer.integer(row, "c").map { "\($0)" } ?? ""
            return "\(answer.integer(row, "p") ?? -1).\(c)"
        }.sorted()
    }
}

/// Reads through indexes, and filters, where replicas have the rows.
@Suite struct IndexedReadTests {
    private func cluster(seed: UInt64) throws -> SmallCluster {
        let cluster = try SmallCluster(seed: seed)
        try cluster.ask(
            "CREATE TABLE k.t (p int, c int, s int static, v int, w int, x text, PRIMARY KEY (p, c))"
        )
        for column in ["v", "w", "s"] { try cluster.ask("CREATE INDEX ON k.t (\(column)) USING 'sai'") }
        return cluster
    }

    @Test func onlyRowsThatMatchAreSent() throws {
        let cluster = try cluster(seed: 1)
        let text = String(repeating: "x", count: 300)
        for number in 0..<400 {
            try cluster.ask(
                "INSERT INTO k.t (p, c, v, w, x) VALUES (\(number / 4), \(number % 4), \(number), 1, '\(text)')",
                .all
            )
        }
        func bytes(_ condition: String, _ level: Consistency, finding count: Int) throws -> Int {
            let before = cluster.world.network.sentBytes
            #expect(try cluster.ask("SELECT * FROM k.t WHERE \(condition)", of: 1, level).rows.count == count)
            return cluster.world.network.sentBytes - before
        }
        for level in [Consistency.one, .quorum, .all] {
            // All rows have 120,000 bytes.
            #expect(try bytes("v = 77", level, finding: 1) < 10_000)
            #expect(try bytes("v >= 77 AND v < 80", level, finding: 3) < 10_000)
            #expect(try bytes("x = 'y' ALLOW FILTERING", level, finding: 0) < 10_000)
            #expect(try bytes("c = 2 AND v = 78 ALLOW FILTERING", level, finding: 1) < 10_000)
        }
        #expect(try bytes("w = 1 LIMIT 5", .all, finding: 5) < 20_000)
        #expect(try bytes("w = 1", .all, finding: 400) > 200_000)
    }

    /// Null is before the first row, as on a node that is alone.
    @Test func clusteringColumnsAreComparedWithNull() throws {
        let cluster = try cluster(seed: 1)
        try cluster.ask("INSERT INTO k.t (p, c, v) VALUES (1, 2, 3)")
        #expect(try cluster.rows("c > null ALLOW FILTERING", of: 1) == ["1.2"])
        #expect(try cluster.rows("c < null ALLOW FILTERING", of: 1) == [])
        // Of which there is no term that an index could be asked for.
        try cluster.ask("CREATE INDEX ON k.t (c) USING 'sai'")
        let refusal = cluster.refusal(of: "SELECT c FROM k.t WHERE c > null", by: 1) ?? ""
        #expect(refusal.hasPrefix("Unsupported null value for column c"), "\(refusal)")
    }

    @Test(arguments: 1..<3 as Range<UInt64>)
    func whatAQuorumHasIsFoundThoughNoReplicaHasItAll(seed: UInt64) throws {
        let cluster = try cluster(seed: seed)
        for c in 0..<6 { try cluster.ask("INSERT INTO k.t (p, c, v, w) VALUES (1, \(c), 1, 1)", .all) }
        try cluster.ask("UPDATE k.t SET s = 1 WHERE p = 1", .all)
        cluster.isolate(2)
        try cluster.ask("UPDATE k.t SET v = 2 WHERE p = 1 AND c = 0")
        try cluster.ask("DELETE FROM k.t WHERE p = 1 AND c = 1")
        try cluster.ask("INSERT INTO k.t (p, c, v) VALUES (1, 9, 1)")
        try cluster.ask("UPDATE k.t SET s = 2 WHERE p = 1")
        try cluster.ask("UPDATE k.t SET v = 5 WHERE p = 1 AND c = 5")
        cluster.isolate(1)
        try cluster.ask("UPDATE k.t SET w = 5 WHERE p = 1 AND c = 5")
        // Of what has changed, one half is here and the other there.
        cluster.isolate(0)
        #expect(try cluster.rows("v = 5 AND w = 5", of: 2) == ["1.5"])
        #expect(try cluster.rows("v = 1", of: 2) == ["1.2", "1.3", "1.4", "1.9"])
        #expect(try cluster.rows("v = 2", of: 1) == ["1.0"])
        #expect(try cluster.rows("s = 1", of: 2) == [])
        #expect(try cluster.rows("s = 2", of: 2) == ["1.0", "1.2", "1.3", "1.4", "1.5", "1.9"])
        #expect(try cluster.rows("w = 1 AND c = 1 ALLOW FILTERING", of: 2) == [])
    }
}

/// What the rows of a table are, for comparison.
private struct TableModel {
    struct Row {
        var isInserted = false
        var v: Int?
        var w: Int?
        var isThere: Bool { isInserted || v != nil || w != nil }
    }

    var rows: [[Row]] = Array(repeating: Array(repeating: Row(), count: 5), count: 4)
    var statics: [Int?] = Array(repeating: nil, count: 4)

    /// Does something by chance; returns the statement for it.
    mutating func change(_ random: inout SplitMix64) -> String {
        let (p, c, value) = (random.pick(0...3), random.pick(0...4), random.pick(0...3))
        let row = "WHERE p = \(p) AND c = \(c)"
        switch random.pick(0...11) {
        case 0..<3:
            rows[p][c] = Row(isInserted: true, v: value, w: value / 2)
            return "INSERT INTO k.t (p, c, v, w) VALUES (\(p), \(c), \(value), \(value / 2))"
        case 3, 4:
            rows[p][c].v = value
            return "UPDATE k.t SET v = \(value) \(row)"
        case 5, 6:
            rows[p][c].w = value
            return "UPDATE k.t SET w = \(value) \(row)"
        case 7:
            rows[p][c].v = nil
            return "DELETE v FROM k.t \(row)"
        case 8:
            rows[p][c] = Row()
            return "DELETE FROM k.t \(row)"
        case 9:
            for gone in c..<5 { rows[p][gone] = Row() }
            return "DELETE FROM k.t WHERE p = \(p) AND c >= \(c)"
        case 10:
            rows[p] = Array(repeating: Row(), count: 5)
            statics[p] = nil
            return "DELETE FROM k.t WHERE p = \(p)"
        default:
            statics[p] = value
            return "UPDATE k.t SET s = \(value) WHERE p = \(p)"
        }
    }

    /// Asks for something by chance: a condition, and the rows that meet it.
    func question(_ random: inout SplitMix64) -> (condition: String, rows: [String]) {
        let (p, c, value) = (random.pick(0...3), random.pick(0...4), random.pick(0...3))
        func find(_ condition: String, _ test: (Int, Int, Row) -> Bool) -> (String, [String]) {
            var found: [String] = []
            for p in rows.indices {
                for c in rows[p].indices where rows[p][c].isThere && test(p, c, rows[p][c]) { found.append("\(p).\(c)") }
            }
            return (condition, found)
        }
        switch random.pick(0...7) {
        case 0: return find("v = \(value)") { $2.v == value }
        case 1: return find("v >= \(value)") { ($2.v ?? -1) >= value }
        case 2: return find("v = \(value) AND w = \(value / 2)") { $2.v == value && $2.w == value / 2 }
        case 3: return find("p = \(p) AND w = \(value)") { $0 == p && $2.w == value }
        case 4: return find("c = \(c) ALLOW FILTERING") { _, other, _ in other == c }
        case 5:
            return find("c > \(c) AND w < \(value) ALLOW FILTERING") { $1 > c && ($2.w ?? 9) < value }
        case 6: return find("s = \(value) AND v = \(value)") { statics[$0] == value && $2.v == value }
        default:
            let all = find("s = \(value)") { p, _, _ in statics[p] == value }
            var found = all.1
            for p in rows.indices where statics[p] == value && !rows[p].contains(where: \.isThere) {
                found.append("\(p).")
            }
            return (all.0, found.sorted())
        }
    }
}

extension IndexedReadTests {
    /// A quorum is asked each time, while one node or another misses writes.
    @Test(arguments: 10..<10 + UInt64(Effort.seeds(3)))
    func whatIsFoundIsWhatWasWritten(seed: UInt64) throws {
        let cluster = try cluster(seed: seed)
        var random = SplitMix64(seed: seed)
        var model = TableModel()
        for step in 0..<150 {
            if step % 3 == 0 { cluster.isolate([nil, 0, 1, 2][random.pick(0...3)]) }
            let node = ([0, 1, 2] as [Int]).filter { $0 != cluster.isolated }[random.pick(0...1)]
            if random.pick(0...1) == 0 {
                try cluster.ask(model.change(&random), of: node)
            } else {
                let question = model.question(&random)
                #expect(try cluster.rows(question.condition, of: node) == question.rows, "\(question.condition)")
            }
        }
    }
}

extension IndexedReadTests {
    private func check(_ cluster: SmallCluster, _ expected: [(condition: String, rows: [String])], _ level: Consistency) throws {
        for (condition, rows) in expected {
            #expect(try cluster.rows(condition, of: 2, level) == rows, "\(condition) at \(level)")
        }
    }

    /// What a coordinator asks for, replicas have to make of their cells in the same way.
    @Test func replicasTestWhatIsInCollectionsAndTextsWithoutTheirCase() throws {
        let cluster = try SmallCluster(seed: 3)
        try cluster.ask(
            """
            CREATE TABLE k.t (p int, c int, m map<int, text>, l list<int>, x set<text>, f frozen<list<int>>, t text,
            d decimal, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC)
            """
        )
        for what in ["m", "keys(m)", "entries(m)", "l", "x", "full(f)"] {
            try cluster.ask("CREATE INDEX ON k.t (\(what)) USING 'sai'")
        }
        try cluster.ask("CREATE INDEX ON k.t (t) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}")
        for values in [
            "1, 1, {1: 'a', 2: 'b'}, [1, 2], {'a'}, [1, 2], 'Row One', 1.0",
            "1, 2, {1: 'b'}, [2], {'a', 'b'}, [2], 'row two', 1.00", "2, 1, {3: 'a'}, [4], {'c'}, [1, 2], 'other', 2",
        ] { try cluster.ask("INSERT INTO k.t (p, c, m, l, x, f, t, d) VALUES (\(values))", .all) }
        for level in [Consistency.one, .quorum] {
            try check(
                cluster,
                [
                    ("m CONTAINS 'a'", ["1.1", "2.1"]), ("m CONTAINS KEY 1", ["1.1", "1.2"]), ("m[1] = 'b'", ["1.2"]),
                    ("l CONTAINS 2", ["1.1", "1.2"]), ("x CONTAINS 'b'", ["1.2"]), ("f = [1, 2]", ["1.1", "2.1"]),
                    ("t = 'ROW ONE'", ["1.1"]), ("t LIKE 'ROW%'", ["1.1", "1.2"]), ("t > 'ROW ONE'", ["1.2"]),
                    ("d = 1.000 ALLOW FILTERING", ["1.1", "1.2"]), ("c > 1 ALLOW FILTERING", ["1.2"]),
                ],
                level
            )
        }
        // The node that is asked has missed this, and who wrote it is away.
        cluster.isolate(2)
        try cluster.ask("UPDATE k.t SET m[1] = 'c', l = l + [3], t = 'Row Three' WHERE p = 1 AND c = 1")
        cluster.isolate(0)
        try check(
            cluster,
            [
                ("l CONTAINS 1 AND l CONTAINS 3", ["1.1"]), ("m[1] = 'a'", []), ("m[1] = 'c'", ["1.1"]),
                ("m CONTAINS 'b'", ["1.1", "1.2"]), ("t = 'row one'", []), ("t = 'row three'", ["1.1"]),
            ],
            .quorum
        )
    }

    /// None of them has the sum in one cell.
    @Test func whatNodesHaveCountedIsNotTestedByReplicas() throws {
        let cluster = try SmallCluster(seed: 4)
        try cluster.ask("CREATE TABLE k.n (p int PRIMARY KEY, a counter)")
        for node in 0..<3 { try cluster.ask("UPDATE k.n SET a = a + 1 WHERE p = 7", of: node) }
        for level in [Consistency.quorum, .all] {
            let answer = try cluster.ask("SELECT p FROM k.n WHERE a = 3 ALLOW FILTERING", of: 1, level)
            #expect(answer.rows.indices.map { answer.integer($0, "p") } == [7])
        }
    }
}
