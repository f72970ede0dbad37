// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$all` with many values: one pass over the values at the path, with a binary search for each.
///
/// An instance tests one document. It matches at the value that completes the list.
final class AllCondition: FieldCondition, @unchecked Sendable {  // Owner: the one thread that tests the document.
    /// So many values stay equalities, for indexes and the positional operator.
    private static let equalityCountMax: Int = 32

    private let values: SortedFields
    private var isFound: [Bool]
    private var missingCount: Int

    private init(_ values: SortedFields) {
        (self.values, missingCount) = (values, values.fields.count)
        isFound = Array(repeating: false, count: missingCount)
    }

    /// The node for a list of plain values.
    static func node(_ elements: [Field], _ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        // Outside queries the filter's nodes are inspected, and within `$elemMatch` they may test single values.
        let canSearch: Bool = !clause.parser.features.isEmpty && !clause.parser.isInElementMatch
        var (nodes, searched): ([FilterNode], [Field]) = ([], [])
        for (index, element) in elements.enumerated() {
            let isPlain: Bool = element.type != .regex && element.type != .null && element.type != .undefined
            if canSearch, isPlain, index > 0, index < elements.count - equalityCountMax {
                searched.append(element)
            } else {
                nodes.append(try clause.parser.literal(element, at: clause.path))
            }
        }
        guard !searched.isEmpty else { return .all(nodes) }
        let (values, path, operand) = (
            try SortedFields(searched, collator: clause.collator).distinct(), clause.path, clause.operand
        )
        let test: DocumentTest = DocumentTest(source: .wrapping(["$all": operand.value], name: path.text)) {
            document throws(DocumentError) in
            try charge(values.fields.count / 32)
            return try FieldTest(path, AllCondition(values), "$all", operand).match(document) != nil
        }
        return .and(nodes + [.document(test)])
    }

    func matches(_ field: Field) throws(DocumentError) -> Bool {
        guard let index = try values.index(of: field), !isFound[index] else { return false }
        isFound[index] = true
        missingCount -= 1
        return missingCount == 0
    }
}
