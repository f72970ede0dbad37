// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The deletions that other replicas have for the counters of a mutation.
///
/// A node's cell holds its running total. If it added to a total whose deletion it has missed, that total would return.
package struct CounterDeletions: Sendable {
    struct Row: Hashable, Sendable {
        let table: UUID
        let key: [UInt8]
    }

    /// The latest timestamps by column id. The key nil stands for the whole row.
    private var timestamps: [Row: [UInt32?: Int64]] = [:]
    /// Whether replicas that were not heard may have acknowledged a deletion by themselves.
    fileprivate(set) var areIncomplete: Bool = false

    package init() {}

    /// When a counter was last deleted; `Int64.min` if it never was.
    func timestamp(of column: UInt32, in row: Row) -> Int64 {
        timestamps[row].map { max($0[nil] ?? .min, $0[column] ?? .min) } ?? .min
    }

    /// Takes the tombstones from a replica's answer to a read of one row.
    fileprivate mutating func add(_ answer: [UInt8], for row: Row) throws(MalformedBytes) {
        var latest = timestamps[row] ?? [:]
        func note(_ timestamp: Int64, column: UInt32? = nil) { latest[column] = max(latest[column] ?? .min, timestamp) }
        try MutationReader.forEachChecked(of: answer) { (_, key, value) throws(MalformedBytes) in
            if value[0] & EntryHeader.marker != 0 { return note(try RangeDeletion(start: key, value: value).deletion.timestamp) }
            if value[0] & EntryHeader.partitionDeletion != 0 { return note(try EntryHeader.readPartitionDeletion(value).timestamp) }
            var fragment = try RowFragment(value)
            if let deletion = fragment.deletion { note(deletion.timestamp) }
            while let cell = try fragment.nextCell() {
                if cell.flags.contains(.collectionDeletion) { note(cell.timestamp, column: cell.column) }
            }
        }
        if !latest.isEmpty { timestamps[row] = latest }
    }
}

/// Reads `CounterDeletions` from all replicas that answer promptly, and at least from as many as the increment's level needs.
///
/// Other data centers are asked only if the level may need them.
struct CounterDeletionRead: Sendable {
    private static let concurrentRows: Int = 64

    private let coordinator: Coordinator
    private let owner: Shard
    private let view: ClusterView
    private let rule: ConsistencyRule
    /// The other replicas, and those of them that are asked.
    private let others: [NodeID]
    private let peers: [NodeID]
    private let found: Collected<CounterDeletions> = Collected(CounterDeletions())

    init(_ token: Token, _ placement: ClusterView.Placement, _ level: Consistency, _ view: ClusterView, _ coordinator: Coordinator)
    {
        let rule = ConsistencyRule(level == .one ? .localOne : level, placement.factors, localDataCenter: view.localDataCenter)
        others = placement.map.replicas(of: token).natural.filter { $0 != view.local }
        peers = others.filter { rule.counts(view.dataCenter(of: $0) ?? "") }
        owner = coordinator.node.shard(of: token)
        self.coordinator = coordinator
        self.view = view
        self.rule = rule
    }

    /// Call it on the executor of the token's shard, where `done` is called too.
    func start(_ increments: [UInt8], done: @escaping @Sendable (CounterDeletions, _ failure: ReplicaOutcome?) -> Void) {
        guard !coordinator.node.environment.planted.contains(.countWithoutDeletions) else { return done(found.value, nil) }
        if peers.isEmpty { noteUnheard(besides: []) }
        read(peers.isEmpty ? [] : CounterIncrements.rows(of: increments)[...]) { done(found.value, $0) }
    }

    private func read(_ rows: ArraySlice<CounterDeletions.Row>, done: @escaping @Sendable (ReplicaOutcome?) -> Void) {
        let batch = rows.prefix(Self.concurrentRows)
        guard !batch.isEmpty else { return done(nil) }
        let gate = Countdown<ReplicaOutcome>(batch.count) { failure in
            guard failure == nil, rows.count > batch.count else { return done(failure) }
            owner.executor.execute { read(rows.dropFirst(batch.count), done: done) }
        }
        let silent = coordinator.silentNodes
        let prompt = peers.filter { coordinator.isAlive($0) && !silent.contains($0) }
        let timeout = coordinator.options.writeTimeout
        for row in batch {
            ask(prompt, for: row, timeout: timeout / 8) { first in
                if isEnough(first) {
                    noteUnheard(besides: first)
                    return gate.finish()
                }
                ask(peers.filter { coordinator.isAlive($0) && !first.contains($0) }, for: row, timeout: timeout / 2) { rest in
                    noteUnheard(besides: first + rest)
                    gate.finish(isEnough(first + rest) ? nil : .timeout(received: 0, required: rule.required, hasData: false))
                }
            }
        }
    }

    /// Any one replica may have acknowledged a deletion at `ONE`.
    private func noteUnheard(besides answered: [NodeID]) {
        let isAnyUnheard = others.contains {
            peers.contains($0) ? !answered.contains($0) : !coordinator.isReachable($0) || coordinator.lacksLease
        }
        if isAnyUnheard { found.change { $0.areIncomplete = true } }
    }

    private func isEnough(_ answered: [NodeID]) -> Bool {
        rule.isMet(by: answered.compactMap { view.dataCenter(of: $0) } + [view.localDataCenter])
    }

    /// Calls `done` with the nodes that have answered.
    private func ask(_ ids: [NodeID], for row: CounterDeletions.Row, timeout: UInt64, done: @escaping @Sendable ([NodeID]) -> Void)
    {
        let request = ReadRequest(
            storageID: row.table,
            bounds: KeyBounds(lower: row.key, upper: row.key + [0]),
            rowsMax: 1,
            now: coordinator.node.environment.clock.secondsSinceEpoch(),
            timeout: coordinator.options.writeTimeout / 1000
        )
        Round(of: ids, view, coordinator, owner: owner) { answers in
            let answered = ids.filter { id in
                guard let message = answers[id]?.message, message.kind == .readAnswer,
                    let data = try? request.answer(decoding: message.body).data
                else { return false }
                var isValid = false
                found.change { isValid = (try? $0.add(data.mutation, for: row)) != nil }
                return isValid
            }
            let refusals = ids.compactMap { answers[$0] }.filter { $0.message.kind == .failure }
            guard let fence = refusals.first(where: { RequestFailure(answer: $0.message).reason == .staleEpoch }) else {
                return done(answered)
            }
            coordinator.retry(fence.message, from: fence.address, owner: owner) { done(answered) }
        }.ask(.read, request.bytes, timeout: timeout)
    }
}
