// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// The result of a query: plans it on the first read, then scans, sorts, skips and limits.
final class QueryStream: FoldableStream {
    let query: Query
    let source: Catalog.Source?
    let operation: Operation
    private var input: (any DocumentStream)?
    /// The documents that have come from `input`.
    private(set) var position = 0
    /// The last of those, if it may be rewound.
    private var lastPage: [Document]?
    private var unsent: UnsentDocuments?
    /// Set while the scan gives partial groups.
    private var fold: GroupFold?
    /// Whether an index that the plan wanted was not built, so that the collection is scanned and sorted.
    private var isFallback = false
    /// Whether the plan sorts although the query has no sort, and another plan would not have to.
    private var hasAvoidableSort: Bool = false
    /// Set once such a sort has run out of memory or disk.
    private var avoidsSort: Bool = false
    /// By `Operation.activeTime`; nil before the first read and after the report.
    private var time: (start: UInt64, last: UInt64)?
    /// Gets the totals when the query ends.
    var observer: StageQueries?

    /// Set by the first read of a collection.
    private(set) var plan: QueryPlan?
    private(set) var scan: ScanContext?
    private(set) var rejected: [RejectedPlan] = []
    /// The other scans of the query: those that have decided its order, and that of its head.
    private var otherScans: [ScanContext] = []
    /// Whether it reads for another query, which reports for it.
    private var isPart: Bool = false
    /// Set if this is a part of a query whose order the data has decided.
    private var prescribedOrder: ResultOrder?
    /// Whether a CQL table is read by its primary key.
    private(set) var isTableLookup = false

    /// Set if the operation reads a snapshot.
    private var view: CollectionSnapshot?
    /// Reads `input` for a cursor of a transaction.
    private var ownWrites: OwnWritesStream?
    /// The name of the source, which a snapshot needs if there is none.
    private let namespace: Namespace?
    /// The fields that the caller reads. A scan of the collection or of a CQL table may leave out the others.
    var fieldsRead: (() -> FieldUse)?
    /// Whether the stages of a view have taken `fold`.
    private var isViewFolded: Bool = false

    /// - Parameter source: nil for a collection that does not exist, which is empty.
    init(_ query: consuming Query, on source: Catalog.Source?, named namespace: Namespace? = nil, _ operation: Operation) {
        // A snapshot may drop any stored match, so it needs them all.
        if operation.snapshot != nil { (query.allowsJumps, query.sampleSize) = (false, nil) }
        operation.noteRead(of: source, omitting: query.omittedColumns)
        self.query = query
        self.source = source
        self.namespace = source == nil ? namespace : nil
        self.operation = operation
    }

    deinit { report() }

    /// How many documents it has given out, or folded.
    var returnedCount: Int {
        isFolded ? scan?.matchCount.load(ordering: .relaxed) ?? 0 : max(min(position, query.end ?? .max) - query.skip, 0)
    }

    var spills: SpillCounts? { input?.spills }
    var isFolded: Bool { fold != nil }

    /// A collection scan examines no keys, even if it takes its order from `_id_`.
    var keysExamined: Int {
        let own: Int = firstStage["stage"] == "COLLSCAN" ? 0 : scan?.keysExamined.load(ordering: .relaxed) ?? 0
        return otherScans.reduce(own) { $0 + $1.keysExamined.load(ordering: .relaxed) }
    }

    var documentsExamined: Int {
        otherScans.reduce(scan?.documentsExamined.load(ordering: .relaxed) ?? 0) {
            $0 + $1.documentsExamined.load(ordering: .relaxed)
        }
    }

    /// The outline of the stage that reads, or of the union of those that do.
    var firstStage: Document {
        var leaf = scanPlan(isOutline: true)
        while let input = leaf["inputStage"]?.asDocument { leaf = input }
        return leaf
    }

    /// The stages that read and sort, as `explain` shows them.
    func scanPlan(isOutline: Bool) -> Document {
        if input is IndexCount, let keys = plan?.stages(isOutline: isOutline)["inputStage"]?.asDocument {
            return Document(keys.map { ($0.name, $0.name == "stage" ? "COUNT_SCAN" : $0.value) })
        }
        if input is SampleScan { return ["stage": "MULTI_ITERATOR"] }
        if let plan, !isFallback { return plan.stages(isOutline: isOutline) }
        let name: Value = scan == nil ? "EOF" : isTableLookup ? "CLUSTERED_IXSCAN" : "COLLSCAN"
        guard input is SortStream else { return ["stage": name] }
        return [
            "stage": "SORT", "sortPattern": .document(plan?.order?.source ?? query.sort?.source ?? ["_id": 1]),
            "inputStage": ["stage": name],
        ]
    }

    func start(folding fold: GroupFold) async throws(DocumentError) -> Bool {
        guard input == nil else { return isFolded }
        if query.sort == nil, query.skip == 0, query.limit == nil, operation.snapshot == nil { self.fold = fold }
        try await open(wanted: query.end ?? .max)
        if !(isViewFolded || input is TokenScan || input is IndexCount || (input as? PlanTrial)?.isFolded == true) {
            self.fold = nil
        }
        return isFolded
    }

    /// How many documents the query gives. Call it instead of the first read.
    ///
    /// - Parameter isExact: as for `countWithoutScan`.
    func total(isExact: Bool) async throws(DocumentError) -> Int {
        if query.filter.isEmpty, let count = try await countWithoutScan(isExact: isExact, operation) { return count }
        guard try await start(folding: GroupFold(countingIn: query.context)), let index = input as? IndexCount else {
            return try await count(context: query.context)
        }
        defer { time?.last = operation.activeTime }
        return try await index.total()
    }

    /// Takes the documents from a tailable scan instead of a plan. Call it before the first read.
    func follow(_ tail: some DocumentStream, scan: ScanContext) { (input, self.scan) = (tail, scan) }

    /// Tells the log and the observer, once.
    private func report() {
        guard let (start, last) = time.take(), !isPart else { return }
        observer?.add(self)
        // The query of a view's source is logged instead.
        if case .view = source { return }
        operation.slowQueryLog.note(self, of: operation, duration: last - min(start, last))
    }

    /// Whether a document can come again: because it is updated meanwhile, or because the query allows repeats.
    var mayRevisit: Bool {
        guard let scans = plan?.scans else { return false }
        return scans.count > 1 || scans.contains { $0.indexScan?.index.isID == false }
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        let left = (query.end ?? .max) - position
        guard left > 0 else { return nil }
        let skip = max(query.skip - position, 0)
        let wanted = min(left, min(wanted, .max - skip) + skip)
        if input == nil { try await open(wanted: wanted) } else { try checkNotDropped() }
        var hasEnded = true
        defer {
            if time != nil { time?.last = operation.activeTime }
            if hasEnded {
                scan?.endSnapshot()
                report()
            }
        }
        lastPage? = []
        if unsent?.isEmpty == true { unsent = nil }
        guard let batch = try await nextPage(wanted: wanted) else { return nil }
        lastPage? = batch
        position += batch.count
        hasEnded = batch.count >= left
        return skip == 0 && batch.count <= left ? batch : Array(batch.prefix(left).dropFirst(skip))
    }

    @inline(__always)
    private func nextPage(wanted: Int) async throws(DocumentError) -> [Document]? {
        if let unsent { return try await unsent.next(wanted: wanted) }
        do throws(DocumentError) {
            return try await (ownWrites ?? input)?.next(wanted: wanted)
        } catch {
            // The client has not asked for the sort, so it must not fail the query. It has given nothing before its end.
            let shortages: [ErrorCode] = [.queryExceededMemoryLimitNoDiskUseAllowed, .exceededMemoryLimit, .outOfDiskSpace]
            guard hasAvoidableSort, position == 0, shortages.contains(error.code) else { throw error }
            scan?.endSnapshot()
            (input, ownWrites, avoidsSort) = (nil, nil, true)
            return []
        }
    }

    func enableRewind() { if operation.snapshot?.isOfTransaction != false { lastPage = [] } }

    func rewind(by count: Int) -> Bool {
        guard let page = lastPage else { return false }
        lastPage = []
        // Those beyond the limit are needed if others are deleted meanwhile.
        let count = count + max(position - (query.end ?? .max), 0)
        guard count <= page.count else { return false }
        if input is HeadFirstStream {
            guard input?.rewind(by: count) == true else { return false }
        } else if case .collection = source, operation.snapshot != nil {
            guard ownWrites?.rewind(by: count) == true else { return false }
        } else if case .collection(let collection) = source {
            // A capped collection must not pass over an evicted document in silence.
            guard count > 0, let scan, collection.capped == nil, allowsNewerVersions else { return false }
            unsent = unsent ?? UnsentDocuments(scan)
            unsent?.prepend(page.suffix(count))
        } else if input?.rewind(by: count) != true {
            return false
        }
        position -= count
        return true
    }

    /// Whether a document keeps its place in the result as long as it matches, and the scan can make up for one that does not.
    private var allowsNewerVersions: Bool {
        let keepsOrder = query.sort.map { $0.natural != nil || $0.source.first?.name == "_id" } ?? true
        return keepsOrder && !(input is SortStream) && plan?.nearest == nil && query.min == nil && query.max == nil
    }

    /// The rows of a dropped collection stay for its history, so no read of them fails.
    private func checkNotDropped() throws(DocumentError) {
        guard case .collection(let collection) = source, collection.history != nil, view == nil,
            operation.node.schema.table(id: collection.table.id)?.isDroppedCollection == true
        else { return }
        throw DocumentError(ProxyError.tableDropped)
    }

    /// Plans the query and starts its scan.
    ///
    /// `next` does that by itself.
    func open(wanted: Int) async throws(DocumentError) {
        guard input == nil else { return }
        // A lookup by `_id` has no better plan, and is too short to read the clock for.
        if observer != nil || query.filter.source.first.map({ $0.name != "_id" || $0.container != nil }) ?? true
            || !operation.slowQueryLog.profiles.isEmpty
        {
            time = (operation.activeTime, 0)
        }
        defer { if time != nil { time?.last = operation.activeTime } }
        if let tokens = query.tokens {
            input = try await open(TokenRange(Token(tokens.lowerBound), Token(tokens.upperBound)))
            return
        }
        switch source {
        case .collection(let collection):
            if let snapshot = operation.snapshot {
                try collection.checkReadable(by: operation)
                view = try await snapshot.view(of: collection, operation)
            } else {
                try await operation.awaitCommits(to: collection, id: query.filter.idKey)
            }
            operation.noteOrder(of: query, on: collection)
            input = try await open(collection, wanted: wanted)
            if let input, let plan, let view, !(input is HeadFirstStream) {
                ownWrites = OwnWritesStream(input, of: plan, query, writes: view.writes, operation)
            }
        case .table(let table) where operation.snapshot != nil:
            let name: String = "\(table.keyspace).\(table.name)"
            throw DocumentError(.notSupportedInTransaction, "\(name) is a CQL table, which no transaction or snapshot can read")
        case .table(let table): input = try await operation.run { () throws(DocumentError) in try open(table) }
        case .view(let view):
            let expanded = try await operation.run { () throws(DocumentError) in try ViewQuery(query, on: view, operation) }
            if lastPage != nil { expanded.output.enableRewind() }
            if let fold, let staged = expanded.output as? any FoldableStream {
                isViewFolded = try await staged.start(folding: fold)
            }
            try await expanded.input.open(wanted: min(wanted, expanded.input.query.end ?? .max))
            (input, plan, scan) = (expanded.output, expanded.input.plan, expanded.input.scan)
            rejected = expanded.input.rejected
        case nil:
            try namespace?.refuseOplog()
            if let namespace { try operation.catalog.refuseBuckets(namespace) }
            if let namespace { try await operation.snapshot?.noteMissing(namespace, operation) }
            try query.filter.checkMissingCollection()
            let accounts: [Document] =
                try namespace.flatMap(AccountCollection.init)?.documents(
                    of: operation.catalog.node.schema.roles,
                    operation.permissions
                ) ?? []
            let matches: ArrayStream = ArrayStream(try await query.context.matches(of: query.filter, among: accounts))
            input = sorted(matches, by: accounts.isEmpty ? nil : query.sort.map(ResultOrder.init(sort:)))
        }
    }

    private func open(_ tokens: TokenRange) async throws(DocumentError) -> any DocumentStream {
        // A collection that is dropped between two parts of an export must not look empty.
        guard let source else { throw DocumentError(.namespaceNotFound, "tokenRange: the collection does not exist") }
        guard case .collection(let collection) = source, collection.capped == nil, operation.snapshot == nil else {
            throw DocumentError(.badValue, "tokenRange is not for views, CQL tables, capped collections, transactions or snapshots")
        }
        try await operation.awaitCommits(to: collection)
        let scan = ScanContext(collection.table, filter: query.filter, operation)
        self.scan = scan
        let stream: TokenScan = TokenScan(scan, ranges: operation.proxy.scanRanges(of: collection.table, in: tokens))
        stream.givesOnlyWanted = true
        return stream
    }

    private func open(_ table: TableSchema) throws(DocumentError) -> any DocumentStream {
        let scan = ScanContext(table, filter: query.filter, operation)
        let readsField: (String) -> Bool = (fold?.fieldsRead(after: query.filter) ?? fieldsRead?() ?? .all).contains
        let rows = try TableScan(query, scan, readsField: readsField)
        (self.scan, isTableLookup) = (scan, rows.isByKey)
        if let fold, !rows.isByKey, rows.order == nil, query.omittedColumns.isDisjoint(with: table.masks.byColumn.keys),
            let projection = RowProjector.Plan(table, now: operation.environment.clock.secondsSinceEpoch(), readsField: readsField)
        {
            let groups = TokenScan(scan, fold: fold)
            groups.projection = projection
            return groups
        }
        if lastPage != nil, rows.order == nil { rows.enableRewind() }
        return sorted(rows, by: rows.order.map(ResultOrder.init(sort:)))
    }

    /// Plans again when an index turns out to be multikey, or not built.
    private func open(_ collection: Collection, wanted: Int) async throws(DocumentError) -> any DocumentStream {
        let opener: PlanOpener = PlanOpener(owner: self, collection: collection, operation: operation, fold: fold)
        if let size = query.sampleSize, case let scan = opener.newScan() {
            self.scan = scan
            if let sample = try await SampleScan(size: size, of: collection, scan) { return sample }
        }
        if collection.collatesIDs, !isPart, let (matches, reader) = try await hidingDuplicates(in: collection, wanted: wanted) {
            // The matches are the snapshot's already.
            (plan, scan, rejected, view) = (reader.plan, reader.scan, reader.rejected, nil)
            return matches
        }
        // A lookup by `_id` needs no index, and offering them to the planner costs more than the lookup.
        var indexes = query.hint == nil && query.filter.idKey != nil ? [] : collection.indexes
        // A client may have its own index with the key of an internal one.
        if query.hint != nil { indexes.removeAll { $0.schema.isTimeIndex || $0.schema.isCollatedID } }
        var unbuilt: [Collection.Index] = []
        var order: ResultOrder? = prescribedOrder
        while true {
            let planning: Planning = try await planning(with: indexes, unbuilt: unbuilt, of: collection, order: order)
            var plans: [QueryPlan] = planning.plans
            if let lookup = ClaimLookup(among: plans, of: query, in: collection, operation), case let scan = opener.newScan(),
                let matches = try await lookup.matches(scan)
            {
                (self.plan, self.scan) = (lookup.plan, scan)
                // The match is the snapshot's already.
                view = nil
                return use(ArrayStream(matches), of: lookup.plan, in: collection, scan)
            }
            if let rival = opener.collectionScan(insteadOf: plans[0]) { plans.append(rival) }
            let mayAvoidSort: Bool = plans.count > 1 && query.sort == nil && !avoidsSort && plans.contains(where: \.isSorted)
            narrow(&plans, opener)
            var (winner, refusal): (PlanTrial?, IndexRefusal?)
            var race: PlanRace? = plans.count > 1 ? PlanRace(plans, opener) : nil
            let mayChange: Bool = !planning.candidates.isEmpty
            switch mayChange ? try await decide(planning, beside: &race, opener, wanted: wanted) : .stays {
            case .stays: break
            case .refused(let found): refusal = found
            case .changes(let other, let headCount):
                order = other
                guard headCount > 0, let first = plans[0].order else { continue }
                return try await open(first: headCount, in: first, othersIn: other, wanted: wanted)
            }
            switch refusal == nil ? try await race?.run(wanted: wanted) : nil {
            case .won(let trial, let others)?: (winner, rejected) = (trial, others)
            case .refused(let found)?: refusal = found
            case nil: break
            }
            let (plan, scan): (QueryPlan, ScanContext) = (winner?.plan ?? plans[0], winner?.scan ?? opener.newScan())
            (self.plan, self.scan) = (plan, scan)
            hasAvoidableSort = mayAvoidSort && !plan.isSorted
            if let winner, winner.stream != nil || winner.isFolded { return use(winner, of: plan, in: collection, scan) }
            if refusal == nil {
                if case .collection = plan.access { return try await scanAll(collection, by: plan, scan, wanted: wanted) }
                if let access = plan.indexScan, access.index.isWordIndex, let index = collection.index(named: access.index.name) {
                    return try await scanText(index, by: plan, scan)
                }
                let stream: any PlanStream = try await opener.stream(for: plan, scan)
                refusal = try await stream.start(wanted: plan.isSorted ? wanted : .max)
                if refusal == nil { return use(whole(stream, of: plan, in: collection, scan), of: plan, in: collection, scan) }
            }
            rejected = []
            let index: Collection.Index? = collection.indexes.first { $0.schema.id == refusal?.index }
            guard let index, !index.definition.isID else { return sortedScan(for: plan, scan) }
            guard let fields = refusal?.multikeyFields else {
                // An index that is being rebuilt still decides the order. For a new one, no query should have to sort yet.
                if index.isPending { indexes.removeAll { $0 === index } } else { unbuilt.append(index) }
                continue
            }
            index.multikeyFields.bitwiseOr(fields, ordering: .relaxed)
        }
    }

    @inline(__always)
    private func planning(
        with indexes: [Collection.Index],
        unbuilt: [Collection.Index],
        of collection: Collection,
        order: ResultOrder?
    ) async throws(DocumentError) -> Planning {
        try await operation.run { () throws(DocumentError) in
            try charge(query.filter.source.size / 8 * (indexes.count + 1))
            let offered: [PlannerIndex] = indexes.map { index in
                var offered: PlannerIndex = index.forPlanner
                if unbuilt.contains(where: { $0 === index }) { offered.isAvailable = false }
                return offered
            }
            return try query.planner(with: offered, naturalOrder: collection.naturalOrder).planning(order: order)
        }
    }

    private func decide(
        _ planning: Planning,
        beside race: inout PlanRace?,
        _ opener: PlanOpener,
        wanted: Int
    ) async throws(DocumentError) -> OrderContest.Verdict {
        let contest: OrderContest = OrderContest(planning.candidates, opener, view: view)
        let verdict: OrderContest.Verdict = try await contest.decide(beside: &race, wanted: wanted)
        otherScans += contest.scans
        if case .changes = verdict { otherScans += race?.trials.map(\.scan) ?? [] }
        for scan in otherScans { scan.endSnapshot() }
        return verdict
    }

    /// Another query of the same source, which reads for this one.
    func part(_ query: Query) -> QueryStream {
        let stream: QueryStream = QueryStream(query, on: source, operation)
        stream.isPart = true
        return stream
    }

    /// Runs the query twice: for so many matches in one order, and for the others in another.
    private func open(
        first count: Int,
        in order: ResultOrder,
        othersIn other: ResultOrder,
        wanted: Int
    ) async throws(DocumentError) -> any DocumentStream {
        func part(limit: Int?, in order: ResultOrder) -> QueryStream {
            var part: Query = query
            // The ids tell which documents both have found, so neither may skip or project.
            part.skip = 0
            part.limit = limit
            part.projected = nil
            part.grouped = nil
            let stream: QueryStream = self.part(part)
            stream.prescribedOrder = order
            return stream
        }
        let (head, tail): (QueryStream, QueryStream) = (part(limit: count, in: order), part(limit: query.end, in: other))
        let stream: HeadFirstStream = HeadFirstStream(head: head, tail: tail)
        if lastPage != nil { stream.enableRewind() }
        try await head.open(wanted: min(wanted, count))
        try await tail.open(wanted: wanted)
        otherScans += head.scan.map { [$0] } ?? []
        (plan, scan, rejected) = (tail.plan, tail.scan, tail.rejected)
        return stream
    }

    /// Leaves out the plans whose sorts could fail the query, if there are others. A test may force one of the rest.
    private func narrow(_ plans: inout [QueryPlan], _ opener: PlanOpener) {
        if plans.count > 1, avoidsSort || query.limit == nil && !opener.maySpill, plans.contains(where: \.givesOrder) {
            // A run of ties may come after the first results, when it is too late for another plan.
            plans.removeAll { $0.breaksTies || avoidsSort && !$0.isSorted }
        }
        guard let number = operation.runtime.failPoints?.forcedPlan else { return }
        var all: [QueryPlan] = plans.flatMap(\.variants)
        plans = [all.remove(at: number % all.count)]
        rejected = all.map { RejectedPlan(PlanTrial($0, opener.newScan(), isCount: false), costs: nil) }
    }

    /// Lets a plan that reads all of `_id_`, as a dump does, turn to the files' order.
    private func whole(
        _ stream: any PlanStream,
        of plan: QueryPlan,
        in collection: Collection,
        _ scan: ScanContext
    ) -> any DocumentStream {
        guard query.filter.isEmpty, query.limit == nil, query.skip == 0, query.min == nil,
            query.max == nil,
            let access = plan.indexScan, access.index.isID, !access.isReversed, let index = stream as? IndexStream
        else { return stream }
        return IDOrderScan(index, scan, of: query, on: collection, isNatural: false)
    }

    /// Counts the use of a plan's indexes, and adds what is left to do to its stream.
    private func use(
        _ stream: any DocumentStream,
        of plan: QueryPlan,
        in collection: Collection,
        _ scan: ScanContext
    ) -> any DocumentStream {
        var stream: any DocumentStream = plan.nearest == nil ? inSnapshot(stream, isSorted: plan.isSorted) : stream
        // Under a sort by other fields than `_id`, a newer version might be out of order.
        let readsAhead: Bool = stream is IDLookup || query.sort == nil && stream is PlanTrial
        if readsAhead, fold == nil, plan.nearest == nil, !operation.isWrite { stream = ReadAhead(stream, scan) }
        guard case .union = plan.access else {
            let index: Collection.Index = plan.indexScan.flatMap { collection.index(named: $0.index.name) } ?? collection.indexes[0]
            index.uses.wrappingAdd(1, ordering: .relaxed)
            let wrap: ((any DocumentStream) -> any DocumentStream)? = plan.nearest == nil ? nil : snapshotWrapper(isOrdered: false)
            return plan.nearest?.stream(first: stream, of: index, as: plan.indexScan, query, scan, wrap: wrap)
                ?? sorted(stream, for: plan, scan)
        }
        let names: Set<String> = Set(plan.scans.map { $0.indexScan?.index.name ?? IndexDefinition.id.name })
        for index in collection.indexes where names.contains(index.definition.name) {
            index.uses.wrappingAdd(1, ordering: .relaxed)
        }
        return sorted(stream, for: plan, scan)
    }

    private func scanAll(
        _ collection: Collection,
        by plan: QueryPlan,
        _ scan: ScanContext,
        wanted: Int
    ) async throws(DocumentError) -> any DocumentStream {
        // A scan by token would also pass the tombstones of all evicted documents.
        if let capped = collection.capped {
            let wanted: Int = plan.isSorted ? wanted : .max
            let stream: NaturalScan = try await NaturalScan(capped, isReversed: plan.isBackward, scan, wanted: wanted)
            return sorted(inSnapshot(stream, isSorted: plan.isSorted && collection.hasRecordIDs), by: plan.remainingOrder)
        }
        // Shards give the documents of a group their natural order.
        if let fold, !query.needsOrder || plan.order?.isNatural == true { return TokenScan(scan, fold: fold) }
        // A snapshot compares whole documents.
        if operation.snapshot == nil { scan.fields = fieldsRead?().topLevelFields(matching: query.filter, in: plan.order) }
        guard plan.isSorted, query.needsOrder else {
            let mark: WriteMark? = refreshesSort(of: plan) ? await operation.proxy.writeMark(of: scan.table) : nil
            return sorted(inSnapshot(TokenScan(scan), isSorted: false), for: plan, scan, mark: mark)
        }
        let shardCount = operation.node.shards.count
        let request =
            plan.isBackward
            ? OrderedScan(index: collection.naturalIndexID, isReversed: true)
            : IDOrderScan.request(for: query, on: collection, shardCount: shardCount)
        let stream = IndexStream(request, scan)
        stream.sharesBuffers = query.isOnlySent && operation.snapshot == nil
        // Without a filter, every term stands for a match.
        let skips: Bool = query.filter.isEmpty && query.skip >= PlanOpener.unreadSkipMin && view == nil
        if skips { stream.skipCount = query.skip }
        guard try await stream.start(wanted: wanted) == nil else { return sortedScan(for: plan, scan) }
        return inSnapshot(skips || plan.isBackward ? stream : IDOrderScan(stream, scan, of: query, on: collection), isSorted: true)
    }

    /// Runs the plan of a text index that is a word index.
    private func scanText(
        _ index: Collection.Index,
        by plan: QueryPlan,
        _ scan: ScanContext
    ) async throws(DocumentError) -> any DocumentStream {
        index.uses.wrappingAdd(1, ordering: .relaxed)
        guard let text = try await operation.run({ () throws(DocumentError) in try TextScan(index, scan) }) else {
            isFallback = true
            let all: any DocumentStream = inSnapshot(TokenScan(scan), isSorted: false)
            return sorted(IndexedTexts(all, in: index.definition, operation), by: plan.order)
        }
        // A snapshot may drop any stored match.
        if view == nil, let count = query.sort == nil ? query.bestCount : query.sort?.beginsWithTextScore == true ? query.end : nil,
            count > 0
        {
            return sorted(text.best(count), by: query.isOrdered ? plan.order : nil)
        }
        let matches: any DocumentStream = inSnapshot(text.all(), isSorted: false)
        return query.sort != nil || query.needsOrder ? sorted(matches, by: plan.order) : matches
    }

    /// Stands in for the index `_id_`, or that of the record ids, while it is being rebuilt.
    private func sortedScan(for plan: QueryPlan, _ scan: ScanContext) -> any DocumentStream {
        isFallback = true
        return sorted(inSnapshot(TokenScan(scan), isSorted: false), by: plan.order)
    }

    /// The matches of the plan in the operation's snapshot, given the stored ones.
    ///
    /// - Parameter isSorted: whether no sort follows.
    private func inSnapshot(_ stored: any DocumentStream, isSorted: Bool) -> any DocumentStream {
        guard let view, let plan, let scan else { return stored }
        if case .ids(let ids) = plan.access { return SnapshotLookup(ids, view, scan) }
        return snapshotWrapper(isOrdered: isSorted && query.isOrdered)?(stored) ?? stored
    }

    /// It does not refer to the query's stream, which keeps it.
    private func snapshotWrapper(isOrdered: Bool) -> ((any DocumentStream) -> any DocumentStream)? {
        guard let view, let plan, let scan, case .collection(let collection) = source else { return nil }
        return { [query] in SnapshotStream($0, of: plan, isOrdered: isOrdered, query, in: collection, view, scan) }
    }

    /// Whether a plan sorts in the place of an index, whose cursor would see later writes.
    private func refreshesSort(of plan: QueryPlan) -> Bool {
        // Under a limit, the sort keeps no documents that could replace deleted ones.
        !plan.isSorted && query.sort == nil && query.limit == nil && operation.snapshot == nil && !operation.isWrite
    }

    /// - Parameter mark: from before the first read.
    private func sorted(
        _ input: any DocumentStream,
        for plan: QueryPlan,
        _ scan: ScanContext,
        mark: WriteMark? = nil
    ) -> any DocumentStream {
        let stream: any DocumentStream = sorted(input, by: plan.remainingOrder)
        return refreshesSort(of: plan) ? RefreshedSort(stream, scan, mark: mark) : stream
    }

    private func sorted(_ input: any DocumentStream, by order: ResultOrder?) -> any DocumentStream {
        guard let order else { return input }
        let context = order.sort == nil && !hasAvoidableSort ? query.implicitSortContext : query.context
        let sort = SortStream(input, order: order, limit: query.end, context: context)
        if query.end != nil { (input as? TokenScan)?.sort = sort }
        return sort
    }
}
