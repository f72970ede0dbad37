// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The index and the bounds from which a plan's scan was made.
struct ScanOrigin {
    let index: PlannerIndex
    /// The scan covers their union. `ComparisonPlanner` makes none; see `QueryPlan.bounds`.
    let bounds: [IndexBounds]
    let isReversed: Bool
    /// How many leading fields have one value in the scan, or give the sort. The others order the ties.
    let leadingFields: Int
    /// How many leading fields have any bounds.
    let boundedFields: Int
}

/// The order of a scan of an index: each document counts by the first of its terms that the scan meets.
///
/// The ranges may assume that some fields hold no arrays. A document that has one there counts in ranges that assume nothing.
/// So its place does not depend on whether other documents have arrays.
final class ScanOrder {
    let index: IndexDefinition
    /// The same order for documents without arrays in these fields; nil if the terms are not simply their values.
    let fields: FieldOrder?
    private let origin: ScanOrigin
    private let filter: Filter
    private let ranges: [TermRange]
    /// The fields that `ranges` assume to hold no arrays.
    private let singleValuedFields: UInt32
    private var widened: [TermRange]?

    /// Nil for a plan that reads no index.
    init?(of plan: QueryPlan, natural: NaturalOrder) {
        guard let origin = plan.origin else { return nil }
        self.origin = origin
        index = origin.index.definition
        filter = plan.filter
        ranges = plan.indexScan?.ranges ?? []
        singleValuedFields =
            origin.bounds.isEmpty
            ? plan.indexScan?.singleValuedFields ?? 0 : origin.bounds.reduce(0) { $0 | $1.singleValuedFields }
        // With an array, a field may have other values than the one in the ranges.
        fields = FieldOrder(origin, after: min(origin.leadingFields, singleValuedFields.trailingZeroBitCount), natural: natural)
    }

    func appendKey(of document: Document, to key: inout [UInt8]) throws(DocumentError) {
        if let fields, fields.parts.isEmpty || index.isID { return try fields.appendKey(of: document, to: &key) }
        var first: [UInt8]?
        func findFirst(in ranges: [TermRange]) -> UInt32 {
            first = nil
            return index.unrestricted.extractTerms(from: document) { view in
                let term: [UInt8] = view.array
                let isEarlier = first.map { term.lexicographicallyPrecedes($0) != origin.isReversed } ?? true
                if isEarlier, ranges.covers(term) { first = term }
            }
        }
        if findFirst(in: ranges) & singleValuedFields != 0 { _ = findFirst(in: try widenedRanges()) }
        try charge(0)
        let start = key.count
        key += first ?? [0]
        SortStream.appendTieBreak(of: document, to: &key)
        if origin.isReversed { OrderedKey.invert(&key, from: start) }
    }

    private func widenedRanges() throws(DocumentError) -> [TermRange] {
        if let widened { return widened }
        let found: [TermRange] = TermRange.merged(origin.bounds(for: filter).flatMap { $0.widened(in: index).ranges(in: index) })
        // Ranges mean nothing if the work was stopped.
        try charge(0)
        widened = found
        return found
    }

    /// The fields that must hold no arrays for another scan of the same index to have this order; nil if none suffice.
    func fieldsToVerify(in plan: QueryPlan) -> UInt32? {
        guard let other = plan.origin, other.index.definition.isSameIndex(as: index) else { return nil }
        guard other.isReversed == origin.isReversed else { return nil }
        guard let scan = plan.indexScan else { return 0 }
        if scan.ranges == ranges, singleValuedFields & other.index.multikeyFields == 0 { return singleValuedFields }
        let (own, theirs): ([IndexBounds], [IndexBounds]) = (origin.bounds(for: filter), other.bounds(for: plan.filter))
        // A field without arrays has one value, which lies within all bounds that its document's match implies.
        let differing: UInt32 = zip(own, theirs).reduce(0) { fields, pair in
            fields | pair.1.differingFields(from: pair.0.widened(in: index))
                | pair.1.differingFields(from: pair.0) & ~singleValuedFields
        }
        if own.count == theirs.count, differing == 0 { return 0 }
        // A shape has several cells without being an array.
        guard !index.hasDerivedTerms else { return nil }
        // Of several alternatives, that one value decides which ones a document is in.
        return max(own.count, theirs.count) > 1 ? .max : differing
    }
}

extension ScanOrigin {
    /// Whether the scan meets all keys that a document has in the fields of its ties. Bounds, sparseness or a shared array hide some.
    func meetsAllKeys(of ties: FieldOrder) -> Bool {
        let leading = index.definition.pattern.parts.prefix(leadingFields)
        return boundedFields <= leading.count && !index.definition.isSparse
            && !ties.parts.contains { part in leading.contains { $0.path.components[0] == part.path.components[0] } }
    }

    /// `bounds`, which are worked out now if there are none.
    func bounds(for filter: Filter) -> [IndexBounds] {
        bounds.isEmpty ? IndexCandidate(index, filter: AnalyzedFilter(filter), sort: nil).alternatives : bounds
    }
}
