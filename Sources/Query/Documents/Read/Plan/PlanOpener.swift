// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage

/// Makes the streams of a query's plans.
struct PlanOpener {
    /// A shorter skip is not worth coming back for the documents behind it.
    static let unreadSkipMin: Int = 32

    /// A reference, since a `Query` is costly to copy.
    let owner: QueryStream
    let collection: Collection
    let operation: Operation
    /// What the shards could make of the documents.
    let fold: GroupFold?

    var query: Query { _read { yield owner.query } }

    func newScan() -> ScanContext { ScanContext(collection.table, filter: query.filter, context: query.context, operation) }

    /// Whether the plan only counts terms.
    func counts(_ plan: QueryPlan) -> Bool {
        guard let fold, case .index(let scan) = plan.access, scan.provingFields != nil, scan.groups == nil else { return false }
        return fold.onlyCounts
    }

    /// The scan of the collection that competes with a plan; nil if none could win, or if its sort might not fit in memory.
    func collectionScan(insteadOf plan: QueryPlan) -> QueryPlan? {
        guard let scan = plan.indexScan, scan.groups == nil, plan.nearest == nil, !query.showsIndexKey else { return nil }
        if plan.isSorted, query.needsOrder || query.sort != nil {
            guard scan.provingFields == nil, query.context.allowsDiskUse, operation.service.workspace.canSpill else { return nil }
        }
        guard !counts(plan) else { return nil }
        return plan.collectionScan(keepsOrder: query.needsOrder)
    }

    /// For any plan but a scan of the collection. It has read nothing yet.
    @inline(__always)
    func stream(for plan: QueryPlan, _ scan: ScanContext) async throws(DocumentError) -> any PlanStream {
        guard case .index(let access) = plan.access else { return try await lookupOrUnion(plan, scan) }
        if plan.mayBePartlyProven, fold?.onlyCounts == true, let parts = try await query.context.compute(plan.dividedByProof) {
            let proven: IndexStream = IndexStream(try await request(for: parts.proven), scan, appliesFilter: false)
            proven.skipCount = .max
            guard let rest = parts.rest else { return proven }
            return ChainedStream([proven, IndexStream(try await request(for: rest), scan, keys: rest.keyFilter)])
        }
        var request: OrderedScan = try await request(for: access)
        if let groups = access.groups {
            var whole: Query = query
            whole.grouped = nil
            return GroupScan(request, groups, scan, whole: QueryStream(whole, on: .collection(collection), operation))
        }
        // The other plans also read in ways that bring no write times.
        if operation.snapshot != nil, !access.index.isID, plan.nearest == nil, let history = collection.history {
            request.writeKeys = { [index = access.index] in
                let paths: [String] = scan.filter.paths + index.keyPattern.map(\.name)
                return CollectionSnapshot.writeKeys(ofScanBy: paths, of: scan.table.id, history: history.id).map(\.rawValue)
            }
        }
        let isCount: Bool = counts(plan)
        let skips: Bool = query.skip >= Self.unreadSkipMin && plan.isSorted && operation.snapshot == nil
        if isCount || skips { request.singleKeyFields |= access.provingFields ?? 0 }
        if isCount, let fold { return IndexCount(request, scan, keys: access.keyFilter, fold: fold) }
        let stream: IndexStream = IndexStream(request, scan, appliesFilter: !access.provesFilter, keys: access.keyFilter)
        if skips, access.provingFields != nil { stream.skipCount = query.skip }
        return stream
    }

    private func lookupOrUnion(_ plan: QueryPlan, _ scan: ScanContext) async throws(DocumentError) -> any PlanStream {
        var (streams, isReversed): ([any PlanStream], Bool) = ([], false)
        for branch in plan.scans {
            if case .ids(let ids) = branch.access { streams.append(IDLookup(ids, scan)) }
            guard case .index(let access) = branch.access else { continue }
            streams.append(IndexStream(try await request(for: access), scan, appliesFilter: false, keys: access.keyFilter))
            isReversed = access.isReversed
        }
        guard case .union = plan.access else { return streams[0] }
        let union: UnionStream =
            UnionStream(streams, order: plan.isSorted ? query.sort : nil, isReversed: isReversed, scan, query.context)
        union.appliesFilter = !plan.givesOnlyMatches
        union.allowsRepeats = query.allowsRepeats
        return union
    }

    @inline(__always)
    private func request(for access: DocumentQuery.IndexScan) async throws(DocumentError) -> OrderedScan {
        guard let index = collection.index(named: access.index.name) else { throw IndexRefusal.error }
        func make() -> OrderedScan { index.request(for: access.ranges, isReversed: access.isReversed, of: query) }
        var request: OrderedScan =
            access.ranges.count <= OrderedScan.windowSize ? make() : try await query.context.computeOffShard(make)
        request.singleKeyFields = access.singleValuedFields
        return request
    }
}
