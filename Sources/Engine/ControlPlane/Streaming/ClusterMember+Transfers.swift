// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
package import Model
internal import Node
internal import Storage

/// Rows that this node fetches, or has.
struct Fetch {
    /// Nil until it is planned.
    var transfer: RangeTransfer?
    /// Of a rebuild, the tokens of each keyspace whose rows it brings, and whose writes have come here since it was planned.
    var covered: [String: [TokenRange]] = [:]
    var isDone = false
    /// The node that last asked for its progress, and is told of its end at once.
    var asker: NodeID?
    /// Who waits for its end.
    var onEnd: [@Sendable (TransferProgress, String?) -> Void] = []
}

/// A movement that this node sees through, and how far those are who gain ranges by it.
struct Handover {
    /// Since this epoch the ranges have been where they are.
    let placementEpoch: UInt64
    let receivers: [NodeID]
    var answers: [NodeID: (isDone: Bool, progress: TransferProgress)] = [:]

    /// Who doesn't have all rows, as far as is known.
    var missing: [NodeID] { receivers.filter { answers[$0]?.isDone != true } }

    /// Who has begun to stream, and so has cleared the ranges that it gains.
    var cleared: [NodeID] { receivers.filter { answers[$0].map { $0.isDone || $0.progress.rangesTotal > 0 } == true } }

    /// Of all who have answered.
    var progress: TransferProgress {
        receivers.compactMap { answers[$0]?.progress }.reduce(TransferProgress()) { $0.joined(with: $1) }
    }
}

/// How ranges change owners: whoever gains some fetches the rows, all in the same way. The node that moves sees it through;
/// if it is lost, the first of the others does.
///
///     clear ──> fetch ── everybody has all rows ──> hand over ── enough old owners know ──> end
///
/// Nothing of it is kept where it could be lost: who sees it through asks until it has all answers, who is asked goes on
/// where it was.
extension ClusterMember {
    /// Takes the next step of a movement.
    func seeThrough(_ mover: NodeRecord) {
        guard !mover.isHandedOver else { return finish(mover) }
        let handover = askReceivers(of: .node(mover))
        if let other = handover.missing.first(where: { !coordinator.peers.isAlive($0) }) {
            if coordinator.view.node(other)?.isLost == true { return giveWay(mover, to: other) }
            return tell(ofWaiting: "node \(other), which will own ranges of node \(mover.id), is down")
        }
        guard !handover.missing.isEmpty else { return handOver(mover) }
        guard let source = missingSource(of: mover) else { return }
        tell(
            ofWaiting: "the \(name(of: mover)) needs the rows of node \(source), which is down. Start it; or if it is lost for good,"
                + " remove it with 'tholos admin removenode'"
        )
    }

    /// A node that is down, and without which a movement cannot get all acknowledged writes; nil if there is none.
    func missingSource(of mover: NodeRecord) -> NodeID? {
        let view = coordinator.view
        let lost = Movement.node(mover).purpose.lost(view.nodes)
        let isAnyDown = view.nodes.contains { $0.state.ownsTokens && !lost.contains($0.id) && !coordinator.peers.isReachable($0.id) }
        guard isAnyDown, gossip.hasSettled(self) else { return nil }
        let schema = node.schema
        let used = view.replicated.filter { schema.keyspaces[$0.keyspace]?.tables.isEmpty == false }
        let blocking = Dictionary(grouping: used, by: \.placement.map.strategy).values.flatMap { group -> [NodeID] in
            let placement = group[0].placement
            let isTracked = group.contains { TrackedKeyspace($0.keyspace, in: schema) != nil }
            return placement.map.ranges.filter { !$0.replicas.pending.isEmpty }.flatMap { range -> [NodeID] in
                let owners = range.replicas.owners(in: view, coordinator.peers)
                let center = mover.location.dataCenter
                let sources = TransferSources(of: owners, lost: lost, placement.factors, dataCenter: center, needsMajority: isTracked)
                return if case .blocked(let down) = sources { down } else { [] }
            }
        }
        return blocking.min()
    }

    /// Asks those who gain something by a movement and don't have it yet how far they are; returns what is known by now.
    func askReceivers(of movement: Movement) -> Handover {
        let view = coordinator.view
        let known = membership.handovers[movement.number]
        var handover: Handover
        if let known, known.placementEpoch == view.placementEpoch {
            handover = known
        } else {
            handover = Handover(
                placementEpoch: view.placementEpoch,
                receivers: movement.receivers(in: view),
                answers: known?.answers ?? [:]
            )
        }
        for receiver in handover.missing {
            if receiver == id {
                handover.answers[id] = fetch(movement)
            } else {
                send(.fetch(movement: movement.number), to: receiver)
            }
        }
        membership.handovers[movement.number] = handover
        return handover
    }

    /// Gives up what was done for movements that are over.
    func forgetMovements() {
        let view = coordinator.view
        let underWay = Set(view.nodes.filter(\.state.isUnderWay).map(\.movement) + view.movements.map(\.number))
        let isKept = { (task: TransferRecord.Task) in
            guard case .movement(let number) = task else { return true }
            return underWay.contains(number)
        }
        for (task, fetch) in membership.fetches where !isKept(task) {
            if let transfer = fetch.transfer, !fetch.isDone {
                transfer.cancel()
                membership.abandoned.append(transfer)
            }
            membership.fetches[task] = nil
        }
        membership.handovers = membership.handovers.filter { underWay.contains($0.key) }
        transferNotes.keepOnly(isKept)
    }

    // MARK: Messages

    private func send(_ message: TransferMessage, to receiver: NodeID) {
        let view = coordinator.view
        coordinator.messenger.send(InternodeMessage(.transfer, epoch: view.epoch, body: message.bytes), to: receiver, view)
    }

    /// Whoever doesn't answer, or not yet, is asked again.
    func receiveTransfer(_ message: InternodeMessage, from address: NodeAddress) {
        let view = coordinator.view
        guard let sender = view.node(at: address), let told = try? TransferMessage(decoding: message.body) else { return }
        learned(epoch: message.epoch, from: sender, at: address)
        switch told {
        case .fetch(let movement):
            guard let known = view.movements.first(where: { $0.number == movement }) else { return }
            let (isDone, progress) = fetch(known)
            membership.fetches[.movement(movement)]?.asker = sender
            send(.fetched(movement: movement, isDone: isDone, progress), to: sender)
        case .fetched(let movement, let isDone, let progress):
            membership.handovers[movement]?.answers[sender] = (isDone, progress)
            if isDone { tickMembership() }
        }
    }

    // MARK: Fetching

    /// Fetches what this node gains by a movement, if it hasn't begun; returns how far that is.
    func fetch(_ movement: Movement) -> (isDone: Bool, progress: TransferProgress) {
        let task = TransferRecord.Task.movement(movement.number)
        // What an earlier one still brings must not come when this one has removed what was there.
        if membership.abandoned.isEmpty { fetch(task, movement.purpose) }
        let known = membership.fetches[task]
        return (known?.isDone ?? false, known?.transfer?.progress ?? TransferProgress())
    }

    private func fetch(_ task: TransferRecord.Task, _ purpose: TransferPlan.Purpose) {
        guard membership.fetches[task] == nil else { return }
        membership.fetches[task] = Fetch()
        // Planned before, it would leave out tables that the shards have yet to hear of.
        whenAdopted { [self] in
            if case .replicate(let change) = purpose, change.phase == .clearing {
                return clear(for: .replication(change)) { [self] in noteDone(task, TransferProgress()) }
            }
            // What a movement has brought before a restart stays.
            guard case .gain(let mover) = purpose, needsClearing(.node(mover)) else { return transfer(task, purpose) }
            clear(for: .node(mover)) { [self] in noteBeginning(of: task) { [self] in transfer(task, purpose) } }
        }
    }

    private func transfer(_ task: TransferRecord.Task, _ purpose: TransferPlan.Purpose) {
        guard membership.fetches[task] != nil else { return }
        let transfer = RangeTransfer(purpose, self, notes: transferNotes.begin(task))
        membership.fetches[task]?.transfer = transfer
        if case .rebuild = task { membership.fetches[task]?.covered = owned }
        if !transfer.lost.isEmpty {
            let keyspaces = transfer.lost.sorted().joined(separator: ", ")
            LogLevel.error.write("A permanently lost node had the only replica of some rows of \(keyspaces); they are lost", to: notice)
        }
        transfer.start { [self] failure in
            control.execute { [self] in
                guard failure == nil, case .replicate(let change) = purpose else { return end(task, transfer, failure) }
                sendUnownedRows(of: change.keyspace) { [self] in end(task, transfer, $0) }
            }
        }
    }

    private func end(_ task: TransferRecord.Task, _ transfer: RangeTransfer, _ failure: String?) {
        guard let fetch = membership.fetches[task], fetch.transfer === transfer else {
            // It was given up.
            return membership.abandoned.removeAll { $0 === transfer }
        }
        if failure == nil, goesOn(task, fetch) { return }
        let progress = transfer.progress
        if let failure {
            notice("Streaming has stopped and resumes when it is requested again: \(failure)")
        } else if progress.rangesTotal > 0 {
            LogLevel.info.write("Streaming is complete: \(progress)", to: notice)
        }
        if failure != nil { membership.fetches[task] = nil }
        if case .rebuild(let keyspace, _) = task {
            membership.fetches[task] = nil
            if failure == nil { transferNotes.keepOnly { !$0.isRebuild(of: keyspace) } }
        }
        for body in fetch.onEnd { body(progress, failure) }
        // After a failure the next tick is soon enough.
        if failure == nil { noteDone(task, progress) }
    }

    private func noteDone(_ task: TransferRecord.Task, _ progress: TransferProgress) {
        membership.fetches[task]?.isDone = true
        if case .movement(let number) = task, let asker = membership.fetches[task]?.asker {
            send(.fetched(movement: number, isDone: true, progress), to: asker)
        }
        tickMembership()
    }

    /// The tokens of each keyspace that this node owns.
    private var owned: [String: [TokenRange]] {
        let placements = coordinator.view.replicated.map { ($0.keyspace, $0.placement.map.ranges(of: id)) }
        return Dictionary(uniqueKeysWithValues: placements)
    }

    /// Takes note of what rebuilds have brought in vain, since others own it now: if this node ever gets it back, it lacks what
    /// was written meanwhile.
    func limitRebuilds(to view: ClusterView) {
        transferNotes.keepRebuilt(in: view)
        for (task, fetch) in membership.fetches {
            for (keyspace, ranges) in fetch.covered {
                membership.fetches[task]?.covered[keyspace] = ranges.common(with: view.rangesWritten(of: keyspace) ?? [])
            }
        }
    }

    /// Takes note that rows may have been elsewhere without this node's knowing: it may lack anything that was written meanwhile.
    func restartRebuilds() {
        transferNotes.restartRebuilds()
        for (task, fetch) in membership.fetches { membership.fetches[task]?.covered = fetch.covered.mapValues { _ in [] } }
    }

    /// Goes on with a rebuild that has ended if this node owns more by now: whoever has asked for it meanwhile, as after
    /// ALTER KEYSPACE, wants that, too.
    private func goesOn(_ task: TransferRecord.Task, _ fetch: Fetch) -> Bool {
        guard case .rebuild(let wanted, _) = task else { return false }
        let isAllCovered = owned.allSatisfy { keyspace, ranges in
            // One that is new has had no rows before.
            guard wanted ?? keyspace == keyspace, let covered = fetch.covered[keyspace] else { return true }
            return TokenRange.subtract(ranges, covered).isEmpty
        }
        if isAllCovered { return false }
        membership.fetches[task] = nil
        rebuild(task)
        membership.fetches[task]?.onEnd = fetch.onEnd
        return true
    }

    /// Fetches all rows of this node's ranges from a quorum of their replicas, in each data center; `done` is called with
    /// what was fetched, or why it wasn't. What isn't done then goes on when it is asked for again, or at the next start.
    ///
    /// - Parameters:
    ///   - keyspace: only this one; all that have replicas if nil.
    ///   - source: the data center whose replicas are read; all if nil.
    package func rebuild(
        keyspace: String?,
        source: String? = nil,
        done: @escaping @Sendable (TransferProgress, String?) -> Void
    ) {
        whenReplicated(keyspace) { [self] obstacle in
            if let obstacle { return done(TransferProgress(), obstacle) }
            let task = TransferRecord.Task.rebuild(keyspace: keyspace, source: source)
            rebuild(task)
            membership.fetches[task]?.onEnd.append(done)
        }
    }

    private func rebuild(_ task: TransferRecord.Task) {
        guard case .rebuild(let keyspace, let source) = task else { return }
        let nodes = source.map { source in
            coordinator.view.nodes.filter { $0.location.dataCenter == source && $0.id != id }.map(\.id)
        }
        fetch(task, .rebuild(keyspace: keyspace, among: nodes.map { Set($0) }))
    }

    /// Goes on with what the process before this one was asked for.
    func resumeRebuilds() { for task in transferNotes.record.rebuilds { rebuild(task) } }

    // MARK: Removals

    /// A node that was given up for lost and is still to leave.
    package struct Removal: Sendable {
        package let node: NodeRecord
        /// Of all who get its rows, as far as they have answered.
        package let progress: TransferProgress
        /// Those who get rows of it and don't have all.
        package let missing: [NodeID]
        let cleared: [NodeID]
    }

    /// How long those who get rows have to say how far they are, in nanoseconds.
    private static let answerTime: UInt64 = 500_000_000

    /// The nodes that are being removed, and how far that is: any node may be asked, whoever sees them off.
    package func removals(done: @escaping @Sendable ([Removal]) -> Void) {
        control.execute { [self] in
            let known = Set(membership.handovers.keys)
            for mover in underRemoval { _ = askReceivers(of: .node(mover)) }
            control.schedule(after: Self.answerTime) { [self] in
                let removals = group.metadata.nodes.filter(\.isLost).map { node -> Removal in
                    let handover = membership.handovers[node.movement]
                    return Removal(
                        node: node,
                        progress: handover?.progress ?? TransferProgress(),
                        missing: node.isHandedOver ? [] : handover?.missing ?? [],
                        cleared: handover?.cleared ?? []
                    )
                }
                // Else this node would go on telling of answers that it doesn't ask for.
                for mover in underRemoval where !known.contains(mover.movement) {
                    membership.handovers[mover.movement] = nil
                }
                done(removals)
            }
        }
    }

    /// The nodes whose rows others fetch since they are lost.
    private var underRemoval: [NodeRecord] {
        group.metadata.nodes.filter { $0.isLost && $0.state == .leaving && !$0.isHandedOver }
    }

    /// Ends the removal that is under way at once: who gets the lost node's ranges owns them, whatever rows it has. `done` is
    /// called with nil when the node is gone. Only a repair brings the rest, from whoever has it.
    package func forceRemoval(done: @escaping @Sendable (String?) -> Void) {
        control.execute { [self] in
            guard let lost = underRemoval.first else { return done("there is no removal in progress to force") }
            guard lastCopyObstacle(toForcing: lost, cleared: []) != nil else { return force(lost, done) }
            removals { [self] removals in
                guard let removal = removals.first(where: { $0.node.id == lost.id }) else { return done(nil) }
                if let obstacle = lastCopyObstacle(toForcing: lost, cleared: removal.cleared) { return done(obstacle) }
                force(lost, done)
            }
        }
    }

    private func force(_ lost: NodeRecord, _ done: @escaping @Sendable (String?) -> Void) {
        let keepsHorizons = node.environment.planted.contains(.keepHorizonAfterForce)
        restartHistories(of: keepsHorizons ? [] : node.schema.keyspaceNames) { [self] failure in
            if let failure { return done(failure) }
            remove(lost.id, by: .handOver(lost.id, movement: lost.movement)) { [self] failure in
                noteLostRows()
                done(failure)
            }
        }
    }

    // MARK: Progress

    /// The transfers that run, by what they are for: of a movement that this node sees through, that of all who gain ranges.
    /// Every node lists the replication changes, in all their phases.
    package func transfers(done: @escaping @Sendable ([(purpose: String, progress: TransferProgress)]) -> Void) {
        control.execute { [self] in
            var all: [(purpose: String, progress: TransferProgress)] = []
            for mover in group.metadata.nodes where mover.state.isUnderWay && !mover.isHandedOver {
                if let handover = membership.handovers[mover.movement] {
                    all.append((name(of: mover) + silence(in: handover), handover.progress))
                } else if let fetch = membership.fetches[.movement(mover.movement)], !fetch.isDone {
                    all.append((name(of: mover), fetch.transfer?.progress ?? TransferProgress()))
                }
            }
            for change in coordinator.view.replicationChanges {
                let progress =
                    membership.handovers[change.movement]?.progress
                    ?? membership.fetches[.movement(change.movement)]?.transfer?.progress
                all.append(("replication change of \(change.keyspace) (\(change.phase.name))", progress ?? TransferProgress()))
            }
            for (task, fetch) in membership.fetches {
                if case .rebuild = task { all.append(("rebuild", fetch.transfer?.progress ?? TransferProgress())) }
            }
            done(all + membership.repairs.map { ($0.purpose, $0.run.progress) })
        }
    }

    /// The streams that this node receives now.
    var receivedStreams: [TransferReport] {
        guard !membership.fetches.isEmpty else { return [] }
        var purposes: [TransferRecord.Task: String] = [:]
        for movement in coordinator.view.movements {
            switch movement {
            case .node(let mover): purposes[.movement(movement.number)] = name(of: mover)
            case .replication(let change): purposes[.movement(movement.number)] = "replication change of \(change.keyspace)"
            }
        }
        return membership.fetches.compactMap { task, fetch in
            let purpose: String? = if case .rebuild = task { "rebuild" } else { purposes[task] }
            guard let purpose, !fetch.isDone, let transfer = fetch.transfer else { return nil }
            return TransferReport(purpose, transfer.progress)
        }.sorted { ($0.purpose, $0.bytes) < ($1.purpose, $1.bytes) }
    }

    /// The streams that any live node receives. Those of other nodes are a few seconds old.
    package func clusterStreams() async -> [(receiver: NodeRecord, report: TransferReport)] {
        await completion { done in
            control.execute { [self] in
                let live = coordinator.view.nodes.filter { $0.id == id || gossip.gossiper.isAlive($0.id) }
                done(
                    live.sorted { $0.address < $1.address }.flatMap { node in
                        let told = gossip.gossiper.state(of: node.id)?[.streams] ?? ""
                        return (node.id == id ? receivedStreams : TransferReport.reports(in: told)).map { (node, $0) }
                    }
                )
            }
        }
    }

    /// Asks the new replicas of the replication changes for their progress, so that `transfers` on any node shows all of it.
    package func pollReplicationChanges(done: @escaping @Sendable () -> Void) {
        control.execute { [self] in
            let streaming = coordinator.view.replicationChanges.filter { $0.phase == .streaming }
            for change in streaming { _ = askReceivers(of: .replication(change)) }
            streaming.isEmpty ? done() : control.schedule(after: Self.answerTime, done)
        }
    }

    /// Names those who haven't said yet how much they get: without them all may seem to be done.
    private func silence(in handover: Handover) -> String {
        let silent = handover.receivers.filter { handover.answers[$0] == nil }
        guard !silent.isEmpty else { return "" }
        let addresses = silent.map { coordinator.view.node($0)?.address.description ?? $0.description }
        return " without what \(addresses.joined(separator: ", ")) will get"
    }

    private func name(of mover: NodeRecord) -> String {
        let name =
            switch mover.state {
            case .moving: "move"
            case .leaving: mover.isLost ? "removal" : "decommission"
            default: "join"
            }
        return mover.id == id ? name : "\(name) of \(mover.address)"
    }
}

extension TransferRecord.Task {
    /// Whether it brings the rows of a keyspace anew, from wherever; nil stands for all keyspaces.
    fileprivate func isRebuild(of name: String?) -> Bool {
        guard case .rebuild(let keyspace, _) = self else { return false }
        return keyspace == name
    }
}
