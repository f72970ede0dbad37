// SPDX-License-Identifier: Apache-2.0

/// Makes the plans that read several index scans: a union for an `$or`, and a sorted merge for an `$or` or an `$in`.
struct UnionPlanner {
    /// The most scans of a merge.
    private static let scanCountMax: Int = 200
    /// The branches of a longer `$or` are not estimated, and share one scan for each index.
    private static let estimatedBranchesMax: Int = 32
    /// The most `$or` conditions that get plans.
    private static let choicesMax: Int = 4

    let analyzed: AnalyzedFilter
    let indexes: [PlannerIndex]
    let sort: SortOrder?

    /// The candidate as a merge of scans that each give the sort order; nil if there are none, or too many.
    func merge(of candidate: IndexCandidate, _ filter: AnalyzedFilter, countMax: Int = scanCountMax) -> QueryPlan? {
        guard let sort, candidate.order == nil, let parts = candidate.sortedParts(for: sort, countMax: countMax) else { return nil }
        let keys: KeyAnalysis? = KeyAnalysis(candidate, conjuncts: filter.conjuncts, collator: analyzed.filter.collator)
        let plan: QueryPlan = merge(of: parts.map { [QueryPlan($0, filter: analyzed.filter, sort: sort, keys: keys)] })
        let lengths: [Int] = parts.compactMap { $0.prefixLength(before: sort) }
        if lengths.count == parts.count { plan.prefixLengths = lengths }
        return plan
    }

    /// For each `$or` whose branches all have an index: a merge in the sort order if there is one, and a plain union.
    var unions: [QueryPlan] {
        analyzed.choices.indices.prefix(Self.choicesMax).flatMap { choice -> [QueryPlan] in
            guard let branches = branches(of: choice), branches.count > 1 else { return [] }
            guard branches.count <= Self.estimatedBranchesMax else { return shared(branches.map { $0.candidates[0] }, of: choice) }
            let plain: [[QueryPlan]] = branches.map { branch in
                branch.candidates.map { QueryPlan($0.unordered, branch.filter, sort: nil) }
            }
            let sorted: [[QueryPlan]] = branches.prefix(sort == nil ? 0 : .max).map { branch in
                branch.candidates.compactMap {
                    $0.order == nil
                        ? merge(of: $0, branch.filter, countMax: Self.scanCountMax / branches.count)
                        : QueryPlan($0, branch.filter, sort: sort)
                }
            }
            let hasMerge: Bool = sort != nil && !sorted.contains(where: \.isEmpty)
            return (hasMerge ? [merge(of: sorted)] : []) + [union(of: plain, finding: plain.indices.map { [$0] }, of: choice)]
        }
    }

    /// The indexes that each branch narrows, the best by the rules first; nil if one has none.
    private func branches(of choice: Int) -> [(filter: AnalyzedFilter, candidates: [IndexCandidate])]? {
        let count: Int = analyzed.choices[choice].count
        guard count * (analyzed.conjuncts.count + analyzed.choices.count) <= IndexCandidate.choiceSizeMax else { return nil }
        var branches: [(filter: AnalyzedFilter, candidates: [IndexCandidate])] = []
        for number in 0..<count {
            let (filter, paths): (AnalyzedFilter, [QueryPath]) = analyzed.branch(number, of: choice)
            let candidates: [IndexCandidate] = filter.candidates(of: indexes, sort: sort)
                .filter { $0.isBounded(byOneOf: paths) }
            guard !candidates.isEmpty, spend(256, bytes: 2048) else { return nil }
            branches.append((filter, Array(candidates.prefix(4))))
        }
        return branches
    }

    /// A union with one scan for each index; none if all branches have the same, whose own plan does that.
    private func shared(_ branches: [IndexCandidate], of choice: Int) -> [QueryPlan] {
        var scans: [IndexCandidate] = []
        var numbers: [[Int]] = []
        for (number, branch) in branches.enumerated() {
            if let place = scans.firstIndex(where: { $0.index.definition.isSameIndex(as: branch.index.definition) }) {
                scans[place].add(branch)
                numbers[place].append(number)
            } else {
                scans.append(branch.unordered)
                numbers.append([number])
            }
            guard scans.count <= Self.estimatedBranchesMax else { return [] }
        }
        guard scans.count > 1 else { return [] }
        return [union(of: scans.map { [QueryPlan($0, filter: analyzed.filter, sort: nil)] }, finding: numbers, of: choice)]
    }

    /// - Parameter numbers: for each scan, the branches of the `$or` that it finds.
    private func union(of ways: [[QueryPlan]], finding numbers: [[Int]], of choice: Int) -> QueryPlan {
        let plan = QueryPlan(access: .union(ways), isSorted: sort == nil, filter: analyzed.filter, sort: sort)
        plan.branches = numbers.map { own in
            ResultOrder.Branch(choice: choice, numbers: own, condition: .any(own.map { analyzed.choices[choice][$0].node }))
        }
        return plan
    }

    private func merge(of ways: [[QueryPlan]]) -> QueryPlan {
        let plan = QueryPlan(access: .union(ways), isSorted: true, filter: analyzed.filter, sort: sort)
        plan.isMerge = true
        return plan
    }
}
