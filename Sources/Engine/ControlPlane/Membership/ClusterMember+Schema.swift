// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// The way of the cluster's schema to the node's shards, one state after the other.
struct SchemaAdoption {
    /// The epoch whose schema all shards have.
    var epoch: UInt64 = 0
    var isRunning = false
    /// Called when the epoch has been reached.
    var waiting: [(epoch: UInt64, body: @Sendable () -> Void)] = []
    var requests = RequestsAhead()
    /// The epochs that other nodes' shards have, as they have said.
    var ofOthers: [NodeID: UInt64] = [:]
    /// The epochs in which plain tables have become tracked since this node's start, by table id.
    var trackingEpochs: [UUID: UInt64] = [:]
    /// The first epoch since that start. Any other table became tracked no later.
    var firstEpoch: UInt64?
    /// What waits for some others to have an epoch.
    var waitingForOthers: [(epoch: UInt64, others: [NodeID], body: @Sendable () -> Void)] = []
    /// The latest epoch for which they were waited for in vain.
    var missedEpoch: UInt64 = 0
    /// The versions that this node's own statements led to, and that it has yet to adopt.
    var own: Set<UUID> = []
    let changes: SchemaChangeQueue
}

/// Requests of nodes that know a later epoch than this one. However long that takes, none stays when nobody waits for it any
/// more.
struct RequestsAhead {
    private var bodies: [UInt64: (epoch: UInt64, body: @Sendable (Bool) -> Void)] = [:]
    private var lastNumber: UInt64 = 0

    var count: Int { bodies.count }

    /// - Parameter body: to be called with true when the epoch has been reached, with false when that takes too long.
    /// - Returns: a number for `take`.
    mutating func add(_ epoch: UInt64, _ body: @escaping @Sendable (Bool) -> Void) -> UInt64 {
        lastNumber += 1
        bodies[lastNumber] = (epoch, body)
        return lastNumber
    }

    /// Takes one out; nil if it has been taken already.
    mutating func take(_ number: UInt64) -> (@Sendable (Bool) -> Void)? { bodies.removeValue(forKey: number)?.body }

    /// Takes those out that have waited for an epoch up to `epoch`, in the order in which they came.
    mutating func take(upTo epoch: UInt64) -> [@Sendable (Bool) -> Void] {
        let ready = bodies.filter { $0.value.epoch <= epoch }.sorted { $0.key < $1.key }
        for (number, _) in ready { bodies[number] = nil }
        return ready.map { $0.value.body }
    }
}

extension ClusterMember {
    static let agreementMax: UInt64 = 5_000_000_000
    /// After so many nanoseconds without a new schema, a node is asked whether it hangs.
    private static let probeDelay: UInt64 = 100_000_000

    /// Carries the metadata's schema to the node.
    func adoptSchema() {
        let view = coordinator.view
        guard !adoption.isRunning, !isStopped, group.metadata.epoch > adoption.epoch else { return }
        // Who hears that this node has an epoch relies on its requests going by it, which an entry that isn't durable yet
        // doesn't bring about. They will soon, and this is called again.
        guard view.epoch == group.metadata.epoch else { return }
        adoption.isRunning = true
        let metadata = group.metadata
        let old = node.schema
        let hasMoved = view.placementEpoch > adoption.epoch
        // To make snapshots of many tables that are gone takes long, and what others ask for meanwhile is of none of them.
        if !hasMoved, node.onlyLosesTables(to: metadata.schema) { serve(upTo: metadata.epoch) }
        replayWaits.begin(adopting: metadata.schema, self)
        journal.replacedRows.keep(before: metadata, self) { [self] failure in
            guard let failure else { return follow(metadata, after: old, in: view, hasMoved: hasMoved) }
            control.execute { [self] in retryAdoption(of: metadata.epoch, after: failure) }
        }
    }

    private func retryAdoption(of epoch: UInt64, after failure: String) {
        adoption.isRunning = false
        node.diskWatch.note(.schema, isStored: false)
        LogLevel.error.write("Cannot store the schema of epoch \(epoch): \(failure); will retry", to: notice)
        control.schedule(after: 1_000_000_000) { [self] in adoptSchema() }
    }

    /// On any thread.
    private func follow(_ metadata: ClusterMetadata, after old: Schema, in view: ClusterView, hasMoved: Bool) {
        node.follow(metadata.schema) { [self] result in
            // Each shard has had a turn since requests go by the new view. What it had given to another before that, as a node
            // on its own does without asking for an epoch, is in the other's queue: it is done now, or refused.
            node.onEachShard({ shard, finish in
                if hasMoved { shard.store.refuseHeldWrites() }
                finish(nil)
            }, done: { [self] _ in
                let adopt = { @Sendable [self] in control.execute { [self] in end(adopting: metadata, after: old, result) } }
                // Other nodes know nothing of latches, and would copy the rows without a commit that still has some.
                if view.isAlone { adopt() } else { node.commits.awaitLocalCommits(done: adopt) }
            })
        }
    }

    /// The shards have the schema of an epoch, or can't have it yet.
    private func end(
        adopting metadata: ClusterMetadata,
        after old: Schema,
        _ result: Result<[SchemaEdit], StorageError>
    ) {
        adoption.isRunning = false
        switch result {
        case .success(let edits):
            let isNext = metadata.epoch == adoption.epoch + 1
            adoption.epoch = metadata.epoch
            node.diskWatch.note(.schema, isStored: true)
            adoption.firstEpoch = adoption.firstEpoch ?? metadata.epoch
            for table in old.tablesTracked(by: edits) { adoption.trackingEpochs[table.id] = metadata.epoch }
            coordinator.peers.note(schemaVersion: metadata.schema.version)
            serve(upTo: metadata.epoch)
            gossip.adopt(schemaVersion: metadata.schema.version, epoch: metadata.epoch)
            // Who makes a change tells of it, but not of others' that come with it.
            let isOwn = adoption.own.contains(metadata.schema.version) && isNext
            if !edits.isEmpty, !isOwn { tell(of: edits, after: old) }
            tellOthers()
            if coordinator.lacksLease { renewLease() }
            let ready = adoption.waiting.filter { $0.epoch <= metadata.epoch }
            adoption.waiting.removeAll { $0.epoch <= metadata.epoch }
            for (_, body) in ready { body() }
            adoptSchema()
        case .failure(let error): retryAdoption(of: metadata.epoch, after: "\(error)")
        }
    }

    /// Serves requests of other nodes that go by an epoch: the shards have what those may be for.
    private func serve(upTo epoch: UInt64) {
        coordinator.messenger.fence(epoch)
        for body in adoption.requests.take(upTo: epoch) { body(true) }
    }

    /// Calls `body` on the control executor when the node has the schema of the latest epoch.
    func whenAdopted(_ body: @escaping @Sendable () -> Void) {
        if adoption.epoch >= group.metadata.epoch { return body() }
        adoption.waiting.append((group.metadata.epoch, body))
        adoptSchema()
    }

    /// Tells the other nodes what schema this one's shards have: statements that have led to it there, or found it, wait for that.
    private func tellOthers() {
        // The node's own schema keeps its version where what was decided makes no difference to it.
        let version = coordinator.peers.schemaVersion(of: id) ?? node.schema.version
        let message = InternodeMessage(.adopted, epoch: adoption.epoch, body: id.uuid.bytes + version.bytes).bytes
        for other in group.metadata.nodes where other.id != id && other.state != .left {
            network.send(message, to: other.address)
        }
    }

    /// Another node's shards have the schema of an epoch.
    func noteAdopted(_ body: [UInt8], epoch: UInt64) {
        guard body.count == 32, let node = Array(body[..<16]).withView({ UUID($0) }),
            let version = Array(body[16...]).withView({ UUID($0) })
        else { return }
        let other = NodeID(node)
        // Whoever connects may name any id.
        guard group.metadata.node(other) != nil else { return }
        noteAdopted(by: other, version, epoch: epoch)
    }

    /// - Parameter version: that of the schema; nil if it isn't known.
    func noteAdopted(by other: NodeID, _ version: UUID?, epoch: UInt64) {
        let known = adoption.ofOthers[other] ?? 0
        // What comes by way of others, as gossip does, may be older than what the node itself has said.
        guard epoch >= known else { return }
        if let version { coordinator.peers.note(schemaOf: other, version) }
        guard epoch > known else { return }
        adoption.ofOthers[other] = epoch
        if epoch >= adoption.missedEpoch { coordinator.peers.note(other, isBehind: false) }
        let waiting = adoption.waitingForOthers
        adoption.waitingForOthers = waiting.filter { !lagging($0.others, behind: $0.epoch).isEmpty }
        for (epoch, others, body) in waiting where lagging(others, behind: epoch).isEmpty { body() }
        if group.metadata.replicationChanges.contains(where: { $0.phase == .handedOver }) { tickMembership() }
    }

    /// Those of some nodes that are worth waiting for, and whose shards lack the schema of an epoch.
    private func lagging(_ others: [NodeID], behind epoch: UInt64) -> [NodeID] {
        others.filter { adoption.ofOthers[$0] ?? 0 < epoch }
            .filter { coordinator.peers.isReachable($0) && coordinator.peers.patience(with: $0) > 0 }
    }

    /// Calls `body` when the shards of all nodes that are up have the schema of an epoch, or when that takes too
    /// long: a statement that follows on another node finds the schema.
    func whenOthersHaveAdopted(_ epoch: UInt64, _ body: @escaping @Sendable () -> Void) {
        let others = lagging(group.metadata.nodes.filter { $0.id != id && $0.state.ownsTokens }.map(\.id), behind: epoch)
        guard !others.isEmpty else { return body() }
        let once = Once<Void> { body() }
        adoption.waitingForOthers.append((epoch, others, { once.call(()) }))
        control.schedule(after: Self.probeDelay) { [self] in
            guard !once.isOver else { return }
            coordinator.messenger.findResponsive(among: lagging(others, behind: epoch)) { [self] responsive in
                control.execute { [self] in
                    guard !lagging(responsive, behind: epoch).isEmpty else { return once.call(()) }
                    adoption.waitingForOthers.append((epoch, responsive, { once.call(()) }))
                }
            }
        }
        control.schedule(after: Self.agreementMax) { [self] in
            guard !once.isOver else { return }
            adoption.missedEpoch = max(adoption.missedEpoch, epoch)
            for other in lagging(others, behind: epoch) { coordinator.peers.note(other, isBehind: true) }
            once.call(())
        }
    }
}
