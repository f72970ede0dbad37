// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads `CounterState` from all replicas that answer promptly, and at least from as many as the write's level needs.
///
/// Other data centers are asked only if the level may need them.
struct CounterRead: Sendable {
    private enum Question: Sendable {
        /// The cells and tombstones of a row that is incremented.
        case row(CounterState.RowID)
        /// The latest timestamp in a key range that is deleted.
        case timestamp(table: UUID, KeyBounds, from: Int64)
    }

    private static let concurrentQuestions: Int = 64

    private let coordinator: Coordinator
    private let owner: Shard
    private let view: ClusterView
    private let rule: ConsistencyRule
    private let factors: ReplicationFactors
    /// The other replicas, and those of them that are asked.
    private let others: [NodeID]
    private let peers: [NodeID]
    private let found: Collected<CounterState> = Collected(CounterState())

    init(_ token: Token, _ placement: ClusterView.Placement, _ level: Consistency, _ view: ClusterView, _ coordinator: Coordinator)
    {
        let rule = ConsistencyRule(level == .one ? .localOne : level, placement.factors, localDataCenter: view.localDataCenter)
        others = placement.map.replicas(of: token).natural.filter { $0 != view.local }
        peers = others.filter { rule.counts(view.dataCenter(of: $0) ?? "") }
        factors = placement.factors
        owner = coordinator.node.shard(of: token)
        self.coordinator = coordinator
        self.view = view
        self.rule = rule
    }

    /// Call it on the executor of the token's shard, where `done` is called too.
    func start(_ increments: [UInt8], done: @escaping @Sendable (CounterState, _ failure: ReplicaOutcome?) -> Void) {
        guard !coordinator.node.environment.planted.contains(.countWithoutDeletions) else { return done(found.value, nil) }
        found.change { $0.planted = coordinator.node.environment.planted }
        if peers.isEmpty { noteUnheard(besides: []) }
        // `CounterIncrements.apply` reports a malformed mutation.
        guard !peers.isEmpty, let (rows, deletions) = try? CounterIncrements.parts(of: increments) else {
            return done(found.value, nil)
        }
        found.change { $0.fence = coordinator.replica.counterFences[owner.index] }
        let spans = deletions.spans.map { Question.timestamp(table: $0.table, $0.bounds, from: deletions.timestamp) }
        read((rows.map { Question.row($0.id) } + spans)[...]) { done(found.value, $0) }
    }

    private func read(_ questions: ArraySlice<Question>, done: @escaping @Sendable (ReplicaOutcome?) -> Void) {
        let batch = questions.prefix(Self.concurrentQuestions)
        guard !batch.isEmpty else { return done(nil) }
        let gate = Countdown<ReplicaOutcome>(batch.count) { failure in
            guard failure == nil, questions.count > batch.count else { return done(failure) }
            owner.executor.execute { read(questions.dropFirst(batch.count), done: done) }
        }
        let silent = coordinator.peers.silentNodes
        let prompt = peers.filter { coordinator.peers.isAlive($0) && !silent.contains($0) }
        let timeout = coordinator.options.writeTimeout
        for question in batch {
            ask(prompt, question, timeout: timeout / 8) { first in
                if isEnough(first) {
                    noteUnheard(besides: first)
                    return gate.finish()
                }
                ask(peers.filter { coordinator.peers.isAlive($0) && !first.contains($0) }, question, timeout: timeout / 2) { rest in
                    noteUnheard(besides: first + rest)
                    gate.finish(isEnough(first + rest) ? nil : .timeout(received: 0, required: rule.required, hasData: false))
                }
            }
        }
    }

    /// Any one replica may have acknowledged a deletion at `ONE`.
    private func noteUnheard(besides answered: [NodeID]) {
        let unheard = others.filter {
            peers.contains($0) ? !answered.contains($0) : !coordinator.peers.isReachable($0) || coordinator.lacksLease
        }
        guard !unheard.isEmpty else { return }
        let centers = unheard.compactMap { view.dataCenter(of: $0) }
        let formQuorum = centers.contains { ConsistencyRule(.localQuorum, factors, localDataCenter: $0).isMet(by: centers) }
        // An application that increments at ONE is likely to delete at ONE too.
        let doubt: CounterState.Doubt =
            formQuorum || rule.required == 1 ? .anyDeletion : .belowQuorum(lastReturn: coordinator.peers.lastReturn)
        found.change { $0.doubt = max($0.doubt, doubt) }
    }

    private func isEnough(_ answered: [NodeID]) -> Bool {
        rule.isMet(by: answered.compactMap { view.dataCenter(of: $0) } + [view.localDataCenter])
    }

    private func request(for question: Question) -> ReadRequest {
        let now = coordinator.node.environment.clock.secondsSinceEpoch()
        let timeout = coordinator.options.writeTimeout / 1000
        switch question {
        case .row(let row):
            var request = ReadRequest(storageID: row.table, bounds: .oneRow(row.key), rowsMax: 1, now: now, timeout: timeout)
            if coordinator.node.isEnabled(.trimmedReads) { request.timestampsFrom = .max }
            return request
        case .timestamp(let table, let bounds, let start):
            var request = ReadRequest(storageID: table, bounds: bounds, rowsMax: 1024, now: now, timeout: timeout)
            if coordinator.node.isEnabled(.trimmedReads) { request.timestampsFrom = start }
            return request
        }
    }

    /// Releases before 0.5.0 answer a question for a timestamp with the range's first rows.
    private func add(_ answer: ReadAnswer, to question: Question, _ state: inout CounterState) throws(MalformedBytes) {
        let host = (state.planted.contains(.continueLostTotal) ? UUID(high: 0, low: 0) : coordinator.node.hostID).bytes
        switch question {
        case .row(let row):
            let limit = min(state.rows[row]?.limit ?? .max, answer.latestTimestamp ?? .max)
            state.rows[row, default: CounterState.Row()].limit = limit
        case .timestamp: state.latestDeleted = max(state.latestDeleted, answer.latestTimestamp ?? .min)
        }
        try MutationReader.forEachChecked(of: answer.data?.mutation ?? []) { (_, key, value) throws(MalformedBytes) in
            switch question {
            case .row(let row): try state.rows[row, default: CounterState.Row()].add(key: key, value: value, host: host)
            case .timestamp: state.latestDeleted = max(state.latestDeleted, try EntryHeader.latestTimestamp(key: key, value: value))
            }
        }
    }

    /// Calls `done` with the nodes that have answered.
    private func ask(_ ids: [NodeID], _ question: Question, timeout: UInt64, done: @escaping @Sendable ([NodeID]) -> Void) {
        let request = request(for: question)
        Round(of: ids, view, coordinator.messenger, owner: owner) { answers in
            let answered = ids.filter { id in
                guard let message = answers[id]?.message, message.kind == .readAnswer,
                    let answer = try? request.answer(decoding: message.body), answer.data != nil
                else { return false }
                var isValid = false
                found.change { isValid = (try? add(answer, to: question, &$0)) != nil }
                return isValid
            }
            let refusals = ids.compactMap { answers[$0] }.filter { $0.message.kind == .failure }
            guard let fence = refusals.first(where: { RequestFailure(answer: $0.message).reason == .staleEpoch }) else {
                return done(answered)
            }
            coordinator.messenger.retry(fence.message, from: fence.address, owner: owner) { done(answered) }
        }.ask(.read, request.bytes, timeout: timeout)
    }
}
