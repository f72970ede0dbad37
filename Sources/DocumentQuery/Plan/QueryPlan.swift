// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Model

/// The terms from `lower` up to but not including `upper`, whatever `_id` follows their keys.
///
/// Neither bound is empty.
package struct TermRange: Equatable, Sendable {
    package let lower: [UInt8]
    package var upper: [UInt8]

    /// The same terms as ascending ranges that do not overlap.
    static func merged(_ ranges: [TermRange]) -> [TermRange] {
        var result: [TermRange] = []
        result.reserveCapacity(ranges.count)
        for next in ranges.meteredSort(by: { $0.lower.lexicographicallyPrecedes($1.lower) })
        where next.lower.lexicographicallyPrecedes(next.upper) {
            guard let last = result.last, !last.upper.lexicographicallyPrecedes(next.lower) else {
                result.append(next)
                continue
            }
            if last.upper.lexicographicallyPrecedes(next.upper) { result[result.count - 1].upper = next.upper }
        }
        return result
    }
}

/// A scan of an index that gives each document once, at its first term in the ranges.
package struct IndexScan: Sendable {
    package let index: IndexDefinition
    /// Ascending and disjoint, also if the scan is reversed.
    ///
    /// There is at least one.
    package let ranges: [TermRange]
    package let isReversed: Bool
    /// A bit for each field that the plan assumes to hold no arrays.
    ///
    /// If one turns out to be multikey, plan again.
    package let singleValuedFields: UInt32
    /// Whether every document with a term in the ranges matches the filter.
    package var provesFilter: Bool = false
}

/// How to find the documents of a query.
///
/// The whole filter must still be applied to each, unless the scan of an index proves it.
package struct QueryPlan: Sendable {
    package enum Access: Sendable {
        /// Reads these partition keys in this order. There are none if nothing can match.
        case ids([[UInt8]])
        case index(IndexScan)
        /// Reads every document, in any order.
        case collection
    }

    package let access: Access
    /// Whether no sort is left to do: none was asked for, or `access` gives the order.
    package let isSorted: Bool
    let filter: Filter
    let sort: SortOrder?
    /// The index and the alternatives of bounds behind `access`, for `explain`.
    var origin: (index: PlannerIndex, bounds: [IndexBounds], isReversed: Bool)?
    /// Set if the documents must come by distance.
    ///
    /// The scan of `access` then covers only the first ring.
    package var nearest: NearestScan?
    /// What `explain` shows of a text or near search.
    var searchStage: Document?

    /// The fields of the index key by which the plan finds a document, for `returnKey`; none in a collection scan.
    package func indexKey(of document: Document) throws(DocumentError) -> Document {
        if case .ids = access { return Document(document["_id"].map { [("_id", $0)] } ?? []) }
        guard case .index(let scan) = access, origin != nil else { return Document() }
        let terms = try scan.index.terms(of: document).map(\.bytes).filter { term in
            let place: Int = scan.ranges.prefixCount { !term.lexicographicallyPrecedes($0.upper) }
            return place < scan.ranges.count && !term.lexicographicallyPrecedes(scan.ranges[place].lower)
        }
        return (scan.isReversed ? terms.last : terms.first).map { scan.index.keyValue(of: document, term: $0) } ?? Document()
    }
}

extension QueryPlan {
    init(_ candidate: IndexCandidate, filter: Filter, sort: SortOrder?) {
        self.init(access: candidate.access, isSorted: sort == nil || candidate.order != nil, filter: filter, sort: sort)
        origin = (candidate.index, candidate.alternatives, candidate.order?.isReversed ?? false)
    }
}
