// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
internal import Environment
internal import Model
internal import Node

/// Checks that a database for which nobody chose a replication survives the loss of a node, once its cluster has three.
///
/// One node gets a collection and a table, which are written all the time while others join. Some seeds restart a node during a join,
/// or shrink the cluster and grow it again. As soon as the last node has joined, any node is lost, and every acknowledged write is read.
final class GrowthRun {
    private static let reads: ClientRequest = ClientRequest(command: ["find": "c", "batchSize": 1_000_000, "$db": "shop"])

    private let cluster: OperatedCluster
    private let nodeCount: Int
    private let dataCenters: [String]
    private var random: SplitMix64
    private var history: [String] = []
    private var nextID: Int64 = 0
    /// The ids of the acknowledged writes.
    private var documents: Set<Int64> = []
    private var rows: Set<Int64> = []

    private init(_ options: SimulationOptions, _ world: World) {
        cluster = OperatedCluster(world, planted: options.planted)
        // A repair would hide a row that a movement has left behind.
        cluster.repairsBySchedule = false
        random = world.makeRandom()
        nodeCount = random.chance(0.7) ? 3 : random.pick(3...options.nodeCount)
        dataCenters = Array(["paris", "rome", "oslo"].prefix(options.dataCenterCount))
    }

    static func run(_ options: SimulationOptions, trace: ((String) -> Void)?) -> SimulationResult {
        let world = World(seed: options.seed, trace: trace)
        defer { world.end() }
        let run = GrowthRun(options, world)
        return run.cluster.result(of: "growth", seed: options.seed, steps: { run.history }) {
            try run.begin()
            try run.grow()
            if run.random.chance(0.4) {
                try run.shrink()
                try run.grow()
            }
            try run.loseNode()
        }
    }

    private func pick<Element>(_ elements: [Element]) -> Element { elements[random.pick(0...elements.count - 1)] }

    private func pause(milliseconds: ClosedRange<Int>) {
        cluster.world.run(for: UInt64(random.pick(milliseconds)) * SimulatedTime.millisecond)
    }

    // MARK: Steps

    private func begin() throws {
        cluster.isLone = random.chance(0.5)
        let isColocated = random.chance(0.3)
        history.append((cluster.isLone ? "a lone node" : "one member") + (isColocated ? " with a colocated table" : ""))
        try cluster.add(in: dataCenters[0])
        try cluster.execute("CREATE KEYSPACE k WITH auto_replication = true AND colocated = \(isColocated)")
        try cluster.execute("CREATE TABLE k.t (id int PRIMARY KEY)")
        keepWriting()
        try cluster.wait(for: "the first writes") { documents.count >= 10 && rows.count >= 10 }
        guard cluster.isLone else { return }
        try cluster.stop(cluster.machines[0])
        cluster.isLone = false
        try cluster.start(cluster.machines[0])
    }

    /// Returns when `status` would show all nodes as up and normal, without a wait for anything else.
    private func grow() throws {
        while cluster.machines.count < nodeCount {
            let center = pick(dataCenters)
            history.append("join in \(center)")
            try cluster.launch(in: center)
            if random.chance(0.25) { try restartDuringJoin() }
            if random.chance(0.5) { try awaitJoins() }
        }
        try awaitJoins()
    }

    private func restartDuringJoin() throws {
        let founder = try cluster.member(cluster.machines[0]).coordinator
        // A join of few rows may begin and end between two looks.
        try cluster.wait(for: "a join to begin") {
            founder.view.nodes.contains { $0.state == .joining }
                || founder.view.nodes.count { $0.state == .normal } == cluster.machines.count
        }
        pause(milliseconds: 0...300)
        let machine = pick(cluster.machines)
        history.append("crash of node \(machine.index)")
        machine.crash(.torn)
        pause(milliseconds: 0...2000)
        try cluster.start(machine)
    }

    private func awaitJoins() throws {
        try cluster.wait(for: "the nodes to join") {
            try cluster.machines.allSatisfy { machine in
                let coordinator = try cluster.member(machine).coordinator
                return coordinator.view.nodes.count { $0.state == .normal && coordinator.peers.isAlive($0.id) }
                    == cluster.machines.count
            }
        }
    }

    private func shrink() throws {
        let remaining = random.pick(1...2)
        while cluster.machines.count > remaining {
            try cluster.settle()
            let machine = pick(cluster.machines)
            history.append("decommission of node \(machine.index)")
            try cluster.decommission(machine)
        }
        try check()
    }

    private func loseNode() throws {
        let machine = pick(cluster.machines)
        let lost = try cluster.member(machine).coordinator
        history.append("loss of node \(machine.index)")
        machine.crash(.torn)
        cluster.machines.removeAll { $0 === machine }
        let member = try cluster.member(pick(cluster.machines))
        try cluster.wait(for: "the node to be marked down") { !member.coordinator.peers.isAlive(lost.local) }
        try check()
        // The voters are chosen a moment after a join. Without their majority the operator has other steps to take.
        guard member.coordinator.view.voters.count >= 3 else { return }
        history.append("removal")
        try cluster.perform("removenode") { member.removeNode(lost.local, done: $0) }
        try cluster.settle()
        try check()
    }

    // MARK: Rows

    /// Writes a document and a row through any node, now and again after each pause.
    private func keepWriting() {
        cluster.world.after(UInt64(random.pick(20...300)) * SimulatedTime.millisecond) { [weak self] in self?.keepWriting() }
        guard !cluster.running.isEmpty else { return }
        nextID += 1
        let id = nextID
        let insert = ClientRequest(command: ["insert": "c", "documents": [["_id": .int64(id)]], "$db": "shop"])
        cluster.client.send(insert, to: pick(cluster.running)) { [weak self] in
            if $0.answer?.reply?.isSuccess == true { self?.documents.insert(id) }
        }
        cluster.client.send(ClientRequest(ClientStatement("INSERT INTO k.t (id) VALUES (\(id))")), to: pick(cluster.running)) {
            [weak self] in
            if $0.answer != nil { self?.rows.insert(id) }
        }
    }

    private func check() throws {
        let (documents, rows) = (documents, rows)
        let found = try cluster.send(Self.reads, to: pick(cluster.running)).reply?.found ?? []
        let answer = try cluster.execute("SELECT id FROM k.t", at: .quorum, on: pick(cluster.running))
        let lostDocuments = documents.subtracting(found.compactMap { $0.integer("_id") }).count
        let lostRows = rows.subtracting(answer.rows.indices.compactMap { answer.integer($0, "id") }).count
        guard lostDocuments + lostRows > 0 else { return }
        let counts = "\(lostDocuments) of \(documents.count) documents and \(lostRows) of \(rows.count) rows"
        throw OperatedCluster.Failure(sentence: "acknowledged writes are lost: \(counts)")
    }
}
