// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Plans the most common queries without weighing candidates: comparisons with scalars that one index decides, in its order.
///
/// Such a plan reads nothing but matches. `AnalyzedFilter.candidates` would give it too, at many times the cost.
struct ComparisonPlanner {
    private static let conditionsMax: Int = 6
    private static let operandSizeMax: Int = 1024

    private enum Values {
        case one(Field)
        /// Ascending.
        case list([Field])
        /// One or two comparisons.
        case range(FieldTest, FieldTest?)
    }

    /// All that the filter asks of one path.
    private struct Condition {
        let path: QueryPath
        var values: Values
        /// Unlike a filter, `$expr` does not match the elements of an array.
        let isExpression: Bool
    }

    /// How many leading fields of an index have one value, have only points, and have any condition.
    private struct Fit {
        var constantFields: Int = 0
        var pointFields: Int = 0
        var boundedFields: Int = 0
    }

    private let filter: Filter
    private let sort: SortOrder?
    private var conditions: [Condition] = []

    /// Nil for any other query.
    init?(filter: Filter, sort: SortOrder?) {
        self.filter = filter
        self.sort = sort
        guard filter.collator == nil, sort?.natural == nil, add(filter.root), !conditions.isEmpty || sort != nil,
            // Fields below one array may match in different elements, whose values no key combines.
            conditions.count < 2 || conditions.allSatisfy({ $0.path.depth == 1 && !$0.path.isID })
        else { return nil }
    }

    private mutating func add(_ node: FilterNode) -> Bool {
        if case .and(let children) = node { return children.count <= Self.conditionsMax && children.allSatisfy { add($0) } }
        guard conditions.count < Self.conditionsMax, let test = node.decisiveTest, !test.path.hasPosition,
            let values = values(of: test)
        else { return false }
        guard let known = conditions.firstIndex(where: { $0.path == test.path }) else {
            let isExpression = if case .field = node { false } else { true }
            conditions.append(Condition(path: test.path, values: values, isExpression: isExpression))
            return true
        }
        guard case .range(let first, nil) = conditions[known].values, case .range(let second, _) = values else { return false }
        conditions[known].values = .range(first, second)
        return true
    }

    private func values(of test: FieldTest) -> Values? {
        if let comparison = test.comparison {
            guard Self.isScalar(comparison.operand) else { return nil }
            return comparison.relation == .equal ? .one(comparison.operand) : .range(test, nil)
        }
        // Two lists would multiply.
        guard let list = (test.condition as? InCondition)?.onlyValues, (2..<ValueList.countMin).contains(list.count),
            list.allSatisfy(Self.isScalar), list[0].order(against: list[list.count - 1], collator: nil) != 0,
            !conditions.contains(where: { if case .list = $0.values { true } else { false } })
        else { return nil }
        return .list(list)
    }

    private static func isScalar(_ operand: Field) -> Bool {
        switch operand.type {
        case .int32, .int64, .double, .objectID, .bool, .date: true
        case .string, .binary: operand.bytes.count <= operandSizeMax
        default: false
        }
    }

    /// Nil unless an index fits, and all that could serve the query are ordinary ones without arrays.
    func plan(with indexes: [PlannerIndex]) -> QueryPlan? {
        guard let first = conditions.first?.path ?? sort?.pattern.parts.first?.path else { return nil }
        var best: (index: PlannerIndex, fit: Fit, order: SortedScan, score: Int)?
        for index in first.isID ? [PlannerIndex(definition: .id)] : indexes {
            let definition = index.definition
            let parts = definition.pattern.parts
            let isNamed = parts[0].path == first || conditions.contains { $0.path == parts[0].path }
            guard isNamed || definition.pattern.hasDerivedParts, first.isID || index.isUsable else { continue }
            guard !definition.pattern.hasDerivedParts, index.multikeyFields == 0, definition.collation == nil,
                definition.partialFilter == nil, !parts.contains(where: \.isHashed), !conditions.isEmpty || !definition.isSparse
            else { return nil }
            let fit = fit(parts)
            let isUniqueLookup = definition.isUnique && fit.pointFields == parts.count
            guard fit.boundedFields == conditions.count,
                let order = sort.map({ index.order(for: $0, constantFields: fit.constantFields, boundedFields: fit.boundedFields) })
                    ?? SortedScan()
            else {
                if isUniqueLookup { return nil }
                continue
            }
            // As in `IndexCandidate.score`.
            let score = (isUniqueLookup ? 64 : 0) - parts.count
            if score > best?.score ?? .min { best = (index, fit, order, score) }
        }
        guard let best, let access = access(to: best.index.definition, best.fit, order: best.order) else { return nil }
        let plan = QueryPlan(access: access, isSorted: true, filter: filter, sort: sort)
        plan.origin = ScanOrigin(
            index: best.index,
            bounds: [],
            isReversed: best.order.isReversed,
            leadingFields: max(best.fit.constantFields, best.order.sortedFields),
            boundedFields: best.fit.boundedFields
        )
        plan.isOneKey = best.fit.constantFields == best.index.definition.pattern.parts.count
        if case .ids = access { plan.givesOnlyMatches = true }
        return plan
    }

    private func fit(_ parts: [KeyPattern.Part]) -> Fit {
        var fit = Fit()
        for part in parts {
            guard let condition = conditions.first(where: { $0.path == part.path }) else { break }
            fit.boundedFields += 1
            if case .range = condition.values { break }
            if case .one = condition.values, fit.constantFields == fit.pointFields { fit.constantFields += 1 }
            fit.pointFields += 1
        }
        return fit
    }

    private func access(
        to index: IndexDefinition,
        _ fit: Fit,
        order: SortedScan
    ) -> QueryPlan.Access? {
        // There is one key until a list turns it into several.
        var key: [UInt8] = []
        var keys: [[UInt8]] = []
        var last = conditions.isEmpty ? ValueInterval.all.range(isDescending: index.pattern.parts[0].isDescending) : nil
        var singleValued = order.singleValuedFields
        var proving: UInt32 = 0
        for (field, part) in index.pattern.parts.prefix(fit.boundedFields).enumerated() {
            guard let condition = conditions.first(where: { $0.path == part.path }) else { return nil }
            if condition.isExpression { proving |= 1 << field }
            switch condition.values {
            case .one(let operand):
                let value = operand.value
                if keys.isEmpty {
                    key.reserveCapacity(48)
                    OrderedKey.append(value, descending: part.isDescending, to: &key)
                }
                for number in keys.indices { OrderedKey.append(value, descending: part.isDescending, to: &keys[number]) }
            case .list(let operands): keys = Self.keys(of: operands, after: key, isDescending: part.isDescending)
            case .range(let first, let second):
                guard var interval = first.comparison?.interval else { return nil }
                if let other = second?.comparison?.interval { interval = interval.intersection(other) }
                last = interval.range(isDescending: part.isDescending)
                // An interval that no value lies in, as of `{$lt: ""}`, can become empty by inversion.
                guard !interval.isEmpty, !interval.isPoint, last?.lower != last?.upper else { return nil }
                if second != nil { singleValued |= 1 << field }
            }
        }
        let size = keys.reduce(0) { $0 + 64 + $1.count + (last?.upper.count ?? 0) }
        guard keys.count <= 1 || spend(size / 4, bytes: 2 * size) else { return nil }
        if index.isID, last == nil { return .ids(keys.isEmpty ? [key] : order.isReversed ? keys.reversed() : keys) }
        let ranges = keys.isEmpty ? [Self.range(last, after: key)] : keys.map { Self.range(last, after: $0) }
        guard case let merged = TermRange.merged(ranges), !merged.isEmpty else { return nil }
        if index.isID { singleValued = 0 }
        return .index(
            IndexScan(
                index: index,
                ranges: merged,
                isReversed: order.isReversed,
                singleValuedFields: singleValued,
                provingFields: proving
            )
        )
    }

    /// The terms that begin with `key`, and whose next field is in `last` if that is given.
    private static func range(_ last: TermRange?, after key: [UInt8]) -> TermRange {
        guard let last else { return TermRange(lower: key, upper: ValueBoundary.successor(of: key)) }
        return key.isEmpty ? last : TermRange(lower: key + last.lower, upper: key + last.upper)
    }

    /// Ascending and distinct.
    private static func keys(of operands: [Field], after prefix: [UInt8], isDescending: Bool) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        keys.reserveCapacity(operands.count)
        for operand in operands {
            var key: [UInt8] = []
            key.reserveCapacity(prefix.count + operand.payload.count + 16)
            key += prefix
            OrderedKey.append(operand.value, descending: isDescending, to: &key)
            if key != keys.last { keys.append(key) }
        }
        return isDescending ? keys.reversed() : keys
    }
}
