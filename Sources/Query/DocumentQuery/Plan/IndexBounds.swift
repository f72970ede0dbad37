// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// The part of one index that holds a key of every document that meets some constraints.
struct IndexBounds {
    /// The most ranges that combining the values of several fields may give, unless one field alone has more values.
    private static let combinationsMax = 4096
    /// The most bytes that combining may add to their keys, and how many more for each range.
    private static let repeatedSizeMax: (all: Int, each: Int) = (1 << 20, 64)
    /// The most constraints on one field that are combined.
    ///
    /// It keeps planning linear in the size of the filter.
    static let intersectionsMax = 16

    /// The bounds of the leading fields of the index.
    ///
    /// All but the last are points.
    private(set) var fields: [ValueBounds] = []
    /// The fields that must not be multikey for these bounds to be right.
    private(set) var singleValuedFields: UInt32 = 0
    /// Whether the bounds of the first field exclude few values.
    private(set) var isWeak = false
    /// Whether a sparse index has the keys that these bounds are meant to find.
    private(set) var suitsSparseIndex = false
    /// Whether a wildcard index, restricted to a path, has those keys.
    private(set) var suitsWildcard = false
    /// Whether the terms below the path of a wildcard index are needed too, since any document there may match.
    private(set) var needsSubpaths = false
    /// What they were made of.
    private let constraints: [FieldConstraint]
    private let hasSameCollation: Bool

    init(_ index: PlannerIndex, constraints: [FieldConstraint], hasSameCollation: Bool) {
        self.constraints = constraints
        self.hasSameCollation = hasSameCollation
        let parts = index.definition.pattern.parts
        var chosen: [FieldConstraint] = []
        var (combinations, longest) = (1, 1)
        // The bytes of all combined keys, and of the fields' own.
        var (combinedSize, ownSize) = (0, 0)
        guard spend(parts.count * constraints.reduce(16) { $0 + 8 + 4 * $1.bounds.intervals.count }) else { return }
        for (number, part) in parts.enumerated() {
            let isDerived = part.derivation != nil
            let isMultikey = isDerived || index.isMultikey(number)
            let usable = constraints.compactMap { constraint -> FieldConstraint? in
                guard let applied = constraint.applied(to: part), !(isMultikey && applied.needsSingleValue),
                    !part.isHashed || applied.bounds.hasOnlyPoints,
                    hasSameCollation || isDerived || applied.bounds.ignoresCollation || applied.bounds.isAll
                else { return nil }
                return applied
            }
            guard let best = usable.min(by: { Self.cost($0) < Self.cost($1) }) else { break }
            var bounds = best.bounds
            var needsSingleValue = best.needsSingleValue
            // Different elements of an array may meet different constraints, so those can't be combined.
            if !isMultikey, usable.count > 1, !bounds.isPoint, best.scope == nil {
                bounds = usable.prefix(Self.intersectionsMax).reduce(bounds) { $0.intersection($1.bounds) }
                needsSingleValue = true
            }
            // A derived value is combined with every key of the other fields.
            if !isDerived, !chosen.allSatisfy({ Self.areMetByOneKey($0, best) }) {
                guard !isMultikey, best.scope == nil else { break }
                needsSingleValue = true
            }
            let (count, size) = (bounds.count, bounds.keysSize)
            (combinedSize, ownSize) = (min(combinedSize * count + size * combinations, 1 << 36), ownSize + size)
            (combinations, longest) = (combinations * count, max(longest, count))
            let isSmall: Bool =
                combinations <= max(Self.combinationsMax, longest)
                && combinedSize - ownSize <= Self.repeatedSizeMax.all + Self.repeatedSizeMax.each * combinations
            guard number == 0 || isSmall || (part.text != nil && fields.allSatisfy(\.isPoint)) else { break }
            if needsSingleValue { singleValuedFields |= 1 << number }
            if number == 0 {
                isWeak = best.isWeak && (!bounds.isAll || index.definition.isSparse || index.definition.partialFilter != nil)
            }
            if best.needsField
                || (needsSingleValue && usable.contains { $0.needsField || ($0.needsSingleValue && !$0.allowsMissing) })
            {
                suitsSparseIndex = true
                if part.isWildcardPath { noteWildcard(bounds, isFirst: number == 0) }
            }
            if !bounds.isAll { fields.append(bounds) }
            if !isDerived { chosen.append(best) }
            guard bounds.hasOnlyPoints else { break }
        }
        // A field that must exist puts every key of its document into the index, unless it shares an array with other fields.
        for part in parts where parts.count(where: { $0.path.components[0] == part.path.components[0] }) == 1 {
            if part.path.depth == 1, constraints.contains(where: { $0.path == part.path && $0.needsField }) {
                suitsSparseIndex = true
            }
        }
    }

    /// The same bounds with one value of a field.
    func fixing(_ field: Int, to point: ValueInterval) -> IndexBounds {
        var bounds: IndexBounds = self
        bounds.fields[field] = ValueBounds([point])
        return bounds
    }

    /// Bounds for the same constraints that hold whatever arrays a document has.
    func widened(in index: IndexDefinition) -> IndexBounds {
        guard singleValuedFields != 0 else { return self }
        let multikey = PlannerIndex(definition: index, multikeyFields: .max)
        return IndexBounds(multikey, constraints: constraints, hasSameCollation: hasSameCollation)
    }

    /// A bit for each field that has other bounds there.
    func differingFields(from other: IndexBounds) -> UInt32 {
        (0..<max(fields.count, other.fields.count)).reduce(0) { differing, field in
            let isSame: Bool =
                field < min(fields.count, other.fields.count) && fields[field].intervals == other.fields[field].intervals
            return isSame ? differing : differing | 1 << field
        }
    }

    /// A wildcard index has no terms for documents, except empty ones.
    private mutating func noteWildcard(_ bounds: ValueBounds, isFirst: Bool) {
        let documents = bounds.intersection(ValueBounds([ValueInterval(bracket: .document)]))
        needsSubpaths = bounds.isAll && isFirst
        suitsWildcard = needsSubpaths || documents.isSubset(of: ValueBounds([ValueInterval(point: [:])]))
    }

    private static func cost(_ constraint: FieldConstraint) -> (Int, Int) {
        if case .search = constraint.origin { return (-1, 0) }
        let kind =
            constraint.bounds.hasOnlyPoints
            ? 0 : constraint.bounds.isAll ? 4 : constraint.isWeak ? 3 : constraint.scope != nil ? 1 : 2
        return (kind, constraint.bounds.count)
    }

    /// Whether constraints on two fields are met by the same key, whatever arrays the document has.
    private static func areMetByOneKey(_ a: FieldConstraint, _ b: FieldConstraint) -> Bool {
        let shared = zip(a.path.components, b.path.components).prefix { $0 == $1 }.count
        return shared == 0
            || (a.scope == b.scope && a.scope?.depth == shared && a.path.depth > shared
                && b.path.depth > shared)
    }

    /// How much the bounds narrow the scan, as a guess without statistics: an equality counts twice as much as a range.
    var selectivity: Int {
        if fields.contains(where: { $0.intervals.isEmpty }) { return 1000 }
        return isWeak ? 1 : fields.reduce(0) { $0 + ($1.hasOnlyPoints ? 8 : 4) }
    }

    private func stored(_ key: [UInt8], as part: KeyPattern.Part) -> [UInt8] {
        part.isHashed ? KeyPattern.Part.hashed(key) : part.isDescending ? key.map(~) : key
    }

    /// How many bytes the first fields take in a term; nil unless each has one value.
    func prefixLength(ofFirst count: Int, in pattern: KeyPattern) -> Int? {
        guard count <= fields.count, fields.prefix(count).allSatisfy(\.isPoint), !pattern.parts.contains(where: \.isWildcardPath)
        else { return nil }
        return zip(fields.prefix(count), pattern.parts).reduce(0) { $0 + stored($1.0.intervals[0].lower.prefix, as: $1.1).count }
    }

    func ranges(in index: IndexDefinition) -> [TermRange] {
        let pattern = index.pattern
        var prefixes: [[UInt8]] = [[]]
        func start(of part: KeyPattern.Part) -> [UInt8] { part.isWildcardPath ? WildcardPattern.termPrefix(part.path) : [] }
        let bounded = fields.isEmpty ? [.all] : fields
        for (bounds, part) in zip(bounded.dropLast(), pattern.parts) {
            let keys = bounds.intervals.flatMap(\.keys).map { start(of: part) + stored($0, as: part) }
            guard Self.reserve(forJoining: prefixes, with: keys.count, size: keys.reduce(0) { $0 + $1.count }) else { return [] }
            prefixes = prefixes.flatMap { prefix in keys.map { prefix + $0 } }
        }
        let part = pattern.parts[bounded.count - 1]
        var last: [TermRange] = []
        for interval in bounded[bounded.count - 1].intervals {
            guard interval.list != nil || (part.isHashed && interval.isPoint) else {
                last.append(interval.range(isDescending: part.isDescending))
                continue
            }
            for key in interval.keys {
                guard spend(16, bytes: 64 + key.count), case let key = stored(key, as: part) else { return [] }
                last.append(TermRange(lower: key, upper: ValueBoundary.successor(of: key)))
            }
        }
        guard bounded.count > 1 || part.isWildcardPath else { return last }
        prefixes = prefixes.map { $0 + start(of: part) }
        guard
            Self.reserve(forJoining: prefixes, with: 2 * last.count, size: last.reduce(0) { $0 + $1.lower.count + $1.upper.count })
        else { return [] }
        let ranges = prefixes.flatMap { prefix in last.map { TermRange(lower: prefix + $0.lower, upper: prefix + $0.upper) } }
        return needsSubpaths ? ranges + [WildcardPattern.range(below: part.path)] : ranges
    }

    /// Charges for joining each prefix with each of `count` keys, which have `size` bytes together.
    private static func reserve(forJoining prefixes: [[UInt8]], with count: Int, size: Int) -> Bool {
        let bytes: Int = prefixes.reduce(0) { $0 + ($1.count + 64) * count + size }
        return spend(bytes / 8, bytes: bytes)
    }
}
