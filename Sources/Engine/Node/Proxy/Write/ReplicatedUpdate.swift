// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Runs one update in a cluster: as a record if it is of a collection, and otherwise through Paxos.
///
/// Rivals would only abort each other. So a node's updates of one partition wait in a queue and share rounds, and the nodes take turns
/// at a contended partition (`HotRows`).
final class ReplicatedUpdate<Update: PartitionUpdate>: QueuedUpdate, @unchecked Sendable {  // Owner: the shard's executor.
    /// How long an update may wait behind others of its partition, in nanoseconds.
    private static var queueTimeout: UInt64 { 10_000_000_000 }
    /// How long it tries for a latch before it fails with `ProxyError.locked`.
    private static var latchTimeout: UInt64 { 1_000_000_000 }

    private let update: Update
    private let options: UpdateOptions
    private let proxy: StorageProxy
    private let coordinator: Coordinator
    private let shard: Shard
    private let completion: @Sendable (Update.Outcome) -> Void
    private var isRecord: Bool
    /// Whether it waits behind other updates, and its caller has no answer yet.
    @ShardOwned private var isQueued: Bool = false
    @ShardOwned private var queueDeadline: UInt64 = .max
    /// Whether it must pass the partition on to the next update when it ends. A shared round leaves that to its first member.
    @ShardOwned private var isFirstInQueue: Bool = true
    /// Set while it has a turn of `HotRows`.
    @ShardOwned private var endTurn: (@Sendable () -> Void)?
    /// Set before `start` if the update is one of an ordered call by Paxos: the order, and its place in it.
    @ShardOwned var ordered: (order: TimestampOrder, index: Int)?

    init(
        _ update: Update,
        options: UpdateOptions,
        proxy: StorageProxy,
        coordinator: Coordinator,
        shard: Shard,
        completion: @escaping @Sendable (Update.Outcome) -> Void
    ) {
        self.update = update
        self.options = options
        self.proxy = proxy
        self.coordinator = coordinator
        self.shard = shard
        self.completion = completion
        isRecord = proxy.writesRecords(of: update)
    }

    private var clock: any Clock { coordinator.node.environment.clock }
    private var partition: TablePartition { .init(update.table.storageID, update.partition) }
    /// Records have queues of their own, since one may wait for a round of Paxos that settles its partition.
    private var queue: TablePartition {
        let id: UUID = update.table.storageID
        return isRecord ? .init(UUID(high: ~id.high, low: id.low), update.partition) : partition
    }
    /// A group has locks that others wait for, and an ordered call has other updates that do.
    private var takesTurns: Bool { !update.managesLocks && ordered == nil }

    func start() {
        if let (order, index) = ordered, order.isPostponed(index) { return complete(.failure(update.failure(.locked))) }
        guard !shard.paxos.enter(queue, self) else { return begin() }
        if let (order, index) = ordered { order.skip(index) }
        isQueued = true
        let timeout: UInt64 = options.queues ? Self.queueTimeout : coordinator.options.casTimeout
        queueDeadline = clock.monotonicNanoseconds() + timeout
        guard proxy.deadline < queueDeadline || !options.queues else { return }
        shard.executor.schedule(after: proxy.limit(timeout)) { [self] in
            guard isQueued else { return }
            isQueued = false
            complete(.failure(update.failure(.notStarted)))
        }
    }

    func takeTurn() {
        guard isQueued else { return shard.leaveQueue(of: queue) }
        isQueued = false
        guard clock.monotonicNanoseconds() < queueDeadline || !options.queues else {
            return finish(
                .failure(update.failure(.overloaded("too many writes to one key are waiting; nothing was written, try again")))
            )
        }
        begin()
    }

    /// Runs the update, which is the first of its partition on this node.
    private func begin() {
        guard takesTurns, shard.hotRows.isContended(partition, proxy.node) else {
            if !performWithOthers() { perform() }
            return
        }
        awaitTurn { [self] in if !performWithOthers() { perform() } }
    }

    private func awaitTurn(then next: @escaping @Sendable () -> Void) {
        let keyspace = update.table.keyspace
        shard.hotRows.withTurn(at: partition, of: keyspace, serial: options.serial, timeout: proxy.limit(.max), coordinator, shard)
        { [self] in
            endTurn = $0
            next()
        }
    }

    private func perform() {
        guard !isRecord else {
            return writeRecord(attempt: 0, until: clock.monotonicNanoseconds() + Self.latchTimeout)
        }
        let round = PaxosUpdate(update, options: options, proxy: proxy, coordinator: coordinator, shard: shard) { [self] in
            finish($0)
        }
        round.ordered = ordered
        if takesTurns { round.lossesBeforeTurn = endTurn == nil ? 1 : 2 }
        round.perform()
    }

    private func writeRecord(attempt: Int, until end: UInt64) {
        let source: UpdateSource<Update>
        do throws(Update.Failure) {
            source = UpdateSource([update], rows: [try update.rowKeys()])
        } catch {
            return finish(.failure(error))
        }
        if case .overloaded(let limit) = coordinator.refusal(shard) {
            return finish(.failure(update.failure(.replicaRead(.outcome(.overloaded(limit: limit))))))
        }
        Task(executorPreference: shard.executor) { [self] in
            let commit: RecordCommit = RecordCommit(
                source,
                as: .each(isDeletion: update.isDeletion),
                options: options,
                proxy,
                coordinator
            )
            let ending: CommitEnding = await commit.run()
            if case .busy = ending, endTurn != nil { await proxy.backOff(attempt: attempt) }
            shard.run { [self, isContended = commit.isContended] _ in
                if isContended { noteContention() }
                switch ending {
                case .committed(let written): finish(source.outcome(at: 0, written))
                case .failed(let error), .unknown(let error): finish(.failure(update.failure(error)))
                case .busy where clock.monotonicNanoseconds() < end:
                    noteContention()
                    guard endTurn == nil else { return writeRecord(attempt: attempt + 1, until: end) }
                    awaitTurn { [self] in writeRecord(attempt: attempt, until: end) }
                // Its caller repeats it, which also finds out if this node is alone now.
                case .busy, .conflict, .declined: finish(.failure(update.failure(.locked)))
                }
            }
        }
    }

    private func noteContention() { shard.hotRows.noteContention(in: partition, .of(update.table.keyspace, on: shard), proxy.node) }

    private func finish(_ outcome: Update.Outcome) {
        endTurn.take()?()
        if isFirstInQueue { shard.leaveQueue(of: queue) }
        complete(outcome)
    }

    private func complete(_ outcome: Update.Outcome) {
        if let (order, index) = ordered { order.skip(index) }
        completion(outcome)
    }
}

/// Shares a round with the updates that wait behind it.
extension ReplicatedUpdate {
    /// Gives a member its outcome, once the round is known to have taken effect. It gets `unconfirmed` and `shift` of the round.
    private typealias Delivery = @Sendable (ProxyError?, Int64) -> Void

    private static var membersMax: Int { 64 }
    /// A shared round must not end early for one member's sake: it has at least this many nanoseconds.
    private static var sharedTimeMin: UInt64 { 1_000_000_000 }

    /// Nil if the update needs a round of its own.
    private var rowsToShare: [RowKey]? {
        // The versions and the history of a tracked CQL table are made for one write at a time.
        guard ordered == nil, !update.managesLocks, update.table.collection != nil || !update.table.options.isTracked,
            proxy.deadline > clock.monotonicNanoseconds() + Self.sharedTimeMin,
            update.ranges.isEmpty, !proxy.expectsLargeRows(in: update.table, on: shard),
            let rows = try? update.rowKeys(), rows.count <= Self.membersMax
        else { return nil }
        return rows
    }

    /// Returns false if no other update can join.
    private func performWithOthers() -> Bool {
        guard shard.paxos.hasWaiting(in: queue), let rows = rowsToShare else { return false }
        func joining(_ next: any QueuedUpdate) -> (ReplicatedUpdate, [RowKey])? {
            guard let other = next as? ReplicatedUpdate, other.isQueued, other.options == options,
                other.update.table === update.table,
                other.update.isDeletion == update.isDeletion, other.update.expiryTime == update.expiryTime
            else { return nil }
            return other.rowsToShare.map { (other, $0) }
        }
        var combined: CombinedUpdate<Delivery> = CombinedUpdate(like: update, isSequence: false, on: proxy.node)
        var (members, next, shared): ([ReplicatedUpdate], (ReplicatedUpdate, [RowKey])?, StorageProxy) = ([], (self, rows), proxy)
        while let (member, rows) = next {
            member.isQueued = false
            shared.deadline = min(shared.deadline, member.proxy.deadline)
            combined.add(rows: rows, isDeletion: update.isDeletion) { member.decideAsMember($0, timestamp: $1) }
            members.append(member)
            next = members.count < Self.membersMax ? shard.paxos.takeNext(of: queue, joining) : nil
        }
        guard members.count > 1 else { return false }
        let round: ReplicatedUpdate<CombinedUpdate<Delivery>> =
            ReplicatedUpdate<CombinedUpdate<Delivery>>(
                combined,
                options: options,
                proxy: shared,
                coordinator: coordinator,
                shard: shard
            ) {
                [self, members] in distribute($0, to: members)
            }
        round.isFirstInQueue = false
        round.isRecord = isRecord
        round.endTurn = endTurn.take()
        round.perform()
        return true
    }

    private func decideAsMember(_ lookup: RowLookup, timestamp: Int64) -> UpdateDecision<Delivery> {
        do throws(Update.Failure) {
            let decision: UpdateDecision<Update.Value> = try update.decide(lookup, timestamp: timestamp)
            return .write(decision.mutation) { [self, isApplied = !decision.mutation.isEmpty, value = decision.value] in
                complete(.success(UpdateResult(isApplied: isApplied, value: value, unconfirmed: $0, shift: $1)))
            }
        } catch {
            return .keep { [self] _, _ in complete(.failure(error)) }
        }
    }

    private func distribute(_ outcome: CombinedUpdate<Delivery>.Outcome, to members: [ReplicatedUpdate]) {
        let rest: [ReplicatedUpdate] = Array(members.dropFirst((try? outcome.get())?.value.count ?? members.count))
        for member in rest { member.isQueued = true }
        shard.paxos.putBack(rest, of: queue)
        shard.leaveQueue(of: queue)
        switch outcome {
        case .success(let shared): for result in shared.value { result.value(shared.unconfirmed, shared.shift) }
        case .failure(let error): for member in members { member.complete(.failure(member.update.failure(error))) }
        }
    }
}
