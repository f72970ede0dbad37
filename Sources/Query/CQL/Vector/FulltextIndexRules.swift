// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Words

/// The rules of `CREATE INDEX … USING 'fulltext_index'`. Stored indexes are not checked again.
enum FulltextIndexRules {
    /// A boolean: whether the index stores the positions of its words.
    static let positionsOption: String = ColumnWords.positionsOption
    /// `keyword` makes one word of the whole text, which is what an ordinary index is for.
    private static let analyzers: [String] = Analyzer.Kind.allCases.filter { $0 != .keyword }.map(\.rawValue)

    static func check(targets: [Identifier]) throws(CQLError) {
        guard targets.count != 1 else { return }
        let names: String = targets.map(\.name).joined(separator: ", ")
        throw .invalid("A fulltext_index is on exactly one column, not on (\(names)); create one for each column to search")
    }

    static func check(column: ColumnSchema) throws(CQLError) {
        let name: String = RestrictionText.name(column)
        guard column.type == .text || column.type == .ascii else {
            throw .invalid("Full-text search needs a column of type text or ascii, but \(name) is of type \(column.type)")
        }
        guard column.kind == .regular else {
            throw .invalid(
                "Full-text search needs a regular column, but \(name) is \(column.isInKey ? "part of the primary key" : "static");"
                    + " copy its text to a regular column, and index that"
            )
        }
    }

    static func check(options: [String: String]) throws(CQLError) {
        let known: [String] = [ColumnWords.analyzerOption, positionsOption]
        if let unknown = options.keys.filter({ !known.contains($0) }).min() {
            throw .configuration("A fulltext_index has no option '\(unknown)'; its options are \(known.joined(separator: " and "))")
        }
        if let analyzer = options[ColumnWords.analyzerOption], !analyzers.contains(analyzer.lowercased()) {
            throw .invalid("A fulltext_index has no analyzer '\(analyzer)'; choose one of \(analyzers.joined(separator: ", "))")
        }
    }

    /// `BM25()` names a column, so it could not choose between two indexes.
    static func checkIsFirst(on column: ColumnSchema, of table: TableSchema) throws(CQLError) {
        guard let existing = table.fulltextIndex(on: column) else { return }
        throw .invalid(
            "A column can have one fulltext_index, and \(RestrictionText.name(column)) has \(existing.name); drop that index first"
        )
    }
}

extension TableSchema {
    func fulltextIndex(on column: ColumnSchema) -> IndexSchema? {
        indexes.first { $0.column == column.id && $0.isWordIndex && $0.definition == nil && !$0.isStandby }
    }
}
