// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Storage

extension ReplicaService {
    typealias SurveyCompletion = @Sendable (Result<PaxosSurveyAnswer, RequestFailure>) -> Void

    /// On any thread.
    func serve(_ survey: PaxosSurvey, _ terms: RequestTerms, done: @escaping SurveyCompletion) {
        let ids: Set<UUID> = Set(survey.storageIDs)
        if let start = survey.start { return readStates(of: ids, from: start, terms, done: done) }
        let found: Collected<[TablePartition]> = Collected([])
        let gate = Countdown<RequestFailure>(node.shards.count) { [self] failure in
            // A refusal would make the coordinator wait for the other replicas, and one of them may hang.
            if failure != nil, survey.wantsUnconfirmed {
                return done(.success(PaxosSurveyAnswer(next: KeyBounds(TokenRange.all).lower)))
            }
            if let failure = failure ?? staleness(of: terms) { return done(.failure(failure)) }
            done(.success(PaxosSurveyAnswer(findings: found.value.sorted().map { .init($0, isOpen: true) })))
        }
        for shard in node.shards {
            shard.executor.execute { [node] in
                let take: OpenPromises.Completion = { open in
                    guard let open else { return gate.finish(RequestFailure(.overloaded, "the open promises are not known")) }
                    found.change { $0 += open }
                    gate.finish()
                }
                if survey.wantsUnconfirmed {
                    shard.openPromises.findUnconfirmed(in: ids, deadline: terms.deadline, shard, node, done: take)
                } else {
                    shard.openPromises.find(in: ids, deadline: terms.deadline, shard, node, done: take)
                }
            }
        }
    }

    /// Reads a page of states: of all shards if they are interleaved, and otherwise at most to the end of one's range.
    private func readStates(of ids: Set<UUID>, from start: [UInt8], _ terms: RequestTerms, done: @escaping SurveyCompletion) {
        let token: Token = start.withView { Key.token(of: $0) }
        let shards: [Shard] = node.shardMap.isInterleaved ? node.shards : [node.shard(of: token)]
        let pages: Collected<[PaxosSurveyAnswer]> = Collected([])
        let gate = Countdown<RequestFailure>(shards.count) { failure in
            if let failure { return done(.failure(failure)) }
            let next: [UInt8]? = pages.value.compactMap(\.next).min { $0.lexicographicallyPrecedes($1) }
            // The coordinator passes over the findings behind `next`.
            done(.success(PaxosSurveyAnswer(findings: pages.value.flatMap(\.findings), next: next)))
        }
        for shard in shards {
            run(on: shard, terms, refused: { gate.finish($0) }) { [self] shard in
                let own: TokenRange = shard.store.spans.first(reaching: token) ?? .all
                let border: [UInt8]? = own.last == .max ? nil : KeyBounds(own).upper
                let ranges = shard.openPromises.rangesWithStates(of: ids, on: shard).common(with: [own])
                let now: Int64 = node.environment.clock.secondsSinceEpoch()
                shard.store.read { () throws(StorageError) in
                    let page = try PaxosStore.survey(ids, in: ranges, from: start, on: shard, now: now)
                    return PaxosSurveyAnswer(findings: page.findings, next: page.next ?? border)
                } done: { [self] result in
                    if let failure = staleness(of: terms) { return gate.finish(failure) }
                    switch result {
                    case .success(let page): pages.change { $0.append(page) }
                    case .failure(let error): return gate.finish(RequestFailure(error))
                    }
                    // A commit counts towards a majority only once it is durable.
                    shard.store.whenDurable { error in gate.finish(error.map { RequestFailure($0) }) }
                }
            }
        }
    }
}
