// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Cluster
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
        if plan.isSorted, query.isOrdered, scan.provingFields != nil || !maySpill { return nil }
        guard !counts(plan) else { return nil }
        return plan.collectionScan(keepsOrder: query.isOrdered)
    }

    var maySpill: Bool { query.context.allowsDiskUse && operation.runtime.workspace.canSpill }

    /// For any plan but a scan of the collection. It has read nothing yet.
    @inline(__always)
    func stream(for plan: QueryPlan, _ scan: ScanContext) async throws(DocumentError) -> any PlanStream {
        let stream: any PlanStream = try await scans(for: plan, scan)
        guard plan.breaksTies, let order = plan.order else { return stream }
        // A snapshot may drop any stored match.
        let limit = operation.snapshot == nil ? query.end : nil
        return TieBreakStream(stream, order: order, limit: limit, scan, query.implicitSortContext)
    }

    @inline(__always)
    private func scans(for plan: QueryPlan, _ scan: ScanContext) async throws(DocumentError) -> any PlanStream {
        guard case .index(let access) = plan.access else {
            if case .ids(let ids) = plan.access {
                let lookup = IDLookup(ids, scan, appliesFilter: !plan.givesOnlyMatches)
                lookup.sharesBuffers = sendsInOrder(plan)
                return lookup
            }
            scan.useSnapshots(for: plan)
            if let merge = interleaved(plan, scan) { return merge }
            return try await union(for: plan, scan)
        }
        scan.useSnapshots(for: plan)
        if plan.mayBePartlyProven, fold?.onlyCounts == true, let parts = try await query.context.compute(plan.dividedByProof) {
            let proven: IndexStream = IndexStream(try await request(for: parts.proven), scan, appliesFilter: false)
            proven.skipCount = .max
            proven.remembersRows = true
            guard let rest = parts.rest else { return proven }
            return ChainedStream([proven, IndexStream(try await request(for: rest), scan, keys: rest.keyFilter)], scan)
        }
        var request: OrderedScan = try await request(for: access, isOrdered: reliesOnOrder(plan))
        if let groups = access.groups {
            request.coveredFields = coveredFields(of: access, appliesFilter: false)
            var whole: Query = query
            whole.allowsJumps = false
            return GroupScan(request, groups, scan, whole: QueryStream(whole, on: .collection(collection), operation))
        }
        return stream(of: request, access, for: plan, scan)
    }

    /// For a plan that needs no other scan.
    @inline(__always)
    private func stream(
        of request: OrderedScan,
        _ access: DocumentQuery.IndexScan,
        for plan: QueryPlan,
        _ scan: ScanContext
    ) -> any PlanStream {
        var request: OrderedScan = request
        // The other plans also read in ways that bring no write times.
        if operation.snapshot != nil, !access.index.isID, plan.nearest == nil, let history = collection.history {
            request.writeKeys = { [index = access.index] in
                let paths: [String] = scan.filter.paths + index.keyPattern.map(\.name)
                return CollectionSnapshot.writeKeys(ofScanBy: paths, of: scan.table.id, history: history.id).map(\.rawValue)
            }
        }
        let isCount: Bool = counts(plan)
        let skips: Bool = query.skip >= Self.unreadSkipMin && plan.givesOrder && operation.snapshot == nil
        if isCount || skips { request.singleKeyFields |= access.provingFields ?? 0 }
        if isCount, let fold { return IndexCount(request, scan, keys: access.keyFilter, fold: fold) }
        if plan.givesOrder { request.coveredFields = coveredFields(of: access, appliesFilter: !access.provesFilter) }
        let stream: IndexStream = IndexStream(request, scan, appliesFilter: !access.provesFilter, keys: access.keyFilter)
        if skips, access.provingFields != nil { stream.skipCount = query.skip }
        stream.remembersRows = remembersRows && !access.index.isID
        stream.sharesBuffers = sendsInOrder(plan)
        return stream
    }

    /// Whether the documents of a plan go straight to the client. A sort or a snapshot would keep a few of each page.
    private func sendsInOrder(_ plan: QueryPlan) -> Bool {
        query.isOnlySent && plan.givesOrder && plan.nearest == nil && operation.snapshot == nil
    }

    /// Whether the answer takes its order from the plan's scans.
    private func reliesOnOrder(_ plan: QueryPlan) -> Bool { query.isOrdered && plan.isSorted && plan.nearest == nil }

    /// Whether a write between two pages could repeat or hide a document with several terms.
    private var remembersRows: Bool { operation.snapshot == nil }

    /// `OrderedScan.coveredFields`. A snapshot compares whole documents, and `IDOrderScan` weighs them.
    func coveredFields(of access: DocumentQuery.IndexScan, appliesFilter: Bool) -> UInt32 {
        guard query.projected != nil || query.grouped != nil, operation.snapshot == nil, !query.showsIndexKey,
            !access.index.isID || !query.filter.isEmpty || query.limit != nil
        else { return 0 }
        return access.coveredFields(projection: query.projected, grouped: query.grouped, appliesFilter: appliesFilter)
    }

    /// Lets the shards merge the keys of a sorted merge, so that they read only the documents of the page; nil if they cannot.
    private func interleaved(_ plan: QueryPlan, _ scan: ScanContext) -> (any PlanStream)? {
        guard !plan.prefixLengths.isEmpty, case let parts = plan.scans.compactMap(\.indexScan),
            parts.count == plan.prefixLengths.count, parts.allSatisfy({ $0.ranges.count == 1 }),
            let index = collection.index(named: parts[0].index.name)
        else { return nil }
        let ranges: [(bounds: KeyBounds, prefixLength: Int)] = zip(parts, plan.prefixLengths)
            .map { (KeyBounds(lower: $0.ranges[0].lower, upper: $0.ranges[0].upper), $1) }
            .sorted { $0.bounds.lower.lexicographicallyPrecedes($1.bounds.lower) }
        var requests: [OrderedScan] = []
        for start in stride(from: 0, to: ranges.count, by: OrderedScan.interleavingMax.ranges) {
            let group = ranges[start...].prefix(OrderedScan.interleavingMax.ranges)
            guard
                var request = OrderedScan(
                    index: index.schema.id,
                    interleaving: group.map(\.bounds),
                    prefixLengths: group.map(\.prefixLength),
                    isReversed: parts[0].isReversed
                )
            else { return nil }
            request.singleKeyFields = parts.reduce(0) { $0 | $1.singleValuedFields }
            requests.append(request)
        }
        // All parts have the same direction, and the same tests of their keys.
        guard requests.count > 1 else { return stream(of: requests[0], parts[0], for: plan, scan) }
        let streams: [IndexStream] = requests.map { IndexStream($0, scan, appliesFilter: false, keys: parts[0].keyFilter) }
        for stream in streams { stream.remembersRows = remembersRows }
        return union(of: streams, for: plan, scan)
    }

    private func union(for plan: QueryPlan, _ scan: ScanContext) async throws(DocumentError) -> any PlanStream {
        var streams: [any PlanStream] = []
        for branch in plan.scans {
            if case .ids(let ids) = branch.access { streams.append(IDLookup(ids, scan, appliesFilter: !scan.filter.isRandom)) }
            guard case .index(let access) = branch.access else { continue }
            let request: OrderedScan = try await request(for: access, isOrdered: reliesOnOrder(plan))
            let stream = IndexStream(request, scan, appliesFilter: false, keys: access.keyFilter)
            stream.remembersRows = remembersRows
            streams.append(stream)
        }
        return union(of: streams, for: plan, scan)
    }

    private func union(of streams: [any PlanStream], for plan: QueryPlan, _ scan: ScanContext) -> UnionStream {
        let union = UnionStream(streams, order: reliesOnOrder(plan) ? plan.order : nil, isMerge: plan.isMerge, scan, query.context)
        union.appliesFilter = !plan.givesOnlyMatches
        union.allowsRepeats = query.allowsRepeats
        return union
    }

    @inline(__always)
    func request(for access: DocumentQuery.IndexScan, isOrdered: Bool = false) async throws(DocumentError) -> OrderedScan {
        guard let index = collection.index(named: access.index.name) else { throw IndexRefusal.error }
        func make() -> OrderedScan {
            index.request(for: access.ranges, isReversed: access.isReversed, isOrdered: isOrdered, of: query)
        }
        var request: OrderedScan =
            access.ranges.count <= OrderedScan.windowSize ? make() : try await query.context.computeOffShard(make)
        request.singleKeyFields = access.singleValuedFields | index.incompleteFields
        return request
    }
}
