// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage
package import Words

/// A search in a word index, as a query language asks for it (docs/internals/search.md).
///
/// The language calls `prepare` once. It then gives the query to a `RankedRows`, and meets its needs with `run` and with reads of rows.
package struct WordSearch: Sendable {
    package let table: TableSchema
    package let index: IndexSchema
    /// Must not be serial.
    package let level: Consistency
    /// The tokens whose rows are ranked. The statistics are always of the whole table.
    package var tokens: [TokenRange] = [.all]
    /// How long a step may take, in nanoseconds; at least a cluster's timeout of range reads.
    package var timeout: UInt64 = 0
    /// Asked between turns, on any thread. If it says so, the step ends with `StorageError.stopped`.
    package let isCancelled: @Sendable () -> Bool

    package init(_ index: IndexSchema, of table: TableSchema, at level: Consistency, isCancelled: @escaping @Sendable () -> Bool) {
        (self.index, self.table, self.level, self.isCancelled) = (index, table, level, isCancelled)
    }

    /// Expands the fuzzy words of a query, and weighs its words.
    ///
    /// - Returns: nil if the expansions are more than `WordQuery.leavesMax`.
    package func prepare(_ written: WordQuery, through proxy: StorageProxy) async throws(ProxyError) -> WordQuery? {
        guard let query = try await expand(written, through: proxy) else { return nil }
        return try await weigh(query, through: proxy)
    }

    /// The first half of `prepare`, which is enough to find the matches.
    package func expand(_ written: WordQuery, through proxy: StorageProxy) async throws(ProxyError) -> WordQuery? {
        var query: WordQuery = written
        if case let words = query.similarTerms, !words.isEmpty {
            query.expand(to: try await run(.expand(words), at: level, tokens: [.all], proxy).expansions)
        }
        return query.leaves.count <= WordQuery.leavesMax ? query : nil
    }

    /// The second half, which scores need.
    package func weigh(_ expanded: WordQuery, through proxy: StorageProxy) async throws(ProxyError) -> WordQuery {
        var query: WordQuery = expanded
        guard case let terms = query.countedTerms, !terms.isEmpty else { return query }
        // One replica of each token, so that scores do not depend on the replication factor.
        let one: Consistency = level == .localOne || level == .localQuorum ? .localOne : .one
        query.weigh(by: try await run(.count(terms), at: one, tokens: [.all], proxy).counts)
        return query
    }

    /// Runs a tally or a sort; nil if the rows must be read instead.
    package func collect(_ step: WordStep, through proxy: StorageProxy) async throws(ProxyError) -> WordAnswer? {
        guard proxy.isEnabled(.collectedSearches) else { return nil }
        let answer: WordAnswer = try await run(step, through: proxy)
        return answer.isUndecided ? nil : answer
    }

    /// - Throws: `.staleSchema` if the index is gone.
    package func run(_ step: WordStep, through proxy: StorageProxy) async throws(ProxyError) -> WordAnswer {
        try await run(step, at: level, tokens: tokens, proxy)
    }

    private func run(
        _ step: WordStep,
        at level: Consistency,
        tokens: [TokenRange],
        _ proxy: StorageProxy
    ) async throws(ProxyError) -> WordAnswer {
        let memory: MemoryReservation? = try step.reserve(in: proxy.node.memory)
        defer { memory?.resize(to: 0) }
        let request: WordRequest = WordRequest(step, storageID: table.storageID, index: index.id, tokens: tokens)
        let result: Result<WordAnswer, ProxyError> = await completion { done in
            proxy.node.homeShard.run { shard in
                guard let coordinator = proxy.coordinator(of: table.keyspace, on: shard) else {
                    return request.run(on: proxy.node, isCancelled: isCancelled) { done($0) }
                }
                ReplicaWords(request, of: self, at: level, proxy, coordinator, owner: shard) { done($0) }.start()
            }
        }
        return try result.get()
    }
}

extension WordRequest {
    /// Whether other libraries differ from a node's only in a stemmer that the index does not use.
    fileprivate func makesSameTerms(as other: LibraryMark, on node: Node) -> Bool {
        guard let table = node.schema.table(storageID: storageID), let schema = table.indexes.first(where: { $0.id == index })
        else {
            return false
        }
        return WordReader(schema, of: table, extractors: node.options.store.termExtractors)?.libraries == other.withoutStemmer
    }

    /// Asks the shards of a node, and merges their answers. `done` runs on any of them.
    fileprivate func run(
        on node: Node,
        isCancelled: @escaping @Sendable () -> Bool,
        done: @escaping @Sendable (Result<WordAnswer, ProxyError>) -> Void
    ) {
        let answers: Collected<[WordAnswer]> = Collected([])
        let gate: Countdown<ProxyError> = Countdown(node.shards.count) { error in
            done(error.map { .failure($0) } ?? .success(step.merge(answers.value)))
        }
        let tokens: [TokenRange] = TokenRange.joined(tokens)
        for shard in node.shards {
            // Queued even on the caller's own shard, so that the others do not wait for its share of the work.
            shard.executor.execute {
                guard let table = shard.store.table(storageID: storageID) else { return gate.finish(.tableDropped) }
                guard !tokens.common(with: shard.store.spans).isEmpty else { return gate.finish() }
                shard.store.search(step, in: index, of: table, tokens: tokens, isCancelled: isCancelled) { result in
                    switch result {
                    case .failure(let error): gate.finish(.storage(error))
                    case .success(nil): gate.finish(.staleSchema)
                    case .success(let answer?):
                        answers.change { $0.append(answer) }
                        gate.finish()
                    }
                }
            }
        }
    }
}

/// Sends one step to the replicas of its tokens.
private final class ReplicaWords: FanOutQuery, Sendable {
    static let messages: (request: MessageKind, answer: MessageKind) = (.words, .wordsAnswer)

    private let request: WordRequest
    private let isCancelled: @Sendable () -> Bool
    private let node: Node
    private let fanOut: ReplicaFanOut
    private let completion: @Sendable (Result<WordAnswer, ProxyError>) -> Void

    init(
        _ request: WordRequest,
        of search: WordSearch,
        at level: Consistency,
        _ proxy: StorageProxy,
        _ coordinator: Coordinator,
        owner: Shard,
        completion: @escaping @Sendable (Result<WordAnswer, ProxyError>) -> Void
    ) {
        (self.request, isCancelled, node, self.completion) = (request, search.isCancelled, proxy.node, completion)
        let timeout: UInt64 = proxy.limit(max(coordinator.options.rangeTimeout, search.timeout))
        fanOut = ReplicaFanOut(search.table, at: level, preference: proxy.preference, coordinator, owner: owner, timeout: timeout)
    }

    func start() { fanOut.start(self) }

    var interruption: ProxyError? {
        if isCancelled() { return .storage(.stopped) }
        return fanOut.timeLeft > 0 ? nil : .replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false)))
    }

    var tokenFilter: ((TokenRange) -> Bool)? {
        request.tokens == [.all] ? nil : { [request] in !request.tokens.common(with: [$0]).isEmpty }
    }

    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8] {
        var own: WordRequest = request
        own.timeout = timeout / 1000
        if node.isEnabled(.libraryMarks) { own.libraries = .current }
        own.tokens = TokenRange.joined(cover.nodes[place].tokens).common(with: request.tokens)
        if case .tally(var tally) = request.step, cover.required > 1 {
            tally.checkedTokens = TokenRange.joined(cover.secondaryTokens[place])
            own.step = .tally(tally)
        }
        return own.bytes
    }

    func readHere(_ view: ClusterView) {
        request.run(on: node, isCancelled: { [self] in interruption != nil }) { [self] outcome in
            fanOut.owner.run { [self] _ in
                if let failure = fanOut.coordinator.replica.staleness(of: RequestTerms(epoch: view.epoch)) {
                    return fanOut.retry(self, after: failure)
                }
                guard case .failure(.storage(let error)) = outcome else { return completion(outcome) }
                if let interruption { fail(interruption) } else { fanOut.retry(self, after: RequestFailure(error)) }
            }
        }
    }

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<WordAnswer> {
        .answer(try WordAnswer(decoding: body))
    }

    func take(_ answers: [WordAnswer], replicaCount: Int) {
        var merged: WordAnswer = request.step.merge(answers)
        merged.isOfSeveralReplicas = replicaCount > 1
        // Only the rows can tell which replica is right.
        if merged.tally?.agree(replicaCount: replicaCount) == false { merged.isUndecided = true }
        completion(.success(merged))
    }

    func fail(_ error: ProxyError) { completion(.failure(error)) }
}

extension ReplicaService {
    /// Searches this node's rows for a coordinator.
    func search(
        _ request: WordRequest,
        _ terms: RequestTerms,
        on node: Node,
        done: @escaping @Sendable (Result<WordAnswer, RequestFailure>) -> Void
    ) {
        if let theirs = request.libraries, !theirs.isCurrent, !request.makesSameTerms(as: theirs, on: node) {
            let cause: String = "it makes words with \(LibraryMark.current), and the coordinator with \(theirs)"
            return done(
                .failure(RequestFailure(.unknown, "\(cause); search through another node, and give all nodes the same libraries"))
            )
        }
        let clock: any Clock = node.environment.clock
        request.run(on: node, isCancelled: { clock.monotonicNanoseconds() >= terms.deadline }) { [self] outcome in
            // Afterwards, since rows may have moved while the shards were reading.
            if let failure = staleness(of: terms) { return done(.failure(failure)) }
            switch outcome {
            case .success(let answer): done(.success(answer))
            // The coordinator has stopped waiting.
            case .failure(.storage(.stopped)): break
            case .failure(.storage(let error)): done(.failure(RequestFailure(error)))
            case .failure(.tableDropped): done(.failure(.unknownTable(request.storageID)))
            case .failure: done(.failure(RequestFailure(.unknown, "the table has no such word index on this node")))
            }
        }
    }
}
