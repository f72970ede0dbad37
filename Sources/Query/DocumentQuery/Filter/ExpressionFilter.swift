// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The operators that compute a value from the whole document: `$expr` and `$sampleRate`.
enum ExpressionFilter {
    static func parse(_ parser: FilterParser, _ operand: Field) throws(DocumentError) -> FilterNode {
        try parser.require(.expressions, for: operand)
        return try withDocumentError { try node(for: operand, parser) }
    }

    static func parseSampleRate(_ parser: FilterParser, _ operand: Field) throws(DocumentError) -> FilterNode {
        try parser.require(.expressions, for: operand)
        guard let rate = operand.value.asDouble, rate >= 0, rate <= 1 else { throw operand.unexpected("a number from 0 to 1") }
        return .document(
            DocumentTest(source: operand) { [random = parser.context.randomBits] _ in Double(random() >> 11) * 0x1p-53 < rate }
        )
    }

    /// `{$name: ["$path", constant]}`.
    private typealias Comparison = (name: String, path: QueryPath, value: Value)

    /// Each operator, and what it becomes when its arguments are swapped.
    private static let mirrored = ["$eq": "$eq", "$lt": "$gt", "$lte": "$gte", "$gt": "$lt", "$gte": "$lte"]

    /// The `$and` and `$or` of an expression become those of the filter, so that the planner sees the comparisons below them.
    private static func node(for operand: Field, _ parser: FilterParser) throws -> FilterNode {
        let call: Field? = onlyField(of: operand)
        if let call, call.name == "$and" || call.name == "$or", let arguments = call.elements {
            return try connective(of: arguments, isAny: call.name == "$or", source: operand, parser)
        }
        if let test = try call.flatMap({ try plainEquality($0, parser.context.collator) }) { return exactly(test, source: operand) }
        let expression: Expression = try Expression(operand.value, context: parser.context)
        if let constant = expression.constant { return constant.isTruthy ? .and([]) : .or([]) }
        let (comparison, collator) = (call.flatMap { self.comparison($0, parser.context) }, parser.context.collator)
        if let test = try comparison.flatMap({ try membership($0, collator) }) {
            return exactly(test, source: operand, isList: comparison?.name == "$in")
        }
        var test = DocumentTest(source: operand) { document throws(DocumentError) in
            try expression.evaluate(document)?.isTruthy ?? false
        }
        test.ranges = comparison.flatMap { range($0, collator) }.map { [$0] } ?? []
        return .document(test)
    }

    /// A constant that decides the result spares the other arguments, wherever it stands.
    private static func connective(of arguments: Document, isAny: Bool, source: Field, _ parser: FilterParser) throws -> FilterNode
    {
        var (nodes, isDecided): ([FilterNode], Bool) = ([], false)
        for argument in arguments {
            try charge(32 + argument.bytes.count / 8)
            try allocate(256 + argument.bytes.count)
            if !isAny, let test = nodes.last?.decisiveTest, requiresOnlyPresence(argument, of: test.path) { continue }
            switch try node(for: .wrapping(argument.value, name: "$expr"), parser) {
            case .and(let children) where children.isEmpty: isDecided = isDecided || isAny
            case .or(let children) where children.isEmpty: isDecided = isDecided || !isAny
            case let child: nodes.append(child)
            }
        }
        if isDecided { return isAny ? .and([]) : .or([]) }
        guard isAny else { return .all(nodes) }
        let implied: [FilterNode] = nodes.flatMap { if case .document(let test) = $0 { test.implied } else { [FilterNode]() } }
        guard nodes.count > 1, implied.count == nodes.count, case .field(let test) = try InCondition.anyOf(implied, parser) else {
            return .any(nodes)
        }
        let hasList: Bool = nodes.contains { if case .document(let test) = $0 { test.isList } else { false } }
        return exactly(test, source: source, isList: hasList)
    }

    /// The arguments of `{name: ["$field", other]}`, if the first names a top-level field.
    private static func arguments(of call: Field, named name: String) -> (path: QueryPath, other: Field)? {
        guard call.name == name, var arguments = call.elements?.makeIterator(), let first = arguments.next(),
            let other = arguments.next(),
            arguments.next() == nil, first.type == .string, let text = first.stringBytes, (2...256).contains(text.count),
            text[0] == UInt8(ascii: "$"),
            !text.dropFirst(1).buffer.contains(where: { $0 == 0 || $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "$") })
        else { return nil }
        return (QueryPath(text.dropFirst(1)), other)
    }

    private static func onlyField(of operand: Field) -> Field? {
        operand.subdocument.flatMap { document in document.first.flatMap { $0.bytes.count + 5 == document.size ? $0 : nil } }
    }

    /// `membership` for the equality of a field and a scalar, as object mappers send it, without parsing an expression.
    private static func plainEquality(_ call: Field, _ collator: (any Collator)?) throws -> FieldTest? {
        guard let (path, other) = arguments(of: call, named: "$eq") else { return nil }
        let literal = onlyField(of: other).flatMap { $0.name == "$literal" ? $0 : nil }
        let operand = literal ?? other
        switch operand.type {
        case .int32, .int64, .double, .objectID, .bool, .date: break
        case .string where literal != nil || operand.stringBytes?.buffer.first != UInt8(ascii: "$"): break
        default: return nil
        }
        return FieldTest(path, try ComparisonCondition(.equal, operand, collator: collator), "$eq", operand)
    }

    /// Whether it is `{$ne: ["$path", "$$REMOVE"]}`. An equality implies that, and an index can then prove the whole filter.
    private static func requiresOnlyPresence(_ operand: Field, of path: QueryPath) -> Bool {
        guard let call = onlyField(of: operand), let found = arguments(of: call, named: "$ne") else { return false }
        return found.path == path && found.other.value == "$$REMOVE"
    }

    private static func comparison(_ call: Field, _ context: QueryContext) -> Comparison? {
        guard call.name == "$in" || mirrored[call.name] != nil, let arguments = call.value.asArray, arguments.count == 2 else {
            return nil
        }
        for (name, reference, other) in [
            (call.name, arguments[0], arguments[1]), (mirrored[call.name], arguments[1], arguments[0]),
        ] {
            guard let name, let text = reference.asString?.utf8, text.starts(with: "$".utf8), !text.starts(with: "$$".utf8),
                let value = (try? Expression(other, context: context))?.constant
            else { continue }
            return (name, Array(text.dropFirst()).withView(QueryPath.init(_:)), value)
        }
        return nil
    }

    /// The filter `{path: value}` or `{path: {$in: values}}` for a comparison with values other than arrays.
    private static func membership(_ comparison: Comparison, _ collator: (any Collator)?) throws -> FieldTest? {
        guard comparison.name == "$eq" || comparison.name == "$in" else { return nil }
        let size: Int = try ValueLimits.size(of: comparison.value)
        guard size < Document.sizeMax / 2 else { return nil }
        try charge(size / 4)
        try allocate(size)
        let operand: Field = .wrapping(comparison.value)
        guard let values = comparison.name == "$eq" ? [operand] : operand.elements.map(Array.init),
            !values.contains(where: { $0.type == .array || $0.type == .undefined })
        else { return nil }
        if values.count == 1 {
            return FieldTest(comparison.path, try ComparisonCondition(.equal, values[0], collator: collator), "$eq", values[0])
        }
        return FieldTest(comparison.path, try InCondition(values: values, patterns: [], collator: collator), "$in", operand)
    }

    /// Holds if the value at the path itself meets the condition, not an element of an array or a missing field.
    ///
    /// Then so does the filter, which an index can serve.
    private static func exactly(_ test: FieldTest, source: Field, isList: Bool = false) -> FilterNode {
        .document(
            DocumentTest(source: source, implied: [.field(test)], isImpliedExactly: true, isList: isList) {
                document throws(DocumentError) in
                try charge(4 + document.size / 16)
                var field: Field? = test.path.field(0, of: document)
                for step in 1..<test.path.depth {
                    field = field?.subdocument.flatMap { test.path.field(step, of: $0) }
                }
                guard let field else { return false }
                return try test.condition.matches(field)
            }
        )
    }

    /// Expressions compare across types, and an array as a whole, so the bounds hold only for an index without arrays.
    private static func range(_ comparison: Comparison, _ collator: (any Collator)?) -> FieldConstraint? {
        guard comparison.name != "$eq", comparison.name != "$in", !comparison.path.hasPosition, comparison.value.type != .minKey,
            comparison.value.type != .array, !comparison.value.isNullish
        else { return nil }
        let point = ValueInterval(point: comparison.value, collator: collator)
        var interval = ValueInterval.all
        switch comparison.name {
        case "$lt": interval.upper = point.lower
        case "$lte": interval.upper = point.upper
        case "$gt": interval.lower = point.upper
        default: interval.lower = point.lower
        }
        var constraint = FieldConstraint(path: comparison.path, bounds: ValueBounds([interval]), needsSingleValue: true)
        constraint.allowsMissing = comparison.name.hasPrefix("$lt")
        return constraint
    }
}
