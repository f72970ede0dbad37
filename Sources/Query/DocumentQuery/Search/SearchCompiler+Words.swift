// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Words

/// The operators for text. Each string of `query` is searched in each path, and their scores add up.
extension SearchCompiler {
    private typealias Word = (term: [UInt8], position: Int)
    private typealias Prefixes = SearchMappings.Mapping.Prefixes

    /// A word in the query of `autocomplete`.
    private struct TypedWord {
        let position: Int
        /// Its term if it may be unfinished, and if another word follows it.
        var asLast: [UInt8] = []
        var asInner: [UInt8] = []
        /// Whether it has `minGrams` characters.
        var standsAlone: Bool = false
        var length: Int = 0
    }

    private struct Fuzziness {
        let edits: Int
        let fixedLength: Int
        let count: Int
    }

    mutating func addText(_ options: SearchOptions) throws(DocumentError) {
        let fuzziness: Fuzziness? = try Self.fuzziness(options)
        let needsAll: Bool = try options.choice("matchCriteria", among: ["any", "all"]) == "all"
        try addEachText(options) { compiler, words, field in compiler.add(words, in: field, fuzziness, needsAll: needsAll) }
    }

    mutating func addPhrase(_ options: SearchOptions) throws(DocumentError) {
        let slop: Int = try options.integer("slop") ?? 0
        let edition: Analyzer.Edition = words.mappings.edition
        try addEachText(options) { compiler, words, field in
            compiler.query.add(phrase: words.map { ($0.term, $0.position) }, slop: slop, in: field, of: edition)
            guard words.contains(where: { $0.plainTerm != nil }) else { return }
            compiler.query.addSpelling {
                $0.add(phrase: words.map { ($0.plainTerm ?? $0.term, $0.position) }, slop: slop, in: field, of: edition)
            }
            compiler.addedLeafCount += words.count
        }
    }

    mutating func addAutocomplete(_ options: SearchOptions) throws(DocumentError) {
        let path: String = try options.require("path", options.string("path"))
        let fuzziness: Fuzziness? = try Self.fuzziness(options)
        let isSequential: Bool = try options.choice("tokenOrder", among: ["any", "sequential"]) == "sequential"
        guard let prefixes = words.mappings.mapping(of: Array(path.utf8))?.prefixes else {
            throw SearchOptions.mistake("autocomplete index field definition not present at path \(path.excerpt)")
        }
        let field: [UInt8] = WordTerm.field(Array(path.utf8), .prefixes)
        let texts: [[UInt8]] = try Self.texts(options)
        for text in texts {
            let typed: [TypedWord] = try typedWords(text, prefixes, in: field)
            let alone: [QueryWord] = typed.filter(\.standsAlone).map { QueryWord(term: $0.asLast, position: $0.position) }
            if isSequential, fuzziness != nil, alone.count > 1 {
                throw SearchOptions.refusal("\(options.name).fuzzy with tokenOrder: \"sequential\"")
            }
            if isSequential, fuzziness == nil {
                let isLongEnough: Bool = Self.isGram(typed[...], prefixes)
                query.add(phrase: isLongEnough ? Self.phrase(typed[...]) : [], slop: 0, in: field, of: words.mappings.edition)
            } else {
                add(alone, in: field, fuzziness, needsAll: false)
                if words.mappings.edition != .first { try addNeighbours(typed, prefixes, in: field) }
            }
            try checkSize()
        }
        query.combine(texts.count, matching: 1)
    }

    /// Adds the shortest phrase that begins with each word to the last clause. So words in order score more, and short ones count.
    private mutating func addNeighbours(_ typed: [TypedWord], _ prefixes: Prefixes, in field: [UInt8]) throws(DocumentError) {
        var count: Int = 0
        for start in typed.indices.dropLast() {
            guard let end = (start + 1..<typed.count).first(where: { Self.isGram(typed[start...$0], prefixes) }),
                addedLeafCount + end - start < WordQuery.clausesMax
            else { break }
            query.add(phrase: Self.phrase(typed[start...end]), slop: 0, in: field, of: words.mappings.edition)
            addedLeafCount += end - start + 1
            count += 1
            try checkSize()
        }
        if count > 0 { query.combine(count + 1, matching: 1) }
    }

    /// Whether some words, with a space between each two, have `minGrams` characters.
    private static func isGram(_ typed: ArraySlice<TypedWord>, _ prefixes: Prefixes) -> Bool {
        typed.contains(where: \.standsAlone) || typed.reduce(-1) { $0 + $1.length + 1 } >= prefixes.lengths.lowerBound
    }

    private static func phrase(_ typed: ArraySlice<TypedWord>) -> [Word] {
        typed.indices.map { ($0 == typed.endIndex - 1 ? typed[$0].asLast : typed[$0].asInner, typed[$0].position) }
    }

    /// It stops after more words than a query may have. Of a long word, the index has only the beginning.
    private func typedWords(_ text: [UInt8], _ prefixes: Prefixes, in field: [UInt8]) throws(DocumentError) -> [TypedWord] {
        var typed: [TypedWord] = []
        text.withView { view in
            words.analyzer(prefixes.analyzer, foldsDiacritics: prefixes.foldsDiacritics).forEachWord(in: view) {
                word,
                position,
                _ in
                guard typed.count <= WordQuery.clausesMax else { return }
                var own: TypedWord = TypedWord(position: position)
                prefixes.forEachGram(of: word, edition: words.mappings.edition) { gram in
                    own.asInner = gram.term(in: field)
                    guard gram.form != .whole else { return }
                    (own.asLast, own.standsAlone, own.length) = (own.asInner, gram.form == .beginning, own.length + 1)
                }
                if own.length > 0 { typed.append(own) }
            }
        }
        try charge(0)
        guard typed.count <= WordQuery.clausesMax else {
            throw SearchOptions.mistake("autocomplete.query has over \(WordQuery.clausesMax) words; use fewer")
        }
        return typed
    }

    /// Each pattern is a whole word or the beginning of one, so that its terms are one range of the index.
    mutating func addWildcard(_ options: SearchOptions) throws(DocumentError) {
        let allowsAnalyzed: Bool = try options.bool("allowAnalyzedField") ?? false
        let patterns: [(start: [UInt8], isOpen: Bool)] = try Self.texts(options).map { (text) throws(DocumentError) in
            try Self.pattern(text, options)
        }
        var count: Int = 0
        for path in try SearchPaths(options).resolved(among: knownPaths) {
            guard let kind = words.mappings.mapping(of: path)?.text?.searchAnalyzer else { continue }
            guard kind == .keyword || allowsAnalyzed else {
                let name: String = String(decoding: path, as: UTF8.self).excerpt
                throw SearchOptions.mistake("Field \(name) is analyzed; index it with lucene.keyword, or set allowAnalyzedField")
            }
            for (start, isOpen) in patterns {
                let term: [UInt8] = words.analyzer(kind).normalized(start).withView {
                    WordTerm.term($0, in: WordTerm.field(path, .text))
                }
                // No byte of UTF-8 is FF.
                query.add(isOpen ? .ranges([WordRange(lower: term, upper: term + [0xFF])]) : .term(term))
                count += 1
                try checkSize()
            }
        }
        query.combine(count, matching: 1)
        query.set(score: 1)
    }

    private static func pattern(_ text: [UInt8], _ options: SearchOptions) throws(DocumentError) -> (start: [UInt8], isOpen: Bool) {
        var (start, rest): ([UInt8], ArraySlice<UInt8>) = ([], text[...])
        while let byte = rest.first, byte != UInt8(ascii: "*"), byte != UInt8(ascii: "?") {
            rest = rest.dropFirst()
            start.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte)
        }
        guard rest.allSatisfy({ $0 == UInt8(ascii: "*") }) else {
            throw SearchOptions.refusal("\(options.name).query with ?, or with a * before its end,")
        }
        // A lower-case letter can take half as many bytes again.
        guard rest.isEmpty || start.count <= WordTerm.valueSizeMax / 2 else {
            throw options.wrong("query", needs: "at most \(WordTerm.valueSizeMax / 2) bytes before a *")
        }
        return (start, !rest.isEmpty)
    }

    /// - Parameter body: adds one clause for the words of a text in a field.
    private mutating func addEachText(
        _ options: SearchOptions,
        _ body: (inout SearchCompiler, [QueryWord], [UInt8]) -> Void
    ) throws(DocumentError) {
        let texts: [[UInt8]] = try Self.texts(options)
        var count: Int = 0
        for path in try SearchPaths(options).resolved(among: knownPaths) {
            guard let mapping = words.mappings.mapping(of: path)?.text else { continue }
            let field: [UInt8] = WordTerm.field(path, .text)
            for text in texts {
                let found: [QueryWord] = words.analyzer(mapping.searchAnalyzer).words(ofQuery: text, in: field).words
                try charge(0)
                body(&self, found, field)
                count += 1
                try checkSize()
            }
        }
        if count != 1 { query.combine(count, matching: 1) }
    }

    private mutating func add(_ words: [QueryWord], in field: [UInt8], _ fuzziness: Fuzziness?, needsAll: Bool) {
        for word in words {
            query.add(word, scoredIn: field) { term in
                fuzziness.map {
                    .similar(SimilarTerms(to: term, in: field, fixedLength: $0.fixedLength, edits: $0.edits, count: $0.count))
                } ?? .term(term)
            }
            if word.plainTerm != nil { addedLeafCount += 1 }
            if needsAll, words.count > 1 { query.set(.must) }
        }
        if words.count != 1 { query.combine(words.count, matching: needsAll && !words.isEmpty ? 0 : 1) }
    }

    private static func texts(_ options: SearchOptions) throws(DocumentError) -> [[UInt8]] {
        try options.require("query", options.list("query")).map { (value) throws(DocumentError) in
            guard let text = value.asString, !text.isEmpty else {
                throw options.wrong("query", needs: "strings that are not empty")
            }
            return Array(text.utf8)
        }
    }

    private static func fuzziness(_ options: SearchOptions) throws(DocumentError) -> Fuzziness? {
        guard let fuzzy = try options.options("fuzzy", known: ["maxEdits", "prefixLength", "maxExpansions"]) else { return nil }
        return Fuzziness(
            edits: try fuzzy.integer("maxEdits", in: 1...SimilarTerms.editsMax) ?? 2,
            fixedLength: try fuzzy.integer("prefixLength") ?? 0,
            count: try fuzzy.integer("maxExpansions", in: 1...SimilarTerms.countMax) ?? 50
        )
    }
}
