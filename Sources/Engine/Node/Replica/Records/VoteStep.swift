// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// A replica's work for one piece of a vote: each shard tests and latches its parts, and then the record's shard logs the piece.
///
/// 1. A part is tested and latched in one turn. It passes if no other write can be under way, and the replica has no later row.
///    An earlier row does no harm: the record that has replaced it has a voter in every majority.
/// 2. A vote is for all parts or none. After a refusal or a failure, the replica holds nothing of it.
/// 3. A vote is counted among the open commits before its fences are tested, so a drain after a fence finds it.
final class VoteStep: @unchecked Sendable {  // Owner: the record's shard; each other shard adds its findings under the lock.
    private struct Findings: Sendable {
        var refusals: [RecordAnswer.Refusal] = []
        var behind: [Int] = []
        /// The bytes of the refusals' rows.
        var size: Int = 0
        var isContended: Bool = false
    }

    /// What the parts of one table share in a turn.
    private struct Table {
        let rows: TableStore
        let tracked: TrackedKeyspace?
        let locks: TableStore?
    }

    private static let partsPerTurn: Int = 128
    /// Each shard's refusals have rows until they take so many bytes.
    private static let returnedSizeMax: Int = 1 << 20
    /// A large record keeps its coordinator busy. It gets so many more nanoseconds for each byte.
    private static let patiencePerByte: UInt64 = 200

    private let piece: RecordMessage.Vote
    private let terms: RequestTerms
    private let service: ReplicaService
    /// Nil for a check.
    private let record: HeldRecord?
    private let shard: Shard
    private let done: ReplicaService.RecordCompletion
    /// These three are set before the other shards begin. For each part: where its tests begin, and its latch.
    private var offsets: [Int] = []
    private var names: [Latches.Name] = []
    private var holder: Latches.Holder = (0, 0)
    private let findings: Collected<Findings> = Collected(Findings())

    init(
        _ piece: RecordMessage.Vote,
        _ terms: RequestTerms,
        _ service: ReplicaService,
        _ record: HeldRecord?,
        _ shard: Shard,
        done: @escaping ReplicaService.RecordCompletion
    ) {
        self.piece = piece
        self.terms = terms
        self.service = service
        self.record = record
        self.shard = shard
        self.done = done
    }

    private var node: NodeContext { service.node }

    func start() {
        // A piece that is repeated or out of place must not end the vote that it meets.
        guard piece.number == record?.vote?.mutations.count ?? 0 || record == nil, record?.vote?.isSealed != true,
            record?.vote?.decision == nil
        else { return end(.failure(.noVote)) }
        do throws(RequestFailure) {
            try readParts()
            try open()
        } catch {
            return refuse(.failure(error))
        }
        let shares: [ShardShare] = node.shares(byTokensOf: names.indices) { names[$0].token }
        let tested: Countdown<RequestFailure> = Countdown(shares.count) { [self] failure in
            shard.run { [self] _ in conclude(failure) }
        }
        shares.visit { [self] in admit($0, tested) }
    }

    private func readParts() throws(RequestFailure) {
        do throws(MalformedBytes) {
            try piece.tests.withView { (bytes) throws(MalformedBytes) in
                var tests: RecordTests = RecordTests(bytes)
                while case let offset = tests.offset, try tests.nextPart() != nil {
                    guard let first = try tests.nextRow() else { throw MalformedBytes(offset: offset, expected: "a row") }
                    let token: Token = Key.token(of: first.key)
                    while let row = try tests.nextRow() {
                        if Key.token(of: row.key) != token {
                            throw MalformedBytes(offset: offset, expected: "rows of one partition")
                        }
                    }
                    offsets.append(offset)
                    names.append(Latches.Name(table: first.storageID, token: token))
                }
                if names.isEmpty { throw MalformedBytes(offset: 0, expected: "a part") }
            }
        } catch {
            throw RequestFailure(.unknown, error.description)
        }
        if !terms.isLocal, let failure = ReplicaService.refusal(of: piece.mutation, on: shard) { throw failure }
    }

    private func open() throws(RequestFailure) {
        let header: RecordHeader = piece.header
        holder = (header.age, 0)
        guard let record else { return }
        if record.vote == nil {
            guard let number = node.commits.begin(in: shard.keyspaces(of: header.tables), vote: OpenCommits.Vote(header)) else {
                throw RequestFailure(.closed)
            }
            shard.records.beginVote(of: record, by: (header.age, number))
            if header.isTransaction { node.commitGate.note(header.tables, on: node) }
        }
        holder = record.vote?.holder ?? holder
        record.vote?.latches += names
    }

    // MARK: On the parts' shards

    private func admit(_ share: ShardShare, _ tested: Countdown<RequestFailure>) {
        guard record != nil, !share.shard.store.hasRoom else { return test(share.indices[...], on: share.shard, tested) }
        share.shard.store.whenAdmitted(within: .short) { [self] left in
            guard left != nil else { return tested.finish(RequestFailure(.overloaded, RoomPatience.refusal)) }
            test(share.indices[...], on: share.shard, tested)
        }
    }

    private func test(_ parts: ArraySlice<Int>, on shard: Shard, _ tested: Countdown<RequestFailure>, returnedSize: Int = 0) {
        let turn: ArraySlice<Int> = parts.prefix(Self.partsPerTurn)
        shard.store.read { [self] () throws(RequestFailure) -> Findings in
            try piece.tests.withView { (bytes) throws(RequestFailure) in try test(turn, in: bytes, on: shard, after: returnedSize) }
        } done: { [self] result in
            if let failure = service.staleness(of: terms) { return tested.finish(failure) }
            let found: Findings
            do throws(RequestFailure) { found = try result.get() } catch { return tested.finish(error) }
            if record != nil, found.refusals.isEmpty { for part in turn { _ = shard.latches.take(names[part], for: holder) } }
            if !found.refusals.isEmpty || !found.behind.isEmpty || found.isContended {
                findings.change { all in
                    all.refusals += found.refusals
                    all.behind += found.behind
                    all.isContended = found.isContended
                }
            }
            guard turn.count == parts.count else {
                return shard.executor.yield { self.test(parts.dropFirst(turn.count), on: shard, tested, returnedSize: found.size) }
            }
            guard record == nil || piece.options.contains(.keepsRows), found.refusals.isEmpty else { return tested.finish() }
            // The answer vouches for the rows, which may have come without a sync.
            shard.store.whenDurable { tested.finish($0.map { RequestFailure($0) }) }
        }
    }

    private func test(
        _ parts: ArraySlice<Int>,
        in bytes: ByteView,
        on shard: Shard,
        after size: Int
    ) throws(RequestFailure) -> Findings {
        var found: Findings = Findings(size: size)
        var table: Table?
        var key: ByteWriter = ByteWriter(capacity: 0)
        var failure: StorageError?
        let states: TableStore? = shard.store.table(storageID: PaxosStore.table.storageID)
        for part in parts {
            var tests: RecordTests = RecordTests(bytes.dropFirst(offsets[part]))
            guard let fence = try? tests.nextPart(), case var rows = tests, let first = try? rows.nextRow() else { continue }
            if table?.rows.schema.storageID != first.storageID { table = try self.table(first.storageID, on: shard) }
            guard let current = table else { continue }
            guard current.rows.schema.nextIndexID <= fence else { throw .newIndex }
            guard !service.clearing.covers(first.storageID, names[part].token, on: shard) else { throw .clearing }
            let partition: ByteView = Key.partition(of: first.key)
            // It goes on after a lookup that must wait for the disk, so that the blocks are read together.
            do throws(StorageError) {
                let latch: RecordAnswer.Refusal.Cause? = latchCause(of: part, on: shard)
                if latch == nil, try isUnsettled(partition, in: current, states: states, key: &key) {
                    found.refusals.append(RecordAnswer.Refusal(part: part, .unsettled))
                } else {
                    try compare(tests, of: part, in: partition, latch: latch, on: shard, &found)
                }
            } catch {
                failure = failure ?? error
            }
            if names.count == 1 { noteContention(in: partition, of: current.rows.schema, on: shard, &found) }
        }
        if let failure { throw RequestFailure(failure) }
        return found
    }

    private func table(_ storageID: UUID, on shard: Shard) throws(RequestFailure) -> Table {
        let store: ShardStore = shard.store
        guard let rows = store.table(storageID: storageID), rows.schema.collection != nil else { throw .unknownTable(storageID) }
        if record != nil {
            let usesReserve: Bool = piece.options.contains(.isDeletion) && node.mayUseReserve(for: rows.schema, on: shard)
            guard !store.isDiskFull || usesReserve else {
                throw RequestFailure(.diskFull(path: node.options.dataDirectory, reserve: store.diskReserve))
            }
            guard store.acceptsSharedRows(size: piece.mutation.count, usesReserve: true), store.acceptsSharedRows(of: rows.schema)
            else {
                throw RequestFailure(
                    .overloaded,
                    "the node takes no writes to \(rows.schema.keyspace).\(rows.schema.name) now; try again"
                )
            }
        }
        let tracked: TrackedKeyspace? = shard.tracking(of: rows.schema)
        return Table(rows: rows, tracked: tracked, locks: tracked.flatMap { store.table(storageID: $0.locks.storageID) })
    }

    private func latchCause(of part: Int, on shard: Shard) -> RecordAnswer.Refusal.Cause? {
        guard shard.latches.count > 0, let other = shard.latches.holder(of: names[part]), other.number != holder.number,
            !node.environment.planted.contains(.voteThroughLatch)
        else { return nil }
        return other.age < holder.age ? .olderLatch : .youngerLatch
    }

    /// Whether a write by Paxos may still be applied. Paxos in turn promises nothing at a latch, so the two exclude each other.
    private func isUnsettled(
        _ partition: ByteView,
        in table: Table,
        states: TableStore?,
        key: inout ByteWriter
    ) throws(StorageError) -> Bool {
        guard !node.environment.planted.contains(.voteDespitePaxos) else { return false }
        if let states, states.mayHold(partition) {
            key.removeAll()
            PaxosStore.appendKey(partition, table.rows.schema.storageID, to: &key)
            let now: Int64 = node.environment.clock.secondsSinceEpoch()
            let state: PaxosState = try PaxosStore.read(key.view, partitionLength: partition.count, in: states, now: now)
            if state.openPromise != nil || state.committed.flatMap({ table.tracked?.isLock($0.value.bytes) }) == true {
                return true
            }
        }
        // A row of the locks' own table is a receipt, which is tested like any row.
        guard let locks = table.locks, locks !== table.rows, locks.mayHold(partition) else { return false }
        return try TrackedKeyspace.isLocked(partition, of: table.rows.schema, in: locks, key: &key)
    }

    private func compare(
        _ rows: RecordTests,
        of part: Int,
        in partition: ByteView,
        latch: RecordAnswer.Refusal.Cause?,
        on shard: Shard,
        _ found: inout Findings
    ) throws(StorageError) {
        var (tests, isAhead, isBehind): (RecordTests, Bool, Bool) = (rows, false, false)
        while let row = try? tests.nextRow() {
            let table: TableStore = try shard.store.requireTable(storageID: row.storageID)
            let own: RowVersion = try table.version(of: try table.row(row.key, in: partition))
            isAhead = isAhead || own.isAhead(of: row.version)
            isBehind = isBehind || row.version.isAhead(of: own)
        }
        guard isAhead, !node.environment.planted.contains(.voteOnLaterVersion) else {
            guard let latch else { return isBehind ? found.behind.append(part) : () }
            // If the coordinator has read later rows, they may be those of the latch's record, which is then no rival.
            return found.refusals.append(RecordAnswer.Refusal(part: part, isBehind ? .youngerLatch : latch))
        }
        var fragments: [[UInt8]] = []
        tests = rows
        let returnsRows: Bool = !piece.options.contains(.omitsRows) && found.size < Self.returnedSizeMax
        while returnsRows, let row = try? tests.nextRow() {
            fragments.append(try shard.store.requireTable(storageID: row.storageID).row(row.key, in: partition)?.array ?? [])
        }
        found.size += fragments.reduce(0) { $0 + $1.count }
        found.refusals.append(RecordAnswer.Refusal(part: part, .laterRows, rows: fragments))
    }

    /// A near coordinator would never notice a distant one that keeps losing to it (`HotRows`).
    private func noteContention(in key: ByteView, of table: TableSchema, on shard: Shard, _ found: inout Findings) {
        guard !found.refusals.isEmpty || shard.hotRows.hasRefusals else { return }
        let partition: TablePartition = TablePartition(table.storageID, key.array)
        if !found.refusals.isEmpty { return shard.hotRows.noteRefusal(in: partition, .of(table.keyspace, on: shard), node) }
        found.isContended = shard.hotRows.hasRefused(in: partition, node)
    }

    // MARK: On the record's shard

    private func conclude(_ failure: RequestFailure?) {
        if let failure { return refuse(.failure(failure)) }
        let found: Findings = findings.value
        guard found.refusals.isEmpty else { return refuse(.success(.refused(found.refusals.sorted { $0.part < $1.part }))) }
        let behind: [Int] = found.behind.sorted()
        guard let record, var vote = record.vote.take() else {
            return end(.success(.voted(floor: 0, behind: behind, isContended: found.isContended)))
        }
        let tracked: [TrackedKeyspace] = shard.tracking(ofAny: piece.header.tables)
        let entry: LogEntry = LogEntry(capacity: piece.mutation.count + 24 * names.count)
        let isLast: Bool = piece.options.contains(.isLast)
        vote.isTracked = !tracked.isEmpty
        vote.mutations.append(piece.mutation)
        vote.rows.append(record.add(.vote(latches: names, mutation: piece.mutation), to: entry, node))
        if !node.environment.planted.contains(.timesBeforeApply) {
            vote.writeSlots += node.writeTimes.hold(piece.mutation, in: tracked)
        }
        if terms.isLocal, isLast { vote.unlogged = entry }
        record.vote = vote
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        record.dueTime = max(record.dueTime, now + ShardRecords.patience) + UInt64(piece.mutation.count) * Self.patiencePerByte
        // The coordinator's own vote holds closes only from the proposal on.
        let floor: Int64 = isLast && !terms.isLocal ? service.holdCloses(for: record) : 0
        let answer: RecordAnswer = .voted(floor: floor, behind: behind, isContended: found.isContended)
        guard vote.unlogged == nil else { return end(.success(answer)) }
        let reply: Once<Result<RecordAnswer, RequestFailure>> = Once(done)
        if node.environment.planted.contains(.voteBeforeSync) { reply.call(.success(answer)) }
        shard.records.log(entry, of: record, shard) { [self] failure, isInDoubt in
            reply.call(.failure(failure))
            guard !isInDoubt else { return }
            shard.records.dropVote(of: record, shard, node)
            shard.records.endStep(of: record)
        } synced: { [shard] in
            reply.call(.success(answer))
            shard.records.endStep(of: record)
        }
    }

    private func refuse(_ result: Result<RecordAnswer, RequestFailure>) {
        if let record { shard.records.dropVote(of: record, shard, node) }
        end(result)
    }

    private func end(_ result: Result<RecordAnswer, RequestFailure>) {
        if let record { shard.records.endStep(of: record) }
        done(result)
    }
}

extension TableStore {
    /// The merged fragment of a collection's row, which is valid until the next read.
    func row(_ key: ByteView, in partition: ByteView) throws(StorageError) -> ByteView? {
        mayHold(partition) ? try get(key, partitionLength: partition.count) : nil
    }

    func version(of fragment: ByteView?) throws(StorageError) -> RowVersion {
        do throws(MalformedBytes) { return try RowVersion(fragment) } catch { throw StorageError(error, inRowOf: schema) }
    }
}
