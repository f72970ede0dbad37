// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Storage

extension IndexCondition {
    /// What an index is asked for a filter whose values are known. A row has to meet all of them.
    static func all(_ index: IndexSchema, _ filter: RowFilter, _ table: TableSchema) -> [IndexCondition] {
        guard case .words(let matcher) = filter.test else { return IndexCondition(index, filter, table).map { [$0] } ?? [] }
        let words: [[[UInt8]]] = matcher.askedWords
        return (words.isEmpty ? [[]] : words).map {
            IndexCondition(anyOf: $0, index: index.id, namesPartitions: table.namesPartitions(index))
        }
    }

    private init?(_ index: IndexSchema, _ filter: RowFilter, _ table: TableSchema) {
        self.init(index: index.id, namesPartitions: table.namesPartitions(index))
        let builder = TermBuilder(index, filter.column.type)
        switch filter.test {
        case .equal(let value?): terms = [builder.term(value)]
        case .anyOf(let values):
            // Each place comes out once, whatever is listed twice.
            terms = Array(Set(values.compactMap { $0.map { builder.term($0) } })).sorted {
                $0.lexicographicallyPrecedes($1)
            }
        case .contains(let value), .containsKey(let value): terms = [builder.term(value)]
        case .compare(let comparison, let value?): ranges = [builder.range(comparison, value)]
        case .element(let key, nil, let value?): terms = [builder.term(value, of: key)]
        case .element(let key, let comparison?, let value?):
            ranges = [builder.range(comparison, value, of: key)]
        case .prefix(let value): ranges = [builder.range(prefix: value)]
        case .like(let patterns):
            guard !patterns.isEmpty, patterns.allSatisfy({ builder.add($0.pattern, to: &self) }) else { return nil }
        default: return nil
        }
    }

    /// The conditions with the bounds that are on one value put together: `v > 1 AND v < 5`.
    static func joined(_ conditions: [(IndexSchema, IndexCondition)]) -> [IndexCondition] {
        var joined: [IndexCondition] = []
        for (index, condition) in conditions {
            let isOneValue = index.part == .whole || index.part == .full
            let other = joined.firstIndex {
                $0.index == condition.index && $0.ranges.count == 1 && $0.terms.isEmpty
            }
            guard isOneValue, let other, let range = condition.ranges.first,
                let known = joined[other].ranges.first
            else {
                joined.append(condition)
                continue
            }
            let startsLater = known.lower.lexicographicallyPrecedes(range.lower)
            let endsSooner = range.upper.lexicographicallyPrecedes(known.upper)
            joined[other].ranges = [
                KeyBounds(
                    lower: startsLater ? range.lower : known.lower,
                    upper: endsSooner ? range.upper : known.upper
                )
            ]
        }
        return joined
    }
}

extension RowFilter {
    /// The units of `Work` for making its `IndexCondition`.
    var termWork: Int {
        let hasDecimal: Bool = column.type.hasDecimal
        func work(_ value: [UInt8]?) -> Int {
            let size: Int = value?.count ?? 0
            return 128 + size + (hasDecimal ? ValueWork.ofDigits(ValueWork.digits(inBytes: size)) : 0)
        }
        return switch test {
        case .anyOf(let values): values.reduce(0) { $0 + work($1) }
        case .equal(let value), .compare(_, let value): work(value)
        case .contains(let value), .containsKey(let value), .prefix(let value): work(value)
        case .element(let key, _, let value): work(key) + work(value)
        default: 0
        }
    }
}

/// Makes the terms that a query asks an index for.
private struct TermBuilder {
    private let index: IndexSchema
    private let type: CQLType
    private let analysis: TermAnalysis?

    init(_ index: IndexSchema, _ type: CQLType) {
        self.index = index
        self.type = type
        analysis = TermAnalysis(index, type)
    }

    /// The term of a value, with index and end.
    func term(_ value: [UInt8], of key: [UInt8]? = nil) -> [UInt8] {
        var writer = encode(value, key)
        writer.append(PostingKey.endTerm)
        return writer.array
    }

    /// The posting keys of terms that compare so with a value; of a value that shares its term, those that may.
    func range(_ comparison: Comparison, _ value: [UInt8], of key: [UInt8]? = nil) -> KeyBounds {
        let (bound, isShared) = start(value, key)
        var writer = ByteWriter()
        PostingKey.appendIndex(index.id, to: &writer)
        if let key { append(key: key, to: &writer) }
        // As a term is that has so long a key: it has nothing of the value.
        PostingKey.cut(&writer, from: 0)
        let lower = writer.array
        // Components begin with bytes below 0xFF.
        let upper = lower + [0xFF]
        switch comparison {
        case .less where !isShared: return KeyBounds(lower: lower, upper: bound)
        case .less, .lessOrEqual:
            return KeyBounds(lower: lower, upper: bound + [PostingKey.aboveTerm])
        case .greater where !isShared:
            return KeyBounds(lower: bound + [PostingKey.aboveTerm], upper: upper)
        case .greater, .greaterOrEqual: return KeyBounds(lower: bound, upper: upper)
        }
    }

    /// The posting keys of texts that begin with a text.
    func range(prefix: [UInt8]) -> KeyBounds {
        // Without the terminator; what may follow is below 0xFF.
        let lower = Array(start(prefix, nil).bytes.dropLast())
        return KeyBounds(lower: lower, upper: lower + [0xFF])
    }

    /// Adds the postings of tokens that may match a folded pattern; false if the index cannot tell.
    func add(_ pattern: LikePattern, to condition: inout IndexCondition) -> Bool {
        guard let (shape, text) = pattern.plain else { return false }
        let isInner = shape == .suffix || shape == .substring
        guard !isInner || analysis?.indexesSuffixes == true else { return false }
        func add(_ text: [UInt8], isWhole: Bool) {
            var writer = ByteWriter()
            PostingKey.appendIndex(index.id, to: &writer)
            text.withView { isInner ? SuffixTerms.append($0, to: &writer) : PostingKey.appendComponent($0, type: type, to: &writer) }
            let (term, lower) = (writer.array + [PostingKey.endTerm], Array(writer.array.dropLast()))
            guard isWhole else { return condition.ranges.append(KeyBounds(lower: lower, upper: lower + [0xFF])) }
            if !condition.terms.contains(term) { condition.terms.append(term) }
        }
        if isInner { add([], isWhole: true) }
        add(text, isWhole: shape == .whole || shape == .suffix || isInner && text.count >= SuffixTerms.lengthMax)
        return true
    }

    /// Index id and term of a value, and whether it may share them with others that have the same beginning.
    private func start(_ value: [UInt8], _ key: [UInt8]?) -> (bytes: [UInt8], isShared: Bool) {
        let writer = encode(value, key)
        // One that just fits is also what is left of values that go on behind it.
        return (writer.array, writer.count == PostingKey.storedTermMax)
    }

    private func encode(_ value: [UInt8], _ key: [UInt8]?) -> ByteWriter {
        var writer = ByteWriter()
        PostingKey.appendIndex(index.id, to: &writer)
        if let key { append(key: key, to: &writer) }
        let analyzed = analysis.map { analysis in value.withView { analysis.apply($0) } } ?? value
        let indexed = type.indexedType(index.part)
        analyzed.withView { view in
            switch (index.part, type) {
            case (.keys, .map), (.values, .set): PostingKey.appendComponent(asPath: view, type: indexed, to: &writer)
            default: PostingKey.appendComponent(view, type: indexed, to: &writer)
            }
        }
        PostingKey.cut(&writer, from: 0)
        return writer
    }

    private func append(key: [UInt8], to writer: inout ByteWriter) {
        guard let type = type.pathType else { return }
        key.withView { PostingKey.appendComponent(asPath: $0, type: type, to: &writer) }
    }
}
