// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// `WHERE BM25(column, text) > 0 ORDER BY BM25(column, text)`, planned. The rules and their first words are ScyllaDB's.
struct WordOrdering: Sendable {
    /// One `BM25(column, text)` of a statement.
    struct Call {
        let column: Identifier
        let text: Term
    }

    let column: ColumnSchema
    let index: IndexSchema
    /// The text of each call, which must all be the same.
    private var texts: [Expression] = []
    private let threshold: Expression

    /// Nil for a statement without `BM25`.
    ///
    /// - Parameter selected: the calls among the selectors.
    init?(_ select: SelectStatement, selected: [Call], of table: TableSchema, _ compiler: inout ExpressionCompiler) throws(CQLError)
    {
        let relations: [(call: Call, relation: Relation)] = select.relations.compactMap { relation in
            if case .score(let column, let text) = relation.subject { (Call(column: column, text: text), relation) } else { nil }
        }
        let orderings: [Call] = select.orderBy.compactMap { ordering in
            ordering.words.map { Call(column: ordering.column, text: $0) }
        }
        guard let first = relations.first?.call ?? orderings.first else {
            guard selected.isEmpty else {
                throw .invalid("To select BM25(…), add WHERE BM25(…) > 0 and ORDER BY BM25(…)")
            }
            return nil
        }
        guard let column = table.collection == nil ? table.column(first.column.name) : nil else {
            throw .invalid("BM25() takes a column of text with a fulltext index, and the table has no \(first.column.name)")
        }
        guard table.view == nil else { throw .invalid("A materialized view has no fulltext index; search its base table") }
        guard let index = table.indexes.first(where: { $0.column == column.id && $0.isWordIndex }) else {
            let target: String = "\(SchemaText.qualifiedName(table)) (\(CQLIdentifier.quotedIfNeeded(column.name)))"
            throw .invalid(
                "BM25() needs an index; run CREATE CUSTOM INDEX ON \(target) USING '\(IndexSchema.fulltextClass)'"
            )
        }
        let bound: Term = try Self.threshold(of: relations.map(\.relation))
        try Self.checkClauses(select, orderingCount: orderings.count)
        (self.column, self.index) = (column, index)
        threshold = try compiler.compile(bound, as: .float, for: "[bm25]")
        for call in selected + relations.map(\.call) + orderings {
            guard call.column.name == column.name else {
                throw .invalid("A statement searches one column, but BM25() names \(column.name) and \(call.column.name)")
            }
            texts.append(try compiler.compile(call.text, as: .text, for: column.name))
        }
        let constants: [[UInt8]] = texts.compactMap { if case .constant(let bytes) = $0 { bytes } else { nil } }
        guard constants.allSatisfy({ $0 == constants[0] }) else { throw Self.differentTexts }
        if case .constant(let bytes) = threshold { try Self.check(threshold: bytes) }
    }

    static let aggregation: CQLError = .invalid(
        "A search with BM25() returns single rows; remove aggregates, GROUP BY and DISTINCT"
    )
    private static let differentTexts: CQLError = .invalid("A statement searches for one text; give it to each BM25()")

    static func badLimit(_ given: String) -> CQLError {
        .invalid(
            "A search with BM25() needs a LIMIT from 1 to \(NearestOrdering.limitMax), got \(given)"
        )
    }

    private static func threshold(of relations: [Relation]) throws(CQLError) -> Term {
        guard let relation = relations.first else { throw .invalid("A search with BM25() needs WHERE BM25(…) > 0") }
        guard relations.count == 1 else { throw .invalid("WHERE has BM25() \(relations.count) times; put all words into one call") }
        guard relation.operator == .greater, case .term(let bound) = relation.operand else {
            throw .invalid("BM25() cannot be compared with \(relation.operator.rawValue); write BM25(…) > 0")
        }
        return bound
    }

    private static func checkClauses(_ select: SelectStatement, orderingCount: Int) throws(CQLError) {
        guard orderingCount == 1, select.orderBy.count == 1 else {
            throw .invalid("A search with BM25() needs ORDER BY BM25(…), with nothing else in that clause")
        }
        guard select.limit != nil else { throw badLimit("none") }
        if select.perPartitionLimit != nil {
            throw .invalid("A search with BM25() ranks the whole table; remove PER PARTITION LIMIT")
        }
        if !select.groupBy.isEmpty || select.isDistinct { throw aggregation }
    }

    private static func check(threshold: [UInt8]?) throws(CQLError) {
        guard threshold?.allSatisfy({ $0 == 0 }) != true else { return }
        throw .invalid("BM25() can be compared only with 0; filter by the selected score in the application")
    }

    /// The text under a request's values.
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> [UInt8] {
        try Self.check(threshold: try threshold.evaluate(bindings).array)
        var first: [UInt8]?
        for expression in texts {
            guard let text = try expression.evaluate(bindings).array else {
                throw .invalid("BM25() on \(column.name) got null or no value; bind the words to search for")
            }
            guard first ?? text == text else { throw Self.differentTexts }
            first = text
        }
        return first ?? []
    }
}
