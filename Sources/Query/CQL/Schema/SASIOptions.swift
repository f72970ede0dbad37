// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// Checks the options of a SASI index.
///
/// `TermAnalysis` applies them.
enum SASIOptions {
    /// The options that, like `case_sensitive = false`, make a search ignore case.
    static let folding: [String] = ["normalize_lowercase", "normalize_uppercase"]

    static func isClass(_ name: String?) -> Bool {
        ["sasiindex", "org.apache.cassandra.index.sasi.sasiindex"].contains(name?.lowercased())
    }

    /// The options that the index's analyzer takes.
    ///
    /// An analyzer that is missing is refused first, whatever its options.
    static func known(_ options: [String: String]) throws(CQLError) -> Set<String> {
        guard [nil, "PREFIX", "SPARSE", "CONTAINS"].contains(options["mode"]?.uppercased()) else {
            throw .configuration("Incorrect index mode: \(options["mode"] ?? "")")
        }
        let common: Set<String> = Set(
            folding + ["mode", "analyzed", "analyzer_class", "case_sensitive", "is_literal", "max_compaction_flush_memory_in_mb"]
        )
        switch analyzer(options) {
        case nil where options.keys.contains { $0.hasPrefix("tokenization_") }: throw missing("StandardAnalyzer")
        case nil, "NonTokenizingAnalyzer", "NoOpAnalyzer": return common
        case "DelimiterAnalyzer": return common.union(["delimiter"])
        case let other?: throw missing(other)
        }
    }

    static func check(_ options: [String: String], on column: ColumnSchema, _ part: IndexPart) throws(CQLError) {
        let isText: Bool = [.text, .ascii].contains(column.type.indexedType(part))
        // Without a class, SASI splits text into words.
        if isText, options["analyzed"]?.lowercased() == "true", options["analyzer_class"] == nil {
            throw missing("StandardAnalyzer")
        }
        guard analyzer(options) == "DelimiterAnalyzer" else { return }
        guard isText, part == .whole else {
            throw .configuration("DelimiterAnalyzer does not support type \(column.type) of \(column.name); it needs text or ascii")
        }
        if let delimiter = options["delimiter"], delimiter.unicodeScalars.count != 1 {
            throw .configuration("Only single character delimiters supported, was '\(delimiter)'")
        }
    }

    private static func analyzer(_ options: [String: String]) -> String? {
        options["analyzer_class"].map { String($0.split(separator: ".", omittingEmptySubsequences: false).last ?? "") }
    }

    private static func missing(_ analyzer: String) -> CQLError { .notYet("the analyzer \(analyzer) of SASI indexes") }
}
