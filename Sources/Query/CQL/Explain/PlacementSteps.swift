// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Model
internal import Node

/// The steps of a plan that say where a statement's rows are: partitions, shards and replicas.
struct PlacementSteps {
    private let processor: QueryProcessor
    private let table: TableSchema
    /// Nil if this node alone has the rows.
    private let placement: ClusterView.Placement?
    /// The replicas of each partition, or of each token range of a scan.
    private var replicaSets: [ReplicaSet] = []
    private let isScan: Bool
    private(set) var partitions: PlanStep = PlanStep("Partitions", "none")
    /// Of the partitions that are named.
    private(set) var tokens: [Model.Token] = []

    init(_ restrictions: Restrictions, of table: TableSchema, _ bindings: Bindings, _ processor: QueryProcessor) throws(CQLError) {
        self.processor = processor
        self.table = table
        let placement: ClusterView.Placement? = processor.node.placement(of: table.keyspace)
        self.placement = SystemSchema.isVirtual(table) || placement?.map.strategy == .local ? nil : placement
        isScan = !restrictions.namesPartitions
        guard let range = try restrictions.tokenRange(bindings) else { return }
        if isScan { describeScan(of: range) } else { try describeKeys(restrictions, in: range, bindings) }
    }

    /// Who is asked, and how many must respond.
    func replicas(at level: Consistency, isWrite: Bool) -> PlanStep {
        guard let placement, let coordinator = processor.node.coordinator else {
            return PlanStep("Replicas", "\(level): this node only")
        }
        let view: ClusterView = coordinator.view
        let rule: ConsistencyRule = ConsistencyRule(level, placement.factors, localDataCenter: view.localDataCenter)
        let factor: Int = rule.onlyDataCenter.map(placement.factors.factor) ?? placement.factors.total
        let scope: String = rule.onlyDataCenter.map { " in \($0)" } ?? ""
        var step: PlanStep = PlanStep("Replicas", "\(level): \(rule.required) of \(factor)\(scope) must respond")
        for node in view.nodes.sorted(by: { $0.address.description < $1.address.description }) {
            let owned: Int = replicaSets.count { $0.natural.contains(node.id) || isWrite && $0.pending.contains(node.id) }
            guard owned > 0 else { continue }
            var detail: String = "\(node.address) in \(node.location.dataCenter)/\(node.location.rack)"
            if replicaSets.count > 1 { detail += ", \(owned) of \(replicaSets.count) \(isScan ? "token ranges" : "partitions")" }
            if node.id == view.local { detail += ", coordinator" }
            if !coordinator.peers.isAlive(node.id) { detail += ", down" }
            var replica: PlanStep = PlanStep("Replica", detail)
            replica.replica = node.id
            step.children.append(replica)
        }
        return step
    }

    private mutating func describeScan(of range: TokenRange) {
        partitions.detail = range == .all ? "all" : "all with tokens from \(range.first) to \(range.last)"
        if let placement {
            replicaSets = placement.map.readRanges(in: range).map { placement.map.replicas(of: $0.first) }
            partitions.detail += ", in \(PlanStep.count(replicaSets.count, "token range"))"
        } else if !SystemSchema.isVirtual(table) {
            let shards: ShardMap = processor.node.shardMap
            let count: Int = (0..<shards.count).count { shards.firstToken(of: $0, in: range) != nil }
            partitions.detail += ", on \(PlanStep.count(count, "shard"))"
        }
    }

    private mutating func describeKeys(_ restrictions: Restrictions, in range: TokenRange, _ bindings: Bindings) throws(CQLError) {
        let keys: [[UInt8]] = try restrictions.partitions(table, bindings)
        tokens = keys.map { $0.withView { Key.token(of: $0) } }.filter(range.contains)
        partitions.detail = "\(tokens.count) by key"
        // With `uuid()` or `now()` in the key, an execution goes elsewhere than this evaluation does.
        let dayLater: Int64 = bindings.functions.microseconds + 86_400_001_000
        guard try restrictions.partitions(table, bindings.at(dayLater)) == keys else {
            return partitions.detail += ", which is computed at each execution"
        }
        if let placement { replicaSets = tokens.map(placement.map.replicas) }
        var combinations: [[[UInt8]]] = [[]]
        for (choice, column) in zip(restrictions.partition, table.partitionKey) {
            let values: [[[UInt8]]] = try choice.values([column], bindings)
            combinations = combinations.flatMap { start in values.map { start + $0 } }
        }
        var shown: Set<[UInt8]> = []
        for values in combinations where shown.count < PlanStep.listedMax {
            let key: [UInt8] = try PartitionKeyEncoding.key(values, table)
            let token: Model.Token = key.withView { Model.Token(partitionKey: $0) }
            if range.contains(token), shown.insert(key).inserted { partitions.children.append(partition(values, token)) }
        }
        if tokens.count > shown.count { partitions.detail += ", the first \(shown.count) listed" }
    }

    private func partition(_ values: [[UInt8]], _ token: Model.Token) -> PlanStep {
        let key: [String] = zip(table.partitionKey, values).map {
            "\(RestrictionText.name($0)) = \(RestrictionText.literal($1, $0.type))"
        }
        var place: String = "shard \(processor.node.shardMap.shard(of: token))"
        if let placement, let view = processor.node.coordinator?.view {
            let nodes: [NodeRecord] = placement.map.replicas(of: token).natural.compactMap(view.node)
            place = "on " + nodes.map(\.address.description).joined(separator: ", ")
        }
        return PlanStep("Partition", "\(key.joined(separator: " AND ")); token \(token); \(place)")
    }
}
