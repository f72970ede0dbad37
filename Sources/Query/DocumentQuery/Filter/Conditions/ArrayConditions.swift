// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// `$size`.
struct SizeCondition: FieldCondition {
    let size: Int

    static func parse(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        guard let size = clause.operand.value.asExactInt64, size >= 0, size <= Int32.max else {
            throw clause.operand.unexpected("a whole number from 0 to \(Int32.max)")
        }
        return clause.node(SizeCondition(size: Int(size)))
    }

    var testsElements: Bool { false }

    func matches(_ field: Field) -> Bool { field.elements?.count { _ in true } == size }
}

/// `$elemMatch`: one element of an array must meet all conditions.
final class ElementMatchCondition: FieldCondition {
    let node: FilterNode
    /// Whether `node` is a filter on elements that are documents, rather than operators on the elements themselves.
    let isFilter: Bool

    init(_ document: Document, parser: FilterParser) throws(DocumentError) {
        var parser = parser
        parser.isInElementMatch = true
        isFilter =
            document.first.map { !QueryPath.isOperator($0.nameBytes.buffer) || FilterParser.documentOperators[$0.name] != nil }
            ?? true
        node = try isFilter ? parser.filter(document) : parser.operators(document, at: QueryPath(components: [[]]))
    }

    static func parse(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        guard let document = clause.operand.subdocument else { throw clause.operand.unexpected("a document") }
        return clause.node(try ElementMatchCondition(document, parser: clause.parser))
    }

    var testsElements: Bool { false }

    func accepts(_ element: Field) throws(DocumentError) -> Bool {
        guard isFilter else { return try node.matches(element: element) }
        guard let document = element.container else { return false }
        return try node.matches(document)
    }

    func match(_ field: Field) throws(DocumentError) -> FilterMatch? {
        guard let elements = field.elements else { return nil }
        for (index, element) in elements.enumerated() where try accepts(element) { return FilterMatch(position: index) }
        return nil
    }

    func matches(_ field: Field) throws(DocumentError) -> Bool { try match(field) != nil }
}
