// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Words

/// The option `sort` of `$search`. Unlike `$sort`, it sees values as the index does: tokens are normalized, and arrays are flat.
/// A value of a type that the index does not hold counts only if the document has no other at that path.
///
/// Of documents that tie, the better score comes first, and then the lesser `_id`. So each has a place of its own.
struct SearchOrder {
    /// Nil stands for the score.
    private let parts: [(path: QueryPath?, isDescending: Bool)]
    private let collator: (any Collator)?

    init(_ options: SearchOptions, _ outer: QueryContext) throws {
        let keys: [(String, Value)] = try options.document.map { field in
            guard field.type == .document else { return (field.name, field.value) }
            let key = try SearchOptions(
                field.value,
                named: "\(options.name).\(field.name)",
                known: ["$meta", "order"],
                unsupported: ["noData"]
            )
            guard try key.choice("$meta", among: ["searchScore"]) != nil else {
                guard key["order"]?.asDocument == nil else { throw key.wrong("order", needs: "1 or -1") }
                return (field.name, try key.require("order", key["order"]))
            }
            guard key["order"].map({ $0.asExactInt64 == -1 }) != false else {
                throw SearchOptions.refusal("an ascending sort by searchScore")
            }
            return (field.name, ["$meta": "searchScore"])
        }
        var context: QueryContext = outer
        context.metadata = MetadataFlow.carried([.searchScore])
        let checked: SortOrder = try SortStage(.document(Document(keys)), context).order
        parts = zip(keys, checked.pattern.parts).map { ($0.1.type == .document ? nil : $1.path, $1.isDescending) } + [(nil, true)]
        collator = outer.collator
    }

    var beginsWithScore: Bool { parts[0].path == nil }

    /// What tells this order from another.
    var identity: Value { .array(parts.map { [$0.path.map { .string($0.text) } ?? .null, .bool($0.isDescending)] }) }

    /// The values that a match sorts by, of which the last is its `_id`.
    func place(of document: Document, score: Value, _ words: DocumentWords) throws(DocumentError) -> [Value] {
        var values: [Value] = []
        for (path, isDescending) in parts {
            guard let path else {
                values.append(score)
                continue
            }
            values.append(try value(at: path, in: document, isDescending: isDescending, words))
        }
        return values + [document["_id"] ?? .null]
    }

    /// Whether some values can be a result of `place`.
    func isPlace(_ values: [Value]) -> Bool { values.count == parts.count + 1 }

    /// Bytes that sort as a place does, or the other way round.
    func key(of place: [Value], isReversed: Bool) throws(DocumentError) -> [UInt8] {
        var key: [UInt8] = []
        for (part, value) in zip(parts, place) {
            try OrderedKey.meteredAppend(value, descending: part.isDescending != isReversed, collator: collator, to: &key)
        }
        // A collation must not make two documents one.
        try OrderedKey.meteredAppend(place[parts.count], descending: isReversed, collator: nil, to: &key)
        return key
    }

    /// The step that finds the matches which come first by the first key; nil if the index cannot order them.
    ///
    /// - Parameter start: the place from which on matches are wanted.
    func step(for query: WordQuery, from start: [Value]?, isReversed: Bool, _ words: DocumentWords) -> WordSort? {
        guard let path = parts[0].path, Self.isIndexed(path), case let name = Array(path.text.utf8),
            var mapping = words.mappings.mapping(of: name), !mapping.values.isEmpty, mapping.numbers.hasIntegers,
            mapping.numbers.hasDoubles, collator == nil || !mapping.values.contains(.token)
        else { return nil }
        let column: WordColumn = Self.column(at: name)
        // A place has its token normalized already.
        mapping.lowercasesTokens = false
        let term: [UInt8]? = start.flatMap { words.term(of: .wrapping($0[0]), at: name, mapping, isStored: true) }
        let isDescending: Bool = parts[0].isDescending
        return WordSort(
            query,
            by: column,
            isDescending: isDescending,
            isReversed: isReversed,
            from: term.flatMap(column.value) ?? []
        )
    }

    /// The index knows no positions in arrays, and its paths have no empty names.
    private static func isIndexed(_ path: QueryPath) -> Bool { !path.hasPosition && !path.components.contains([]) }

    /// The terms of a path, as BSON orders their types. NaN is the least number there, and has the greatest term.
    private static func column(at path: [UInt8]) -> WordColumn {
        let kinds: [WordTerm.Kind] = [.null, .number, .number, .token, .uuid, .objectID, .bool, .date]
        var ranges: [WordRange] = kinds.map { WordTerm.range(of: WordTerm.field(path, $0)) }
        var term: ByteWriter = ByteWriter()
        term.append(WordTerm.field(path, .number))
        let fieldSize: Int = term.count
        NumberRank(Double.nan).append(to: &term)
        (ranges[1].lower, ranges[2].upper) = (term.array, term.array)
        let presence: [UInt8] = path.withView { WordTerm.term($0, in: DocumentWords.presenceField) }
        return WordColumn(ranges, fieldSize: fieldSize, presence: presence, doubt: WordTerm.field(path, .omission))
    }

    /// Of the values at a path, the one that comes first; null if there is none.
    private func value(
        at path: QueryPath,
        in document: Document,
        isDescending: Bool,
        _ words: DocumentWords
    ) throws(DocumentError) -> Value {
        let name: [UInt8] = Array(path.text.utf8)
        lazy var mapping: DocumentWords.Mapping? = words.mappings.mapping(of: name)
        var first: Value?
        func consider(_ field: Field, _ mapping: DocumentWords.Mapping?) throws(DocumentError) {
            var value: Value = field.value
            if field.type == .string, let mapping, mapping.lowercasesTokens, let text = field.stringBytes {
                try charge(text.count)
                value = .string(String(decoding: words.token(text, mapping).buffer, as: UTF8.self))
            }
            if let first, try (value.meteredCompare(first, collator: collator) > 0) != isDescending { return }
            first = value
        }
        func visit(_ field: Field, step: Int) throws(DocumentError) {
            try charge(8 + field.bytes.count / 16)
            if let elements = field.elements {
                for element in elements {
                    try visit(element, step: step)
                    if step < path.depth, path.names(element, at: step) { try visit(element, step: step + 1) }
                }
            } else if step < path.depth {
                if let inner = field.subdocument, let next = path.field(step, of: inner) { try visit(next, step: step + 1) }
            } else {
                try consider(field, field.type == .string ? mapping : nil)
            }
        }
        if Self.isIndexed(path) {
            name.withView { name in
                words.forEachValue(in: document, at: name) { _, mapping, field, _ in
                    if DocumentWords.kind(of: field, in: mapping) != nil { try? consider(field, mapping) }
                }
            }
            // The walk may have been stopped.
            try charge(0)
        }
        if first == nil, let field = path.field(0, of: document) { try visit(field, step: 1) }
        return first ?? .null
    }
}
