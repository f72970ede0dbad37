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

    /// Reads a page of states, at most to the end of one shard's tokens.
    private func readStates(of ids: Set<UUID>, from start: [UInt8], _ terms: RequestTerms, done: @escaping SurveyCompletion) {
        let token: Token = start.withView { Key.token(of: $0) }
        run(on: token, terms, refused: { done(.failure($0)) }) { [self] shard in
            let own: TokenRange = shard.store.tokenRanges.first { $0.contains(token) } ?? .all
            let border: [UInt8]? = own.last == .max ? nil : KeyBounds(own).upper
            let ranges = shard.openPromises.rangesWithStates(of: ids, on: shard).common(with: [own])
            let now: Int64 = node.environment.clock.secondsSinceEpoch()
            shard.store.read { () throws(StorageError) in
                let page = try PaxosStore.survey(ids, in: ranges, from: start, on: shard, now: now)
                return PaxosSurveyAnswer(findings: page.findings, next: page.next ?? border)
            } done: { [self] result in
                if let failure = staleness(of: terms) { return done(.failure(failure)) }
                // A commit counts towards a majority only once it is durable.
                shard.store.whenDurable { error in done((error.map { .failure($0) } ?? result).mapError { RequestFailure($0) }) }
            }
        }
    }
}
