// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Plans the most common query without weighing candidates: comparisons of one field with scalars, perhaps sorted by that field.
///
/// Its plan is the one that `AnalyzedFilter.candidates` would give, at a fraction of the cost.
struct ComparisonPlanner {
    private let filter: Filter
    private let sort: SortOrder?
    private let path: QueryPath
    /// The values that meet all comparisons.
    private let interval: ValueInterval
    private let isIntersection: Bool

    /// Nil for any other query.
    init?(filter: Filter, sort: SortOrder?) {
        let conjuncts: [FilterNode] = if case .and(let children) = filter.root { children } else { [filter.root] }
        guard filter.collator == nil, conjuncts.count <= 2, let first = conjuncts.first.flatMap(Self.comparison),
            !first.path.isID, !first.path.hasPosition
        else { return nil }
        var interval: ValueInterval = first.interval
        if conjuncts.count == 2 {
            guard let second = Self.comparison(conjuncts[1]), second.path == first.path else { return nil }
            interval = interval.intersection(second.interval)
            guard !interval.isPoint else { return nil }
        }
        guard !interval.isEmpty else { return nil }
        if let sort {
            guard sort.random == nil, !sort.isComputed, sort.pattern.collator == nil, sort.pattern.parts.count == 1,
                sort.pattern.parts[0].path == first.path
            else { return nil }
        }
        (self.filter, self.sort, path, self.interval, isIntersection) = (filter, sort, first.path, interval, conjuncts.count == 2)
    }

    private static func comparison(_ node: FilterNode) -> (path: QueryPath, interval: ValueInterval)? {
        guard case .field(let test) = node, let condition = test.condition as? ComparisonCondition else { return nil }
        switch condition.operand.type {
        case .int32, .int64, .double, .string, .objectID, .bool, .date: return (test.path, condition.interval)
        default: return nil
        }
    }

    /// Nil unless the only index that could serve the query is an ordinary one without arrays.
    func plan(with indexes: [PlannerIndex]) -> QueryPlan? {
        var found: PlannerIndex?
        for index in indexes where index.isUsable {
            guard !index.definition.pattern.hasDerivedParts else { return nil }
            guard index.definition.pattern.parts[0].path == path else { continue }
            guard found == nil else { return nil }
            found = index
        }
        guard let index = found, index.multikeyFields == 0, index.definition.collation == nil,
            index.definition.partialFilter == nil, case let part = index.definition.pattern.parts[0], !part.isHashed
        else { return nil }
        let range: TermRange = interval.range(isDescending: part.isDescending)
        // An interval that no value lies in, as of `{$lt: ""}`, can become empty by inversion.
        guard range.lower != range.upper else { return nil }
        let isReversed: Bool = !interval.isPoint && sort.map { $0.pattern.parts[0].isDescending != part.isDescending } ?? false
        let scan: IndexScan = IndexScan(
            index: index.definition,
            ranges: [range],
            isReversed: isReversed,
            singleValuedFields: isIntersection || sort != nil ? 1 : 0,
            provingFields: 0
        )
        let plan: QueryPlan = QueryPlan(access: .index(scan), isSorted: true, filter: filter, sort: sort)
        plan.origin = (index, [IndexBounds(firstField: ValueBounds([interval]))], isReversed)
        return plan
    }
}
