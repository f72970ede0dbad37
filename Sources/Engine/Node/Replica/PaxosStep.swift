// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

extension ReplicaService {
    /// Takes a step of Paxos and answers when what follows from it is durable. On any thread.
    ///
    /// - Parameter isVolatile: answers a prepare before that (`ThriftyRounds.hasVolatilePromise`).
    func paxos(
        _ message: consuming PaxosMessage,
        _ terms: RequestTerms,
        isVolatile: Bool = false,
        done: @escaping PaxosStep.Completion
    ) {
        PaxosStep(message, terms, isVolatile: isVolatile, self, done).start()
    }
}

/// A replica's work for one message of Paxos: reads the state, steps its `PaxosRegister`, writes and answers.
///
/// A proposer counts on every answer, even after the replica has lost its power. And other steps of the partition may arrive while this
/// one waits for the disk.
///
/// 1. The state and the rows are read in the turn in which the new state is written. After a wait for the disk, the plan starts over.
/// 2. A commit's rows and its state are one mutation, so a crash keeps both or neither.
/// 3. The answer leaves when all that it shows is durable, even if this step wrote nothing. Only a volatile promise leaves earlier.
/// 4. In a tracked keyspace, which is one with snapshots, the replica's clock durably covers a value before the answer leaves.
final class PaxosStep: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Completion = @Sendable (Result<PaxosAnswer, RequestFailure>) -> Void

    private let message: PaxosMessage
    private let terms: RequestTerms
    private let service: ReplicaService
    private let shard: Shard
    private let done: Completion
    @ShardOwned private var timing: WriteTiming
    @ShardOwned private var answer: PaxosAnswer?
    /// The new state and what was decided; empty if nothing changes.
    @ShardOwned private var mutation: [UInt8] = []
    @ShardOwned private var viewChanges: ViewChanges?
    /// In a tracked keyspace: the write that a promise opens, and the time that the clock must durably reach.
    @ShardOwned private var opened: (write: OpenWrites.Write, keyspace: String)?
    @ShardOwned private var time: Int64?
    /// Whether other steps of the partition may be in shared records.
    @ShardOwned private var sharesLog: Bool = false
    @ShardOwned private var usesReserve: Bool

    init(
        _ message: consuming PaxosMessage,
        _ terms: RequestTerms,
        isVolatile: Bool,
        _ service: ReplicaService,
        _ done: @escaping Completion
    ) {
        shard = service.node.shard(of: message.partition.withView { Key.token(of: $0) })
        timing = isVolatile ? .unsynced : .prompt
        usesReserve = message.usesReserve
        (self.terms, self.service, self.done) = (terms, service, done)
        self.message = message
    }

    private var node: NodeContext { service.node }
    private var partition: TablePartition { TablePartition(message.storageID, message.partition) }

    func start() {
        shard.run { [self] _ in
            if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
            guard !service.isExpired(terms) else { return }
            let token = message.partition.withView { Key.token(of: $0) }
            if service.clearing.covers(message.storageID, token, on: shard) { return waitForClearing() }
            let entry = shard.paxos.entry(of: partition)
            shard.store.read { [self] () throws(RequestFailure) in
                try plan(entry)
            } done: { [self] result in
                if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
                switch result {
                case .success(let ticket): write(entry, ticket)
                case .failure(let failure): done(.failure(failure))
                }
            }
        }
    }

    private func waitForClearing() {
        let size: Int =
            switch message.request {
            case .propose(let vote), .commit(let vote): vote.value.bytes.count
            default: 0
            }
        service.clearing.hold(size: size, on: shard, refused: { done(.failure($0)) }, retry: { [self] in start() })
    }

    private func write(_ entry: PaxosPartitions.Entry, _ ticket: DecodedStates.Ticket) {
        if let (write, keyspace) = opened {
            shard.openWrites.open(write, in: partition, of: keyspace, shard, node)
        }
        if let time {
            node.clock.raise(to: time)
            _ = node.clock.covers(time)
        }
        // What the answer follows from may still be on its way to the disk.
        guard !mutation.isEmpty else { return shard.store.whenDurable { [self] in finish($0) } }
        exchange(&mutation, with: []).withView { view in
            let timing: WriteTiming = exchange(&timing, with: .prompt)
            let number = sharesLog ? shard.paxos.noteWrite(of: CollectionOfOne(entry)) : nil
            let syncedNumber: UInt64? = if case .unsynced = timing { nil } else { number }
            shard.store.writeInThisTurn(view, usesReserve: usesReserve, viewChanges, timing: timing) { [self] error in
                if let error { return done(.failure(RequestFailure(error))) }
                if let syncedNumber { shard.paxos.noteSync(of: syncedNumber) }
                shard.paxos.states.publish(entry, ticket)
                if case .committed(let ballot) = answer { shard.openPromises.noteCommit(ballot, in: entry) }
                if message.isFinal, time != nil, case .committed(let ballot) = answer {
                    shard.openWrites.release(partition, ballot.andEarlier, shard, node)
                }
                if case .propose(let vote) = message.request, case .committed = answer { shard.recentProposals.note(vote) }
                // The commit has become visible only now, so a new owner may have copied the rows without it.
                if message.concludes, let failure = service.staleness(of: terms) { return done(.failure(failure)) }
                shard.store.beforeTelling { [self] in finish($0) }
            }
        }
    }

    private func finish(_ error: StorageError?) {
        if let error { return done(.failure(RequestFailure(error))) }
        guard let answer else { invariantFailure("a step of Paxos ended without an answer") }
        guard let time else { return done(.success(answer)) }
        node.clock.raise(to: time) { [done] in
            done($0.map { .failure(RequestFailure(.unknown, ProxyError.clock($0).description)) } ?? .success(answer))
        }
    }

    /// Works out the answer and the mutation. It runs again if it has to wait for the disk.
    private func plan(_ entry: PaxosPartitions.Entry) throws(RequestFailure) -> DecodedStates.Ticket {
        let now = node.environment.clock.secondsSinceEpoch()
        let table = try PaxosTable(message.storageID, fence: message.indexFence, on: shard, now: now, isBatched: false)
        switch message.request {
        case .prepare(_, isRead: false) where table.tracked != nil && message.coordinator == nil: throw .untracked
        case .prepare, .peek:
            // A record may be committed and not applied here yet (`VoteStep`).
            if message.partition.withView({ shard.latches.covers($0, of: table.schema) }) {
                throw RequestFailure(.overloaded, "another write has latched the document; try again")
            }
        case .inquire: break
        case .propose(let vote), .commit(let vote):
            if let failure = ReplicaService.refusal(of: vote.value.bytes, on: shard) { throw failure }
            if table.tracked != nil {
                if usesReserve, !vote.value.bytes.isEmpty, !node.mayUseReserve(for: table.schema, on: shard) { usesReserve = false }
                let latest = TrackedKeyspace.latestTimestamp(in: vote.value.bytes, of: table.schema)
                time = latest > 0 ? latest : nil
            }
            vote.value.bytes.withView { table.note($0, in: partition, node) }
        }
        // A write may depend on rows of other tables that have the same partition key.
        let tables: [TableStore] = try message.reads.map { (read) throws(RequestFailure) in
            guard let table = shard.store.table(storageID: read.storageID) else { throw .unknownTable(read.storageID) }
            return table
        }
        do throws(StorageError) {
            return try plan(entry, in: table, reading: tables)
        } catch {
            throw RequestFailure(error)
        }
    }

    private func plan(
        _ entry: PaxosPartitions.Entry,
        in table: PaxosTable,
        reading tables: [TableStore]
    ) throws(StorageError) -> DecodedStates.Ticket {
        let key = PaxosStore.key(message.partition, message.storageID)
        let states = shard.store.table(storageID: PaxosStore.table.storageID)
        var register = try key.withView { (key) throws(StorageError) in try PaxosRegister(of: entry, at: key, in: states, table) }
        if !node.environment.planted.isEmpty { register.plant(node.environment.planted) }
        var transition = register.step(message.request, isFinal: message.isFinal, in: table)
        var row = ByteWriter(capacity: transition.state == nil ? 0 : 1024)
        if table.schema.collection != nil, shard.store.syncsInGroups {
            sharesLog = node.shards.count > 1
            if message.isUnawaited { timing = .unhurried }
            // A snapshot must be later than any visible write, so a majority's clocks cover a write before it is committed.
            if message.concludes, case .propose = message.request, transition.state != nil,
                time.map({ node.clock.covers($0) }) ?? true,
                let commit = register.conclude(in: table, interim: &row)
            {
                timing = .hiddenUntilDurable(interim: PaxosStore.mutation(row, at: key, with: []))
                transition = commit
            }
        }
        answer = transition.answer
        mutation = transition.mutation ?? []
        viewChanges = try shard.store.viewChanges(of: mutation)
        switch transition.answer {
        case .rejected, .declined: shard.hotRows.noteRefusal(in: partition, .of(table.schema.keyspace, on: shard), node)
        default: break
        }
        if case .promised(let ballot, var promise) = transition.answer {
            promise.isContended = shard.hotRows.hasRefused(in: partition, node)
            promise.put(try answers(of: tables))
            if let known = message.knownDigest, promise.digest == known { promise = promise.abridged }
            if table.tracked != nil, let coordinator = message.coordinator {
                let write: OpenWrites.Write = node.newOpenWrite(ballot, of: coordinator)
                promise.clock = write.clock
                if transition.state != nil {
                    invariant(mutation.isEmpty, "invariant 2: only a commit writes rows")
                    opened = (write, table.schema.keyspace)
                    mutation = OpenWriteStore.opening(write, in: [partition])
                }
            }
            answer = .promised(ballot, promise)
        }
        let ticket = shard.paxos.states.newTicket()
        if register.save(in: table, ticket: ticket, to: &row) { mutation = PaxosStore.mutation(row, at: key, with: mutation) }
        return ticket
    }

    /// So many bytes of a serial read's runs are enough for one promise.
    private static let serialBytesMax: Int = 4 << 20

    /// What is read with a promise. A conditional write is decided by all runs of keys; a serial read asks again for the last ones,
    /// if those before have many bytes: hundreds of large rows may be named.
    private func answers(of tables: [TableStore]) throws(StorageError) -> [ReadAnswer] {
        // The runs of a write are single rows. They don't share a turn's work, since it needs each of them whole.
        let isRead = message.request.isOfRead
        let bytesMax = isRead ? Self.serialBytesMax : Int.max
        let sharers = isRead ? message.reads.count : 1
        var answers: [ReadAnswer] = []
        answers.reserveCapacity(tables.count)
        var byteCount = 0
        for (read, table) in zip(message.reads, tables) where byteCount < bytesMax {
            let short = isRead ? nil : try Self.answerWithoutCollections(to: read, of: table)
            let answer = if let short { short } else { try Self.answer(to: read, of: table, sharers: sharers) }
            byteCount += answer.data?.mutation.count ?? 0
            answers.append(answer.omitting(read.omittedColumns, keepsTimestamps: true))
        }
        return answers
    }

    private static func answer(to read: ReadRequest, of table: TableStore, sharers: Int) throws(StorageError) -> ReadAnswer {
        if read.timestampsFrom == nil, let answer = row(read, of: table) { return answer }
        var run = ReplicaRead.Run(read).forOneTurn(of: sharers)
        // A tombstone from the future hides a write until a compaction has purged it.
        if table.schema.collection == nil { run.keptFrom = Int64(UInt32(clamping: read.now)) * 1_000_000 }
        if let start = read.timestampsFrom {
            var answer = ReadAnswer(
                digest: ReadAnswer.Digest(high: 0, low: 0),
                data: nil,
                usage: read.wantsUsage ? ReadUsage() : nil
            )
            let rest = try table.forEachTimestamp(from: start, in: run.bounds, workMax: run.workMax) {
                answer.latestTimestamp = max(answer.latestTimestamp ?? .min, $0)
            }
            answer.data = ReadAnswer.Data(horizon: rest, rowCount: 0, mutation: [])
            return answer
        }
        let result = try ReplicaRead.read(run, of: table)
        var answer = ReadAnswer(result)
        if read.wantsUsage { answer.usage = result.usage }
        return answer
    }

    /// The answer to a read of one row, if it needs no cursor.
    private static func row(_ read: ReadRequest, of table: TableStore) -> ReadAnswer? {
        read.bounds.lower.withView { key in
            guard let length = read.bounds.upper.withView({ RowRequest(read, key, $0)?.partitionLength }),
                let row = table.replicaRow(key, partitionLength: length, now: read.now, bytesMax: read.bytesMax, wantsDigest: false)
            else { return nil }
            let horizon: [UInt8]? = row.isLive ? read.bounds.lower : nil
            let data: ReadAnswer.Data = ReadAnswer.Data(
                horizon: horizon,
                rowCount: row.isLive ? 1 : 0,
                mutation: row.mutation.array
            )
            return ReadAnswer(digest: ReadAnswer.Digest(row.digest, horizon), data: data)
        }
    }
}

extension RequestFailure {
    static let newIndex: RequestFailure = RequestFailure(.staleSchema, "the table has an index that the write was planned without")
    static let untracked: RequestFailure = RequestFailure(
        .staleSchema,
        "the database has begun to keep a history, which the write was planned without"
    )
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
