// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The acceptor's steps for some items of a `PaxosBatch` that one shard owns: their votes, and one mutation that stores them.
///
/// A vote is too small to carry a value. So a prepare is refused whenever the proposer would have to learn one, and the write then takes
/// rounds of its own (`PaxosStep`). The *own* replica is the one on the coordinator's node.
///
/// 1. Planning writes no row. It is abandoned and repeated if a read must wait for the disk, so all that it notes may be noted in vain.
/// 2. A promise means that the partition has no unfinished proposal and no lock. Its digest covers the last commit and the rows.
/// 3. Each item gets one vote, and a refused or declined one changes no state. A repeated prepare or proposal is refused.
/// 4. Committed rows and open writes are in the same mutation as the states, so a crash keeps all or none.
final class BatchRun: @unchecked Sendable {  // Owner: the shard's executor.
    struct Output {
        var mutation: [UInt8] = []
        /// In the round `conclude`, the states without their commits. Reads see these until the mutation is durable.
        var interim: [UInt8]?
        /// In the round `read`, the rows that are sent back.
        var rows: [UInt8] = []
        /// In a tracked keyspace, the open write of the promises, for which snapshots will wait.
        var opened: (write: OpenWrites.Write, keyspace: String, partitions: [TablePartition])?
    }

    /// An item while it is planned. The payload points into the batch.
    private struct Item {
        let index: Int
        let ballot: Ballot
        let isFinal: Bool
        let payload: ByteView
        let entry: PaxosPartitions.Entry

        func vote(for value: [UInt8]) -> PaxosVote { PaxosVote(ballot: ballot, value: PaxosValue(origin: ballot, bytes: value)) }
    }

    /// The round `read` refuses an item with more bytes of rows, so that its answer stays small.
    private static let sentRowsSizeMax: Int = 16 << 10

    let indices: ArraySlice<Int>
    let shard: Shard
    /// In the order of `indices`. A probe has no entries.
    @ShardOwned private(set) var votes: [ItemVote] = []
    @ShardOwned private(set) var entries: [PaxosPartitions.Entry] = []
    @ShardOwned private var output: Output = Output()
    private let step: PaxosBatchStep
    private let round: PaxosBatch.Round
    private let isOwn: Bool
    private let ticket: DecodedStates.Ticket

    init(planning indices: ArraySlice<Int>, of step: PaxosBatchStep, on shard: Shard) throws(RequestFailure) {
        self.indices = indices
        self.shard = shard
        self.step = step
        round = step.batch.round
        isOwn = step.isOwn
        ticket = shard.paxos.states.newTicket()
        let buffers = shard.paxosBuffers.take() ?? PaxosBuffers()
        defer { if buffers.reset() { shard.paxosBuffers = buffers } }
        try step.batch.buffer.withView { (bytes) throws(RequestFailure) in try plan(bytes, buffers) }
    }

    // MARK: After the plan

    /// Hands the output over, so that the run does not hold its bytes during the sync.
    func takeOutput() -> Output { exchange(&output, with: Output()) }

    /// Call it when the whole mutation is in the memtables. The next steps then need not read these states.
    func publishStates() { for entry in entries { shard.paxos.states.publish(entry, ticket) } }

    /// Call it when the commits are durable. They end their promises, and the final ones also their open writes.
    func noteCommits() {
        let items = step.batch.items
        var ended: [(partition: TablePartition, ballots: ClosedRange<Ballot>)] = []
        let isTracked = step.batch.coordinator != nil
        for (offset, index) in indices.enumerated() where votes[offset] == .accepted {
            shard.openPromises.noteCommit(items[index].ballot, in: entries[offset])
            guard isTracked, items[index].isFinal else { continue }
            if ended.isEmpty { ended.reserveCapacity(indices.count) }
            ended.append((entries[offset].partition, items[index].ballot.andEarlier))
        }
        if isTracked { shard.openWrites.release(ended, shard, step.node) }
    }

    // MARK: Planning

    private func plan(_ bytes: ByteView, _ buffers: PaxosBuffers) throws(RequestFailure) {
        let statesID = PaxosStore.table.storageID
        guard let states = shard.store.table(storageID: statesID) else { throw .unknownTable(statesID) }
        let items = step.batch.items
        prefetch(bytes, states: states)
        let now = step.node.environment.clock.secondsSinceEpoch()
        buffers.states.begin(table: statesID)
        buffers.interim.begin(table: statesID)
        let opening = opening()
        var opened: [TablePartition] = []
        if opening != nil { opened.reserveCapacity(indices.count) }
        if round != .probe { entries.reserveCapacity(indices.count) }
        votes.reserveCapacity(indices.count)
        var failure: RequestFailure?
        var table = try self.table(of: items[indices[indices.startIndex]], now: now)
        for index in indices {
            let header = items[index]
            if header.storageID != table.schema.storageID || header.indexFence < table.schema.nextIndexID {
                table = try self.table(of: header, now: now)
            }
            let (key, payload) = (bytes[header.key], bytes[header.payload])
            if !isOwn, round.commits || round == .accept, let refusal = ReplicaService.refusal(of: payload, on: shard) {
                throw refusal
            }
            buffers.key.removeAll()
            do throws(StorageError) {
                guard round != .probe else {
                    votes.append(try probe(key, in: table, buffers))
                    continue
                }
                let entry = shard.paxos.entry(of: key, in: header.storageID)
                PaxosStore.appendKey(key, header.storageID, to: &buffers.key)
                var register = try PaxosRegister(of: entry, at: buffers.key.view, in: states, table)
                let item = Item(index: index, ballot: header.ballot, isFinal: header.isFinal, payload: payload, entry: entry)
                let vote = try vote(on: item, &register, in: table, buffers)
                votes.append(vote)
                entries.append(entry)
                if opening != nil, table.tracked != nil, vote != .refused { opened.append(entry.partition) }
            } catch {
                // The loop goes on after a read that must wait for the disk, so that all blocks are read together.
                failure = failure ?? RequestFailure(error)
            }
        }
        if let failure { throw failure }
        invariant(votes.count == indices.count, "invariant 3: each item gets one vote")
        output.opened = opening.map { ($0, table.schema.keyspace, opened) }
        assembleOutput(bytes, buffers)
    }

    private func assembleOutput(_ bytes: ByteView, _ buffers: PaxosBuffers) {
        let items = step.batch.items
        var mutation = output.opened.map { OpenWriteStore.opening($0.write, in: $0.partitions) } ?? []
        buffers.states.dropEmptyGroup()
        if round.commits {
            mutation.reserveCapacity(indices.reduce(buffers.states.bytes.count) { $0 + items[$1].payload.count })
            for (index, vote) in zip(indices, votes) where vote == .accepted { mutation += bytes[items[index].payload].buffer }
        }
        mutation += buffers.states.bytes.view.buffer
        invariant(mutation.isEmpty || votes.contains { $0 != .refused && $0 != .declined }, "invariant 3: refusals write nothing")
        output.mutation = mutation
        if round == .conclude { output.interim = buffers.interim.bytes.array }
        if round == .read { output.rows = buffers.found.bytes.array }
    }

    private func table(of item: PaxosBatch.Header, now: Int64) throws(RequestFailure) -> PaxosTable {
        let table = try PaxosTable(item.storageID, fence: item.indexFence, on: shard, now: now, isBatched: true)
        // The coordinator does not know that the keyspace is tracked, so this replica's clock was not raised.
        guard table.tracked == nil || step.batch.coordinator != nil || round == .probe else { throw .untracked }
        guard table.schema.collection != nil, shard.store.syncsInGroups || round == .unawaitedCommit else {
            throw RequestFailure(.unknown, "batched rounds need a collection and commitlog_sync: group")
        }
        return table
    }

    /// The write that the promises open in a tracked keyspace. All items of a prepare have one ballot.
    private func opening() -> OpenWrites.Write? {
        if isOwn { return step.own?.opened.first { $0.shard == shard.index }?.write }
        guard round.promises, let coordinator = step.batch.coordinator else { return nil }
        var write = shard.openWrites.newWrite(step.batch.items[0].ballot, of: coordinator, shard, step.node)
        write.blocksOnlyDrains = step.batch.blocksOnlyDrains
        return write
    }

    /// The items are all over the memtables, so their cache misses must overlap.
    private func prefetch(_ bytes: ByteView, states: TableStore) {
        for index in indices {
            let item = step.batch.items[index]
            if round != .probe { states.prefetch(bytes[item.key]) }
            if round != .conclude {
                shard.store.table(storageID: item.storageID)?.prefetch(new: bytes[item.key], forWrite: round.commits)
            }
        }
    }

    // MARK: One item

    private func probe(_ partition: ByteView, in table: PaxosTable, _ buffers: PaxosBuffers) throws(StorageError) -> ItemVote {
        buffers.key.append(partition)
        buffers.key.append(Key.clustered)
        buffers.key.append(Key.endRow)
        return try table.rows.get(buffers.key.view, partitionLength: partition.count) == nil ? .accepted : .refused
    }

    /// Takes the item's step, and adds its new state to the buffers. An early return discards the register's changes.
    private func vote(
        on item: Item,
        _ register: inout PaxosRegister,
        in table: PaxosTable,
        _ buffers: PaxosBuffers
    ) throws(StorageError) -> ItemVote {
        var answer = ItemVote.accepted
        func note(_ value: ByteView) { table.note(value, in: item.entry.partition, step.node) }
        switch round {
        case .prepare, .read:
            guard let digest = try promise(item, &register, in: table, buffers) else { return .refused }
            answer = .promised(digest: digest)
            // The own replica only looks. It promises in the round `propose`, which saves a sync.
            if isOwn { return answer }
        case .propose:
            guard let digest = try promise(item, &register, in: table, buffers),
                let value = step.own?.value?(item.index, digest, shard),
                register.step(.propose(item.vote(for: value)), in: table).state != nil
            else { return .refused }
            value.withView { note($0) }
        case .accept:
            let transition = register.step(.propose(item.vote(for: item.payload.array)), in: table)
            if case .declined = transition.answer { return .declined }
            guard transition.state != nil else { return .refused }
            note(item.payload)
        case .conclude:
            _ = register.step(.propose(item.vote(for: item.payload.array)), in: table)
            guard register.conclude(isFinal: item.isFinal, in: table, interim: &buffers.row) != nil else { return .refused }
            buffers.interim.add(key: buffers.key.view, value: buffers.row.view)
            if !isOwn { note(item.payload) }
        case .commit, .unawaitedCommit:
            // The state of a final commit has no copy of the value.
            _ = register.step(.commit(item.vote(for: item.isFinal ? [] : item.payload.array)), isFinal: item.isFinal, in: table)
            // The own replica has noted the value when it accepted it.
            if !isOwn || register.stored.accepted?.ballot != item.ballot { note(item.payload) }
        case .probe, .release, .confirm: invariantFailure("a round without a step has reached the state of Paxos")
        }
        // A final commit is the last step of its write, so its state is not worth caching.
        if register.save(in: table, ticket: item.isFinal ? nil : ticket, to: &buffers.row) {
            buffers.states.add(key: buffers.key.view, value: buffers.row.view)
        }
        return answer
    }

    /// Promises the item's ballot and returns the digest; nil if it refuses.
    private func promise(
        _ item: Item,
        _ register: inout PaxosRegister,
        in table: PaxosTable,
        _ buffers: PaxosBuffers
    ) throws(StorageError) -> UInt64? {
        // A record may be committed and not applied here yet (`VoteStep`).
        guard !item.entry.partition.key.withView({ shard.latches.covers($0, of: table.schema) }) else { return nil }
        if let commit = register.stored.committed {
            // The promise vouches for the last commit, so a later inquiry about it must not be denied.
            shard.recentProposals.note(commit)
            // A lock holds until a later decision, whatever the rows say, and only `PaxosDriver` knows that.
            if table.tracked?.isLock(commit.value.bytes) == true { return nil }
        }
        guard register.stored.accepted == nil, register.step(.prepare(item.ballot, isRead: false), in: table).state != nil else {
            return nil
        }
        return try digest(ofRows: item, after: register.stored.committed?.ballot, buffers)
    }

    /// Hashes the rows that the payload names. Nil if they are not of the item's partition, of no table here, or too large to send.
    private func digest(ofRows item: Item, after commit: Ballot?, _ buffers: PaxosBuffers) throws(StorageError) -> UInt64? {
        let partition = item.entry.partition.key
        let sizeMax = buffers.found.bytes.count + Self.sentRowsSizeMax
        var reader = MutationReader(item.payload)
        var hash = commit.map { $0.micros ^ $0.tag } ?? 0
        while let group = try? reader.nextGroup() {
            guard group.count == 1, let table = shard.store.table(storageID: group.storageID),
                let key = try? reader.nextEntry().key,
                key.count > partition.count, partition.withView({ key.hasPrefix($0) })
            else { return nil }
            let fragment = try table.get(key, partitionLength: partition.count)
            hash = Checksum.xxh3(fragment ?? .empty, seed: hash)
            guard round == .read, let fragment else { continue }
            guard buffers.found.bytes.count + key.count + fragment.count <= sizeMax else { return nil }
            buffers.found.begin(table: group.storageID)
            buffers.found.add(key: key, value: fragment)
        }
        return ItemVote.digest(from: hash)
    }
}
