// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Words

/// Translates an operator of `$search` into a query of its index. Each operator adds one clause.
struct SearchCompiler {
    private static let optionsByOperator: [String: Set<String>] = [
        "text": ["score", "query", "path", "fuzzy", "matchCriteria"],
        "phrase": ["score", "query", "path", "slop"],
        "autocomplete": ["score", "query", "path", "fuzzy", "tokenOrder"],
        "wildcard": ["score", "query", "path", "allowAnalyzedField"],
        "equals": ["score", "path", "value", "doesNotAffect"],
        "in": ["score", "path", "value", "doesNotAffect"],
        "range": ["score", "path", "gt", "gte", "lt", "lte", "doesNotAffect"],
        "exists": ["score", "path"],
        "compound": ["score", "must", "should", "filter", "mustNot", "minimumShouldMatch", "doesNotAffect"],
    ]
    static let operators: Set<String> = Set(optionsByOperator.keys)
    static let unsupportedOperators: Set<String> = [
        "queryString", "regex", "near", "moreLikeThis", "embeddedDocument", "span", "term", "search", "knnBeta",
        "vectorSearch", "geoShape", "geoWithin", "hasAncestor", "hasRoot",
    ]

    var query: WordQuery = WordQuery()
    /// How many of its leaves the client has not written. They have a limit of their own.
    var addedLeafCount: Int = 0
    let words: DocumentWords
    /// The paths that the collection's documents have, if the operator has a wildcard.
    let knownPaths: [[UInt8]]
    /// Whether facets are counted, which `doesNotAffect` would change.
    let hasFacets: Bool

    /// Adds the only operator among some options.
    mutating func add(operatorIn options: SearchOptions) throws(DocumentError) {
        let names: [String] = options.document.map(\.name).filter { Self.operators.contains($0) && options[$0] != nil }
        guard names.count == 1, let kind = names.first else {
            let known: String = Self.operators.sorted().joined(separator: ", ")
            throw SearchOptions.mistake("\(options.name) needs exactly one operator (\(known)), got \(names.count)")
        }
        let given: SearchOptions = try SearchOptions(
            options[kind],
            named: "\(options.name).\(kind)",
            known: Self.optionsByOperator[kind],
            unsupported: kind == "text" || kind == "phrase" ? ["synonyms"] : []
        )
        if let names = try given.list("doesNotAffect") {
            guard names.allSatisfy({ $0.asString != nil }) else { throw given.wrong("doesNotAffect", needs: "names of facets") }
            if hasFacets { throw SearchOptions.refusal("\(given.name).doesNotAffect") }
        }
        switch kind {
        case "text": try addText(given)
        case "phrase": try addPhrase(given)
        case "autocomplete": try addAutocomplete(given)
        case "wildcard": try addWildcard(given)
        case "equals": try addEquals(given)
        case "in": try addIn(given)
        case "range": try addRange(given)
        case "exists": try addExists(given)
        default: try addCompound(given)
        }
        try checkSize()
        try applyScore(given)
    }

    func checkSize() throws(DocumentError) {
        try charge(32)
        guard query.leaves.count - addedLeafCount > WordQuery.clausesMax || query.clauses.count > 4 * WordQuery.clausesMax else {
            return
        }
        throw SearchOptions.mistake(
            "$search has over \(WordQuery.clausesMax) words and conditions, counted for each path; use fewer"
        )
    }

    private mutating func addCompound(_ options: SearchOptions) throws(DocumentError) {
        let roles: [(String, WordQuery.Role)] = [("must", .must), ("should", .should), ("filter", .filter), ("mustNot", .mustNot)]
        var counts: [WordQuery.Role: Int] = [:]
        for (name, role) in roles {
            for clause in options[name].map({ $0.asArray ?? [$0] }) ?? [] {
                let name: String = "\(options.name).\(name)"
                try add(
                    operatorIn: SearchOptions(clause, named: name, known: Self.operators, unsupported: Self.unsupportedOperators)
                )
                query.set(role)
                counts[role, default: 0] += 1
            }
        }
        guard !counts.isEmpty else {
            throw SearchOptions.mistake("\(options.name) needs a clause in must, should, filter or mustNot")
        }
        let least: Int = try options.integer("minimumShouldMatch", in: 0...(counts[.should] ?? 0)) ?? 0
        let isOptional: Bool = counts[.should] == nil || counts[.must] != nil || counts[.filter] != nil
        query.combine(counts.values.reduce(0, +), matching: isOptional ? least : max(least, 1))
    }

    private mutating func applyScore(_ options: SearchOptions) throws(DocumentError) {
        guard let score = try options.options("score", known: ["boost", "constant"], unsupported: ["function", "embedded"]) else {
            return
        }
        let boost: SearchOptions? = try score.options("boost", known: ["value"], unsupported: ["path", "undefined"])
        let constant: SearchOptions? = try score.options("constant", known: ["value"])
        guard let given = boost ?? constant, boost == nil || constant == nil else {
            throw SearchOptions.mistake("\(score.name) needs either boost or constant")
        }
        let value: Float? = try given.read(
            "value",
            needs: boost == nil ? "a number from 0 to 1e30" : "a number above 0 and up to 1e30"
        ) {
            $0.asDouble.flatMap { (0...1e30).contains($0) && ($0 > 0 || boost == nil) ? Float($0) : nil }
        }
        if boost == nil {
            query.set(score: try given.require("value", value))
        } else {
            query.boost(by: try given.require("value", value))
        }
    }
}
