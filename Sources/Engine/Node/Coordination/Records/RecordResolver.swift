// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Ends what a node holds of a record whose coordinator has stopped. Use it in a task on the record's shard.
///
/// A voter finds out the decision, which aborts a record without one, and brings a committed share to a majority. A decider forgets
/// the decision once no voter needs it. The timers affect only progress: to resolve a running record makes its coordinator try again.
struct RecordResolver {
    /// In nanoseconds: how long a near and a distant node may take to answer, and how much longer for each piece of a vote.
    private static let nearTimeout: UInt64 = 100_000_000
    private static let distantTimeout: UInt64 = 600_000_000
    private static let timeoutPerPiece: UInt64 = 300_000_000
    private static let pauseMax: UInt64 = 5_000_000_000
    /// A decider that has promised a resolver refuses the coordinator for so long.
    private static let promiseLifetime: UInt64 = 6 * RecordDriver.durationMax

    let record: HeldRecord
    let shard: Shard
    let coordinator: Coordinator

    private var node: NodeContext { coordinator.node }
    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }

    func run() async {
        guard await !isRunning() else { return record.dueTime = now + ShardRecords.patience }
        if record.vote != nil { await resolveVote() }
        if record.vote == nil, record.acceptor != nil, await forgetDecision() { return }
        record.resolutionCount += 1
        let pause: UInt64 = min(
            (ShardRecords.patience / 8) << UInt64(min(record.resolutionCount, 10)),
            record.vote == nil ? Self.pauseMax : Self.pauseMax / 5
        )
        record.dueTime = now + pause / 2 + node.environment.random.next() % pause
    }

    private func isRunning() async -> Bool {
        guard !node.environment.planted.contains(.resolveWithoutAsking),
            record.vote?.isRecovered != true || record.header.coordinator != coordinator.local
        else { return false }
        let id: NodeID = record.header.coordinator
        let isNear: Bool = coordinator.view.dataCenter(of: id) == coordinator.view.localDataCenter
        let size: Int = record.vote?.mutations.reduce(0) { $0 + $1.count } ?? 0
        let timeout: UInt64 =
            (isNear ? Self.nearTimeout : Self.distantTimeout) + min(UInt64(size >> 18) * Self.timeoutPerPiece, Self.pauseMax)
        return await ask([id], .isRunning(record.header.id), timeout: timeout)[id] == true
    }

    /// The nodes that will never answer again: those that have left, are given up, or are being replaced.
    private func gone(in view: ClusterView) -> [NodeID] {
        view.nodes.filter { $0.state == .left || $0.isLost }.map(\.id) + view.nodes.compactMap(\.replaces)
    }

    private func resolveVote() async {
        guard let vote = record.vote, !record.isInStep else { return }
        record.vote?.isSealed = true
        if node.environment.planted.contains(.dropOverdueVote) {
            return coordinator.replica.serve(.notices([.init(.withdraw, of: record.header.id)]), .own) { _ in }
        }
        let view: ClusterView = coordinator.view
        var places: RecordPlaces = RecordPlaces(view)
        var shares: RecordShares = RecordShares()
        for mutation in vote.mutations {
            divide(mutation, &places, &shares)
            await Task.yield()
        }
        let gone: [NodeID] = gone(in: view).filter { $0 != view.local }
        let present: UInt64 = UInt64(max(node.environment.clock.microsecondsSinceEpoch(), 0))
        let machine: RecordMachine = RecordMachine(
            resolving: record.header,
            at: view.local,
            on: RecordMachine.Quorum(places.places.flatMap(\.groups), gone: gone),
            gone: gone,
            ballot: Ballot(micros: max(present, record.rivalBallot.micros + 1), tag: node.environment.random.next()),
            known: vote.decision
        )
        // A full disk must not keep a vote for ever.
        let terms: RecordDriver.Terms = RecordDriver.Terms(options: .isDeletion)
        record.rivalBallot = max(
            record.rivalBallot,
            await RecordDriver(machine, record.header, shares, terms, view, coordinator).run().rivalBallot
        )
    }

    /// Divides rows among their present replicas. They keep their planned timestamps, which each replica shifts.
    private func divide(_ mutation: [UInt8], _ places: inout RecordPlaces, _ shares: inout RecordShares) {
        mutation.withView { bytes in
            var rows: RecordRows = RecordRows(bytes, of: record.header, .abort, on: shard)
            var byPlace: [Int: [Int]] = [:]
            for index in rows.indices {
                guard let keyspace = shard.store.table(storageID: rows.storageID(at: index))?.schema.keyspace,
                    let place = places.place(of: rows.token(at: index), in: keyspace)
                else { continue }
                byPlace[place, default: []].append(index)
            }
            for (place, indices) in byPlace.sorted(by: { $0.key < $1.key }) {
                var writer: MutationWriter = MutationWriter()
                rows.append(indices, to: &writer)
                shares.add(RecordShares.Piece(replicas: places.places[place].replicas, mutation: writer.bytes.array))
            }
        }
    }

    /// Returns whether it has forgotten the decision, or has set the time at which it may.
    private func forgetDecision() async -> Bool {
        if record.acceptor?.hasMetResolver == true, now < record.since + Self.promiseLifetime,
            !node.environment.planted.contains(.forgetAbort)
        {
            record.dueTime = record.since + Self.promiseLifetime
            return true
        }
        let gone: [NodeID] = gone(in: coordinator.view)
        let voters: [NodeID] = record.header.voters.filter { !gone.contains($0) }
        let state: RecordAcceptor? = record.acceptor
        let answers: [NodeID: Bool] = await ask(voters, .isUndecided(record.header.id), timeout: Self.pauseMax)
        guard voters.allSatisfy({ answers[$0] == false }), record.acceptor == state, !record.isInStep else { return false }
        coordinator.replica.serve(.notices([.init(.end, of: record.header.id)]), .own) { _ in }
        return true
    }

    private func ask(_ ids: [NodeID], _ question: RecordMessage, timeout: UInt64) async -> [NodeID: Bool] {
        let reachable: [NodeID] = ids.filter(coordinator.peers.isReachable)
        let answers: [NodeID: Round.Answer] = await completion { done in
            Round(of: reachable, coordinator.view, coordinator.messenger, owner: shard, done: done)
                .ask(.record, question.bytes, timeout: timeout, epoch: 0)
        }
        return answers.compactMapValues { answer in
            guard answer.message.kind == .recordAnswer, case .truth(let isTrue)? = try? RecordAnswer(decoding: answer.message.body)
            else { return nil }
            return isTrue
        }
    }
}
