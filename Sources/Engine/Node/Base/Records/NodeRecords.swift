// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// What all shards of a node share about records: those that it coordinates, and whether it has read those of before its start.
final class NodeRecords: Sendable {
    private typealias StoredRow = (key: [UInt8], header: RecordHeader, contents: RecordStore.Contents)

    private static let rowsPerTurn: Int = 256
    private static let retryInterval: UInt64 = 1_000_000_000

    private let running: Mutex<Set<RecordID>> = Mutex([])
    private let isLoaded: Atomic<Bool> = Atomic(false)
    /// Nil once the records are read.
    private let waiting: Mutex<[(shard: Shard, body: @Sendable () -> Void)]?> = Mutex([])
    /// Why a shard cannot read them.
    private let damage: Mutex<RequestFailure?> = Mutex(nil)

    func note(_ id: RecordID, isRunning: Bool) { running.withLock { _ = isRunning ? $0.update(with: id) : $0.remove(id) } }

    func isRunning(_ id: RecordID) -> Bool { running.withLock { $0.contains(id) } }

    /// Runs `body` on a shard once the stored votes have their latches. Returns a failure instead if they cannot be read.
    func whenLoaded(on shard: Shard, _ body: @escaping @Sendable () -> Void) -> RequestFailure? {
        if !isLoaded.load(ordering: .acquiring) {
            if let failure = damage.withLock({ $0 }) { return failure }
            if waiting.withLock({ $0?.append((shard, body)) }) != nil { return nil }
        }
        if shard.executor.isCurrent { body() } else { shard.executor.execute(body) }
        return nil
    }

    /// Reads the stored records, once, before the node serves as a replica. Closes and reads wait for it as for a vote.
    func load(_ node: NodeContext) {
        let hold: UInt64 = node.commits.resume(OpenCommits.Vote(plannedTime: 0, tables: nil), in: nil)
        node.writeTimes.note(knowsVotes: false)
        node.onEachShard { [self] shard, finish in
            read(from: KeyBounds(TokenRange.all).lower, shard, node) { [self] in latch(on: shard, node) { finish(nil) } }
        } done: { [self] _ in
            node.writeTimes.note(knowsVotes: true)
            node.commits.end(hold)
            for waiter in waiting.withLock({ exchange(&$0, with: nil) }) ?? [] { waiter.shard.executor.execute(waiter.body) }
            isLoaded.store(true, ordering: .releasing)
            for shard in node.shards {
                shard.executor.execute {
                    for record in shard.records.held.values where record.dueTime == .max { record.dueTime = 0 }
                }
            }
        }
    }

    private func read(from lower: [UInt8], _ shard: Shard, _ node: NodeContext, done: @escaping @Sendable () -> Void) {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        shard.store.read { () throws(StorageError) -> (rows: [StoredRow], next: [UInt8]?) in
            guard let table = shard.store.table(storageID: RecordStore.table.storageID),
                !node.environment.planted.contains(.forgetVote)
            else { return ([], nil) }
            let cursor: MergeCursor = try table.cursor(lower: lower, upper: [], now: now)
            cursor.workMax = 4096
            var rows: [StoredRow] = []
            while try cursor.next() {
                guard node.shard(of: Key.token(of: cursor.key)) === shard, let row = try Self.decode(cursor.value) else { continue }
                rows.append((cursor.key.array, row.header, row.contents))
                if rows.count == Self.rowsPerTurn { return (rows, cursor.key.array + [0]) }
            }
            return (rows, cursor.isPaused ? cursor.resumeKey.map { $0 + [0] } : nil)
        } done: { [self] result in
            switch result {
            case .failure(let error):
                damage.withLock { $0 = RequestFailure(error) }
                guard !node.transactions.isStopped else { return }
                shard.executor.schedule(after: Self.retryInterval) { [self] in read(from: lower, shard, node, done: done) }
            case .success(let (rows, next)):
                for row in rows { adopt(row, shard, node) }
                guard let next else { return done() }
                shard.executor.execute { [self] in read(from: next, shard, node, done: done) }
            }
        }
    }

    private static func decode(_ fragment: ByteView) throws(StorageError) -> (header: RecordHeader, contents: RecordStore.Contents)?
    {
        do throws(MalformedBytes) {
            return try RecordStore.read(fragment)
        } catch {
            throw .corruption(
                CorruptionError(path: "system.records", offset: error.offset, expected: error.expected, found: "something else")
            )
        }
    }

    private func adopt(_ row: StoredRow, _ shard: Shard, _ node: NodeContext) {
        let record: HeldRecord = shard.records.record(row.header, shard, node)
        record.dueTime = .max
        switch row.contents {
        case .decider(let state):
            record.acceptor = record.acceptor ?? RecordAcceptor()
            record.acceptor?.merge(state)
            record.acceptorRows.append(HeldRecord.Row(key: row.key))
        case .vote(let latches, let mutation):
            var vote: HeldRecord.Vote = record.vote.take() ?? resumeVote(for: row.header, shard, node)
            vote.rows.append(HeldRecord.Row(key: row.key))
            vote.latches += latches
            vote.mutations.append(mutation)
            vote.writeSlots += node.writeTimes.hold(mutation, in: shard.tracking(ofAny: row.header.tables))
            record.vote = vote
        }
    }

    private func resumeVote(for header: RecordHeader, _ shard: Shard, _ node: NodeContext) -> HeldRecord.Vote {
        let number: UInt64 = node.commits.resume(OpenCommits.Vote(header), in: shard.keyspaces(of: header.tables))
        return HeldRecord.Vote(holder: (header.age, number), isRecovered: true, isSealed: true)
    }

    private func latch(on shard: Shard, _ node: NodeContext, done: @escaping @Sendable () -> Void) {
        let votes: [(holder: Latches.Holder, names: [Latches.Name])] =
            shard.records.held.values.compactMap { $0.vote.map { ($0.holder, $0.latches) } }.sorted { $0.holder < $1.holder }
        guard !votes.isEmpty else { return done() }
        node.onEachShard { owner, finish in
            for (holder, names) in votes {
                let own: [Latches.Name] = names.filter { node.shard(of: $0.token) === owner }
                if !own.isEmpty { owner.records.recoverLatches(own, for: holder, owner) }
            }
            finish(nil)
        } done: { _ in
            done()
        }
    }
}

extension OpenCommits.Vote {
    init(_ header: RecordHeader) { self.init(plannedTime: header.time, tables: header.isTransaction ? header.tables : []) }
}

/// These leave out the tables that were dropped. Call them on the executor.
extension Shard {
    func keyspaces(of storageIDs: [UUID]) -> [String] {
        storageIDs.reduce(into: []) { names, id in
            if let name = store.table(storageID: id)?.schema.keyspace, !names.contains(name) { names.append(name) }
        }
    }

    /// The keyspaces of those tables whose writes are tracked.
    func tracking(ofAny storageIDs: [UUID]) -> [TrackedKeyspace] {
        guard !trackedKeyspaces.isEmpty else { return [] }
        return storageIDs.reduce(into: []) { all, id in
            guard let table = store.table(storageID: id)?.schema, let tracked = tracking(of: table),
                !all.contains(where: { $0.locks === tracked.locks })
            else { return }
            all.append(tracked)
        }
    }
}
