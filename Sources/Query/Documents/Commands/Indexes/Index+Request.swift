// SPDX-License-Identifier: Apache-2.0

internal import DocumentQuery
internal import Model
internal import Storage

extension Collection.Index {
    /// The scan of some ranges for a query.
    ///
    /// - Parameter isOrdered: whether the answer takes its order from the scan, so that no row may come at a stale posting.
    func request(for ranges: [TermRange], isReversed: Bool = false, isOrdered: Bool = false, of query: Query) -> OrderedScan {
        let bounds: [KeyBounds] = ranges.map { KeyBounds(lower: $0.lower, upper: $0.upper) }
        var request: OrderedScan = OrderedScan(index: schema.id, ranges: bounds, isReversed: isReversed)
        // Under a hint the index decides too, since it may lack matches.
        if definition.hasDerivedTerms, query.hint == nil, !isOrdered { request.seen = SeenRows() }
        return request
    }
}
