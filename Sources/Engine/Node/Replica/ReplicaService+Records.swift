// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// A node's side of records, as a voter and as a decider (docs/internals/records.md).
extension ReplicaService {
    typealias RecordCompletion = @Sendable (Result<RecordAnswer, RequestFailure>) -> Void

    /// On any thread. Only a vote is fenced by its epoch, since a record that has votes must be able to end.
    func serve(_ message: RecordMessage, _ terms: RequestTerms, done: @escaping RecordCompletion) {
        switch message {
        case .vote(let piece):
            guard piece.options.contains(.isCheck) else {
                return step(piece.header, done) { [self] in VoteStep(piece, terms, self, $0, $1, done: done).start() }
            }
            onShard(of: piece.header.id, done) { [self] in VoteStep(piece, terms, self, nil, $0, done: done).start() }
        case .prepare(let header, let ballot):
            step(header, done) { [node] in DecisionStep($0, $1, node, done: done).prepare(ballot) }
        case .accept(let header, let ballot, let decision, let concludes):
            step(header, done) { [node] in
                DecisionStep($0, $1, node, done: done).accept(decision, under: ballot, concludes: concludes)
            }
        case .commit(let id, let decision):
            step(id, done) { [node] record, shard in
                guard let record else { return done(.failure(.noVote)) }
                DecisionStep(record, shard, node, done: done).commit(decision)
            }
        case .write(let write):
            let shard: Shard = node.currentShard ?? node.shard(of: write.header.id.token)
            shard.run { [self] in ShareWrite(write, self, done: done).start(on: $0, isLocal: terms.isLocal) }
        case .notices(let notices): for notice in notices { take(notice) }
        case .isRunning(let id): done(.success(.truth(node.records.isRunning(id))))
        case .isUndecided(let id):
            step(id, done) { record, shard in
                defer { if let record { shard.records.endStep(of: record) } }
                if let vote = record?.vote, vote.decision == nil { return done(.success(.truth(true))) }
                // A vote that came back after a crash would need the decision again.
                guard shard.records.writeDeletions(shard) else { return done(.failure(.noVote)) }
                shard.store.whenDurable { done($0.map { .failure(RequestFailure($0)) } ?? .success(.truth(false))) }
            }
        }
    }

    /// Makes closes and reads wait for a vote, and returns the least timestamp that its record may get. On the record's shard.
    func holdCloses(for record: HeldRecord) -> Int64 {
        guard let vote = record.vote, vote.isTracked else { return 0 }
        let partitions: [Latches.Name]? = record.header.isTransaction && vote.mutations.count == 1 ? vote.latches : nil
        return node.commits.pickTime(of: vote.holder.number, above: 0, by: node.clock, partitions: partitions)
    }

    private func take(_ notice: RecordMessage.Notice) {
        step(notice.id, { _ in }) { [node] record, shard in
            guard let record else { return }
            // A voter that has missed the commit resolves the record itself.
            let isUnapplied: Bool = record.vote.map { $0.decision == nil } ?? false
            if notice.kind == .withdraw || !isUnapplied { shard.records.dropVote(of: record, shard, node) }
            if notice.kind == .end, !isUnapplied { Self.forgetDecision(of: record, shard, node) }
            shard.records.endStep(of: record)
        }
    }

    static func forgetDecision(of record: HeldRecord, _ shard: Shard, _ node: NodeContext) {
        record.acceptor = nil
        shard.records.delete(exchange(&record.acceptorRows, with: []), shard, node)
    }

    private func onShard(of id: RecordID, _ done: RecordCompletion, _ body: @escaping @Sendable (Shard) -> Void) {
        let shard: Shard = node.shard(of: id.token)
        if let failure = node.records.whenLoaded(on: shard, { body(shard) }) { done(.failure(failure)) }
    }

    /// Runs `body` as the next step of a record, which it must end.
    private func step(
        _ header: RecordHeader,
        _ done: @escaping RecordCompletion,
        _ body: @escaping @Sendable (HeldRecord, Shard) -> Void
    ) {
        onShard(of: header.id, done) { [node] shard in
            let record: HeldRecord = shard.records.record(header, shard, node)
            record.enqueue { if let failure = $0 { done(.failure(failure)) } else { body(record, shard) } }
        }
    }

    /// The same for a record that the node need not hold.
    private func step(_ id: RecordID, _ done: @escaping RecordCompletion, _ body: @escaping @Sendable (HeldRecord?, Shard) -> Void)
    {
        onShard(of: id, done) { shard in
            guard let record = shard.records.held[id] else { return body(nil, shard) }
            record.enqueue { if let failure = $0 { done(.failure(failure)) } else { body(record, shard) } }
        }
    }
}

extension RequestFailure {
    static let noVote: RequestFailure = RequestFailure(.unknown, "the replica has no vote for the write")
}
