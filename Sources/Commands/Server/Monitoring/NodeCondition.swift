// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import ControlPlane
internal import Environment
import Model
internal import Node
import Storage

/// A node's figures at one time, from which both the metrics and the problems are made.
struct NodeCondition: Sendable {
    struct Table: Sendable {
        let schema: TableSchema
        let metrics: TableMetrics
    }

    struct Peer: Sendable {
        let record: NodeRecord
        let isUp: Bool
        /// Its schema version, if it is up and that is not this node's.
        let otherSchema: UUID?
        let hintBytes: Int
        var fitness: Fitness = .fit
    }

    /// A shard measures this many tables in one turn, and serves requests between turns.
    private static let tablesPerTurn: Int = 64

    /// By keyspace and name.
    var tables: [Table] = []
    var shards: [ShardMetrics] = []
    var admissions: [WriteAdmission] = []
    var damages: [Quarantine.Damage] = []
    /// Of the data folder's file system, in bytes; nil if it has no fixed size.
    var disk: (size: Int, free: Int)?
    /// The other members of the cluster.
    var peers: [Peer] = []
    /// The releases that nodes have announced.
    var versions: [NodeID: String] = [:]
    /// How far the wall clocks of this node and of its live peers are ahead of their median, in microseconds.
    var clockOffset: Int64 = 0
    var peerClockOffsets: [NodeID: Int64] = [:]
    var hints: HintCounts?
    var leftovers: [LeftoverFinding] = []
    var repairs: RepairCounts = RepairCounts()
    var transfers: [(purpose: String, progress: TransferProgress)] = []
    /// Those of all nodes.
    var streams: [(receiver: NodeRecord, report: TransferReport)] = []
    /// Whether the figures of the cluster are missing, because their executor waits for the disk.
    var isStalled: Bool = false

    init() {}

    init(_ context: AdminContext) async {
        let node: Node = context.node
        tables = await Self.measure((try? context.tables(keyspace: nil)) ?? [], on: node)
        for shard in node.shards { shards.append(await shard.perform { ShardMetrics($0.store) }) }
        admissions = node.tasks.admissions
        damages = node.quarantine.damages
        let folder: String = node.options.dataDirectory
        if let size = MachineLimits.diskSize(at: folder), let free = try? node.environment.fileSystem.freeSpace(folder) {
            disk = (size, min(free, size))
        }
        guard let member = node.member else { return }
        let whole = node.diskWatch.isControlStalled ? nil : await context.unlessHanging(self) { await $0.addFigures(of: member) }
        if let whole { self = whole } else { isStalled = true }
    }

    private mutating func addFigures(of member: ClusterMember) async {
        hints = await completion { done in member.hints.report { done($0) } }
        repairs = await completion { done in member.repairCounts { done($0) } }
        transfers = await completion { done in member.transfers { done($0) } }
        streams = await member.clusterStreams()
        leftovers = await member.leftoverFindings()
        peers = Self.peers(of: member.coordinator, hints: hints)
        peerClockOffsets = member.clockOffsets
        clockOffset = peerClockOffsets.removeValue(forKey: member.coordinator.local) ?? 0
        let endpoints = await completion { done in member.endpoints { done($0) } }
        for endpoint in endpoints { versions[endpoint.state.id] = endpoint.state[.releaseVersion] }
    }

    static func measure(_ schemas: [TableSchema], on node: Node) async -> [Table] {
        var sums: [TableMetrics] = [TableMetrics](repeating: TableMetrics(), count: schemas.count)
        for start in stride(from: 0, to: schemas.count, by: tablesPerTurn) {
            let ids: [UUID] = schemas[start...].prefix(tablesPerTurn).map(\.storageID)
            for shard in node.shards {
                let found: [TableMetrics?] = await shard.perform { shard in
                    ids.map { id in shard.store.table(storageID: id).map { TableMetrics($0, in: shard.store) } }
                }
                for case (let offset, let metrics?) in found.enumerated() { sums[start + offset].add(metrics) }
            }
        }
        return zip(schemas, sums).map { Table(schema: $0, metrics: $1) }
    }

    static func peers(of coordinator: Coordinator, hints: HintCounts?) -> [Peer] {
        let view: ClusterView = coordinator.view
        let own: UUID? = coordinator.peers.schemaVersion(of: view.local)
        return view.nodes.filter { $0.id != view.local && $0.state != .left }.sorted { $0.address < $1.address }.map { record in
            let isUp: Bool = coordinator.peers.isAlive(record.id)
            let version: UUID? = isUp ? coordinator.peers.schemaVersion(of: record.id) : nil
            let hintBytes: Int = hints?.waiting.first { $0.node == record.id }?.bytes ?? 0
            return Peer(
                record: record,
                isUp: isUp,
                otherSchema: version == own ? nil : version,
                hintBytes: hintBytes,
                fitness: coordinator.peers.fitness(of: record.id)
            )
        }
    }
}

extension Shard {
    /// Runs `body` in one turn of the shard's executor.
    func perform<Output: Sendable>(_ body: @escaping @Sendable (Shard) -> Output) async -> Output {
        await withCheckedContinuation { continuation in executor.execute { continuation.resume(returning: body(self)) } }
    }
}

extension AdminContext {
    /// A changed copy of a value; nil if that takes over 5 s, which is within the usual timeout of a scrape.
    func unlessHanging<Value: Sendable>(_ value: Value, _ change: @escaping @Sendable (inout Value) async -> Void) async -> Value? {
        let (results, continuation) = AsyncStream<Value>.makeStream()
        node.shards[0].executor.schedule(after: 5_000_000_000) { continuation.finish() }
        Task {
            var copy = value
            await change(&copy)
            continuation.yield(copy)
        }
        return await results.first { _ in true }
    }

    /// Returns after a time, without holding a thread.
    func wait(milliseconds: Int) async {
        await node.environment.background.pause(nanoseconds: UInt64(milliseconds) * 1_000_000)
    }
}
