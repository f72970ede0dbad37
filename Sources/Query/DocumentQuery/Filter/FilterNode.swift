// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A successful match.
struct FilterMatch {
    /// The index of the element that matched, in the outermost array on the path.
    var position: Int?
}

/// What an operator such as `$gt` asks of the value at a path.
///
/// To add an operator, write a type that conforms and list it in `FilterParser.fieldOperators`.
protocol FieldCondition: Sendable {
    func matches(_ field: Field) throws(DocumentError) -> Bool
    /// `matches`, for conditions that can also tell which element of an array matched.
    func match(_ field: Field) throws(DocumentError) -> FilterMatch?
    /// Whether a missing field matches.
    var matchesMissing: Bool { get }
    /// Whether the elements of an array at the end of the path are tested, besides the array itself.
    var testsElements: Bool { get }
    /// The values that can match, for index scans; a missing field counts as null. Nil if any may.
    var bounds: ValueBounds? { get }
}

extension FieldCondition {
    func match(_ field: Field) throws(DocumentError) -> FilterMatch? { try matches(field) ? FilterMatch() : nil }
    var matchesMissing: Bool { false }
    var testsElements: Bool { true }
    var bounds: ValueBounds? { nil }
}

/// A condition on the values at a path.
///
/// It holds if any of them meets it.
final class FieldTest: FieldCondition {
    let path: QueryPath
    /// Most conditions are comparisons, so those are stored inline and called directly.
    let comparison: ComparisonCondition?
    /// Set unless `comparison` is.
    private let other: (any FieldCondition)?
    /// The operator and its operand as the filter has them.
    let operand: Field
    let operatorName: String

    init(_ path: QueryPath, _ condition: any FieldCondition, _ operatorName: String, _ operand: Field) {
        self.path = path
        comparison = nil
        other = condition
        self.operatorName = operatorName
        self.operand = operand
    }

    init(_ path: QueryPath, _ comparison: ComparisonCondition, _ operatorName: String, _ operand: Field) {
        self.path = path
        self.comparison = comparison
        other = nil
        self.operatorName = operatorName
        self.operand = operand
    }

    /// The condition, for casts to its type. The test itself stands for a comparison.
    var condition: any FieldCondition { other ?? self }
    var matchesMissing: Bool { comparison?.matchesMissing ?? (other?.matchesMissing == true) }
    var testsElements: Bool { other?.testsElements ?? true }
    var bounds: ValueBounds? { comparison?.bounds ?? other?.bounds }

    func matches(_ field: Field) throws(DocumentError) -> Bool {
        if let comparison { return try comparison.matches(field) }
        return try other?.matches(field) == true
    }

    func match(_ field: Field) throws(DocumentError) -> FilterMatch? {
        if let comparison { return try comparison.matches(field) ? FilterMatch() : nil }
        return try other?.match(field)
    }

    /// The value that the field must equal, if this is an equality.
    var equality: Field? { comparison.flatMap { $0.relation == .equal ? $0.operand : nil } }

    func match(_ document: Document, step: Int = 0) throws(DocumentError) -> FilterMatch? {
        try charge(4 + document.size / 16)
        let field = path.field(step, of: document)
        if let field, step == path.depth - 1 {
            if let elements = field.elements, testsElements {
                for (index, element) in elements.enumerated() where try matches(element) {
                    return FilterMatch(position: index)
                }
            }
            return try match(field)
        }
        if let subdocument = field?.subdocument { return try match(subdocument, step: step + 1) }
        if let elements = field?.elements { return try match(elements: elements, step: step + 1) }
        return matchesMissing ? FilterMatch() : nil
    }

    /// The component at `step` may name a field of each element, and also an element by its position.
    private func match(elements: Document, step: Int) throws(DocumentError) -> FilterMatch? {
        for (index, element) in elements.enumerated() {
            if let subdocument = element.subdocument, try matches(subdocument, from: step, offsets: 1) {
                return FilterMatch(position: index)
            }
            guard path.names(element, at: step) else { continue }
            var found: FilterMatch?
            if step == path.depth - 1 {
                found = try match(element)
            } else if let subdocument = element.subdocument {
                found = try match(subdocument, step: step + 1)
            } else if let inner = element.elements {
                found = try match(elements: inner, step: step + 1)
            }
            if let found { return found }
        }
        return nil
    }

    /// Whether a document matches the rest of the path from any of several steps: `step + n` for each bit `n` of `offsets`.
    ///
    /// An element that a number names is entered both with and without that number. To follow one way after the other would take
    /// exponential time.
    private func matches(_ document: Document, from step: Int, offsets: UInt128) throws(DocumentError) -> Bool {
        var rest = offsets
        while rest != 0 {
            try charge(4 + rest.nonzeroBitCount * document.size / 16)
            let offset = rest.trailingZeroBitCount
            guard step + offset < path.depth - 1 else { return try match(document, step: step + offset) != nil }
            guard let field = path.field(step + offset, of: document), field.container != nil else {
                if matchesMissing { return true }
                rest &= rest - 1
                continue
            }
            let named = rest.nonzeroBitCount == 1 ? rest : self.offsets(naming: field, from: step, among: rest) & continuing(step)
            if try matches(within: field, from: step + 1, offsets: named) { return true }
            rest &= ~named
        }
        return false
    }

    /// The same for a field, which has nothing to match unless it is a document or an array.
    private func matches(within field: Field, from step: Int, offsets: UInt128) throws(DocumentError) -> Bool {
        guard offsets != 0, let container = field.container else { return false }
        guard field.type == .array else { return try matches(container, from: step, offsets: offsets) }
        for element in container {
            let named = self.offsets(naming: element, from: step, among: offsets)
            let further = named & continuing(step)
            if named != further, try matches(element) { return true }
            let (start, next) = element.type == .document ? (step, offsets | further << 1) : (step + 1, further)
            if try matches(within: element, from: start, offsets: next) { return true }
        }
        return false
    }

    /// The offsets from `step` that lie before the last component.
    private func continuing(_ step: Int) -> UInt128 { ~(UInt128.max << (path.depth - 1 - step)) }

    private func offsets(naming field: Field, from step: Int, among offsets: UInt128) -> UInt128 {
        var (rest, named) = (offsets, UInt128.zero)
        while rest != 0 {
            if path.names(field, at: step + rest.trailingZeroBitCount) { named |= 1 << rest.trailingZeroBitCount }
            rest &= rest - 1
        }
        return named
    }
}

/// A test of a whole document, such as `$expr`.
struct DocumentTest: Sendable {
    /// The operator and its operand as the filter has them.
    let source: Field
    /// Conditions that every matching document meets, and that an index may serve.
    var implied: [FilterNode] = []
    /// Whether `implied` says the same as the test, of a document that has the path and no array on it.
    var isImpliedExactly: Bool = false
    /// The same for conditions that no filter can express.
    var ranges: [FieldConstraint] = []
    /// Whether `implied` comes from an `$in` within `$expr`.
    var isList: Bool = false
    /// Set for `$text` and `$near`.
    var search: IndexSearch?
    let matches: @Sendable (Document) throws(DocumentError) -> Bool
}

/// A parsed filter.
enum FilterNode: Sendable {
    /// Without children it matches everything.
    case and([FilterNode])
    /// Without children it matches nothing.
    case or([FilterNode])
    indirect case not(FilterNode)
    case field(FieldTest)
    indirect case document(DocumentTest)

    static func all(_ nodes: [FilterNode]) -> FilterNode { nodes.count == 1 ? nodes[0] : .and(nodes) }
    static func any(_ nodes: [FilterNode]) -> FilterNode { nodes.count == 1 ? nodes[0] : .or(nodes) }

    func matches(_ document: Document) throws(DocumentError) -> Bool {
        switch self {
        case .field(let test): return try test.match(document) != nil
        case .and(let children):
            for child in children where try !child.matches(document) { return false }
            return true
        case .or(let children):
            for child in children where try child.matches(document) { return true }
            return false
        case .not(let child): return try !child.matches(document)
        case .document(let test): return try test.matches(document)
        }
    }

    /// Applies the conditions to one value, whatever their paths, and without entering it if it is an array.
    func matches(element: Field) throws(DocumentError) -> Bool {
        switch self {
        case .field(let test):
            try charge(4 + element.bytes.count / 16)
            return try test.matches(element)
        case .and(let children):
            for child in children where try !child.matches(element: element) { return false }
            return true
        case .or(let children):
            for child in children where try child.matches(element: element) { return true }
            return false
        case .not(let child): return try !child.matches(element: element)
        case .document(let test): return try element.container.map(test.matches) ?? false
        }
    }

    /// The nodes that must all match.
    var conjuncts: [FilterNode] {
        guard case .and(let children) = self else { return [self] }
        return children.contains { if case .and = $0 { true } else { false } } ? children.flatMap(\.conjuncts) : children
    }

    /// The test that decides it for a document that has the path, and no array on it.
    var decisiveTest: FieldTest? {
        switch self {
        case .field(let test): test
        case .document(let expression) where expression.isImpliedExactly: expression.implied.first?.decisiveTest
        default: nil
        }
    }

    /// Every test of a field, except those within `$elemMatch`.
    var fieldTests: [FieldTest] {
        switch self {
        case .field(let test): [test]
        case .and(let children), .or(let children): children.flatMap(\.fieldTests)
        case .not(let child): child.fieldTests
        case .document: []
        }
    }

    var testsOnlyFields: Bool {
        switch self {
        case .field: true
        case .and(let children), .or(let children): children.allSatisfy(\.testsOnlyFields)
        case .not(let child): child.testsOnlyFields
        case .document: false
        }
    }

    /// The filter with every operator spelled out, for `explain`.
    var normalized: Value {
        switch self {
        case .field(let test): [test.path.text: [test.operatorName: test.operand.value]]
        case .not(.field(let test)): [test.path.text: ["$not": [test.operatorName: test.operand.value]]]
        case .and(let children): children.isEmpty ? [:] : ["$and": .array(children.map(\.normalized))]
        case .or(let children): children.isEmpty ? ["$alwaysFalse": 1] : ["$or": .array(children.map(\.normalized))]
        case .not(.or(let children)) where !children.isEmpty: ["$nor": .array(children.map(\.normalized))]
        case .not(let child): ["$nor": [child.normalized]]
        case .document(let test): [test.source.name: test.source.value]
        }
    }
}
