// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// One way to run a query: on one index, with the best bounds that the filter gives it.
struct IndexCandidate {
    /// The most ranges, summed over the branches of an `$or`, and the most branches times shared constraints.
    static let choiceSizeMax = 100_000

    let index: PlannerIndex
    /// The scan covers their union.
    ///
    /// There are several for an `$or`.
    private(set) var alternatives: [IndexBounds]
    /// Whether the index holds every matching document, though it may be sparse or partial.
    private(set) var isComplete = true
    /// How the scan gives the sort order; nil if it does not.
    private(set) var order: SortedScan?
    /// The range of `min` and `max`, which replaces the bounds.
    private var keyRange: TermRange?

    private var pattern: KeyPattern { index.definition.pattern }

    /// Without a filter, the whole index is scanned.
    init(_ index: PlannerIndex, filter analyzed: AnalyzedFilter?, sort: SortOrder?) {
        self.index = index
        let hasSameCollation = Collation.areSame(analyzed?.filter.collator, index.definition.collation)
        let shared = analyzed?.constraints ?? []
        alternatives = [IndexBounds(index, constraints: shared, hasSameCollation: hasSameCollation)]
        choices: for branches in analyzed?.choices.prefix(IndexBounds.intersectionsMax) ?? []
        where branches.count * shared.count <= Self.choiceSizeMax {
            var bounds: [IndexBounds] = []
            let floor: Int = selectivity
            var size = 0
            for branch in branches {
                let next = IndexBounds(index, constraints: branch.constraints + shared, hasSameCollation: hasSameCollation)
                size += next.fields.reduce(1) { $0 * $1.count }
                guard next.selectivity > floor, size <= Self.choiceSizeMax else { continue choices }
                bounds.append(next)
            }
            alternatives = bounds
        }
        if index.definition.isSparse { isComplete = alternatives.allSatisfy(\.suitsSparseIndex) }
        if let required = index.definition.partialFilter, let query = analyzed?.conjuncts {
            isComplete = FilterImplication(hasSameCollation: hasSameCollation).holds(from: .all(query), to: required.root)
        }
        if pattern.parts.contains(where: \.isWildcardPath) {
            isComplete = isComplete && alternatives.allSatisfy(\.suitsWildcard)
        } else if pattern.hasDerivedParts {
            isComplete = isComplete && hasDerivedValue(shared)
        }
        if let sort, !pattern.hasDerivedParts, !alternatives.contains(where: \.needsSubpaths) { order = self.order(for: sort) }
    }

    /// Whether every matching document has the words or the location without which it would not be in the index.
    private func hasDerivedValue(_ shared: [FieldConstraint]) -> Bool {
        pattern.parts.enumerated().contains { number, part in
            guard part.derivation != nil else { return false }
            if part.wildcard != nil { return number > 0 }
            return alternatives.allSatisfy { $0.fields.count > number } || shared.contains { $0.applied(to: part) != nil }
        }
    }

    private var selectivity: Int { alternatives.lazy.map(\.selectivity).min() ?? 1000 }

    /// Whether the bounds name whole keys.
    private var isLookup: Bool {
        keyRange == nil
            && alternatives.allSatisfy { $0.fields.count == pattern.parts.count && $0.fields.allSatisfy(\.hasOnlyPoints) }
    }

    /// Whether it finds a few documents at most.
    var isUniqueLookup: Bool {
        (index.definition.isID || index.definition.isUnique) && isLookup && alternatives.count == 1
            && alternatives[0].fields.reduce(1) { $0 * $1.count } <= 16
    }

    /// Whether it scans at least the keys that another one does, and has nothing else to offer.
    func isCovered(by other: IndexCandidate) -> Bool {
        guard alternatives.count == 1, other.alternatives.count == 1, order == nil || other.order != nil,
            !index.definition.isSparse,
            index.definition.partialFilter == nil, !pattern.hasDerivedParts, other.index.multikeyFields == 0,
            alternatives[0].fields.count == pattern.parts.count
        else { return false }
        return pattern.parts.allSatisfy { other.isBounded(byOneOf: [$0.path]) }
    }

    /// Whether one of some paths narrows the scan.
    func isBounded(byOneOf paths: [QueryPath]) -> Bool {
        alternatives.allSatisfy { pattern.parts.prefix($0.fields.count).contains { paths.contains($0.path) } }
    }

    /// The same scan, forward, for a plan that does not rely on its order.
    var unordered: IndexCandidate {
        var copy: IndexCandidate = self
        copy.order = nil
        return copy
    }

    /// Also scans the keys of another candidate on the same index.
    mutating func add(_ other: IndexCandidate) { alternatives += other.alternatives }

    /// Splits the scan by the values of its leading fields, until each part gives the sort order; nil if that is not possible.
    func sortedParts(for sort: SortOrder, countMax: Int) -> [IndexCandidate]? {
        guard !pattern.hasDerivedParts, keyRange == nil, !alternatives.contains(where: \.needsSubpaths) else { return nil }
        func part(_ bounds: IndexBounds) -> IndexCandidate {
            var part: IndexCandidate = self
            part.alternatives = [bounds]
            part.order = part.order(for: sort)
            return part
        }
        var parts: [IndexCandidate] = []
        for bounds in alternatives {
            var (split, field): ([IndexBounds], Int) = ([bounds], 0)
            while let first = split.first, part(first).order == nil {
                guard field < bounds.fields.count, case let points = bounds.fields[field].intervals,
                    split.count * points.count <= countMax, points.allSatisfy(\.isPoint)
                else { return nil }
                split = split.flatMap { wider in points.map { wider.fixing(field, to: $0) } }
                field += 1
            }
            parts += split.map(part)
            // Without values there is no scan that could find the arrays which the bounds rule out.
            guard !split.isEmpty, parts.count <= countMax, spend(256 * split.count) else { return nil }
        }
        return parts.isEmpty ? nil : parts
    }

    /// For one of `sortedParts`, how many bytes of its terms precede the fields of the sort; nil unless those end the index.
    func prefixLength(before sort: SortOrder) -> Int? {
        let paths: [QueryPath] = sort.pattern.parts.map(\.path)
        let parts = paths.last?.isID == true && pattern.parts.last?.path.isID != true ? index.definition.termParts : pattern.parts
        guard let order, parts.suffix(paths.count).map(\.path) == paths,
            // `order` ignores the direction of a field with one value, but that value may differ between the parts.
            zip(parts.suffix(paths.count), sort.pattern.parts).allSatisfy({
                !$0.isHashed && ($0.isDescending != $1.isDescending) == order.isReversed
            })
        else { return nil }
        return alternatives[0].prefixLength(ofFirst: parts.count - paths.count, in: pattern)
    }

    /// Ranks the candidates before anything is known of the data. Higher is better; 0 is no better than a collection scan.
    func score(hasLimit: Bool) -> Int {
        let definition = index.definition
        let unique = !isLookup ? 0 : definition.isID ? 600 : definition.isUnique ? 300 : 0
        let merit = unique + selectivity + (order == nil ? 0 : hasLimit ? 6 : 2)
        // Of equals, the index with fewer fields has the shorter terms.
        return merit == 0 ? 0 : merit * 64 - pattern.parts.count
    }

    var ranges: [TermRange] { keyRange.map { [$0] } ?? TermRange.merged(alternatives.flatMap { $0.ranges(in: index.definition) }) }

    var access: QueryPlan.Access {
        let isReversed = order?.isReversed ?? false
        if index.definition.isID, isLookup {
            var keys = alternatives.flatMap { $0.fields[0].intervals.flatMap(\.keys) }
            if alternatives.count > 1 {
                let all = keys.meteredSort { $0.lexicographicallyPrecedes($1) }
                keys = all.indices.compactMap { $0 > 0 && all[$0] == all[$0 - 1] ? nil : all[$0] }
            }
            return .ids(isReversed ? keys.reversed() : keys)
        }
        let ranges = ranges
        var singleValued = alternatives.reduce(order?.singleValuedFields ?? 0) { $0 | $1.singleValuedFields }
        if index.definition.isID { singleValued = 0 }
        guard ranges.isEmpty else {
            return .index(
                IndexScan(index: index.definition, ranges: ranges, isReversed: isReversed, singleValuedFields: singleValued)
            )
        }
        guard singleValued != 0 else { return .ids([]) }
        // An array could still match, and only a scan finds out whether there is one. No term lies in this range.
        let nothing = TermRange(lower: [0], upper: [1])
        return .index(
            IndexScan(index: index.definition, ranges: [nothing], isReversed: isReversed, singleValuedFields: singleValued)
        )
    }

    /// Scans from the key `min` up to but not including the key `max`.
    mutating func limit(min: Document?, max: Document?) throws(DocumentError) {
        if let min, let max, !min.map(\.nameBytes.array).elementsEqual(max.map(\.nameBytes.array)) {
            throw DocumentError(51176, "min and max must have the same field names")
        }
        let range = TermRange(lower: try min.map(key) ?? [1], upper: try max.map(key) ?? [0xFF])
        guard range.lower.lexicographicallyPrecedes(range.upper) else {
            throw DocumentError(51175, "min must come before max in the index")
        }
        keyRange = range
        if index.multikeyFields != 0 { order = nil }
        order?.singleValuedFields = .max
    }

    private func key(_ values: Document) throws(DocumentError) -> [UInt8] {
        guard !pattern.hasDerivedParts, values.map({ QueryPath($0.nameBytes) }) == pattern.parts.map(\.path) else {
            let expected = ExtendedJSON.excerpt(.document(index.definition.keyPattern))
            throw DocumentError(51174, "min and max must have the fields of an ordinary hinted index; it has \(expected)")
        }
        var key: [UInt8] = []
        for (field, part) in zip(values, pattern.parts) {
            OrderedKey.append(field.value, descending: part.isDescending, collator: pattern.collator, to: &key)
        }
        return key
    }

    private var constantFields: Int { alternatives.count == 1 ? alternatives[0].fields.prefix(while: \.isPoint).count : 0 }
    private var boundedFields: Int { alternatives.reduce(0) { max($0, $1.fields.count) } }

    var origin: ScanOrigin {
        ScanOrigin(
            index: index,
            bounds: alternatives,
            isReversed: order?.isReversed ?? false,
            leadingFields: max(constantFields, order?.sortedFields ?? 0),
            boundedFields: boundedFields
        )
    }

    private func order(for sort: SortOrder) -> SortedScan? {
        index.order(for: sort, constantFields: constantFields, boundedFields: boundedFields)
    }
}

/// How a scan of an index gives a sort.
struct SortedScan {
    var isReversed: Bool = false
    /// The fields that must hold no arrays for that.
    var singleValuedFields: UInt32 = 0
    /// How many leading fields of the index it takes.
    var sortedFields: Int = 0
}

extension PlannerIndex {
    /// How a scan gives a sort order; nil if it does not.
    ///
    /// - Parameters:
    ///   - constantFields: how many leading fields have one value in the scan.
    ///   - boundedFields: how many have any bounds.
    func order(for sort: SortOrder, constantFields: Int, boundedFields: Int) -> SortedScan? {
        let pattern = definition.pattern
        guard sort.random == nil, !sort.isComputed, Collation.areSame(sort.pattern.collator, pattern.collator) else { return nil }
        // Every term ends with the `_id`, which no collation applies to.
        let needsID = pattern.collator == nil && sort.pattern.parts.contains { $0.path.isID }
        let parts = needsID ? definition.termParts : pattern.parts
        var isReversed: Bool?
        var singleValued: UInt32 = 0
        var number = 0
        for wanted in sort.pattern.parts {
            while number < constantFields, parts[number].path != wanted.path { number += 1 }
            guard number < parts.count, parts[number].path == wanted.path else { return nil }
            if number >= constantFields {
                if parts[number].isHashed { return nil }
                let isOpposite = parts[number].isDescending != wanted.isDescending
                guard isReversed ?? isOpposite == isOpposite else { return nil }
                isReversed = isOpposite
            }
            if wanted.path.isID, pattern.collator == nil { break }
            // A document sorts by its first key of all. Bounds or sparseness may hide that one from the scan.
            let sharesArray = pattern.parts.count { $0.path.components[0] == wanted.path.components[0] } > 1
            if number < boundedFields || sharesArray || definition.isSparse { singleValued |= 1 << number }
            number += 1
        }
        guard singleValued & multikeyFields == 0 else { return nil }
        return SortedScan(isReversed: isReversed ?? false, singleValuedFields: singleValued, sortedFields: number)
    }
}
