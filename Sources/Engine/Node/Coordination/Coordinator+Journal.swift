// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

extension Coordinator {
    /// After so many nanoseconds, the journal counts as slow.
    private static let journalPatience: UInt64 = 100_000_000

    /// Why a write that needs a journal entry must not begin; nil if it may.
    var journalRefusal: ReplicaOutcome? { node.member?.journalStatus?.refusal.map { ownFailure(RequestFailure(.diskFull, $0)) } }

    private func ownFailure(_ failure: RequestFailure) -> ReplicaOutcome {
        .failure(received: 0, required: 1, failures: [ReplicaFailure(local, failure)], hasData: false)
    }

    /// The journal entry of a client's write that arrives now; nil if it needs none. On the executor of `owner`.
    func journalEntry(for mutation: ByteView, owner: Shard) -> WriteJournal.Entry? {
        guard lacksLease else { return nil }
        return WriteJournal.Entry(mutation.array, arrival: node.environment.clock.microsecondsSinceEpoch(), in: owner.schema)
    }

    /// Stores the entry of a write that has succeeded. `done` is told on the executor of `owner` whether it may be acknowledged.
    ///
    /// If the disk fails or is slow, the peers are asked too. One that has a lease and still has the tables proves that the write
    /// followed no acknowledged `TRUNCATE`, so that it needs no entry.
    func journal(_ entry: WriteJournal.Entry, owner: Shard, done: @escaping @Sendable (Bool) -> Void) {
        guard let member = node.member else { return done(true) }
        let requests = pending[owner.index]
        let number = Collected<UInt64>(0)
        let end = Once<Bool> { isSafe in
            requests.remove(number.value)
            done(isSafe)
        }
        let ask = Once<Void> { [self] in askForConfirmation(of: entry, request: number.value) }
        let added = requests.add(timeout: options.writeTimeout, slow: Self.journalPatience) { event in
            switch event {
            case .slow: ask.call(())
            case .answer(let message, _): if message.kind == .writeAnswer { end.call(true) }
            case .timeout: end.call(false)
            case .unreachable: break
            }
        }
        number.change { $0 = added }
        // Entries must not pile up in the queue of an executor that hangs.
        guard !node.diskWatch.isControlStalled else { return ask.call(()) }
        member.control.execute { [self] in
            // A copy outlives the loss of this node. That of an increment would count twice.
            if !entry.tables.contains(where: \.isCounter), let neighbor = neighbors.first {
                member.post(LeaseMessage(.write, time: entry.arrival, mutation: entry.mutation), to: neighbor)
            }
            member.journal.append(entry, member) { isDurable in owner.run { _ in isDurable ? end.call(true) : ask.call(()) } }
        }
    }

    private func askForConfirmation(of entry: WriteJournal.Entry, request: UInt64) {
        let view = view
        guard view.featureLevel >= .exactAnswers else { return }
        var tables = MutationWriter()
        for table in entry.tables { tables.begin(table: table.storageID) }
        let body = LeaseMessage(.confirm, time: entry.arrival, mutation: tables.bytes.array).bytes
        let near = neighbors
        for peer in (near + view.replicaPeers.filter { !near.contains($0) && isReachable($0) }).prefix(2) {
            send(InternodeMessage(.lease, request: request, epoch: view.epoch, body: body), to: peer, view)
        }
    }

    /// Whether this node is sure that no acknowledged change has removed the tables of a mutation without entries.
    func confirms(_ tables: [UInt8]) -> Bool {
        guard !lacksLease else { return false }
        return tables.withView { view in
            var reader = MutationReader(view)
            while let group = try? reader.nextGroup() {
                if node.schema.table(storageID: group.storageID) == nil { return false }
            }
            return true
        }
    }

    /// A completion that stores an entry before it reports success.
    func journaling(
        _ entry: WriteJournal.Entry?,
        owner: Shard,
        _ completion: @escaping @Sendable (ReplicaOutcome) -> Void
    ) -> @Sendable (ReplicaOutcome) -> Void {
        guard let entry else { return completion }
        return { [self] outcome in
            guard outcome == .success else { return completion(outcome) }
            journal(entry, owner: owner) { [self] isDurable in
                let text = "the write was applied, but cannot be stored in this node's journal of writes; see its log"
                completion(isDurable ? .success : ownFailure(RequestFailure(.unknown, text)))
            }
        }
    }

    /// The reachable nodes of this data center, in the order of host ids, from this one on.
    private var neighbors: [NodeID] {
        let view = view
        let near = view.replicaPeers.filter { view.dataCenter(of: $0) == view.localDataCenter && isReachable($0) }.sorted()
        return near.filter { $0 > local } + near.filter { $0 < local }
    }
}
