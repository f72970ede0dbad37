// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
internal import Words

extension VectorMatch: RankedHit {}

/// Asks the replicas of all tokens for their nearest keys, and reads those rows at the consistency level.
///
/// A replica may be behind, so the merged rows are measured and filtered again, in the order of a `HitQueue`. If too few are left,
/// the replicas are asked for more; at last all rows are scanned.
final class NearestRows: @unchecked Sendable {  // Owner: its task; `filterRows` may run off the shard.
    private static let keysPerReadMax: Int = 256
    private static let bytesPerRead: Int = 4 << 20

    private let search: NearestSearch
    private let query: VectorQuery
    private let proxy: StorageProxy
    private let fanOut: ReplicaFanOut
    private let reader: VectorReader?
    private let predicate: VectorQuery.Predicate?
    private let memory: MemoryReservation
    /// Its hits have no rows.
    private var queue: HitQueue<VectorMatch> = HitQueue()
    /// Starts small and follows the size of the rows.
    private var keysPerRead: Int = 16
    /// Rows that have left the queue and have yet to be filtered; nearest last.
    private var unfiltered: [VectorMatch] = []
    private var nearest: NearestMatches
    private var result: NearestResult = NearestResult()

    init(_ search: NearestSearch, _ proxy: StorageProxy, _ coordinator: Coordinator, owner: Shard) {
        (self.search, self.proxy, query, predicate) = (search, proxy, search.query, search.makePredicate?())
        let timeout: UInt64 = proxy.limit(max(coordinator.options.rangeTimeout, search.timeout))
        fanOut = ReplicaFanOut(
            search.table,
            at: search.level,
            preference: proxy.preference,
            coordinator,
            owner: owner,
            timeout: timeout
        )
        reader = search.table.indexes.first { $0.id == search.request.index }.flatMap {
            VectorReader($0, of: search.table, extractors: coordinator.node.options.store.termExtractors)
        }
        nearest = NearestMatches(of: query)
        memory = MemoryReservation(proxy.node.memory.forRequest(), .stages)
    }

    func find() async throws(ProxyError) -> NearestResult {
        var wanted: Int = query.limit
        while case let keptCount = nearest.matches.count, keptCount < query.limit {
            if let failure = search.interruption(of: fanOut) { throw failure }
            if queue.first != nil {
                // Reads grow with the rows that were dropped.
                let count: Int = min(max(query.limit, result.readCount) - keptCount, keysPerRead)
                try judge(try await read(queue.keys(count: count)))
                try await filter()
            } else if queue.isExhausted {
                break
            } else if wanted > max(query.limit, 4096, min(8 * query.limit, NearestRequest.limitMax)) {
                try await scan()
                break
            } else {
                switch try await ask(for: wanted) {
                case .rows(let own): return own
                case .hits(let hits, let horizon): queue.take(hits, upTo: horizon, isLast: horizon == nil)
                }
                wanted = 4 * wanted + 16
            }
        }
        result.matches = nearest.matches
        return result
    }

    private func ask(for wanted: Int) async throws(ProxyError) -> ReplicaNearest.Outcome {
        let outcome: Result<ReplicaNearest.Outcome, ProxyError> = await completion { done in
            fanOut.owner.run { [self] _ in
                fanOut.start(ReplicaNearest(search, query, wanted: wanted, on: proxy.node, fanOut) { done($0) })
            }
        }
        return try outcome.get()
    }

    /// The rows of some keys, with their static rows if those are wanted.
    private func read(_ keys: [[UInt8]]) async throws(ProxyError) -> [[UInt8]: (row: [UInt8], statics: [UInt8]?)] {
        let places: [[UInt8]] =
            search.wantsStatics ? keys.map { key in key.withView { Key.partition(of: $0).array } + [Key.staticRow] } : []
        let rows: [[UInt8]?] = try await proxy.read(keys + places, of: search.table, at: search.level)
        let size: Int = rows.reduce(1) { $0 + ($1?.count ?? 0) }
        keysPerRead = min(keys.count * Self.bytesPerRead / size + 1, Self.keysPerReadMax)
        result.readCount += keys.count
        let found = keys.indices.map { (keys[$0], (rows[$0] ?? [], places.isEmpty ? nil : rows[keys.count + $0])) }
        return Dictionary(found) { first, _ in first }
    }

    /// Lets the rows leave the queue that are as near as their hits have promised.
    private func judge(_ rows: [[UInt8]: (row: [UInt8], statics: [UInt8]?)]) throws(ProxyError) {
        while let entry = queue.first, case let hit = entry.hit, let (row, statics) = rows[hit.key] {
            queue.remove(entry)
            if !entry.isRescored, !search.table.clustering.isEmpty {
                let named: VectorMatch = VectorMatch(distance: hit.distance, key: hit.key, fragment: row, statics: statics)
                result.suspects.append(SuspectHit(named, now: query.now))
            }
            guard !row.isEmpty, let match = try measure(hit.key, row, statics) else { continue }
            if entry.isRescored || match.distance <= hit.distance {
                unfiltered.append(match)
            } else {
                queue.push(rescored: VectorMatch(distance: match.distance, key: hit.key, fragment: [], statics: nil))
            }
        }
    }

    /// The last resort for a filter that replicas cannot test and few rows pass. It finds the rows so far again.
    private func scan() async throws(ProxyError) {
        nearest = NearestMatches(of: query)
        var ranges: ArraySlice<KeyBounds> = query.keyRanges[...]
        // A page may end with a static row.
        var statics: (partition: [UInt8], row: [UInt8])?
        while let range = ranges.popFirst() {
            if let failure = search.interruption(of: fanOut) { throw failure }
            let page: ScanPage = try await proxy.scan(ScanRequest(search.table, at: search.level, bounds: range))
            for (key, row) in page.rows {
                let partition: [UInt8] = key.withView { Key.partition(of: $0).array }
                if key[partition.count] == Key.staticRow { statics = (partition, row) }
                if let match = try measure(key, row, statics?.partition == partition ? statics?.row : nil) {
                    unfiltered.append(match)
                }
            }
            result.readCount += page.rows.count
            if let rest = page.remaining { ranges.insert(rest, at: ranges.startIndex) }
            try await filter()
        }
    }

    /// Nil if the row has no vector.
    private func measure(_ key: [UInt8], _ row: [UInt8], _ statics: [UInt8]?) throws(ProxyError) -> VectorMatch? {
        guard let reader else { throw .staleSchema }
        do throws(MalformedBytes) {
            let distance: Double? = try row.withView { (view) throws(MalformedBytes) in
                try reader.distance(of: view, from: query.vector, now: query.now)
            }
            return distance.map { VectorMatch(distance: $0, key: key, fragment: row, statics: statics) }
        } catch {
            throw .replicaRead(.malformed(fanOut.coordinator.local, error))
        }
    }

    /// Filters the rows that were measured: for one time slice on the shard, and then off it.
    private func filter() async throws(ProxyError) {
        unfiltered.sort { $1.precedes($0) }
        let meter: NearestMeter = NearestMeter(proxy.node) { [search, fanOut] in search.interruption(of: fanOut) }
        if !meter.completes(filterRows) { try await meter.resultOffShard { self.filterRows() }.get() }
        try memory.cover(nearest)
    }

    /// It may be stopped, and resumes at the same row.
    private func filterRows() {
        while let match = unfiltered.last, match.distance <= nearest.bound {
            // A malformed row passes, so that the client gets the error with the rows.
            let passes: Bool = predicate.flatMap { try? match.passes($0) } ?? true
            guard Work.charge(0) else { return }
            if passes { nearest.add(match) } else { result.filteredCount += 1 }
            unfiltered.removeLast()
        }
        unfiltered.removeAll()
    }
}

extension NearestSearch {
    fileprivate func interruption(of fanOut: ReplicaFanOut) -> ProxyError? {
        if isCancelled?() == true { return .storage(.stopped) }
        return fanOut.timeLeft > 0 ? nil : .replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false)))
    }
}

/// Sends one round of a vector search to the replicas of its tokens.
private final class ReplicaNearest: FanOutQuery {
    enum Outcome: Sendable {
        /// Nearest first. Without a horizon, the replicas have no other rows.
        case hits([VectorMatch], horizon: VectorMatch?)
        /// This node alone answers for all tokens, so its rows are the result.
        case rows(NearestResult)
    }

    static let messages: (request: MessageKind, answer: MessageKind) = (.nearest, .nearestAnswer)

    private let search: NearestSearch
    private let query: VectorQuery
    /// How many keys each node is asked for.
    private let wanted: Int
    private let node: Node
    private let fanOut: ReplicaFanOut
    private let completion: @Sendable (Result<Outcome, ProxyError>) -> Void

    init(
        _ search: NearestSearch,
        _ query: VectorQuery,
        wanted: Int,
        on node: Node,
        _ fanOut: ReplicaFanOut,
        completion: @escaping @Sendable (Result<Outcome, ProxyError>) -> Void
    ) {
        (self.search, self.query, self.wanted) = (search, query, wanted)
        (self.node, self.fanOut, self.completion) = (node, fanOut, completion)
    }

    var interruption: ProxyError? { search.interruption(of: fanOut) }

    var tokenFilter: ((TokenRange) -> Bool)? {
        guard !query.bounds.isEmpty else { return nil }
        return { [query] tokens in
            var part: VectorQuery = query
            part.tokens = [tokens]
            return !part.keyRanges.isEmpty
        }
    }

    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8] {
        var request: NearestRequest = search.request
        request.limit = wanted
        request.timeout = timeout / 1000
        if cover.required > 1 { request.conditions = request.conditions.judgedByEach(of: search.table) }
        request.tokens = cover.nodes[place].tokens
        return request.bytes
    }

    func readHere(_ view: ClusterView) {
        LocalNearest(query, of: search.table.storageID, on: node, { [self] in interruption != nil }) { [self] outcome in
            fanOut.owner.run { [self] _ in
                if let failure = fanOut.coordinator.replica.staleness(of: RequestTerms(epoch: view.epoch)) {
                    return fanOut.retry(self, after: failure)
                }
                guard case .failure(.storage(let error)) = outcome else { return completion(outcome.map(Outcome.rows)) }
                fanOut.retry(self, after: RequestFailure(error))
            }
        }.start()
    }

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<[VectorMatch]> {
        .answer(
            try NearestAnswer(decoding: body).hits.map {
                VectorMatch(distance: $0.distance, key: $0.key, fragment: [], statics: nil)
            }
        )
    }

    func take(_ lists: [[VectorMatch]], replicaCount: Int) {
        // Beyond the last hit of a full list, its node may have rows that it has not named.
        let horizon: VectorMatch? = lists.filter { $0.count >= wanted }.compactMap(\.last).min { $0.precedes($1) }
        var keys: Set<[UInt8]> = []
        let hits: [VectorMatch] = lists.joined().sorted { $0.precedes($1) }
            .filter { horizon?.precedes($0) != true && keys.insert($0.key).inserted }
        completion(.success(.hits(hits, horizon: horizon)))
    }

    func fail(_ error: ProxyError) { completion(.failure(error)) }
}
