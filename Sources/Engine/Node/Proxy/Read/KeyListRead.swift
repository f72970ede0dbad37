// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Reads many keys with one message for each replica. One replica of a key sends its row, and the others a digest.
///
/// It settles only the rows on which they agree. Any other row is read alone, as are those of a replica that fails or is slow,
/// so read repair, speculation and new epochs are left to `ReadOperation`.
final class KeyListRead: @unchecked Sendable {  // Owner: the shard's executor.
    /// What one node is asked.
    private struct Part {
        let id: NodeID
        var request: KeyListRequest
        /// For each key of the request, its position in `rows`.
        var positions: [Int] = []
        var isAwaited: Bool = true
    }

    /// What the replicas have said of one key.
    private struct Votes {
        /// How many have agreed with the first; negative once one has not.
        var count: Int = 0
        /// Nil for an absent row.
        var digest: UInt64?
        var fragment: [UInt8]?
    }

    /// The most bytes of the keys of one round, and of the rows of one answer.
    private static let sizeMax: Int = 4 << 20
    /// Replicas are waited for at least so many nanoseconds.
    private static let patienceMin: UInt64 = 50_000_000

    private let read: KeyRead
    private let batch: ShardedBatch<KeyRead.Row>
    private let route: ReadRoute
    private let coordinator: Coordinator
    private let statistics: ReadStatistics
    private let owner: Shard
    /// The index of the round's first key.
    private let first: Int
    private let startedAt: UInt64
    private let timeout: UInt64
    @ShardOwned private var parts: [Part] = []
    @ShardOwned private var rows: [Votes] = []
    @ShardOwned private var number: UInt64 = 0

    /// Reads the keys from `first` on, in as many rounds as they need. Call it on the owner's executor.
    static func start(_ read: KeyRead, from first: Int, _ batch: ShardedBatch<KeyRead.Row>, owner: Shard) {
        guard let coordinator = read.proxy.coordinator(of: read.table.keyspace, on: owner), coordinator.refusal(owner) == nil,
            let route = coordinator.routes(owner).route(readingFrom: read.table.keyspace, read.level), route.isPlain,
            !read.isCutOff(first, batch)
        else { return batch.start(Array(first..<read.keys.count), on: read.proxy.node, keyAt: { read.keys[$0] }, read.start) }
        KeyListRead(read, from: first, batch, route, coordinator, owner: owner).start()
    }

    private init(
        _ read: KeyRead,
        from first: Int,
        _ batch: ShardedBatch<KeyRead.Row>,
        _ route: ReadRoute,
        _ coordinator: Coordinator,
        owner: Shard
    ) {
        self.read = read
        self.first = first
        self.batch = batch
        self.route = route
        self.coordinator = coordinator
        self.owner = owner
        statistics = coordinator.statistics[owner.index]
        startedAt = statistics.now
        timeout = read.proxy.limit(coordinator.options.readTimeout)
    }

    private func start() {
        assignKeys()
        guard !parts.isEmpty else { return end() }
        // The delay is that of one row. A preferred replica may be far away.
        let delay: UInt64? = read.proxy.preference == nil ? statistics.begin(read.table) : nil
        let patience: UInt64 = min(delay.map { max(4 * min($0, timeout), Self.patienceMin) } ?? timeout / 2, timeout)
        number = coordinator.messenger.pending[owner.index].add(timeout: patience, at: startedAt) { [self] in handle($0) }
        let view: ClusterView = route.view
        for part in parts where part.id != view.local {
            statistics.scores.asked(part.id)
            coordinator.messenger.send(
                InternodeMessage(.read, request: number, epoch: view.epoch, body: part.request.bytes),
                to: part.id,
                view
            )
        }
        guard let own = parts.first(where: { $0.id == view.local }) else { return }
        let terms = RequestTerms(epoch: view.epoch, deadline: startedAt + timeout)
        coordinator.replica.read(own.request, terms, on: read.proxy.node) { [self] result in
            owner.run { [self] _ in record(try? result.get(), of: route.view.local) }
        }
    }

    private func assignKeys() {
        let empty = KeyListRequest(
            timeout: timeout / 1000,
            storageID: read.table.storageID,
            bytesMax: min(read.bytesMax, Self.sizeMax)
        )
        var partsByRange: [Int: [Int]] = [:]
        var size: Int = 0
        for key in read.keys[first...].prefix(KeyListRequest.keysMax) {
            guard size < Self.sizeMax else { break }
            size += key.count
            let token: Token = key.withView { Key.token(of: $0) }
            let range: Int = route.placement.map.index(of: token)
            if partsByRange[range] == nil {
                partsByRange[range] = replicas(of: token).map { replica in
                    if let known = parts.firstIndex(where: { $0.id == replica.id }) { return known }
                    parts.append(Part(id: replica.id, request: empty))
                    return parts.count - 1
                }
            }
            for (rank, part) in (partsByRange[range] ?? []).enumerated() {
                parts[part].request.add(key, wantsDigest: rank > 0)
                parts[part].positions.append(rows.count)
            }
            rows.append(Votes())
        }
    }

    /// As many replicas as the level needs, or none: near ones first, and of those the ones that are asked anyway.
    private func replicas(of token: Token) -> ArraySlice<Replica> {
        let known: ReadRoute.Candidates = route.candidates(of: token) {
            coordinator.replicas(of: token, route.placement, in: route.view)
        }
        var replicas: [Replica] = known.replicas
        guard replicas.count >= route.rule.required else { return [] }
        for range in [known.nearStart..<known.farStart, known.farStart..<replicas.count] where range.count > 1 {
            statistics.order(&replicas, in: range, at: startedAt)
            let asked: [Replica] = replicas[range].filter { replica in parts.contains { $0.id == replica.id } }
            replicas.replaceSubrange(
                range,
                with: asked + replicas[range].filter { replica in !asked.contains { $0.id == replica.id } }
            )
        }
        read.proxy.preference?.order(&replicas)
        return replicas.prefix(route.rule.required)
    }

    private func handle(_ event: RequestEvent) {
        switch event {
        case .slow: break
        case .unreachable(let id): record(nil, of: id)
        case .answer(let message, let address):
            guard let id = route.view.node(at: address) else { return }
            record(message.kind == .readAnswer ? try? KeyListAnswer(decoding: message.body) : nil, of: id)
        case .timeout: for part in parts { record(nil, of: part.id) }
        }
    }

    /// - Parameter answer: nil if none will come.
    private func record(_ answer: KeyListAnswer?, of id: NodeID) {
        guard let place = parts.firstIndex(where: { $0.id == id && $0.isAwaited }) else { return }
        parts[place].isAwaited = false
        if id != route.view.local, case let now = statistics.now {
            if answer == nil {
                statistics.scores.abandoned(id, after: now - startedAt, at: now)
            } else {
                statistics.scores.answered(id, after: now - startedAt, at: now)
            }
        }
        if let answer, answer.rows.count == parts[place].positions.count {
            for (row, position) in zip(answer.rows, parts[place].positions) { Self.add(row, to: &rows[position]) }
        }
        guard !parts.contains(where: \.isAwaited) else { return }
        coordinator.messenger.pending[owner.index].remove(number)
        end()
    }

    private static func add(_ row: KeyListAnswer.Row, to votes: inout Votes) {
        var digest: UInt64?
        switch row {
        case .omitted: return
        case .absent: break
        case .found(let fragment):
            digest = fragment.withView(CellDigest.ofRow)
            guard digest != nil else { return }
            if !fragment.withView(CellDigest.replaces) { votes.fragment = fragment }
        }
        votes.count = votes.count == 0 || (votes.count > 0 && votes.digest == digest) ? votes.count + 1 : -1
        votes.digest = digest
    }

    private func end() {
        var settled: [Int] = []
        var results: [KeyRead.Row] = []
        var unsettled: [Int] = []
        for (index, votes) in zip(first..., rows) {
            guard votes.count == route.rule.required, (votes.digest == nil) == (votes.fragment == nil) else {
                unsettled.append(index)
                continue
            }
            settled.append(index)
            results.append(
                read.refusal(of: votes.fragment?.count ?? 0, at: index, batch).map { .failure($0) } ?? .success(votes.fragment)
            )
        }
        if !settled.isEmpty { batch.finish(settled[...]) { results[$0] } }
        if !unsettled.isEmpty { batch.start(unsettled, on: read.proxy.node, keyAt: { read.keys[$0] }, read.start) }
        if first + rows.count < read.keys.count { Self.start(read, from: first + rows.count, batch, owner: owner) }
    }
}

extension ReplicaService {
    /// Reads a list of keys for a coordinator, on any thread.
    func read(
        _ request: KeyListRequest,
        _ terms: RequestTerms,
        on node: Node,
        done: @escaping @Sendable (Result<KeyListAnswer, RequestFailure>) -> Void
    ) {
        let owner: Shard = node.shards.first { $0.executor.isCurrent } ?? node.shards[0]
        owner.run { [self] shard in
            guard let table = shard.store.table(storageID: request.storageID)?.schema else {
                return done(.failure(.unknownTable(request.storageID)))
            }
            let read = KeyRead(
                proxy: node.proxy,
                keys: request.keys,
                table: table,
                level: .one,
                isDurable: false,
                bytesMax: request.bytesMax,
                wantsDigest: request.wantsDigest
            )
            let batch = ShardedBatch<KeyRead.Row>(count: request.keys.count) { [self] rows in
                // Afterwards, since rows may have moved while the shards were reading.
                if let failure = staleness(of: terms) { return done(.failure(failure)) }
                let answered: [KeyListAnswer.Row] = rows.map { row in
                    guard case .success(let fragment) = row else { return .omitted }
                    return fragment.map { .found($0) } ?? .absent
                }
                done(.success(KeyListAnswer(rows: answered)))
            }
            batch.start(on: node, keyAt: { request.keys[$0] }) { read.readLocally($0[...], on: $1, $2) }
        }
    }
}
