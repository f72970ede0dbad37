// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
import Synchronization
internal import Words

/// `column : 'words'` with its value known. Several shards may test rows at once.
final class WordMatcher: Sendable {
    private static let sizeMax: Int = 65_535
    /// Each word that an index is asked for costs seeks. The others are only tested on the rows.
    private static let askedMax: Int = 8

    /// The state of one test, which later tests use again.
    private final class Tester: @unchecked Sendable {  // Used by the thread that has taken it from `idle`.
        let analyzer: IndexAnalyzer
        /// For each term, the number of the last text that had it.
        var lastSeen: [Int] = []
        var textCount: Int = 0

        init(_ definition: AnalyzerDefinition) { analyzer = IndexAnalyzer(definition) }
    }

    private let definition: AnalyzerDefinition
    /// Sorted and distinct.
    private let terms: [[UInt8]]
    /// For each distinct word, the places of its one or two terms. The longest come first, since they tend to be the rarest.
    private let words: [[Int]]
    private let idle: Mutex<[Tester]>

    init(_ text: [UInt8], _ definition: AnalyzerDefinition, column: ColumnSchema) throws(CQLError) {
        guard text.count <= Self.sizeMax else {
            throw .invalid("The words for \(column.name) have \(text.count) bytes; at most \(Self.sizeMax) are allowed")
        }
        try charge(256 + 16 * text.count)
        let tester: Tester = Tester(definition)
        let found: Set<[[UInt8]]> = Set(tester.analyzer.words(ofQuery: text).map { [$0.term] + ($0.plainTerm.map { [$0] } ?? []) })
        // The analysis may have been stopped.
        try charge(0)
        self.definition = definition
        let terms: [[UInt8]] = Set(found.joined()).sorted { $0.lexicographicallyPrecedes($1) }
        self.terms = terms
        words = found.map { $0.map { term in terms.prefixCount { $0.lexicographicallyPrecedes(term) } } }.sorted {
            (terms[$1[0]].count, $0[0], $0[$0.count - 1]) < (terms[$0[0]].count, $1[0], $1[$1.count - 1])
        }
        idle = Mutex([tester])
    }

    /// The terms of each word to ask the index for.
    var askedWords: [[[UInt8]]] { words.prefix(Self.askedMax).map { $0.map { terms[$0] } } }

    /// Whether a text has all the words. If there are none, no text matches.
    func matches(_ text: ByteView) throws(CQLError) -> Bool {
        guard !words.isEmpty else { return false }
        let tester: Tester = idle.withLock { $0.popLast() } ?? Tester(definition)
        defer { idle.withLock { $0.append(tester) } }
        if tester.lastSeen.isEmpty { tester.lastSeen = Array(repeating: 0, count: terms.count) }
        tester.textCount += 1
        tester.analyzer.forEachWord(in: text) { word, _ in
            let place: Int = terms.prefixCount { known in known.withView { $0.compare(word) < 0 } }
            if place < terms.count, terms[place].withView({ word.equals($0) }) { tester.lastSeen[place] = tester.textCount }
        }
        try charge(0)
        return words.allSatisfy { $0.contains { tester.lastSeen[$0] == tester.textCount } }
    }
}

extension Filter.Test {
    /// The test of `column : value`, which the column's index defines.
    init(words value: Expression, in column: ColumnSchema, of table: TableSchema) throws(CQLError) {
        let indexes: [IndexSchema] = table.indexes.filter { $0.column == column.id && $0.part == .whole && $0.isAttached }
        if let text = indexes.lazy.compactMap({ $0.options[IndexSchema.analyzerOption] }).first {
            self = .words(value, try AnalyzerOptions.definition(text))
        } else if let analysis = indexes.first.flatMap({ TermAnalysis($0, column.type) }), analysis.folds, analysis.delimiter == nil
        {
            // Such an index makes one word of the whole text.
            self = .equal(value)
        } else {
            let name: String = RestrictionText.name(column)
            guard column.type == .text || column.type == .ascii, !column.isInKey else {
                throw .invalid("The operator : needs a column of type text or ascii outside the primary key, which \(name) is not")
            }
            guard table.view == nil else {
                throw .invalid(
                    "The operator : needs an analyzed index, which a materialized view cannot have; query its base table"
                )
            }
            throw .invalid(
                "The operator : needs an analyzed index on \(name): CREATE INDEX ON \(SchemaText.qualifiedName(table)) (\(name))"
                    + " USING 'sai' WITH OPTIONS = {'index_analyzer': 'standard'}"
            )
        }
    }
}
