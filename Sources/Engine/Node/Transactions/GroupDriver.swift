// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// One partition's share of a group: a condition and a mutation.
package struct GroupPart: Sendable {
    let rows: [RowKey]
    let mutation: [UInt8]
    let holds: @Sendable ([[UInt8]?]) -> Bool
    /// For `writeTogether`: whether the next part without this mark depends on it, as a document does on its claims.
    package var isPrerequisite: Bool = false
    /// About the bytes that it reads and writes.
    let size: Int
    /// Makes the mutation for the commit's timestamp, in the place of `mutation`.
    private(set) var lateMutation: (@Sendable (Int64) -> [UInt8])?

    /// - Parameters:
    ///   - rows: one or more, all in one partition. The first one's table is locked, and must be tracked.
    ///   - mutation: rows in that partition. They get the timestamp of the commit.
    ///   - holds: gets the fragments of `rows`. It may be called several times, on any shard.
    package init(rows: [RowKey], mutation: [UInt8], holds: @escaping @Sendable ([[UInt8]?]) -> Bool) {
        (self.rows, self.mutation, self.holds) = (rows, mutation, holds)
        size = mutation.count
    }

    /// A part for `writeLeading` whose mutation depends on what `holds` has last seen.
    package init(
        rows: [RowKey],
        size: Int,
        holds: @escaping @Sendable ([[UInt8]?]) -> Bool,
        mutation: @escaping @Sendable (_ timestamp: Int64) -> [UInt8]
    ) {
        self.rows = rows
        self.size = size
        self.holds = holds
        self.mutation = []
        lateMutation = mutation
    }

    var partition: TablePartition {
        TablePartition(rows[0].table.storageID, rows[0].key.withView { Key.partition(of: $0).array })
    }
}

package enum GroupOutcome: Sendable {
    /// A majority has applied every part.
    case committed(at: Int64)
    /// Nothing was or will be applied. Without an error, it met another write.
    case aborted(ProxyError?)
    case unknown(ProxyError)
}

extension StorageProxy {
    /// Writes different partitions atomically, if all their conditions hold.
    ///
    /// - Parameters:
    ///   - id: must never be committed again, whatever the outcome.
    ///   - homeKeyspace: the tracked keyspace in which the outcome is decided.
    ///   - age: when its transaction began. An older group waits for the locks of a younger one.
    ///   - isDeletion: whether it only deletes users' data, and so may use `disk_reserve`.
    package func commit(
        _ parts: [GroupPart],
        id: [UInt8],
        homeKeyspace: String,
        age: Int64,
        isDeletion: Bool = false,
        options: UpdateOptions
    ) async -> GroupOutcome {
        guard !parts.isEmpty else { return .committed(at: node.clock.now()) }
        let tables: Set<UUID> = parts.reduce(into: []) { $0.insert($1.rows[0].table.storageID) }
        guard let number = await passCommitGate(to: tables) else { return .aborted(nil) }
        defer { node.commitGate.leave(number, on: node) }
        let kind: CommitKind = .transaction(age: age, isDeletion: isDeletion)
        if isAlone || writesRecords(to: parts[0].rows[0].table),
            let outcome = await commitRecord(parts, id: id, homeKeyspace: homeKeyspace, as: kind, options: options)
        {
            return outcome
        }
        if parts.contains(where: { $0.rows[0].table.keyspace != homeKeyspace }), isAboutToBeDropped(homeKeyspace) {
            return .aborted(nil)
        }
        var driver: GroupDriver = GroupDriver(header(id: id, homeKeyspace: homeKeyspace, age: age), self)
        driver.options = options
        driver.isDeletion = isDeletion
        driver.partitions = parts.map(\.partition)
        driver.parts = Dictionary(zip(driver.partitions, parts)) { _, _ in invariantFailure("two parts of one partition") }
        return await driver.run(GroupMachine(committing: driver.partitions))
    }

    /// Waits while a snapshot holds back the commits to one of the tables; nil after the deadline.
    private func passCommitGate(to tables: Set<UUID>) async -> UInt64? {
        var attempt: Int = 0
        while true {
            if let number = node.commitGate.enter(tables, on: node) { return number }
            guard node.environment.clock.monotonicNanoseconds() < deadline else { return nil }
            attempt += 1
            await backOff(attempt: attempt)
        }
    }

    /// The outcome of a group, through any node. It completes a committed group, and aborts one that is not decided.
    package func outcome(of id: [UInt8], homeKeyspace: String) async -> GroupOutcome {
        if let tracked = TrackedKeyspace(homeKeyspace, in: node.schema), writesRecords(to: tracked.locks) {
            return await outcome(ofRecord: id, in: tracked)
        }
        // If the group's own commit outlasts the wait, its latch of the home leaves the outcome unknown.
        try? await awaitLatches(in: homeKeyspace, failsInDoubt: false)
        var driver: GroupDriver = GroupDriver(header(id: id, homeKeyspace: homeKeyspace, age: 0), self)
        return await driver.run(GroupMachine(resolving: []))
    }

    private func header(id: [UInt8], homeKeyspace: String, age: Int64) -> GroupHeader {
        let (start, epoch): (Int64, UInt64) = (node.environment.clock.microsecondsSinceEpoch(), node.coordinator?.view.epoch ?? 0)
        return GroupHeader(
            id: id,
            homeKeyspace: homeKeyspace,
            coordinator: NodeID(node.hostID),
            start: start,
            age: age,
            epoch: epoch
        )
    }

    /// Waits for a random time that grows with the number of attempts, up to 50 ms.
    package func backOff(attempt: Int) async {
        let delay: UInt64 = node.environment.random.next() % min(UInt64(500_000) << UInt64(min(attempt, 7)), 50_000_000)
        await withUnsafeContinuation { continuation in node.shards[0].executor.schedule(after: delay) { continuation.resume() } }
    }
}

/// Runs the steps of a `GroupMachine` as compare-and-sets.
///
/// A *group* writes several partitions, its *parts*, atomically: it locks each, decides in one more partition, its *home*, applies the parts,
/// and finishes the home. The machine chooses the steps, and `GroupRules` says what each writes. This type sends them, with one call for each
/// keyspace, so that they share batches. A driver without parts resolves the group of another coordinator.
///
/// 1. Each step can be repeated. Its reply is `failed` unless a majority has applied what it wrote or found, or its table was dropped.
/// 2. Only locking obeys the client's deadline, or is refused on a full disk. A group that stopped later would leave locks behind.
/// 3. A step skips the prepare, as a *follow-up*, only after this driver's own lock, when the outcome is known, and only once.
/// 4. The home is finished only when the parts are durable.
struct GroupDriver: Sendable {
    /// A group that has taken this many microseconds is not decided any more, since a receipt of its abort could expire.
    private static let durationMax: Int64 = 600_000_000

    /// The lock of a group that has taken this many microseconds may be abandoned.
    private static let patience: Int64 = 1_000_000

    /// The steps of a large group are taken in chunks of this many, between which others use the shard.
    private static let chunkLength: Int = 2048

    private struct StepResult: Sendable {
        let reply: GroupReply
        /// That of the group that a step in the home has found.
        var epoch: UInt64 = 0
        var written: LockRecord?
    }

    private typealias Update = CompareAndSet<StepResult>

    /// The steps of one round in one keyspace, with their indices in the round.
    private struct Call {
        let keyspace: String
        let tracked: TrackedKeyspace
        var indices: [Int] = []
        var updates: [Update] = []
    }

    private let group: GroupHeader
    private let proxy: StorageProxy
    private let begun: UInt64
    fileprivate var options: UpdateOptions = UpdateOptions()
    fileprivate var isDeletion: Bool = false
    fileprivate var parts: [TablePartition: GroupPart] = [:]
    fileprivate var partitions: [TablePartition] = []
    /// The locks that this driver has written through Paxos, with the steps' replies; the home's has no partition.
    private var locks: [TablePartition?: (record: LockRecord, ballot: Ballot, reply: GroupReply)] = [:]
    private var isAborted: Bool = false
    private var preparedHome: PreparedHome?
    private var isRepeating: Bool = false
    private var lastError: ProxyError?
    /// Set if fewer replicas than the client asked for have confirmed a part.
    private var unconfirmed: ProxyError?
    /// The group's own epoch, once the home has told it.
    private var epoch: UInt64

    init(_ group: GroupHeader, _ proxy: StorageProxy) {
        (self.group, self.proxy, epoch) = (group, proxy, group.epoch)
        begun = proxy.node.environment.clock.monotonicNanoseconds()
    }

    private var node: Node { proxy.node }
    private var isLarge: Bool { partitions.count >= GroupRules.largePartCount }

    mutating func run(_ machine: GroupMachine) async -> GroupOutcome {
        var machine: GroupMachine = machine
        // Replicas compare the coordinator's registration with the start in its locks.
        let start: Int64 = parts.isEmpty ? node.environment.clock.microsecondsSinceEpoch() : group.start
        let number: UInt64 = node.transactions.begin(at: start)
        defer { node.transactions.end(number) }
        locks.reserveCapacity(parts.count + 1)
        var conflict: ProxyError?
        if (2...PreparedHome.partsMax).contains(parts.count) { preparedHome = PreparedHome(of: group, on: node) }
        while let first = machine.steps.first {
            if first == .finish, !parts.isEmpty {
                finishLater()
                break
            }
            isAborted = machine.outcome == .aborted
            isRepeating = machine.repetitions > 0
            if machine.repetitions > 0 { await proxy.backOff(attempt: machine.repetitions) }
            if case .apply = first, proxy.isAlone {
                node.transactions.beginApplying(
                    number,
                    in: Set(machine.steps.compactMap { table(of: $0, in: node.schema)?.keyspace })
                )
            }
            var replies: [GroupReply] = []
            while replies.count < machine.steps.count {
                let rest: ArraySlice<GroupStep> = machine.steps[replies.count...]
                let hasConflict: Bool = replies.suffix(Self.chunkLength).contains(.conflict)
                replies += hasConflict ? rest.map { _ in .conflict } : await perform(Array(rest.prefix(Self.chunkLength)))
            }
            if case .lock = first { conflict = replies.contains(.failed) ? lastError : nil }
            // The rival behind a conflict may also have outbid other locks of the batch.
            if case .paxos(.unknown) = conflict, replies.contains(.conflict) { conflict = nil }
            machine.take(replies)
            if case .lock = first, machine.repetitions > 0 || machine.outcome == .aborted { preparedHome?.release() }
            if machine.repetitions == 0 || machine.steps.isEmpty { node.transactions.endApplying(number) }
        }
        switch machine.outcome {
        case .committed(let time): return unconfirmed.map { .unknown($0) } ?? .committed(at: time)
        case .aborted: return if case .locked = conflict { .aborted(nil) } else { .aborted(conflict) }
        case .unknown: return .unknown(lastError ?? .paxos(.unknown(received: 0, required: 1)))
        }
    }

    /// Leaves the last step to a batch after the client's answer. If that fails, the home's open write has it settled.
    private mutating func finishLater() {
        let isUrgent = isLarge
        (parts, partitions) = ([:], [])
        locks = locks.filter { $0.key == nil }
        preparedHome = nil
        let finish: @Sendable ([GroupDriver]) async -> Void = { [node] in await Self.finish($0, on: node) }
        node.unfinishedGroups.add([self], on: node, run: finish)
        if isUrgent || node.transactions.drainTime.load(ordering: .sequentiallyConsistent) >= begun {
            node.unfinishedGroups.runNow(on: node, finish)
        }
    }

    static func finish(_ drivers: [GroupDriver], on node: Node) async {
        // Without the lock in its home, a group's parts could not be applied again after a crash. Paxos has synced them already.
        if node.proxy.isAlone || drivers.contains(where: { $0.locks.isEmpty }) {
            let error: StorageError? = await completion {
                node.onEachShard({ shard, finish in shard.store.whenDurable(finish) }, done: $0)
            }
            guard error == nil else { return }
        }
        var byKeyspace: [String: [Update]] = [:]
        for var driver in drivers {
            guard let tracked = TrackedKeyspace(driver.group.homeKeyspace, in: node.schema) else { continue }
            var update: Update = driver.update(.finish, of: tracked.locks, in: tracked)
            update.followUp = driver.followUp(.finish, of: update, in: tracked)
            byKeyspace[driver.group.homeKeyspace, default: []].append(update)
        }
        for (_, updates) in byKeyspace.sorted(by: { $0.key < $1.key }) {
            _ = await node.proxy.compareAndSet(updates)
        }
    }

    private func table(of step: GroupStep, in schema: Schema) -> TableSchema? {
        guard let partition = step.partition else { return TrackedKeyspace(group.homeKeyspace, in: schema)?.locks }
        return schema.table(storageID: partition.storageID)
    }

    private mutating func perform(_ steps: [GroupStep]) async -> [GroupReply] {
        // Asked before the schema is read: a table that is missing then was dropped.
        let knowsTables: Bool = node.coordinator?.messenger.serves(epoch) ?? true
        let schema: Schema = node.schema
        var replies: [GroupReply] = Array(repeating: .failed, count: steps.count)
        var calls: [Call] = []
        for (index, step) in steps.enumerated() {
            guard let table = table(of: step, in: schema), let place = Self.place(of: table.keyspace, in: &calls, schema) else {
                if knowsTables { replies[index] = Self.replyWithoutTable(to: step) }
                continue
            }
            if index == 0 { calls[place].updates.reserveCapacity(steps.count) }
            var update = update(step, of: table, in: calls[place].tracked)
            update.followUp = followUp(step, of: update, in: calls[place].tracked)
            calls[place].indices.append(index)
            calls[place].updates.append(update)
        }
        let (proxy, options): (StorageProxy, UpdateOptions) = terms(of: steps[0])
        calls.sort { $0.keyspace < $1.keyspace }
        for call in calls {
            var options = options
            // The home holds back only the closes of its own keyspace.
            if case .lock = steps[0] { options.areLocksOfLargeGroup = isLarge && call.keyspace == group.homeKeyspace }
            for (index, outcome) in zip(call.indices, await proxy.compareAndSet(call.updates, options: options)) {
                switch outcome {
                case .success(let result):
                    epoch = max(epoch, result.value.epoch)
                    guard let error = result.unconfirmed else {
                        replies[index] = result.value.reply
                        if let record = result.value.written, let ballot = result.ballot {
                            locks[steps[index].partition] = (record, ballot, result.value.reply)
                        }
                        continue
                    }
                    lastError = error
                    if options.commit == .all { (unconfirmed, self.options.commit) = (error, .quorum) }
                case .failure(let error): lastError = error
                }
            }
        }
        return replies
    }

    /// Finds or adds the call of a keyspace; nil if that has no table of locks.
    private static func place(of keyspace: String, in calls: inout [Call], _ schema: Schema) -> Int? {
        if let place = calls.indices.last(where: { calls[$0].keyspace == keyspace }) { return place }
        guard let tracked = TrackedKeyspace(keyspace, in: schema) else { return nil }
        calls.append(Call(keyspace: keyspace, tracked: tracked))
        return calls.count - 1
    }

    /// Once a group has an outcome, nothing else can come after its lock. A repetition of the step is a compare-and-set.
    private mutating func followUp(_ step: GroupStep, of update: Update, in tracked: TrackedKeyspace) -> FollowUp<StepResult>? {
        guard let (record, ballot, reply) = locks.removeValue(forKey: step.partition) else { return nil }
        // `ChangeCapture` has added history rows to the lock, which this record lacks.
        guard step.partition.flatMap({ parts[$0] })?.rows[0].table.options.recordsChanges != true else { return nil }
        let (effect, time): (GroupRules.Effect, Int64)
        switch (step, record) {
        case (.apply(_, let commitTime), _):
            (effect, time) = (GroupRules.apply(group.id, time: commitTime, found: record).effect, commitTime)
        case (.finish, .committed(_, let commitTime, _)): (effect, time) = (GroupRules.finish(found: record).effect, commitTime + 1)
        case (.unlock, _) where isAborted:
            // With the lock's own timestamp, it hides no later lock if it arrives late.
            guard case .locked(let lockTime) = reply else { return nil }
            (effect, time) = (GroupRules.unlock(group.id, found: record).effect, lockTime)
        default: return nil
        }
        assert(update.rows.count == 1, "invariant 3: a follow-up depends on no row but its lock")
        let key = update.rows[0].key
        guard let mutation = try? tracked.mutation(of: effect, at: key, timestamp: time), !mutation.isEmpty else { return nil }
        return FollowUp(ballot: ballot, decision: .write(mutation, StepResult(reply: .done)))
    }

    private static func replyWithoutTable(to step: GroupStep) -> GroupReply {
        switch step {
        case .lock: .conflict
        case .decide, .recover: .aborted
        case .apply, .unlock, .finish: .done
        }
    }

    /// Only locking obeys the client's deadline: whoever stops later leaves locks that others have to wait for.
    private func terms(of step: GroupStep) -> (StorageProxy, UpdateOptions) {
        var terms: UpdateOptions = UpdateOptions()
        terms.durable = true
        switch step {
        case .lock:
            terms.fencesIndexes = true
            if !isRepeating { terms.preparedHome = preparedHome }
            return (proxy, terms)
        case .decide: terms.preparedHome = preparedHome
        case .apply:
            if options.commit == .all { (terms.commit, terms.commitTimeout) = (.all, options.commitTimeout) }
        default: break
        }
        return (node.proxy, terms)
    }

    private func update(_ step: GroupStep, of table: TableSchema, in tracked: TrackedKeyspace) -> Update {
        let lock: RowKey = tracked.lockRow(of: step.partition ?? tracked.home(of: group.id))
        let part: GroupPart? = if case .lock(let partition) = step { parts[partition] } else { nil }
        let rule: @Sendable (LockRecord?, [[UInt8]?], Int64) -> GroupRules.Result = rule(of: step, part)
        let clock: any Clock = node.environment.clock
        // Only a lock is refused on a full disk. Its group must be able to end, or snapshots, streams and drops would wait for ever.
        var update: Update = Update((part?.rows ?? []) + [lock], isDeletion: isDeletion || part == nil) { fragments, timestamp in
            do throws(MalformedBytes) {
                let found: LockRecord? = try TrackedKeyspace.record(in: fragments[fragments.count - 1])
                let (effect, reply): GroupRules.Result = rule(found, fragments.dropLast(), timestamp)
                let mutation: [UInt8] = try tracked.mutation(of: effect, at: lock.key, timestamp: timestamp)
                var result: StepResult = StepResult(reply: reply, epoch: step.partition == nil ? found?.group?.epoch ?? 0 : 0)
                if case .put(let record) = effect { result.written = record }
                let isOld: Bool = found?.group.map { abs(clock.microsecondsSinceEpoch() - $0.start) > Self.patience } ?? false
                return UpdateDecision(
                    mutation: mutation,
                    value: result,
                    leavesLock: effect.leavesLock(after: found),
                    doubtsLock: isOld
                )
            } catch {
                return UpdateDecision(mutation: [], value: StepResult(reply: .failed), leavesLock: true)
            }
        }
        // A lock is planned with its part's schema, so that a new index stops it.
        update.lockedTable = part?.rows[0].table ?? table
        update.lockedMutation = part?.mutation ?? []
        return update
    }

    private func rule(of step: GroupStep, _ part: GroupPart?) -> @Sendable (LockRecord?, [[UInt8]?], Int64) -> GroupRules.Result {
        let (group, begun, clock): (GroupHeader, UInt64, any Clock) = (group, begun, node.environment.clock)
        switch step {
        case .lock:
            let isBlind: Bool = node.environment.planted.contains(.commitWithoutVersion)
            return { found, rows, timestamp in
                let holds: Bool = isBlind || part?.holds(rows) == true
                return GroupRules.lock(group, mutation: part?.mutation ?? [], holds: holds, found: found, timestamp: timestamp)
            }
        case .decide(let floor):
            return { [all = partitions] found, _, timestamp in
                // The monotonic clock stands still while a machine is suspended.
                let duration: Int64 = max(
                    Int64((clock.monotonicNanoseconds() - begun) / 1000),
                    clock.microsecondsSinceEpoch() - group.start
                )
                let isLate: Bool = duration > Self.durationMax
                return GroupRules.decide(group, parts: all, above: floor, isLate: isLate, found: found, timestamp: timestamp)
            }
        case .recover where node.environment.planted.contains(.abortWithoutReceipt):
            return { found, _, _ in (.keep, GroupRules.recover(found: found).reply) }
        case .recover: return { found, _, _ in GroupRules.recover(found: found) }
        case .apply(_, let time): return { found, _, _ in GroupRules.apply(group.id, time: time, found: found) }
        case .unlock: return { found, _, _ in GroupRules.unlock(group.id, found: found) }
        case .finish: return { found, _, _ in GroupRules.finish(found: found) }
        }
    }
}
