// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
@testable import ControlPlane
import Environment
import Model
@testable import ModelHarness
@testable import Node
import Storage
import Testing

/// Carries messages between the nodes of a test, each as soon as the test's thread comes to it.
final class TestNetwork: @unchecked Sendable {  // Owner: the test's thread.
    private var waiting: [(from: NodeAddress, to: NodeAddress, bytes: [UInt8], arrival: UInt64)] = []
    private let clock: ManualClock
    private var handlers: [NodeAddress: @Sendable (NodeAddress, [UInt8]) -> Void] = [:]
    /// How many messages of each kind have been carried.
    private(set) var counts: [MessageKind: Int] = [:]
    /// Those that nothing gets to, and that get nothing anywhere.
    var lost: Set<NodeAddress> = []
    /// These reach only each other.
    var cutOff: Set<NodeAddress> = []
    /// Whether a message of a kind doesn't arrive, by how many of them there were.
    var isLost: (MessageKind, Int) -> Bool = { _, _ in false }
    /// How long each message is under way, in nanoseconds.
    var delay: UInt64 = 0
    /// Whether a message of a kind stays on its way for now, by how many of them have been carried; nil if none does.
    var isHeld: ((MessageKind, Int) -> Bool)?

    init(_ clock: ManualClock) { self.clock = clock }

    final class Endpoint: Network {
        let address: NodeAddress
        private let network: TestNetwork

        init(_ address: NodeAddress, _ network: TestNetwork) {
            self.address = address
            self.network = network
        }

        func send(_ message: [UInt8], to peer: NodeAddress) {
            let arrival = network.clock.monotonicNanoseconds() + network.delay
            network.waiting.append((address, peer, message, arrival))
        }

        func receive(_ handler: @escaping @Sendable (NodeAddress, [UInt8]) -> Void) {
            network.handlers[address] = handler
        }
    }

    private func hasArrived(_ bytes: [UInt8], _ arrival: UInt64, _ now: UInt64) -> Bool {
        guard arrival <= now else { return false }
        guard let isHeld, let message = try? bytes.withView({ try InternodeMessage(decoding: $0) }) else { return true }
        return !isHeld(message.kind, counts[message.kind, default: 0])
    }

    /// - Returns: whether there was a message.
    func deliverAll() -> Bool {
        let now = clock.monotonicNanoseconds()
        let messages = waiting.filter { hasArrived($0.bytes, $0.arrival, now) }
        waiting.removeAll { hasArrived($0.bytes, $0.arrival, now) }
        for (from, to, bytes, _) in messages where !lost.contains(from) && !lost.contains(to) {
            guard cutOff.contains(from) == cutOff.contains(to) else { continue }
            if let message = try? bytes.withView({ try InternodeMessage(decoding: $0) }) {
                counts[message.kind, default: 0] += 1
                if isLost(message.kind, counts[message.kind, default: 0]) { continue }
            }
            handlers[to]?(from, bytes)
        }
        return !messages.isEmpty
    }
}

/// Nodes that are a cluster, in one thread and under one clock.
final class TestCluster {
    struct Member {
        let node: TestNode
        let control: ManualExecutor
        let member: ClusterMember
        let disk: MemoryFileSystem
        let notices: Box<[String]>
        var address: NodeAddress { member.settings.address }
    }

    /// Something didn't come about in time.
    struct TooLate: Error {
        let what: String
    }

    let network: TestNetwork
    let clock = ManualClock()
    private(set) var members: [Member] = []
    /// Those that are lost with their disks.
    private var gone: Set<Int> = []
    private var starts: UInt64 = 0
    private let options: (inout NodeOptions) -> Void
    private var coordinatorOptions = CoordinatorOptions()
    /// Whether a node that starts has nothing to do before it leaves; else it waits until it is told what.
    var leavesAtOnce = true
    /// The `node_name` of the nodes that start from now on.
    var nodeName: String?
    /// The `feature_level` of the nodes that start from now on.
    var featureLevelLimit: Int?
    /// What the nodes that start from now on read instead of `clock`.
    var nodeClock: (any Clock)?
    /// By what a node comes to its disk.
    private let access: (MemoryFileSystem) -> any FileSystem

    /// Nodes of a token each that own everything, all of them if nothing else is said.
    init(
        count: Int,
        replicas: Int? = nil,
        configure: (inout ClusterSettings) -> Void = { _ in },
        coordinator: (inout CoordinatorOptions) -> Void = { _ in },
        options: @escaping (inout NodeOptions) -> Void = { _ in },
        access: @escaping (MemoryFileSystem) -> any FileSystem = { $0 }
    ) throws {
        self.options = options
        coordinator(&coordinatorOptions)
        self.access = access
        network = TestNetwork(clock)
        for _ in 0..<count { try join(configure: configure) }
        if count > 0 { try change(replicas: replicas ?? count) }
    }

    /// One node more, whose token stands an eighth of the ring behind that of the last one.
    func join(configure: (inout ClusterSettings) -> Void = { _ in }) throws {
        let isReady = try begin(configure: configure)
        try run("node \(members.count - 1) joins") { isReady.value }
    }

    /// The same without waiting; what is returned tells when the node owns its tokens.
    func begin(configure: (inout ClusterSettings) -> Void = { _ in }) throws -> Box<Bool> {
        let index = members.count
        let address = NodeAddress(ip: [10, 0, 0, UInt8(index + 1)], port: 7000)
        var settings = ClusterSettings(
            clusterName: "test",
            address: address,
            clientAddress: address,
            location: NodeLocation(dataCenter: "dc1", rack: "r1"),
            seeds: [NodeAddress(ip: [10, 0, 0, 1], port: 7000)]
        )
        settings.initialTokens = [Token(Int64.min / 2 &+ Int64(index) << 61)]
        settings.purgeAgeMin = 0
        configure(&settings)
        members.append(try start(settings, on: MemoryFileSystem()))
        let isReady = Box(false)
        members[index].member.whenReady { isReady.value = true }
        return isReady
    }

    private func start(_ settings: ClusterSettings, on disk: MemoryFileSystem) throws -> Member {
        starts += 1
        let system = TestCoordinator.systemSchema
        let node = try TestNode(access(disk), clock: clock, nodeClock: nodeClock, seed: starts, systemSchema: system) { [self] in
            options(&$0)
            $0.nodeName = nodeName
            $0.hasSeeds = true
            $0.featureLevelLimit = featureLevelLimit
        }
        let control = ManualExecutor(clock: clock)
        let notices = Box<[String]>([])
        let member = try ClusterMember.start(
            node.node,
            settings,
            network: TestNetwork.Endpoint(settings.address, network),
            control: control,
            options: coordinatorOptions,
            notice: { notices.value.append($0) }
        )
        member.note(batchesSettled: .max)
        if leavesAtOnce { member.beforeLeaving { done in done() } }
        return Member(node: node, control: control, member: member, disk: disk, notices: notices)
    }

    /// Cuts a node's power, so that it loses what isn't synced, and starts it again.
    func restart(_ index: Int, disk: MemoryFileSystem? = nil, configure: (inout ClusterSettings) -> Void = { _ in }) throws {
        let old = members[index]
        var settings = old.member.settings
        configure(&settings)
        members[index] = try start(settings, on: (disk ?? old.disk).crashClone(keepUnsynced: .none))
    }

    /// Starts a node again on an empty disk.
    func restartEmpty(_ index: Int, configure: (inout ClusterSettings) -> Void = { _ in }) throws {
        var settings = members[index].member.settings
        configure(&settings)
        members[index] = try start(settings, on: MemoryFileSystem())
    }

    /// Loses a node with its disk. Another may take its address.
    func lose(_ index: Int) { gone.insert(index) }

    // MARK: Running

    /// So often messages are answered within a moment, at most: far more than any request needs.
    private static let roundsMax = 5000

    /// Lets everything happen that needs no time.
    func settle() {
        let running = members.indices.filter { !gone.contains($0) }.map { members[$0] }
        var rounds = 0
        repeat {
            rounds += 1
            if rounds > Self.roundsMax {
                Issue.record("the nodes don't come to rest")
                return
            }
            for member in running {
                member.node.drain()
                while member.control.runOne() {}
            }
        } while network.deliverAll() || running.contains(where: { $0.control.readyCount + $0.node.readyCount > 0 })
    }

    func run(seconds: Int) {
        for _ in 0..<seconds * 20 {
            settle()
            clock.advance(nanoseconds: 50_000_000)
        }
        settle()
    }

    /// Lets time pass until something is so, a minute at most.
    func run(_ what: String, until isSo: () -> Bool) throws {
        for _ in 0..<1200 {
            settle()
            if isSo() { return }
            clock.advance(nanoseconds: 50_000_000)
        }
        throw TooLate(what: what)
    }

    // MARK: Working

    func change(replicas: Int) throws {
        let replication = [
            "class": "org.apache.cassandra.locator.SimpleStrategy", "replication_factor": "\(replicas)",
        ]
        try change(.putKeyspace(name: "k", replication: replication, durableWrites: true))
    }

    /// Changes the replication without moving rows, as releases 0.1.0 do: for a moment within the entry, the keyspace has no tables.
    func changeAtOnce(replicas: Int) throws {
        let tables = members[0].node.node.schema.tables.filter { $0.keyspace == "k" }
        let replication = ["class": "org.apache.cassandra.locator.SimpleStrategy", "replication_factor": "\(replicas)"]
        let put = SchemaEdit.putKeyspace(name: "k", replication: replication, durableWrites: true)
        try change(tables.map { .dropTable(keyspace: "k", name: $0.name) } + [put] + tables.map { .putTable($0) })
    }

    func change(_ edits: SchemaEdit...) throws { try change(edits) }

    private func change(_ edits: [SchemaEdit]) throws {
        let result = Box<Result<Schema, SchemaChangeError<Never>>?>(nil)
        members[0].node.node.changeSchema({ _ in edits }, done: { result.value = $0 })
        try run("a schema change") { result.value != nil }
        _ = try result.value?.get()
    }

    /// Writes to all replicas, by the first node.
    func write(_ mutation: TestMutation, _ level: Consistency = .all) throws {
        let outcome = Box<ReplicaOutcome?>(nil)
        let token = mutation.partition.withView { Key.token(of: $0) }
        let (first, bytes) = (members[0], mutation.bytes)
        first.node.node.shard(of: token).run { [coordinator = first.member.coordinator] shard in
            coordinator.write(bytes, token: token, in: "k", level, owner: shard) { outcome.value = $0 }
        }
        try run("a write") { outcome.value != nil }
        #expect(outcome.value == .success)
    }

    /// Repairs all ranges, by the first node.
    ///
    /// - Parameter among: the only nodes that are compared; all if nil.
    func repair(isFull: Bool = false, among: [Int]? = nil) throws -> (progress: TransferProgress, failure: String?) {
        let result = Box<(TransferProgress, String?)?>(nil)
        let nodes = among.map { indices in Set(indices.map { members[$0].member.id }) }
        members[0].member.repair(keyspace: "k", tables: [], primaryOnly: false, isFull: isFull, among: nodes) {
            result.value = ($0, $1)
        }
        try run("a repair") { result.value != nil }
        return try #require(result.value)
    }
}
