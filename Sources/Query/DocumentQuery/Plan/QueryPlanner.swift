// SPDX-License-Identifier: Apache-2.0

package import BSON

/// An index that a query may use.
package struct PlannerIndex: Sendable {
    package let definition: IndexDefinition
    /// A bit for each field that is known to hold an array in some document.
    package var multikeyFields: UInt32

    package init(definition: IndexDefinition, multikeyFields: UInt32 = 0) {
        self.definition = definition
        self.multikeyFields = multikeyFields
    }

    /// Whether it is a secondary index that plans may use.
    var isUsable: Bool { !definition.isID && !definition.isHidden && !definition.isOutdated }

    func isMultikey(_ field: Int) -> Bool { multikeyFields >> field & 1 == 1 }
}

/// Lists the ways to run a query, for the caller to choose from by what they cost.
///
/// It gives one plan if that is obvious: a lookup by `_id` or by a unique key, or a scan that reads nothing but the matches in
/// their order. Otherwise rules rank the plans, which decides only between those of about the same cost.
package struct QueryPlanner {
    /// The most indexes that compete.
    private static let candidatesMax: Int = 16
    /// To start so few scans costs about as much as to look for a better plan.
    private static let obviousMergeMax: Int = 16

    private let filter: Filter
    private let sort: SortOrder?
    private let hint: Value?
    private let min: Document?
    private let max: Document?
    private let hasLimit: Bool
    private let grouped: GroupedPath?
    private let indexes: [PlannerIndex]

    /// `indexes` need not list `_id_`; hidden ones are ignored.
    ///
    /// Empty documents count as absent.
    package init(
        filter: Filter,
        sort: SortOrder? = nil,
        hint: Value? = nil,
        min: Document? = nil,
        max: Document? = nil,
        hasLimit: Bool = false,
        grouped: GroupedPath? = nil,
        indexes: [PlannerIndex]
    ) {
        self.filter = filter
        self.sort = sort?.isEmpty == true ? nil : sort
        self.hint = hint?.asDocument?.isEmpty == true ? nil : hint
        self.min = min?.isEmpty == true ? nil : min
        self.max = max?.isEmpty == true ? nil : max
        self.hasLimit = hasLimit
        self.grouped = grouped
        self.indexes = indexes
    }

    /// At least one plan, the best by the rules first.
    package func plans() throws(DocumentError) -> [QueryPlan] {
        guard hint == nil, min == nil, max == nil else { return try prescribedPlans() }
        if let key = filter.idKey {
            let plan = QueryPlan(access: .ids([key]), isSorted: true, filter: filter, sort: sort)
            if case .field = filter.root { plan.givesOnlyMatches = true }
            return [plan]
        }
        if !mayJump, let plan = ComparisonPlanner(filter: filter, sort: sort)?.plan(with: indexes) { return [plan] }
        guard sort?.natural == nil, filter.search == nil else { return try prescribedPlans() }
        let (analyzed, usable): (AnalyzedFilter, [PlannerIndex]) = (AnalyzedFilter(filter), usable)
        if let plan = groupedPlan(on: usable, analyzed) { return [plan] }
        let candidates: [IndexCandidate] = analyzed.candidates(of: usable, sort: sort, hasLimit: hasLimit)
        let unions: UnionPlanner = UnionPlanner(analyzed: analyzed, indexes: usable, sort: sort)
        var plans: [QueryPlan] = []
        for (rank, candidate) in candidates.prefix(Self.candidatesMax).enumerated()
        where !candidates[..<rank].contains(where: candidate.isCovered) {
            let plan: QueryPlan = QueryPlan(candidate, analyzed, sort: sort)
            if plan.isExact || candidate.isUniqueLookup { return [plan] }
            plans.append(plan)
            guard let merge = unions.merge(of: candidate, analyzed) else { continue }
            let parts: [QueryPlan] = merge.scans
            merge.givesOnlyMatches = parts.allSatisfy { $0.indexScan?.provesFilter == true }
            if hasLimit, parts.count <= Self.obviousMergeMax, parts.allSatisfy(\.isExact) { return [merge] }
            plans.append(merge)
        }
        plans += unions.unions
        return candidates.isEmpty ? plans + [naturalPlan(isReversed: false)] : plans
    }

    private var usable: [PlannerIndex] { [PlannerIndex(definition: .id)] + indexes.filter { $0.isUsable } }

    /// Whether some index has the grouped path, so that a scan might jump from value to value.
    private var mayJump: Bool {
        guard let path = grouped?.path else { return false }
        return indexes.contains { index in index.definition.pattern.parts.contains { $0.path == path } }
    }

    private func groupedPlan(on usable: [PlannerIndex], _ analyzed: AnalyzedFilter) -> QueryPlan? {
        guard let grouped else { return nil }
        for index in usable { if let plan = KeyGroups.plan(grouped, on: index, analyzed, sort: sort) { return plan } }
        return nil
    }

    /// The plans of a query that names its index or its order, or has a search.
    private func prescribedPlans() throws(DocumentError) -> [QueryPlan] {
        let hasKeyLimits = min != nil || max != nil
        let natural = try naturalDirection()
        if hasKeyLimits, hint == nil || natural != nil {
            throw DocumentError(.noQueryExecutionPlans, "min and max need a hint that names an index")
        }
        if let natural {
            if let search = filter.search { throw DocumentError(.badValue, "\(search.name) allows no $natural sort or hint") }
            return [naturalPlan(isReversed: natural < 0)]
        }
        let usable: [PlannerIndex] = if let hint { [try Self.index(for: hint, among: usable)] } else { usable }
        let plans: [QueryPlan]
        if let search = filter.search {
            guard !hasKeyLimits else { throw DocumentError(.badValue, "\(search.name) allows no min or max") }
            let planner = SearchPlanner(filter: filter, sort: sort, indexes: indexes, usable: usable)
            switch search {
            case .text(let text): plans = [try planner.plan(text, hasHint: hint != nil)]
            case .near(let near): plans = [try planner.plan(near)]
            }
        } else if hasKeyLimits {
            var candidate = IndexCandidate(usable[0], filter: nil, sort: sort)
            try candidate.limit(min: min, max: max)
            plans = [QueryPlan(candidate, filter: filter, sort: sort)]
            plans[0].hasKeyLimits = true
        } else {
            plans = try hintedPlans(on: usable[0])
        }
        for plan in plans { plan.isForced = true }
        return plans
    }

    private func hintedPlans(on index: PlannerIndex) throws(DocumentError) -> [QueryPlan] {
        let analyzed: AnalyzedFilter = AnalyzedFilter(filter)
        if let plan = groupedPlan(on: [index], analyzed) { return [plan] }
        let candidate: IndexCandidate? =
            index.definition.wildcard == nil
            ? IndexCandidate(index, filter: analyzed, sort: sort)
            : analyzed.candidates(of: [index], sort: sort, hasLimit: hasLimit).first
        guard let candidate else {
            throw DocumentError(.noQueryExecutionPlans, "the hinted wildcard index cannot serve this query; remove the hint")
        }
        let merge: QueryPlan? = UnionPlanner(analyzed: analyzed, indexes: [index], sort: sort).merge(of: candidate, analyzed)
        return [QueryPlan(candidate, analyzed, sort: sort)] + (merge.map { [$0] } ?? [])
    }

    /// The natural order is that of `_id`.
    private func naturalPlan(isReversed: Bool) -> QueryPlan {
        guard sort?.natural != nil || (sort == nil && isReversed) else {
            return QueryPlan(access: .collection, isSorted: sort == nil, filter: filter, sort: sort)
        }
        let everything = TermRange(lower: ValueInterval.all.lower.position, upper: ValueInterval.all.upper.position)
        let scan = IndexScan(index: .id, ranges: [everything], isReversed: isReversed, singleValuedFields: 0)
        return QueryPlan(access: .index(scan), isSorted: true, filter: filter, sort: sort)
    }

    private func naturalDirection() throws(DocumentError) -> Int? {
        guard let hint else { return sort?.natural }
        guard hint.type == .string || hint.type == .document else {
            throw DocumentError(.failedToParse, "hint: expected an index name or key pattern, got \(ExtendedJSON.excerpt(hint))")
        }
        let direction = try SortOrder.naturalDirection(hint.asDocument ?? Document())
        guard sort?.natural == nil || sort?.natural == direction else {
            throw DocumentError(.badValue, "a $natural sort allows only a $natural hint of the same direction")
        }
        return direction
    }

    private static func index(for hint: Value, among indexes: [PlannerIndex]) throws(DocumentError) -> PlannerIndex {
        let found = indexes.filter { hint.asDocument.map($0.definition.hasKeyPattern) ?? (hint == .string($0.definition.name)) }
        guard found.count < 2 else {
            throw DocumentError(.indexNotFound, "several indexes have the key of the hint; give the name of one")
        }
        guard let index = found.first else {
            throw DocumentError(.badValue, "hint provided does not correspond to an existing index: \(ExtendedJSON.excerpt(hint))")
        }
        return index
    }
}

extension Filter {
    /// The partition key of the only document that can match, if the filter is an equality on `_id`, alone or beside other conditions.
    package var idKey: [UInt8]? {
        func key(_ node: FilterNode) -> [UInt8]? {
            guard case .field(let test) = node, test.path.isID, let operand = test.equality,
                collator == nil || (operand.stringBytes == nil && operand.container == nil)
            else { return nil }
            return OrderedKey.encode(operand.value)
        }
        guard case .and(let children) = root else { return key(root) }
        return needsIndex ? nil : children.lazy.compactMap(key).first
    }
}
