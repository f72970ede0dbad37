// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

extension ReplicaService {
    /// What a step of Paxos comes to on the shard, before it is durable. One object, since an answer has many parts, and closure
    /// after closure takes it along.
    private final class Step: Sendable {
        let answer: PaxosAnswer
        /// The new state and what was decided; empty if nothing changes.
        let mutation: [UInt8]
        /// What the latter changes in views.
        let changes: ViewChanges?
        /// In a tracked keyspace: the write that a promise opens, and the time that the clock must durably reach; or 0.
        let opened: (write: OpenWrites.Write, keyspace: String)?
        let time: Int64

        init(_ answer: PaxosAnswer, _ mutation: [UInt8], _ changes: ViewChanges?, opened: (OpenWrites.Write, String)? = nil, time: Int64) {
            (self.opened, self.time) = (opened, time)
            self.answer = answer
            self.mutation = mutation
            self.changes = changes
        }
    }

    /// Throws if what another node wants read can't be.
    static func check(_ message: PaxosMessage) throws(MalformedBytes) {
        guard message.reads.allSatisfy(\.hasStart) else {
            throw MalformedBytes(offset: 0, expected: "runs of keys that begin with a token")
        }
    }

    /// Takes a step of Paxos and answers when what follows from it is durable. On any thread.
    func paxos(
        _ message: PaxosMessage,
        _ terms: RequestTerms,
        done: @escaping @Sendable (Result<PaxosAnswer, RequestFailure>) -> Void
    ) {
        let token = message.partition.withView { Key.token(of: $0) }
        run(on: token, terms, refused: { done(.failure($0)) }) { [self] shard in
            let now = node.environment.clock.secondsSinceEpoch()
            shard.store.read { () throws(RequestFailure) in
                try ReplicaService.step(message, now, on: shard, of: self.node)
            } done: { [self] result in
                if let failure = staleness(of: terms) { return done(.failure(failure)) }
                // The same turn: nothing comes between the state that was read and the one that is written.
                switch result {
                case .failure(let failure): done(.failure(failure))
                case .success(let step):
                    if let (write, keyspace) = step.opened {
                        shard.openWrites.open(write, in: TablePartition(message.storageID, message.partition), of: keyspace, shard, node)
                    }
                    let done = step.time == 0 ? done : raisingClock(to: step.time, before: done)
                    guard !step.mutation.isEmpty else {
                        // What the answer follows from may still be on its way to the disk.
                        return shard.store.whenDurable { error in
                            done(error.map { .failure(RequestFailure($0)) } ?? .success(step.answer))
                        }
                    }
                    step.mutation.withView { view in
                        shard.store.write(view, atOnce: true, usesReserve: message.usesReserve, step.changes) { error in
                            if let error { return done(.failure(RequestFailure(error))) }
                            shard.store.beforeTelling { error in
                                done(error.map { .failure(RequestFailure($0)) } ?? .success(step.answer))
                            }
                        }
                    }
                }
            }
        }
    }

    /// Raises the clock at once, and holds the answer back until that is durable.
    private func raisingClock(
        to time: Int64,
        before done: @escaping @Sendable (Result<PaxosAnswer, RequestFailure>) -> Void
    ) -> @Sendable (Result<PaxosAnswer, RequestFailure>) -> Void {
        node.clock.raise(to: time)
        _ = node.clock.covers(time)
        return { [clock = node.clock] result in
            clock.raise(to: time) { done($0.map { .failure(RequestFailure(.unknown, ProxyError.clock($0).description)) } ?? result) }
        }
    }

    private static func step(
        _ message: PaxosMessage,
        _ now: Int64,
        on shard: Shard,
        of node: Node
    ) throws(RequestFailure) -> Step {
        let planted: PlantedBugs = node.environment.planted
        guard let table = shard.store.table(storageID: message.storageID) else {
            throw RequestFailure.unknownTable(message.storageID)
        }
        guard shard.store.hasRoom else {
            throw RequestFailure(.overloaded, "the memtables are full and being flushed; try again")
        }
        if let fence = message.indexFence, table.schema.nextIndexID > fence {
            throw RequestFailure(.staleSchema, "the table has an index that the write was planned without")
        }
        let isTracked: Bool = shard.tracking(of: table.schema) != nil
        var time: Int64 = 0
        switch message.request {
        case .prepare(_, isRead: false) where isTracked && message.coordinator == nil:
            throw RequestFailure(.staleSchema, "the database has begun to keep a history, which the write was planned without")
        case .prepare, .inquire: break
        case .propose(let vote), .commit(let vote):
            if let failure = refusal(of: vote.value.bytes, on: shard) { throw failure }
            if isTracked { time = TrackedKeyspace.latestTimestamp(in: vote.value.bytes, of: table.schema) }
        }
        // A write may depend on rows of other tables that have the same partition key.
        let tables = try message.reads.map { (read) throws(RequestFailure) in
            guard let table = shard.store.table(storageID: read.storageID) else { throw .unknownTable(read.storageID) }
            return table
        }
        do throws(StorageError) {
            var stored = try PaxosStore.read(message.partition, message.storageID, on: shard, now: now)
            if planted.contains(.forgetPromise) { stored.promised = nil }
            let transition = shard.recentProposals.answer(
                message.request,
                state: stored,
                floor: PaxosStore.floor(of: table.schema, now: now)
            )
            var answer = transition.answer
            var opened: OpenWrites.Write?
            if case .promised(let ballot, var promise) = answer {
                if isTracked, let coordinator = message.coordinator {
                    let (clock, since): (Int64, UInt64) = (node.clock.now(), node.environment.clock.monotonicNanoseconds())
                    // A repeated prepare must not give an earlier clock than the first.
                    node.clock.raise(to: clock)
                    promise.clock = clock
                    opened = OpenWrites.Write(ballot: ballot, clock: clock, coordinator: coordinator, since: since)
                }
                promise.put(try answers(to: message, of: tables))
                answer = .promised(ballot, promise)
            }
            let decided = transition.mutation ?? []
            let changes = try shard.store.viewChanges(of: decided)
            guard let state = transition.state else {
                return Step(answer, decided, changes, time: time)
            }
            let mutation = PaxosStore.mutation(
                state,
                after: stored,
                message.partition,
                of: table.schema,
                now: now,
                with: decided
            )
            guard let opened else { return Step(answer, mutation, changes, time: time) }
            let row: [UInt8] = OpenWriteStore.opening(opened, in: TablePartition(message.storageID, message.partition))
            return Step(answer, mutation + row, changes, opened: (opened, table.schema.keyspace), time: time)
        } catch {
            throw RequestFailure(error)
        }
    }

    /// So many bytes of a serial read's runs are enough for one promise.
    private static let serialBytesMax = 4 << 20

    /// What is read with a promise. A conditional write is decided by all runs of keys; a serial read asks again for the last ones,
    /// if those before have many bytes: hundreds of large rows may be named.
    private static func answers(to message: PaxosMessage, of tables: [TableStore]) throws(StorageError) -> [ReadAnswer] {
        // The runs of a write are single rows. They don't share a turn's work, since it needs each of them whole.
        var (bytesMax, sharers) = (Int.max, 1)
        if case .prepare(_, isRead: true) = message.request { (bytesMax, sharers) = (serialBytesMax, message.reads.count) }
        var answers: [ReadAnswer] = []
        var byteCount = 0
        for (read, table) in zip(message.reads, tables) where byteCount < bytesMax {
            let run = ReplicaRead.Run(read).forOneTurn(of: sharers)
            let result = try ReplicaRead.read(run, of: table)
            byteCount += result.mutation.count
            var answer: ReadAnswer = ReadAnswer(result)
            if read.wantsUsage { answer.usage = result.usage }
            answers.append(answer)
        }
        return answers
    }
}

extension ReadAnswer {
    /// - Parameter border: where the run was cut, if it was: no key is there, so all before it are in the answer.
    init(_ result: ReplicaRead.Result, border: [UInt8]? = nil, wantsDigest: Bool = false) {
        let horizon = result.horizon ?? border
        self.init(
            digest: Digest(result.digest, horizon),
            data: wantsDigest ? nil : Data(horizon: horizon, rowCount: result.rowCount, mutation: result.mutation)
        )
    }
}
