// SPDX-License-Identifier: Apache-2.0

package import BSON

extension Filter {
    /// The filter's fields and operators, with `"?"` for every value; of a large filter, the first 200 conditions.
    package var shape: Value {
        var room = 200
        return root.shape(&room)
    }

    /// The key patterns of the indexes that would serve the filter and a sort: one, or one for each branch of an `$or`.
    package func suggestedIndexes(sort: SortOrder?) -> [Document] {
        guard !needsIndex else { return [] }
        let shared: [FieldConstraint] = narrowing(root)
        var plans: [[FieldConstraint]] = [shared]
        for case .or(let branches) in root.conjuncts.prefix(64) where (2...16).contains(branches.count) {
            // A branch without a condition for an index needs a scan, whatever the others have.
            let own: [[FieldConstraint]] = branches.map(narrowing)
            if own.contains(where: \.isEmpty) { continue }
            plans = own.map { $0 + shared }
            break
        }
        var patterns: [Document] = []
        for plan in plans where !plan.contains(where: { $0.path.isID && $0.bounds.hasOnlyPoints }) {
            guard let pattern = Self.keyPattern(for: plan, sort: sort) else { continue }
            if !patterns.contains(where: { $0.compare(pattern) == 0 }) { patterns.append(pattern) }
        }
        return patterns
    }

    private func narrowing(_ node: FilterNode) -> [FieldConstraint] {
        FieldConstraint.constraints(of: Array(node.conjuncts.prefix(64)), collator: collator)
            .filter { !$0.isWeak && !$0.bounds.isAll }
    }

    /// Equalities, then the sort, then a range; nil if no index would help.
    private static func keyPattern(for constraints: [FieldConstraint], sort: SortOrder?) -> Document? {
        var fields: [(String, Value)] = []
        func add(_ path: QueryPath, direction: Value = 1) {
            guard fields.count < KeyPattern.fieldsMax, !fields.contains(where: { $0.0 == path.text }) else { return }
            fields.append((path.text, direction))
        }
        for constraint in constraints where constraint.bounds.hasOnlyPoints { add(constraint.path) }
        for part in sort?.pattern.parts ?? [] { add(part.path, direction: part.isDescending ? -1 : 1) }
        if let range = constraints.first(where: { !$0.bounds.hasOnlyPoints }) { add(range.path) }
        return fields.isEmpty || fields[0].0 == "_id" ? nil : Document(fields)
    }
}

extension FilterNode {
    fileprivate func shape(_ room: inout Int) -> Value {
        room -= 1
        func shapes(_ children: [FilterNode]) -> Value {
            .array(children.prefix(200).compactMap { room > 0 ? $0.shape(&room) : nil })
        }
        return switch self {
        case .field(let test): [test.path.text: [test.operatorName: "?"]]
        case .and(let children): children.isEmpty ? [:] : ["$and": shapes(children)]
        case .or(let children): ["$or": shapes(children)]
        case .not(let child): ["$nor": shapes([child])]
        case .document(let test): [test.source.name: "?"]
        }
    }
}
