// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Synchronization

/// Which documents a command wants, and in which order.
struct Query: Sendable {
    let filter: Filter
    var context: QueryContext
    var sort: SortOrder?
    var hint: Value?
    /// The `min` and `max` of `find`: bounds in the hinted index.
    var min: Document?
    var max: Document?
    var skip = 0
    var limit: Int?
    /// False if order cannot show in the result, so that an unsorted read may take the cheapest.
    var needsOrder = true
    /// Whether a union may give a document once for each branch, which saves remembering them all.
    var allowsRepeats: Bool = false
    /// False if an `_id` that the filter spells must find its stored duplicates too (`QueryStream.hidingDuplicates`).
    var hidesDuplicateIDs: Bool = true
    /// Whether the result has the keys by which the documents were found.
    var showsIndexKey: Bool = false
    /// Whether the caller keeps no document beyond its batch, so that they may share buffers.
    var isOnlySent: Bool = false
    /// Whether a later batch may have documents as they were when the query sorted them.
    var allowsStaleSort: Bool = false
    /// Set if only the first document for each value of a path matters.
    var grouped: GroupedPath?
    /// False if the query must give the other documents of those groups too.
    var allowsJumps: Bool = true
    /// The projection that the caller applies first. Documents may come without the fields that it drops.
    var projected: Document?
    /// If set, the query may yield a random subset of at least this many documents.
    var sampleSize: Int?
    /// `Pipeline.Leading.bestCount`.
    var bestCount: Int?
    /// If set, the query reads all documents with these tokens, in no particular order.
    var tokens: ClosedRange<Int64>?
    /// The ids of the columns of a CQL table that the view which asks does not read.
    var omittedColumns: Set<UInt32> = []

    init(_ filter: Filter, context: QueryContext) {
        self.filter = filter
        self.context = context
    }

    init(filter: Document?, sort: Document? = nil, hint: Value? = nil, context: QueryContext) throws(DocumentError) {
        self.init(try Filter(filter ?? Document(), context: context, allows: .query), context: context)
        if let sort, !sort.isEmpty { self.sort = try SortOrder(sort, context: context.withMetadata(of: self.filter)) }
        guard let hint else { return }
        guard hint.type == .string || hint.type == .document else {
            throw DocumentError(.failedToParse, "hint: expected an index name or key pattern, got \(hint.type.name)")
        }
        self.hint = hint
    }

    /// How many documents must be found, those that are skipped included.
    var end: Int? { limit.map { Swift.min($0, .max - skip) + skip } }

    /// Whether the order of its documents matters.
    var isOrdered: Bool { needsOrder || sort != nil }

    /// For a sort that only a repeatable order needs. The client cannot foresee it, so `allowDiskUse: false` must not fail it.
    var implicitSortContext: QueryContext {
        var spilling = context
        spilling.allowsDiskUse = true
        return spilling
    }

    /// 1 or -1 if its sort or hint asks for the natural order. The planner checks the hint.
    var naturalDirection: Int? { sort?.natural ?? hint?.asDocument?["$natural"]?.asExactInt64.map(Int.init) }

    /// Nil if the specification leaves documents as they are.
    func projection(_ specification: Document?, plan: (() -> QueryPlan?)? = nil) throws(DocumentError) -> Projection? {
        guard let specification, !specification.isEmpty else { return nil }
        let mayUseMetadata = specification.contains { $0.container != nil }
        let context = mayUseMetadata ? context.withMetadata(of: filter, sort: sort, plan: plan) : context
        return try Projection(find: specification, filter: filter, context: context)
    }

    func planner(with indexes: [PlannerIndex], naturalOrder: NaturalOrder) -> QueryPlanner {
        var planner = QueryPlanner(
            filter: filter,
            sort: sort,
            hint: hint,
            min: min,
            max: max,
            hasLimit: limit != nil,
            grouped: grouped,
            indexes: indexes
        )
        planner.naturalOrder = naturalOrder
        planner.needsOrder = isOrdered
        planner.allowsJumps = allowsJumps
        return planner
    }
}

extension Collection.Index {
    var forPlanner: PlannerIndex {
        var index = PlannerIndex(definition: definition, multikeyFields: multikeyFields.load(ordering: .relaxed))
        index.isAvailable = !isOutdated && index.multikeyFields & incompleteFields == 0
        return index
    }
}
