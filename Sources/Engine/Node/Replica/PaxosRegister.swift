// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// A table that takes steps of Paxos during one turn of its shard.
struct PaxosTable {
    let rows: TableStore
    /// Set if the keyspace keeps a history, and so has snapshots that must learn of each write.
    let tracked: TrackedKeyspace?
    let shard: Shard
    /// In seconds since 1970.
    let now: Int64
    /// Nobody inquires about the values of a batch, and their size does not extend their open writes.
    let isBatched: Bool
    /// For how many seconds states are kept, and the time in microseconds before which ballots are therefore refused.
    let lifetime: Int64
    let floor: UInt64

    /// Throws if the steps must be refused.
    init(_ storageID: UUID, fence: UInt32?, on shard: Shard, now: Int64, isBatched: Bool) throws(RequestFailure) {
        guard let rows = shard.store.table(storageID: storageID) else { throw .unknownTable(storageID) }
        // A replica does not wait for room, since the others may be a majority, and the proposer tries again.
        guard shard.store.hasRoom else { throw RequestFailure(.overloaded, "the memtables are full and being flushed; try again") }
        if let fence, rows.schema.nextIndexID > fence { throw .newIndex }
        self.rows = rows
        self.shard = shard
        self.now = now
        self.isBatched = isBatched
        lifetime = PaxosStore.lifetime(of: rows.schema)
        floor = PaxosStore.floor(of: rows.schema, now: now)
        tracked = shard.tracking(of: rows.schema)
    }

    var schema: TableSchema { rows.schema }

    /// Tells a tracked keyspace about a value that is proposed or committed.
    func note(_ value: ByteView, in partition: TablePartition, _ node: NodeContext) {
        guard let tracked else { return }
        node.writeTimes.note(value, in: tracked)
        if schema.collection != nil {
            node.clock.raise(to: TrackedKeyspace.latestTimestamp(in: value.array, of: schema))
            node.ownReplicas.notePaxosWrite(in: schema.keyspace)
        }
        let isLock: Bool = tracked.isLock(value)
        // A home is the partition in which a transaction's outcome is decided.
        var isHome = partition.storageID == tracked.locks.storageID && isLock
        if isLock, !isHome { node.commitGate.note(CollectionOfOne(partition.storageID), on: node) }
        if isHome, let time = tracked.largeCommitTime(in: value), !node.environment.planted.contains(.closeDespiteLargeGroup) {
            // Snapshots may be later than the locks of a large group, so its home stands for all its parts.
            node.writeTimes.noteAll(at: time)
            isHome = false
        }
        guard isHome || !isBatched else { return }
        shard.openWrites.noteValue(ofSize: value.count, isHome: isHome, in: partition, of: schema.keyspace, node)
    }
}

/// One partition's Paxos state between its read and its write. Single and batched messages change it only through this type,
/// so that both follow the same rules.
///
/// 1. The state is read, stepped and written in one turn of its shard, so no other step comes between.
/// 2. A promise never falls.
/// 3. Only the cells that differ from the stored state are written. Their timestamps are their ballots, so the latest wins.
struct PaxosRegister {
    private(set) var stored: PaxosState = PaxosState()
    private var changed: PaxosState?
    private let entry: PaxosPartitions.Entry
    private var stamp: DecodedStates.Stamp?
    private var hasInterim: Bool = false
    private var lowersPromises: Bool = false

    /// Reads the state at `key` in `system.paxos`.
    init(of entry: PaxosPartitions.Entry, at key: ByteView, in states: TableStore?, _ table: PaxosTable) throws(StorageError) {
        self.entry = entry
        if let states { (stored, stamp) = try table.shard.paxos.states.read(entry, at: key, in: states, now: table.now) }
    }

    /// Plants the bugs `lowerPromise` and `forgetPromise`.
    mutating func plant(_ bugs: PlantedBugs) {
        lowersPromises = bugs.contains(.lowerPromise)
        guard bugs.contains(.forgetPromise) else { return }
        stored.promised = nil
        stamp = nil
    }

    /// `isFinal` concerns only a commit (`PaxosAcceptor.commit`).
    mutating func step(_ request: PaxosRequest, isFinal: Bool = false, in table: PaxosTable) -> PaxosTransition {
        let state = changed ?? stored
        let floor = table.floor
        var known = table.isBatched ? nil : table.shard.recentProposals.answer(request, state: state, floor: floor)
        if isFinal, case .commit(let vote) = request { known = PaxosAcceptor.commit(vote, state: state, isFinal: true) }
        let transition = known ?? PaxosAcceptor.answer(request, state: state, floor: floor)
        if var next = transition.state {
            if lowersPromises, state.promised != nil { next.promised = nil }
            assert(next.promised?.micros ?? 0 >= state.promised?.micros ?? 0, "invariant 2: a promise never falls")
            changed = next
        }
        return transition
    }

    /// Commits the vote that the last step accepted, since that completes a majority. Returns nil if it accepted none.
    ///
    /// The acceptance counts only once it is durable. Until then, readers must see `interim`, a row fragment without the commit.
    mutating func conclude(isFinal: Bool = false, in table: PaxosTable, interim: inout ByteWriter) -> PaxosTransition? {
        guard let accepted = changed, let vote = accepted.accepted else { return nil }
        encode(accepted, in: table, to: &interim)
        // The commit's fragment must delete the interim proposal.
        stored.accepted = vote
        hasInterim = true
        let transition = PaxosAcceptor.commit(vote, state: accepted, isFinal: isFinal)
        changed = transition.state
        return transition
    }

    /// Notes the changed state for surveys, and encodes its row fragment. Returns false if nothing has changed.
    ///
    /// - Parameter ticket: under which the state is staged for the next step; nil if none is expected.
    func save(in table: PaxosTable, ticket: DecodedStates.Ticket?, to row: inout ByteWriter) -> Bool {
        guard let changed else { return false }
        table.shard.openPromises.note(changed, of: entry)
        encode(changed, in: table, to: &row)
        if let ticket, let stamp, readsBack(changed, floor: table.floor) {
            table.shard.paxos.states.stage(changed, of: entry, readAt: stamp, writeCount: hasInterim ? 2 : 1, ticket)
        }
        return true
    }

    /// Whether a read of the written row would give this state.
    ///
    /// An expired cell may hide one with a ballot below the floor, and a read drops a proposal that is not later than the commit.
    private func readsBack(_ state: PaxosState, floor: UInt64) -> Bool {
        guard let promised = state.promised, promised.micros >= floor else { return false }
        guard let commit = state.committed?.ballot else { return true }
        if let proposal = state.accepted?.ballot, proposal <= commit { return false }
        return commit.micros >= floor || commit == stored.committed?.ballot
    }

    private func encode(_ state: PaxosState, in table: PaxosTable, to row: inout ByteWriter) {
        row.removeAll()
        PaxosStore.append(state, after: stored, lifetime: table.lifetime, now: table.now, to: &row)
    }
}
