// SPDX-License-Identifier: Apache-2.0

/// The constraints of a filter, worked out once for all indexes.
struct AnalyzedFilter {
    /// A branch of an `$or`, and what it adds to the shared constraints.
    struct Branch {
        let node: FilterNode
        let constraints: [FieldConstraint]
    }

    let filter: Filter
    /// The nodes that must all match: the filter's, or those of one of its branches and the shared ones.
    private(set) var conjuncts: [FilterNode] = []
    var constraints: [FieldConstraint] = []
    /// The branches of each `$or` that must match.
    private(set) var choices: [[Branch]] = []

    init(_ filter: Filter) {
        self.filter = filter
        add(filter.root.conjuncts)
        constraints = FieldConstraint.constraints(of: conjuncts, collator: filter.collator)
    }

    private mutating func add(_ nodes: [FilterNode]) {
        func branches(_ node: FilterNode) -> [Branch] {
            if case .or(let children) = node { return children.flatMap(branches) }
            return [Branch(node: node, constraints: FieldConstraint.constraints(of: [node], collator: filter.collator))]
        }
        conjuncts += nodes
        for node in nodes { if case .or = node { choices.append(branches(node)) } }
    }

    /// The filter with one branch in the place of its `$or`, and the paths that the branch constrains.
    func branch(_ number: Int, of choice: Int) -> (filter: AnalyzedFilter, paths: [QueryPath]) {
        let branch: Branch = choices[choice][number]
        var narrowed: AnalyzedFilter = self
        // The other `$or` conditions get plans of their own.
        narrowed.conjuncts.removeAll { if case .or = $0 { true } else { false } }
        narrowed.choices = []
        narrowed.add(branch.node.conjuncts)
        narrowed.constraints = branch.constraints + constraints
        return (narrowed, (branch.constraints + narrowed.choices.flatMap { $0.first?.constraints ?? [] }).map(\.path))
    }

    /// The ways to use an index: itself, and the parts of a wildcard index for the first paths of the filter.
    func parts(of index: PlannerIndex) -> [PlannerIndex] {
        guard let wildcard = index.definition.wildcard else { return [index] }
        let paths = (constraints + choices.flatMap { $0.first?.constraints ?? [] }).map(\.path).filter(wildcard.covers)
        return [index]
            + paths.prefix(IndexBounds.intersectionsMax).map {
                PlannerIndex(definition: index.definition.restricted(to: $0), multikeyFields: index.multikeyFields)
            }
    }

    /// A quick test that spares the planning of indexes whose first field the query does not name.
    func mayUse(_ pattern: KeyPattern, sort: SortOrder?) -> Bool {
        guard !pattern.hasDerivedParts, let first = pattern.parts.first else { return true }
        if let sort, sort.pattern.parts.first.map({ $0.path == first.path }) ?? true { return true }
        return constraints.contains { $0.path == first.path }
            || choices.contains { $0.first?.constraints.contains { $0.path == first.path } ?? true }
    }

    /// Only one of several constraints on an array can bound a scan, as for `$all`. So each of the first few gets a candidate.
    private func variants(for index: PlannerIndex) -> [AnalyzedFilter] {
        let parts: [KeyPattern.Part] = index.definition.pattern.parts
        for number in parts.indices where index.isMultikey(number) && !index.definition.pattern.hasDerivedParts {
            let rivals: [FieldConstraint] = constraints.filter {
                $0.path == parts[number].path && !$0.isWeak && !$0.needsSingleValue
            }
            guard rivals.count > 1 else { continue }
            let others: [FieldConstraint] = constraints.filter { $0.path != parts[number].path }
            return rivals.prefix(6).map { kept in
                var variant: AnalyzedFilter = self
                variant.constraints = [kept] + others
                return variant
            }
        }
        return [self]
    }

    /// The indexes that narrow the scan or give its order, the best by the rules first.
    func candidates(of indexes: [PlannerIndex], sort: SortOrder?) -> [IndexCandidate] {
        var found: [(candidate: IndexCandidate, score: Int)] = []
        for index in indexes.filter({ mayUse($0.definition.pattern, sort: sort) }).flatMap(parts) {
            for filter in variants(for: index) {
                let candidate = IndexCandidate(index, filter: filter, sort: sort)
                let score = candidate.isComplete ? candidate.score(hasLimit: false) : 0
                if score > 0 { found.insert((candidate, score), at: found.firstIndex { $0.score < score } ?? found.count) }
            }
        }
        return found.map(\.candidate)
    }
}
