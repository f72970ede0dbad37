// SPDX-License-Identifier: Apache-2.0

package import BSON

extension Filter {
    /// The filter's fields and operators, with `"?"` for every value.
    package var shape: Value { root.shape }

    /// The key pattern of an index that would serve the filter and a sort: equalities, then the sort, then a range.
    ///
    /// Nil if no index would help.
    package func suggestedIndex(sort: SortOrder?) -> Document? {
        guard !needsIndex else { return nil }
        let constraints: [FieldConstraint] = FieldConstraint.constraints(of: Array(root.conjuncts.prefix(64)), collator: collator)
            .filter { !$0.isWeak && !$0.bounds.isAll }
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
    fileprivate var shape: Value {
        switch self {
        case .field(let test): [test.path.text: [test.operatorName: "?"]]
        case .and(let children): children.isEmpty ? [:] : ["$and": .array(children.map(\.shape))]
        case .or(let children): ["$or": .array(children.map(\.shape))]
        case .not(let child): ["$nor": [child.shape]]
        case .document(let test): [test.source.name: "?"]
        }
    }
}
