// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Words

/// The rules of `CREATE CUSTOM INDEX … USING 'fulltext_index'`.
enum FulltextIndexOptions {
    /// `positions` only serves phrases, which `BM25` does not have.
    private static let choices: [String: [String]] = [
        ColumnWords.analyzerOption: Analyzer.Kind.allCases.filter { $0 != .keyword }.map(\.rawValue),
        "positions": ["true", "false"],
    ]

    static func check(_ options: [String: String]) throws(CQLError) {
        for (name, value) in options.sorted(by: { $0.key < $1.key }) {
            guard let values = choices[name] else {
                throw .invalid("A fulltext index has the options analyzer and positions, got \(name)")
            }
            guard values.contains(value.lowercased()) else {
                throw .invalid("The option '\(name)' is one of \(values.joined(separator: ", ")), got '\(value)'")
            }
        }
    }

    static func check(_ column: ColumnSchema) throws(CQLError) {
        guard column.type == .text || column.type == .ascii else {
            throw .invalid(
                "A fulltext index needs a column of text or ascii, but \(column.name) is of type \(column.type)"
            )
        }
        guard column.kind == .regular else {
            let kind: String = column.kind == .partitionKey ? "partition key" : column.kind == .static ? "static" : "clustering"
            throw .invalid(
                "A fulltext index needs a regular column, but \(column.name) is a \(kind) column"
            )
        }
    }
}
