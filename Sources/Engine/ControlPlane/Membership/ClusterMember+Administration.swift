// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
package import Model
package import Node
package import Storage

/// What operators ask of a member; all answers come on the control executor.
extension ClusterMember {
    /// Whether a node has joined a cluster or founded one, before it is started as a member.
    package static func hasCluster(_ node: Node) throws(StorageError) -> Bool {
        try ClusterLog.metadata(node.environment, root: node.options.dataDirectory) != nil
    }

    /// The keyspaces whose tables a node would lose if it were started as a member: the schema of the cluster that it joins takes
    /// the place of its own. None if it is in a cluster already, or founds one.
    package static func keyspacesAtStake(
        _ node: Node,
        _ settings: ClusterSettings
    ) throws(StorageError) -> [String] {
        guard !settings.isOnlySeed, try !hasCluster(node) else { return [] }
        let keyspaces = node.userSchemaEdits.compactMap { edit -> String? in
            guard case .putTable(let table) = edit else { return nil }
            return table.keyspace
        }
        return Set(keyspaces).sorted()
    }

    /// What gossip knows of a node.
    package struct Endpoint: Sendable {
        package let state: EndpointState
        package let isAlive: Bool
    }

    /// What gossip knows, this node included, in order of the ids.
    package func endpoints(done: @escaping @Sendable ([Endpoint]) -> Void) {
        control.execute { [self] in
            let gossiper = gossip.gossiper
            done(
                gossiper.states.map { state in
                    let isAlive = state.id == id || gossiper.isAlive(state.id)
                    return Endpoint(state: state, isAlive: isAlive)
                }
            )
        }
    }

    /// Leaves the cluster: gives all data to the others; `done` is called with nil when they own everything.
    ///
    /// - Parameter force: even if keyspaces will have fewer replicas than they want.
    package func decommission(force: Bool, done: @escaping @Sendable (String?) -> Void) {
        whenReplicated(nil) { [self] obstacle in
            if obstacle == nil, !leftovers.areKnown, group.metadata.node(id)?.state == .normal, membership.isReady, !isStopped {
                // Just after a start, the node is still searching for last copies.
                control.schedule(after: 100_000_000) { [self] in decommission(force: force, done: done) }
                return
            }
            if let obstacle = obstacle ?? lastCopyObstacleToLeaving { return done(obstacle) }
            if group.metadata.node(id)?.state == .leaving {
                membership.onLeft.append(done)
                return
            }
            // No keyspace gives up a replica for a leave that would be refused anyway.
            let ignored = { (keyspace: KeyspaceSchema) in keyspace.dropTime != nil || keyspace.replication.isAutomatic }
            if let refusal = refusal(of: .startLeave(id, force: force), without: ignored) { return done(Self.sentence(.refused(refusal))) }
            shedReplicas(since: now) { [self] obstacle in
                guard let obstacle, !force else { return startLeave(force: force, done: done) }
                gossip.say(.departing, "")
                done(obstacle)
            }
        }
    }

    private func startLeave(force: Bool, done: @escaping @Sendable (String?) -> Void) {
        // The receipts of dropped databases move like other rows, but may end up with fewer replicas.
        let isForced = force || isLegalButForDroppedDatabases(.startLeave(id, force: false))
        propose(.startLeave(id, force: isForced)) { [self] result in
            gossip.say(.departing, "")
            // A client has created a database since the others gave up their replicas.
            if case .failure(.refused(.tooFewNodes(let name, _, _, _))) = result,
                group.metadata.schema.keyspaces[name]?.replication.isAutomatic == true
            {
                return decommission(force: force, done: done)
            }
            if case .failure(let failure) = result { return done(Self.sentence(failure)) }
            membership.onLeft.append(done)
            tickMembership()
        }
    }

    /// Whether dropped databases have left keyspaces, and a change would be legal without those.
    func isLegalButForDroppedDatabases(_ change: MetadataChange) -> Bool {
        group.metadata.schema.keyspaces.values.contains { $0.dropTime != nil } && refusal(of: change) { $0.dropTime != nil } == nil
    }

    /// What would stand against a change if some keyspaces did not exist; nil if nothing would.
    private func refusal(of change: MetadataChange, without isIgnored: (KeyspaceSchema) -> Bool) -> MetadataRefusal? {
        var metadata = group.metadata
        let schema = metadata.schema
        let drops = schema.keyspaces.values.filter(isIgnored).map { SchemaEdit.dropKeyspace(name: $0.name) }
        let changes: [MetadataChange] = (drops.isEmpty ? [] : [.schema(drops, base: schema.epoch, version: schema.version)]) + [change]
        do throws(MetadataRefusal) {
            for (number, change) in changes.enumerated() {
                try metadata.apply(MetadataEntry(request: MetadataRequestID(proposer: id, number: UInt64(number)), change: change))
            }
            return nil
        } catch {
            return error
        }
    }

    /// Gives this node other tokens; `done` is called with nil when it owns them.
    ///
    /// - Parameter tokens: sorted, as many as there are to be; none that another node owns. If empty, as many as now,
    ///   such that all nodes own about the same.
    package func move(to tokens: [Token], done: @escaping @Sendable (String?) -> Void) {
        whenReplicated(nil) { [self] obstacle in
            if let obstacle { return done(obstacle) }
            let tokens = tokens.isEmpty ? allocateTokens() : tokens
            carryOut(.startMove(id, tokens: tokens)) { [self] failure in
                if let failure { return done(failure) }
                membership.onMoved.append((tokens, done))
                // It may be over by now.
                endMovements()
                tickMembership()
            }
        }
    }

    /// Gives up a join, a leave, a move or a removal that hasn't handed its ranges over yet, as one that waits for a node that is
    /// lost; `done` is called with nil when all is as it was before.
    package func abort(_ other: NodeID, done: @escaping @Sendable (String?) -> Void) {
        control.execute { [self] in
            guard let record = group.metadata.node(other) else { return done("there is no node \(other)") }
            switch record.state {
            case .joining: carryOut(.abortJoin(other), done)
            case .leaving: carryOut(.abortLeave(other), done)
            case .moving: carryOut(.abortMove(other), done)
            case .normal where record.isLost: carryOut(.abortLeave(other), done)
            case .registered, .normal, .left:
                done("node \(other) is \(record.state): it has no operation in progress to abort")
            }
        }
    }

    /// Wishes a change; `done` is called with nil when it is decided, or with what stands against it.
    func carryOut(_ change: MetadataChange, _ done: @escaping @Sendable (String?) -> Void) {
        propose(change) { result in
            switch result {
            case .success: done(nil)
            case .failure(let failure): done(Self.sentence(failure))
            }
        }
    }

    /// Just after a start, everybody seems to be down.
    static let hasYetToHear = "this node does not know yet which nodes are up; try again in a few seconds"

    /// Has nodes that are left decide about the cluster, if most of those who did are lost for good; `done` is called with nil
    /// when they do.
    ///
    /// - Parameter lost: all that are down and own tokens.
    package func resetVoters(without lost: [NodeID], done: @escaping @Sendable (String?) -> Void) {
        control.execute { [self] in
            if let obstacle = obstacle(toGoingOnWithout: lost) { return done(obstacle) }
            do throws(MetadataRefusal) {
                try goOn(without: lost)
                let voters = group.metadata.voters.map(\.description).joined(separator: ", ")
                notice("The metadata log's voters are now \(voters). A majority of the previous voters was declared lost")
                if let warning = coordinator.view.warningOfTornTransactions(without: lost, in: node.schema) { notice(warning) }
                whenAdopted { [self] in
                    restartHistories(of: node.schema.keyspaceNames, losesReceipts: false) { failure in
                        done(failure.map { "the voters were reset, but \($0)" })
                    }
                }
            } catch {
                done(Self.sentence(.refused(error)))
            }
        }
    }

    /// What stands against going on without a majority of the voters; nil if nothing does.
    private func obstacle(toGoingOnWithout lost: [NodeID]) -> String? {
        let metadata = group.metadata
        guard gossip.hasSettled(self) else { return Self.hasYetToHear }
        if let unknown = lost.first(where: { metadata.node($0) == nil }) { return "there is no node \(unknown)" }
        if let present = lost.first(where: coordinator.peers.isAlive) { return "node \(present) is up, so it cannot be declared lost" }
        // It may vote, or know of changes that none of the others has heard of.
        let silent = metadata.nodes.first { node in
            node.state != .left && node.state != .registered && !lost.contains(node.id) && !coordinator.peers.isAlive(node.id)
        }
        if let silent {
            return "node \(silent.id) at \(silent.address) is down too: start it, or name it too if it is permanently lost"
        }
        let left = metadata.voters.count { !lost.contains($0) }
        guard left * 2 <= metadata.voters.count else {
            return "\(left) of \(metadata.voters.count) voters are up, which is a majority: remove or replace the lost nodes in the normal way"
        }
        let isBehind = adoption.ofOthers.contains { coordinator.peers.isAlive($0.key) && $0.value > metadata.epoch }
        return isBehind ? "other nodes have newer metadata than this one; try again in a few seconds" : nil
    }

    /// Compares the replicas of this node's ranges and gives each what it lacks; `done` is called with what was
    /// done, or why it wasn't.
    ///
    /// - Parameters:
    ///   - keyspace: only this one; all that have replicas if nil.
    ///   - primaryOnly: only the ranges of which this node is the first replica.
    ///   - parts: only the tokens in them, which are apart.
    ///   - isFull: even what no replica has written to since it was repaired.
    ///   - among: the only nodes that are compared, this one among them; all replicas if nil.
    package func repair(
        keyspace: String?,
        tables: [String],
        primaryOnly: Bool,
        within parts: [TokenRange] = [.all],
        isFull: Bool = false,
        among: Set<NodeID>? = nil,
        done: @escaping @Sendable (TransferProgress, String?) -> Void
    ) {
        let options = RepairRun.Options(isFull: isFull, among: among)
        whenReplicated(keyspace) { [self] obstacle in
            if let obstacle { return done(TransferProgress(), obstacle) }
            repair("repair", keyspace: keyspace, tables: tables, options, { [id] map in
                let ranges = primaryOnly ? map.primaryRanges(of: id, among: among) : map.ranges(of: id)
                return ranges.common(with: parts)
            }, done)
        }
    }

    /// Repairs some of this node's tokens of a table. It waits for no change of the replication, during which the present replicas
    /// have all rows.
    package func repairForBackup(
        _ table: TableSchema,
        within parts: [TokenRange],
        among: Set<NodeID>?,
        done: @escaping @Sendable (_ failure: String?) -> Void
    ) {
        let options = RepairRun.Options(isFull: false, among: among)
        repair("repair", keyspace: table.keyspace, tables: [table.name], options, { [id] in $0.ranges(of: id).common(with: parts) }) {
            done($1)
        }
    }

    package func repair(_ table: TableSchema, among ids: Set<NodeID>, done: @escaping @Sendable (String?) -> Void) {
        let options: RepairRun.Options = RepairRun.Options(isGentle: true, among: ids)
        repair("repair for snapshots", keyspace: table.keyspace, tables: [table.name], options, { _ in [.all] }) { done($1) }
    }

    package func repairEverywhere(_ table: TableSchema, done: @escaping @Sendable (String?) -> Void) {
        repair("repair", keyspace: table.keyspace, tables: [table.name], RepairRun.Options(), { _ in [.all] }) { done($1) }
    }

    func repair(
        _ purpose: String,
        keyspace: String?,
        tables: [String],
        _ options: RepairRun.Options,
        _ ranges: @escaping @Sendable (ReplicaMap) -> [TokenRange],
        _ done: @escaping @Sendable (TransferProgress, String?) -> Void
    ) {
        control.execute { [self] in
            whenAdopted { [self] in
                let run = RepairRun(self, keyspace: keyspace, tables: tables, options, ranges: ranges)
                membership.repairCount += 1
                membership.repairs.append((membership.repairCount, purpose, run))
                run.start { [self] failure in
                    membership.repairs.removeAll { $0.run === run }
                    done(run.progress, failure)
                }
            }
        }
    }

    /// A repair that this node runs.
    package struct RunningRepair: Sendable {
        /// Counted since the start.
        package let number: Int
        package let purpose: String
        /// Whether it is about to end.
        package let isCancelled: Bool
        package let progress: TransferProgress
    }

    /// The repairs that this node runs, the first one first.
    package func runningRepairs(done: @escaping @Sendable ([RunningRepair]) -> Void) {
        control.execute { [self] in
            done(
                membership.repairs.map { number, purpose, run in
                    RunningRepair(number: number, purpose: purpose, isCancelled: run.isCancelled, progress: run.progress)
                }
            )
        }
    }

    /// Makes some repairs end at their next rows, as failed; `done` is called with the numbers of those that still run.
    package func cancelRepairs(_ numbers: Set<Int>, done: @escaping @Sendable (Set<Int>) -> Void) {
        control.execute { [self] in
            let meant = membership.repairs.filter { numbers.contains($0.number) }
            for repair in meant { repair.run.cancel() }
            done(Set(meant.map(\.number)))
        }
    }

    /// All replicas of a range have what a repair has compared. On any thread.
    func note(_ proof: RepairMessage) {
        control.execute { [self] in
            repairs.note(proof)
            proofs.note(proof, self)
            absences.note(proof, self)
        }
    }

    /// Rows of a table are about to come back from a snapshot. On any thread; `done` is called when no deletion of them will be
    /// purged for what repairs have proven before, or with the reason why one might be after a restart.
    func forgetProofs(of table: TableSchema, pause: Int64 = 0, done: @escaping @Sendable (FileError?) -> Void) {
        control.execute { [self] in
            do throws(FileError) {
                try proofs.forget(table, pause: pause, self)
                done(nil)
            } catch {
                done(error)
            }
        }
    }

    /// No logged batch from before a moment is left on this node, in microseconds since 1970. On any thread.
    package func note(batchesSettled time: Int64) {
        control.execute { [self] in proofs.batchesSettled = time }
    }

    /// What became of scheduled repairs.
    package func repairCounts(done: @escaping @Sendable (RepairCounts) -> Void) {
        control.execute { [self] in done(repairs.counts) }
    }
}
