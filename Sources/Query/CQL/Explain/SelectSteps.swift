// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// Describes how a SELECT finds its rows, in the order in which that happens.
struct SelectSteps {
    let plan: SelectPlan
    let select: SelectStatement
    let parameters: QueryParameters
    let text: RestrictionText
    let schema: Schema
    let processor: QueryProcessor

    private var table: TableSchema { plan.table }

    /// Throws what the execution would throw for the request's values.
    func root(isMasked: Bool) throws(CQLError) -> (PlanStep, RejectedIndexes?) {
        try parameters.requireReadable()
        let remote: ReplicaSource? = ReplicaSource(of: table.keyspace, at: parameters.consistency, processor.node)
        let shards: ShardMap = processor.node.shardMap
        let request: SelectRequest =
            try SelectRequest(plan, text.bindings, parameters, shards, remote?.map, processor.memory, parts: shards.uncutParts)
        if let nearest = plan.nearest { _ = try NearestSelect(plan, nearest, text.bindings, parameters, remote, processor) }
        if let words = plan.words { _ = try WordSelect(plan, words, text.bindings, parameters, processor) }
        let placement: PlacementSteps = try PlacementSteps(plan.restrictions, of: table, text.bindings, processor)
        // A serial read sends no conditions to the replicas.
        let isSerial: Bool = remote?.level.isSerial == true
        let asked: [UInt32] = request.conditions.map(\.index) + (isSerial ? [] : request.rowConditions.map(\.index.id))
        var steps: [PlanStep] = [placement.partitions]
        if !table.clustering.isEmpty { steps.append(try slice()) }
        steps += try search(
            (remote == nil || plan.words != nil ? plan.indexed : plan.testable).filter { asked.contains($0.index.id) }
        )
        if let nearest = plan.nearest {
            let vector: String = RestrictionText.literal(try nearest.bound(text.bindings), nearest.column.type)
            let order: String = "\(RestrictionText.name(nearest.column)) ANN OF \(vector)"
            steps.append(PlanStep("Nearest", "\(CQLIdentifier.quotedIfNeeded(nearest.index.name)) for \(order)"))
        }
        if let words = plan.words {
            let call: String =
                "BM25(\(RestrictionText.name(words.column)), \(RestrictionText.literal(try words.bound(text.bindings), .text)))"
            let state: String =
                processor.node.progress(of: words.index, table).isBuilt ? "" : "; still being built, so the search waits"
            steps.append(PlanStep("Search", "\(CQLIdentifier.quotedIfNeeded(words.index.name)) for \(call)\(state)"))
        }
        let masked: [String] = isMasked ? plan.slots.filter(table.isMasked).map(RestrictionText.name) : []
        if !masked.isEmpty { steps.append(PlanStep("Mask", masked.joined(separator: ", ") + ", since the role lacks UNMASK")) }
        steps += shaping(request)
        steps.append(placement.replicas(at: parameters.consistency, isWrite: false))
        return (PlanStep("Select", source, steps), RejectedIndexes(request, remote))
    }

    private var source: String {
        let name: String = SchemaText.qualifiedName(table)
        if let base = table.view.flatMap({ schema.table(id: $0.base) }) {
            return "\(name), a materialized view of \(SchemaText.qualifiedName(base))"
        }
        if table.collection != nil { return "\(name), a collection of documents" }
        return SystemSchema.isVirtual(table) ? "\(name), a virtual table" : name
    }

    private func slice() throws(CQLError) -> PlanStep {
        let restrictions: Restrictions = plan.restrictions
        var detail: String = restrictions.restrictsClustering ? try text.clustering(restrictions) : "all rows"
        if restrictions.restrictsClustering, !restrictions.namesPartitions { detail += ", checked on each row" }
        return PlanStep("Slice", plan.isReversed ? detail + ", reversed" : detail)
    }

    /// The indexes that are asked, and the filters that are left.
    private func search(_ conditions: [IndexedFilter]) throws(CQLError) -> [PlanStep] {
        var steps: [PlanStep] = []
        var answered: Set<String> = []
        for index in table.indexes {
            let filters: [Filter] = conditions.filter { $0.index.id == index.id }.map(\.filter)
            guard !filters.isEmpty else { continue }
            var detail: String = "\(CQLIdentifier.quotedIfNeeded(index.name)) for \(try text.text(of: filters))"
            if !processor.node.progress(of: index, table).isBuilt { detail += "; still being built, so rows are scanned" }
            var step: PlanStep = PlanStep("Index", detail)
            step.index = index.id
            steps.append(step)
            for filter in filters { answered.insert(try text.text(of: [filter])) }
        }
        var left: [String] = []
        for filter in plan.restrictions.filters { left.append(try text.text(of: [filter])) }
        left.removeAll(where: answered.contains)
        guard !left.isEmpty else { return steps }
        let advice: [PlanStep] = IndexAdvice.statements(for: select, on: table, in: schema).map { PlanStep("Suggestion", $0) }
        return steps + [PlanStep("Filter", left.joined(separator: " AND "), advice)]
    }

    /// What happens to the rows that pass.
    private func shaping(_ request: SelectRequest) -> [PlanStep] {
        var steps: [PlanStep] = []
        if plan.isDistinct { steps.append(PlanStep("Distinct", "the first row of each partition")) }
        if plan.isGrouped { steps.append(PlanStep("Group", "by " + select.groupBy.map(SelectorName.of).joined(separator: ", "))) }
        if plan.isAggregate { steps.append(PlanStep("Aggregate", "all rows into one")) }
        if request.perPartitionLimit < .max {
            steps.append(PlanStep("Limit", PlanStep.count(request.perPartitionLimit, "row") + " per partition"))
        }
        if plan.isMerged {
            let order: [String] = select.orderBy.map {
                CQLIdentifier.quotedIfNeeded($0.column.name) + ($0.isDescending ? " DESC" : "")
            }
            steps.append(PlanStep("Sort", "by \(order.joined(separator: ", ")), in the coordinator's memory"))
        }
        if request.limit < .max { steps.append(PlanStep("Limit", PlanStep.count(request.limit, "row"))) }
        return steps
    }
}
