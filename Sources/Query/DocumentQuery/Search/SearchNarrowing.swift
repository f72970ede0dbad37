// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Words

/// Adds to a query the terms that a document must have to pass the `$match` stages that follow. These still decide.
///
/// A document with a value at a path has at least the terms of one that has nothing else. So equalities narrow a search,
/// whatever the mapping is. A bound narrows it if the index has the whole values of its type in their order.
struct SearchNarrowing {
    /// What a match must have.
    private enum Need {
        case term([UInt8])
        case range(WordRange)
        case all([Need])
        case any([Need])
    }

    /// The terms of a value, without that of its presence.
    private final class Terms: WordSink {
        let isIndex: Bool = true
        var values: [[UInt8]] = []
        var words: [[UInt8]] = []

        func begin(field _: ByteView, hasPositions _: Bool) {}

        func add(word term: ByteView, position _: Int) { if words.count < SearchNarrowing.wordsMax { words.append(term.array) } }

        func add(value term: ByteView, frequency _: Int) {
            if !term.buffer.starts(with: DocumentWords.presenceField) { values.append(term.array) }
        }
    }

    /// Each term costs a lookup in each segment, and a step for each candidate.
    private static let termsMax: Int = 256
    /// Of a string that is no token, so many words are asked for.
    private static let wordsMax: Int = 8
    private static let valueSizeMax: Int = 4096

    private let words: DocumentWords
    /// A collation makes strings equal whose terms differ.
    private let hasCollation: Bool
    private var termsLeft: Int

    /// The matches of a prepared query that may pass some filters, with the same scores.
    static func narrow(
        _ prepared: WordQuery,
        by filters: [Document],
        _ words: DocumentWords,
        hasCollation: Bool
    ) throws(DocumentError) -> WordQuery {
        let room: Int = min(termsMax, WordQuery.leavesMax - prepared.leaves.count)
        var narrowing: SearchNarrowing = SearchNarrowing(words: words, hasCollation: hasCollation, termsLeft: room)
        guard let need = try narrowing.need(ofAll: filters.flatMap { Array($0) }), let root = prepared.clauses.last else {
            return prepared
        }
        // The terms of a computation that was stopped may be cut short.
        try charge(0)
        var query: WordQuery = prepared
        query.set(.must)
        add(need, to: &query)
        query.set(.filter)
        query.combine(2, matching: 0)
        if root.isConstant { query.set(score: root.weight) }
        return query
    }

    private static func add(_ need: Need, to query: inout WordQuery) {
        switch need {
        case .term(let term): query.add(.term(term))
        case .range(let range): query.add(.ranges([range]))
        case .all(let needs):
            for each in needs { add(each, to: &query) }
            if needs.count > 1 { query.combine(needs.count, matching: needs.count) }
        case .any(let needs):
            for each in needs { add(each, to: &query) }
            if needs.count > 1 { query.combine(needs.count, matching: 1) }
        }
    }

    /// Nil, here and below, if any document may pass.
    private mutating func need(ofAll conditions: [Field]) throws(DocumentError) -> Need? {
        var needs: [Need] = []
        for condition in conditions {
            try charge(16 + condition.bytes.count / 16)
            if let need = try need(of: condition) { needs.append(need) }
        }
        return needs.isEmpty ? nil : .all(needs)
    }

    private mutating func need(
        ofAny choices: Document?,
        each: (inout SearchNarrowing, Field) throws(DocumentError) -> Need?
    ) throws(DocumentError) -> Need? {
        var (trial, needs): (SearchNarrowing, [Need]) = (self, [])
        for choice in choices ?? Document() {
            guard let need = try each(&trial, choice) else { return nil }
            needs.append(need)
        }
        self = trial
        return needs.isEmpty ? nil : .any(needs)
    }

    private mutating func need(of condition: Field) throws(DocumentError) -> Need? {
        if condition.name == "$and" {
            return try need(ofAll: (condition.elements ?? Document()).flatMap { Array($0.subdocument ?? Document()) })
        }
        if condition.name == "$or" {
            return try need(ofAny: condition.elements) { (own, branch) throws(DocumentError) in
                try own.need(ofAll: Array(branch.subdocument ?? Document()))
            }
        }
        let path: QueryPath = QueryPath(condition.nameBytes)
        // The index knows no positions in arrays.
        guard !condition.name.startsWithDollar, !path.hasPosition, path.depth <= 32 else { return nil }
        guard FilterParser.holdsOperators(condition), let operators = condition.subdocument else {
            return try need(ofValue: condition, at: path)
        }
        if let value = operators.field("$eq") { return try need(ofValue: value, at: path) }
        if let choices = operators.field("$in")?.elements {
            return try need(ofAny: choices) { (own, value) throws(DocumentError) in try own.need(ofValue: value, at: path) }
        }
        // Different elements of an array may meet two bounds, so each is a range of its own.
        var needs: [Need] = []
        for bound in operators where ["$gt", "$gte", "$lt", "$lte"].contains(bound.name) {
            if let need = try need(ofBound: bound, at: Array(path.text.utf8)) { needs.append(need) }
        }
        return needs.isEmpty ? nil : .all(needs)
    }

    private mutating func need(ofBound bound: Field, at path: [UInt8]) throws(DocumentError) -> Need? {
        guard let mapping = words.mappings.mapping(of: path), let kind = DocumentWords.kind(of: bound, in: mapping),
            [.number, .date, .token, .objectID].contains(kind), !bound.value.isNaN, bound.payload.count < WordTerm.valueSizeMax,
            kind != .token || !hasCollation && !mapping.lowercasesTokens, let others = standIns(for: kind, at: path),
            others.count < termsLeft, let term = words.term(of: bound, at: path, mapping, isStored: true)
        else { return nil }
        try charge(256 + 8 * bound.payload.count)
        termsLeft -= 1 + others.count
        // A number beyond the bound may be rounded to it.
        let isIncluded: Bool = bound.name.hasSuffix("e") || kind == .number && mapping.numbers.roundsDoubles
        var range: WordRange = WordTerm.range(of: WordTerm.field(path, kind))
        if bound.name.hasPrefix("$g") {
            range.lower = isIncluded ? term : WordRange(term).upper
        } else {
            range.upper = isIncluded ? WordRange(term).upper : term
        }
        return .any([.range(range)] + others.map(Need.term))
    }

    /// The terms that may stand for a value: that of a decimal or a symbol, and that of the numbers in a long array.
    ///
    /// Nil if a document may have such a value without any term.
    private func standIns(for kind: WordTerm.Kind, at path: [UInt8]) -> [[UInt8]]? {
        guard kind == .number || kind == .token else { return [] }
        guard words.mappings.edition != .first else { return nil }
        let omission: [UInt8] = WordTerm.field(path, .omission)
        guard kind == .number else { return [WordTerm.term(.empty, in: omission)] }
        guard let numbers = words.mappings.mapping(of: path)?.numbers, numbers.hasIntegers, numbers.hasDoubles else { return nil }
        return [WordTerm.term(.empty, in: omission), omission]
    }

    private mutating func need(ofValue value: Field, at path: QueryPath) throws(DocumentError) -> Need? {
        // Null also equals a missing field.
        guard termsLeft > 0, let kind = DocumentWords.kind(of: value), kind != .null, kind != .token || !hasCollation,
            value.payload.count <= Self.valueSizeMax
        else { return nil }
        try charge(256 + 8 * value.payload.count)
        guard let others = standIns(for: kind, at: Array(path.text.utf8)) else { return nil }
        let example: Value = path.components.reversed().reduce(value.value) { [String(decoding: $1, as: UTF8.self): $0] }
        let terms: Terms = Terms()
        words.extract(from: example.asDocument ?? Document(), into: terms)
        let own: [[UInt8]] = terms.values.isEmpty ? terms.words : terms.values
        guard !own.isEmpty, own.count + others.count <= termsLeft else { return nil }
        termsLeft -= own.count + others.count
        return .any([.all(own.map(Need.term))] + others.map(Need.term))
    }
}
