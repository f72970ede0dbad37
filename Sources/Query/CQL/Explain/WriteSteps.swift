// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Cluster
internal import Model
internal import Node

/// Describes what an INSERT, UPDATE, DELETE or BATCH reads and writes.
///
/// Its functions throw what the execution would throw for the request's values, as far as no row must be read for that.
struct WriteSteps {
    /// The most statements of a batch that a plan shows.
    private static let statementsMax: Int = 100

    let parameters: QueryParameters
    let text: RestrictionText
    let schema: Schema
    let processor: QueryProcessor

    func root(_ plan: WritePlan) throws(CQLError) -> PlanStep {
        try parameters.consistency.requireWritable(isConditional: plan.condition.isConditional)
        return try step(plan, PlacementSteps(plan.restrictions, of: plan.table, text.bindings, processor))
    }

    func root(_ batch: BatchPlan) throws(CQLError) -> PlanStep {
        let isConditional: Bool = batch.writes.contains(where: \.condition.isConditional)
        try parameters.consistency.requireWritable(isConditional: isConditional)
        var steps: [PlanStep] = []
        var tokens: [UUID: Set<Model.Token>] = [:]
        var targets: Set<WriteTarget> = []
        for plan in batch.writes {
            let placement: PlacementSteps = try PlacementSteps(plan.restrictions, of: plan.table, text.bindings, processor)
            tokens[plan.table.id, default: []].formUnion(placement.tokens)
            targets.formUnion(placement.tokens.map { processor.proxy.target(of: $0, keyspace: plan.table.keyspace) })
            if steps.count < Self.statementsMax { steps.append(try step(plan, placement)) }
        }
        let partitionCount: Int = tokens.values.reduce(0) { $0 + $1.count }
        if isConditional, partitionCount > 1 { throw .invalid("Batch with conditions cannot span multiple partitions") }
        var detail: String = "\(PlanStep.count(batch.writes.count, "statement")) on \(PlanStep.count(partitionCount, "partition"))"
        if batch.writes.count > steps.count { detail += ", the first \(steps.count) listed" }
        if partitionCount > 1, batch.writes.contains(where: \.table.options.isTracked) {
            detail += "; one transaction"
        } else if targets.count <= 1 {
            detail += isConditional ? "; one conditional write" : "; one atomic write"
        } else {
            detail += "; \(targets.count) writes, " + (batch.kind == .logged ? "through the batch log" : "not atomic")
        }
        return PlanStep("Batch", detail, steps)
    }

    private func step(_ plan: WritePlan, _ placement: PlacementSteps) throws(CQLError) -> PlanStep {
        let table: TableSchema = plan.table
        // Encoding checks the values; the mutations are dropped.
        if !plan.needsRead { _ = try ShardMutations.make(plan, text.bindings, processor, WriteBuilder(processor.node)) }
        var steps: [PlanStep] = [placement.partitions]
        if plan.restrictions.restrictsClustering { steps.append(PlanStep("Slice", try text.clustering(plan.restrictions))) }
        if let condition = try condition(plan) { steps.append(PlanStep("Condition", condition)) }
        let changes: [CellChange] = plan.statics + plan.regular
        let read: [CellChange] = table.isCounter && plan.kind == .update ? changes : changes.filter(\.needsRead)
        if !read.isEmpty { steps.append(PlanStep("Read", "\(Self.names(read)) before the write")) }
        steps.append(PlanStep("Write", try effect(plan, changes)))
        let written: [UInt32] = changes.map(\.column.id)
        for index in table.declaredIndexes where plan.kind != .delete {
            guard written.contains(index.column) || table.column(of: index)?.isInKey == true else { continue }
            steps.append(PlanStep("Index", "\(CQLIdentifier.quotedIfNeeded(index.name)) is updated"))
        }
        for view in schema.keyspaces[table.keyspace]?.views(of: table) ?? [] {
            steps.append(PlanStep("View", "\(SchemaText.qualifiedName(view)) is updated by each replica"))
        }
        let level: Consistency =
            table.options.isTracked ? UpdateOptions(tracked: parameters.consistency).commit : parameters.consistency
        steps.append(placement.replicas(at: level, isWrite: true))
        let operation: String = plan.kind.title.prefix(1) + plan.kind.title.dropFirst().lowercased()
        return PlanStep(operation, SchemaText.qualifiedName(table), steps)
    }

    private func condition(_ plan: WritePlan) throws(CQLError) -> String? {
        let condition: String
        switch plan.condition {
        case .none: return nil
        case .exists: condition = "EXISTS"
        case .notExists: condition = "NOT EXISTS"
        case .filters(let filters): condition = try text.text(of: filters)
        }
        let isReplicated: Bool = processor.node.placement(of: plan.table.keyspace) != nil
        return "IF \(condition)" + (isReplicated ? ", by Paxos at \(parameters.serialConsistency ?? .serial)" : "")
    }

    private func effect(_ plan: WritePlan, _ changes: [CellChange]) throws(CQLError) -> String {
        guard plan.kind == .delete else {
            let cells: String = changes.isEmpty ? "the primary key" : Self.names(changes)
            if let timeToLive = plan.timeToLive { return "\(cells) with TTL \(try text.value(timeToLive, .int))" }
            return plan.defaultTimeToLive > 0 ? "\(cells) with TTL \(plan.defaultTimeToLive)" : cells
        }
        guard changes.isEmpty else { return "cell tombstones for \(Self.names(changes))" }
        guard plan.restrictions.restrictsClustering else { return "partition tombstone" }
        return plan.restrictions.namesRows(plan.table) ? "row tombstone" : "range tombstone"
    }

    private static func names(_ changes: [CellChange]) -> String {
        var seen: Set<UInt32> = []
        return changes.map(\.column).filter { seen.insert($0.id).inserted }.map(RestrictionText.name).joined(separator: ", ")
    }
}
