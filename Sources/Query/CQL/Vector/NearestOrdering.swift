// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// `ORDER BY column ANN OF vector`, planned.
struct NearestOrdering: Sendable {
    static let limitMax: Int = 1000

    let column: ColumnSchema
    let index: IndexSchema
    let settings: VectorIndexSettings
    let vector: Expression

    /// Nil for a statement without `ANN OF`.
    init?(_ select: SelectStatement, of table: TableSchema, _ compiler: inout ExpressionCompiler) throws(CQLError) {
        guard let ordering = select.orderBy.first(where: { $0.nearest != nil }), let term = ordering.nearest else { return nil }
        guard select.orderBy.count == 1 else {
            let isTwice: Bool = select.orderBy.count { $0.nearest != nil } > 1
            throw .invalid(
                isTwice ? "Cannot specify more than one ANN ordering" : "ANN ordering does not support any other ordering"
            )
        }
        if ordering.isDescending { throw .invalid("Descending ANN ordering is not supported") }
        let column: ColumnSchema = try (table.shownInCQL ?? table).resolve(ordering.column)
        guard case .vector(.float, _) = column.type else {
            throw .invalid("ANN ordering is only supported on float vector indexes; \(column.name) is of type \(column.type)")
        }
        guard let index = table.indexes.first(where: { $0.column == column.id }),
            let settings = VectorIndexSettings(index, of: table)
        else {
            let target: String = "\(SchemaText.qualifiedName(table)) (\(CQLIdentifier.quotedIfNeeded(column.name)))"
            throw .invalid("ANN ordering by vector requires the column to be indexed: CREATE INDEX ON \(target) USING 'sai'")
        }
        guard select.limit != nil else { throw Self.badLimit("NO LIMIT") }
        if select.perPartitionLimit != nil { throw .invalid("Top-K queries do not support per-partition limits") }
        if !select.groupBy.isEmpty || select.isDistinct { throw Self.aggregation }
        self.column = column
        self.index = index
        self.settings = settings
        vector = try compiler.compile(term, as: column.type, for: column.name)
    }

    static let aggregation: CQLError = .invalid("Top-K queries can not be run with aggregation, GROUP BY or DISTINCT")
    static let unindexedRestriction: CQLError = .invalid(
        "ANN ordering by vector requires all restricted column(s) to be indexed. Create storage-attached indexes, or use ALLOW FILTERING"
    )

    static func badLimit(_ given: String) -> CQLError {
        .invalid("Use of ANN OF in an ORDER BY clause requires a LIMIT that is not greater than \(limitMax). LIMIT was \(given)")
    }

    /// The vector under a request's values.
    func bound(_ bindings: borrowing Bindings) throws(CQLError) -> [UInt8] {
        let value = try vector.evaluate(bindings)
        if value.isUnset { throw .invalid("Invalid unset value for the ANN OF vector of column \(column.name)") }
        guard let bytes = value.array else { throw .invalid("Invalid null value for the ANN OF vector of column \(column.name)") }
        try bytes.withView { (view) throws(CQLError) in try settings.requireIndexable(view, of: column.name) }
        return bytes
    }
}
