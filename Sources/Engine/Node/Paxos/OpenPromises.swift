// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The partitions of a shard that have a `PaxosState.openPromise`, so that a `PaxosSurvey` need not scan `system.paxos`.
///
/// It may name too many partitions, never too few. After a restart it is complete only once `load` has read the stored states.
final class OpenPromises: @unchecked Sendable {  // Owner: the shard's executor.
    /// A write whose condition fails leaves its promise open for hours. Past this many bytes, the set starts over at the next survey.
    private static let sizeMax: Int = 2 << 20
    private static let entrySize: Int = 96

    private var promises: [TablePartition: Ballot] = [:]
    private var size: Int = 0
    /// The tables that have any state.
    private var tables: Set<UUID> = []
    /// The first key of `system.paxos` that `load` has not read; nil when it has read all.
    private var unread: [UInt8]? = KeyBounds(TokenRange.all).lower
    private var resetCount: Int = 0
    /// Who waits for the running `load`.
    private var waiting: [@Sendable (Bool) -> Void] = []

    func noteState(of storageID: UUID) { tables.insert(storageID) }

    /// Call it before the state is written.
    func note(_ state: PaxosState, of partition: TablePartition) {
        noteState(of: partition.storageID)
        guard let ballot = state.openPromise, promises.updateValue(ballot, forKey: partition) == nil else { return }
        size += partition.key.count + Self.entrySize
        if size > Self.sizeMax { reset() }
    }

    /// Call it after the commit is written.
    func noteCommit(_ ballot: Ballot, in partition: TablePartition) {
        guard let index = promises.index(forKey: partition), promises[index].value <= ballot else { return }
        promises.remove(at: index)
        size -= partition.key.count + Self.entrySize
    }

    /// Call it after states were written in another way.
    func reset() {
        promises = [:]
        size = 0
        unread = KeyBounds(TokenRange.all).lower
        resetCount += 1
    }

    func mayHaveStates(of storageIDs: Set<UUID>) -> Bool { unread != nil || !tables.isDisjoint(with: storageIDs) }

    /// Sorted. Call it only when `load` has succeeded.
    func partitions(of storageIDs: Set<UUID>) -> [TablePartition] {
        promises.keys.filter { storageIDs.contains($0.storageID) }.sorted()
    }

    /// Reads up to so many pages of the stored states, and tells whether the set is complete.
    func load(pages: Int = .max, _ shard: Shard, _ node: Node, done: @escaping @Sendable (Bool) -> Void) {
        waiting.append(done)
        if waiting.count == 1 { loadNext(pages: pages, resetCount: resetCount, shard, node) }
    }

    private func loadNext(pages: Int, resetCount: Int, _ shard: Shard, _ node: Node) {
        guard let lower = unread, pages > 0, resetCount == self.resetCount, !node.transactions.isStopped else { return endLoad() }
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        shard.store.read { [self] () throws(StorageError) in
            try PaxosStore.forEachState(from: lower, to: [], on: shard, now: now) { note($1, of: $0) }
        } done: { [self] result in
            guard case .success(let next) = result, resetCount == self.resetCount else { return endLoad() }
            unread = next
            shard.executor.yield { [self] in loadNext(pages: pages - 1, resetCount: resetCount, shard, node) }
        }
    }

    private func endLoad() { for done in exchange(&waiting, with: []) { done(unread == nil) } }
}

extension ReplicaService {
    typealias SurveyCompletion = @Sendable (Result<PaxosSurveyAnswer, RequestFailure>) -> Void

    /// On any thread.
    func serve(_ survey: PaxosSurvey, _ terms: RequestTerms, done: @escaping SurveyCompletion) {
        let ids: Set<UUID> = Set(survey.storageIDs)
        if let start = survey.start { return readStates(of: ids, from: start, terms, done: done) }
        let found: Collected<[TablePartition]> = Collected([])
        let gate = Countdown<RequestFailure>(node.shards.count) { [self] failure in
            if let failure = failure ?? staleness(of: terms) { return done(.failure(failure)) }
            done(.success(PaxosSurveyAnswer(findings: found.value.sorted().map { .init($0, isOpen: true) })))
        }
        for shard in node.shards {
            shard.executor.execute { [node] in
                shard.openPromises.load(shard, node) { isComplete in
                    guard isComplete else { return gate.finish(RequestFailure(.overloaded, "the open promises are not known")) }
                    found.change { $0 += shard.openPromises.partitions(of: ids) }
                    gate.finish()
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
            guard shard.openPromises.mayHaveStates(of: ids) else { return done(.success(PaxosSurveyAnswer(next: border))) }
            let now: Int64 = node.environment.clock.secondsSinceEpoch()
            shard.store.read { () throws(StorageError) in
                var findings: [PaxosSurveyAnswer.Finding] = []
                let next: [UInt8]? = try PaxosStore.forEachState(from: start, to: border ?? [], on: shard, now: now) {
                    partition,
                    state in
                    guard ids.contains(partition.storageID) else { return }
                    findings.append(.init(partition, isOpen: state.openPromise != nil, commit: state.committed?.ballot))
                }
                return PaxosSurveyAnswer(findings: findings, next: next ?? border)
            } done: { [self] result in
                if let failure = staleness(of: terms) { return done(.failure(failure)) }
                // A commit counts towards a majority only once it is durable.
                shard.store.whenDurable { error in done((error.map { .failure($0) } ?? result).mapError { RequestFailure($0) }) }
            }
        }
    }
}
