// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Moves the conditions of `$match` in front of stages that do not affect them, so that indexes can serve them.
///
/// Where a condition cannot move, a weaker copy of it may go on. No move makes a pipeline fail that would not have failed.
enum MatchPushdown {
    /// A condition, and the index of the stage before which it runs.
    private typealias Placement = (position: Int, condition: Document, isRewritten: Bool)

    /// The expression operators that accept any arguments.
    private static let infallibleOperators: Set<String> = [
        "$and", "$or", "$not", "$eq", "$ne", "$lt", "$lte", "$gt", "$gte", "$ifNull", "$type",
    ]

    static func apply(to stages: [any Stage]) throws -> [any Stage] {
        var result: [any Stage] = []
        for stage in stages {
            // Splitting filters must not multiply the stages without bound, nor revive what a constant false has spared.
            guard let match = stage as? MatchStage, !result.isEmpty, result.count < Pipeline.stageCountMax,
                !match.filter.root.conjuncts.contains(where: { if case .or(let branches) = $0 { branches.isEmpty } else { false } })
            else {
                result.append(stage)
                continue
            }
            let placed: [Placement] = try conjuncts(of: match.filter.source).flatMap {
                try placements(of: $0, in: result, hasCollation: match.context.collator != nil)
            }
            let positions: [Int] = Set(placed.map(\.position)).sorted(by: >)
            if positions.count == 1, !placed.contains(where: \.isRewritten) {
                result.insert(match, at: positions[0])
                continue
            }
            for position in positions {
                try charge(placed.count)
                let moved: [Value] = placed.filter { $0.position == position }.map { .document($0.condition) }
                result.insert(try MatchStage(moved.count == 1 ? moved[0] : ["$and": .array(moved)], match.context), at: position)
            }
        }
        return result
    }

    private static func conjuncts(of filter: Document) -> [Document] {
        filter.flatMap { field -> [Document] in
            if field.name == "$and" { return branches(of: field).flatMap(conjuncts) }
            return field.name == "$expr" ? conjuncts(ofExpression: field.value) : [[field.name: field.value]]
        }
    }

    private static func conjuncts(ofExpression expression: Value) -> [Document] {
        guard let call = expression.asDocument?.first, call.name == "$and", let arguments = call.value.asArray else {
            return [["$expr": expression]]
        }
        return arguments.flatMap(conjuncts(ofExpression:))
    }

    private static func branches(of field: Field) -> [Document] { field.value.asArray?.compactMap(\.asDocument) ?? [] }

    /// The earliest place for a condition, and those of its weaker copies.
    ///
    /// One that can fail passes only sorts, since earlier stages may guard it.
    private static func placements(of condition: Document, in stages: [any Stage], hasCollation: Bool) throws -> [Placement] {
        try charge(64 + 16 * stages.count)
        var placed: [Placement] = [(stages.count, condition, false)]
        var tested: [QueryPath]? = try paths(of: condition)
        for (index, stage) in stages.enumerated().reversed() where tested == nil || !(stage is MatchStage) {
            let last: Int = placed.count - 1
            // A stage that does not say what it changes may also make documents, so even a constant stays behind it.
            let isKnown: Bool = stage.changedFields != nil || (stage as? TransformStage)?.keptFields != nil
            if try stage is SortStage || (isKnown && tested?.allSatisfy { try stage.inputPath(of: $0) == $0 } == true) {
                placed[last].position = index
                continue
            }
            guard tested != nil else { break }
            if isKnown, let renamed = try renaming(placed[last].condition, by: stage.inputPath) {
                placed[last] = (index, renamed, true)
            } else if let weaker = try implied(by: placed[last].condition, before: stage, hasCollation: hasCollation) {
                placed.append((index, weaker, true))
            } else {
                break
            }
            tested = try paths(of: placed[placed.count - 1].condition)
        }
        return placed
    }

    /// The paths that a filter tests; nil if it may look at any, or may fail.
    private static func paths(of filter: Document) throws -> [QueryPath]? {
        var found: [QueryPath] = []
        let copy: Document? = try renaming(filter) { path in
            found.append(path)
            return path
        }
        return copy == nil ? nil : found
    }

    /// The filter with each path replaced; nil if `rename` refuses one, or as for `paths`.
    private static func renaming(_ filter: Document, by rename: (QueryPath) throws -> QueryPath?) throws -> Document? {
        try charge(32 + filter.size / 8)
        var builder: DocumentBuilder = DocumentBuilder(capacity: filter.size)
        for field in filter {
            if ["$and", "$or", "$nor"].contains(field.name) {
                let given: [Document] = branches(of: field)
                let renamed: [Value] = try given.compactMap { try renaming($0, by: rename).map(Value.document) }
                guard renamed.count == given.count else { return nil }
                builder.append(field.name, .array(renamed))
            } else if field.name == "$expr" {
                guard let renamed = try renaming(expression: field.value, by: rename) else { return nil }
                builder.append(field.name, renamed)
            } else {
                guard !field.name.startsWithDollar, let path = try rename(QueryPath(field.nameBytes)) else { return nil }
                builder.append(path.text, valueOf: field)
            }
        }
        return builder.finish()
    }

    private static func renaming(expression: Value, by rename: (QueryPath) throws -> QueryPath?) throws -> Value? {
        try charge(16)
        switch expression {
        case .string(let text) where text.startsWithDollar:
            let rest: String = text.droppingBytes(1)
            if rest.startsWithDollar { return ["$ROOT", "$CURRENT"].contains(rest.firstPathPart) ? nil : expression }
            return try rename(QueryPath(text: rest)).map { .string("$" + $0.text) }
        case .array(let elements):
            let renamed: [Value] = try elements.compactMap { try renaming(expression: $0, by: rename) }
            return renamed.count == elements.count ? .array(renamed) : nil
        case .document(let document):
            guard let call = document.first, call.name != "$literal" else { return expression }
            guard infallibleOperators.contains(call.name) || (call.name == "$in" && call.value.asArray?.last?.type == .array) else {
                return nil
            }
            return try renaming(expression: call.value, by: rename).map { [call.name: $0] }
        default: return expression
        }
    }

    /// A filter on a stage's input that keeps all that goes into the output that `filter` matches; nil if there is none.
    private static func implied(by filter: Document, before stage: any Stage, hasCollation: Bool) throws -> Document? {
        try charge(32 + filter.size / 8)
        var parts: [(String, Value)] = []
        for field in filter {
            if field.name == "$and" || field.name == "$or" {
                let given: [Document] = branches(of: field)
                let weaker: [Value] = try given.compactMap {
                    try implied(by: $0, before: stage, hasCollation: hasCollation).map(Value.document)
                }
                if weaker.count == given.count || (field.name == "$and" && !weaker.isEmpty) {
                    parts.append((field.name, .array(weaker)))
                }
            } else if !field.name.startsWithDollar, let path = try stage.sourcePath(of: QueryPath(field.nameBytes)),
                let operand = scalarConditions(of: field, hasCollation: hasCollation)
            {
                parts.append((path.text, operand))
            }
        }
        return parts.isEmpty ? nil : Document(parts)
    }

    /// The operators of a field that only a scalar other than null meets, and that cannot tell equal values apart.
    private static func scalarConditions(of field: Field, hasCollation: Bool) -> Value? {
        func isScalar(_ operand: Field) -> Bool {
            switch operand.type {
            case .null, .undefined, .array, .document, .minKey, .maxKey: false
            case .regex: !hasCollation
            default: true
            }
        }
        guard FilterParser.holdsOperators(field), let operators = field.subdocument else {
            return isScalar(field) ? field.value : nil
        }
        let kept: [Field] = operators.filter { operand in
            switch operand.name {
            case "$eq", "$lt", "$lte", "$gt", "$gte": isScalar(operand)
            case "$in": operand.elements?.allSatisfy(isScalar) == true
            case "$regex", "$options": !hasCollation
            default: false
            }
        }
        return kept.isEmpty ? nil : .document(Document(kept.map { ($0.name, $0.value) }))
    }
}

extension String {
    var firstPathPart: String {
        utf8.firstIndex(of: UInt8(ascii: ".")).map { String(decoding: utf8[..<$0], as: UTF8.self) } ?? self
    }
}
