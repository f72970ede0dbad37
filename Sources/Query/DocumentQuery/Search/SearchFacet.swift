// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Words

/// One facet of a search: it counts the matches by a field's strings, or by the ranges of its numbers or dates.
struct SearchFacet {
    private static let bucketsMax: Int = 10_000

    let name: String
    private let path: [UInt8]
    private let kind: WordTerm.Kind
    /// As the client gave them, and as they sort.
    private var boundaries: [(value: Value, rank: NumberRank)] = []
    /// The name of the bucket of the values outside the boundaries.
    private var otherName: String?
    private var stringsMax: Int = 10
    /// By a string, or by the number of a boundary in one word.
    private var counts: [[UInt8]: Int64] = [:]
    /// About the memory of the counts.
    private(set) var byteCount: Int = 0

    init(_ field: Field, of facets: SearchOptions) throws(DocumentError) {
        name = field.name
        let any: SearchOptions = try SearchOptions(field.value, named: "\(facets.name).\(name)", known: nil)
        let type: String = try any.require("type", any.choice("type", among: ["string", "number", "date"]))
        let known: Set<String> = type == "string" ? ["type", "path", "numBuckets"] : ["type", "path", "boundaries", "default"]
        let options: SearchOptions = try SearchOptions(field.value, named: any.name, known: known)
        path = Array(try options.require("path", options.string("path")).utf8)
        kind = type == "string" ? .token : type == "number" ? .number : .date
        guard kind != .token else {
            stringsMax = try options.integer("numBuckets", in: 1...Self.bucketsMax) ?? 10
            return
        }
        otherName = try options.string("default")
        let given: [Field] = options.document.field("boundaries")?.elements.map { Array($0.prefix(Self.bucketsMax + 1)) } ?? []
        boundaries = given.map { ($0.value, NumberRank(of: $0)) }
        guard (2...Self.bucketsMax).contains(given.count),
            given.allSatisfy({ [kind] in DocumentWords.kind(of: $0) == kind && !$0.value.isNaN }),
            zip(boundaries, boundaries.dropFirst()).allSatisfy({ $0.rank < $1.rank })
        else { throw options.wrong("boundaries", needs: "2 to \(Self.bucketsMax) \(type)s in ascending order") }
    }

    func check(against mappings: SearchMappings) throws(DocumentError) {
        guard mappings.mapping(of: path)?.values.contains(kind) != true else { return }
        let type: String = kind == .token ? "token" : kind == .number ? "number" : "date"
        throw SearchOptions.mistake(
            "the facet \(name.excerpt) needs \(String(decoding: path, as: UTF8.self).excerpt) to be indexed as \(type)"
        )
    }

    /// The buckets in which a document counts.
    func buckets(of document: Document, _ words: DocumentWords) -> Set<[UInt8]> {
        var found: Set<[UInt8]> = []
        func note(_: ByteView, _ mapping: DocumentWords.Mapping, _ field: Field, _: Bool) {
            guard DocumentWords.kind(of: field, in: mapping) == kind else { return }
            guard kind != .token else {
                let text: ByteView = field.stringBytes ?? .empty
                return _ = found.insert((mapping.isStringFacet ? text : words.token(text, mapping)).array)
            }
            let rank: NumberRank = NumberRank(of: field, roundsDoubles: mapping.numbers.roundsDoubles)
            let count: Int = boundaries.prefixCount { $0.rank <= rank }
            found.insert(WordTally.Facet.bucket(ofBoundary: count == 0 ? boundaries.count - 1 : count - 1))
        }
        path.withView { words.forEachValue(in: document, at: $0, note) }
        return found
    }

    /// What to ask the index for; nil if its terms are not the facet's values.
    func tally(_ words: DocumentWords) throws(DocumentError) -> WordTally.Facet? {
        try charge(64 * boundaries.count)
        guard let mapping = words.mappings.mapping(of: path), kind != .token || !mapping.isStringFacet || !mapping.lowercasesTokens,
            kind != .number || words.mappings.edition != .first
        else { return nil }
        let column = WordColumn(field: WordTerm.field(path, kind), doubt: kind == .number ? WordTerm.field(path, .omission) : [])
        let values: [[UInt8]] = boundaries.compactMap {
            words.term(of: .wrapping($0.value), at: path, mapping).flatMap(column.value)
        }
        return values.count == boundaries.count ? WordTally.Facet(column, boundaries: values) : nil
    }

    /// The facet with the counts of the index; nil if that has only the beginning of a string.
    func counted(_ buckets: [[UInt8]: Int]) throws(DocumentError) -> SearchFacet? {
        var facet: SearchFacet = self
        for (bucket, count) in buckets {
            try charge(32 + bucket.count)
            let key: [UInt8] = kind == .token ? bucket.withView { WordTerm.unescaped($0.dropFirst(min($0.count, 1))) } : bucket
            guard key.count <= WordTerm.valueSizeMax else { return nil }
            facet.counts[key] = Int64(count)
        }
        return facet
    }

    mutating func count(_ buckets: Set<[UInt8]>) {
        for bucket in buckets {
            if counts[bucket] == nil { byteCount += 96 + bucket.count }
            counts[bucket, default: 0] += 1
        }
    }

    var result: Value {
        var buckets: [(id: Value, count: Int64)]
        if kind == .token {
            let sorted = counts.map(\.self).meteredSort {
                $0.value == $1.value ? $0.key.lexicographicallyPrecedes($1.key) : $0.value > $1.value
            }
            buckets = sorted.prefix(stringsMax).map { (.string(String(decoding: $0.key, as: UTF8.self)), $0.value) }
        } else {
            // The last boundary begins no range, so its number stands for the other values.
            buckets = boundaries.indices.map { (boundaries[$0].value, counts[WordTally.Facet.bucket(ofBoundary: $0)] ?? 0) }
            if let otherName { buckets[buckets.count - 1].id = .string(otherName) } else { buckets.removeLast() }
        }
        return ["buckets": .array(buckets.map { ["_id": $0.id, "count": .int64($0.count)] })]
    }
}
