// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Knows of the tables whose deletions wait for repairs (`PurgeRule.isByRepair`) as of when their ranges are the same
/// on all replicas, and tells the shards which deletions may so be purged. Used on the member's control executor only.
///
///     DATA/proofs: as of when which range is in sync, of which ranges the tables may have rows, and when snapshots came back
///
/// A proof counts as of the moment before which everything that was written had come to its replicas (`settled`): no node
/// kept a hint or a batch from before it, nor rows of a range that it had lost. Each node says this of itself by gossip.
final class RepairProofs: @unchecked Sendable {  // Owner: the member's control executor.

    /// Between two looks, in nanoseconds.
    private static let pace: UInt64 = 10_000_000_000

    private let file: CheckedFile
    @MemberOwned private var kept = StoredProofs()
    /// All tables as of the last look, and since which epoch rows had been where they were then; nil before the first.
    @MemberOwned private var known: (tables: Set<UUID>, placementEpoch: UInt64)?
    @MemberOwned private var isSaved = true
    /// Whether the file may say what no longer holds.
    @MemberOwned private var isOutdated = false
    @MemberOwned private var isCleaning = false
    /// Of what was handed over to this node and isn't answered yet.
    @MemberOwned private var inheritances: [ProofInheritance] = []
    /// No batch from before this moment was left at the last looks, in microseconds since 1970; 0 before the first.
    @MemberOwned var batchesSettled: Int64 = 0

    /// - Parameter notice: told if what is known can't be read: then deletions wait for new proofs.
    init(_ environment: Environment, dataDirectory: String, notice: (String) -> Void) {
        file = StoredProofs.file(environment, dataDirectory)
        let failure = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            kept = try StoredProofs.decode(&reader)
        }
        if let failure { notice("\(failure): tombstones are kept until the next repairs") }
    }

    func begin(_ member: any ProofContext) { look(member) }

    private func look(_ member: any ProofContext) {
        guard !member.isStopped else { return }
        member.control.schedule(after: Self.pace) { self.look(member) }
        if member.node.environment.planted.contains(.readForeignState) { _ = member.node.shards[0].schema }
        let tables = member.node.schema.tables
        let ids = Set(tables.map(\.id))
        if known?.tables != ids {
            kept.proven.keepOnly(Array(ids))
            kept.cleaned = kept.cleaned.filter { ids.contains($0.key) }
            kept.restored = kept.restored.filter { ids.contains($0.key) }
            isSaved = false
        }
        // Deletions from now on would be purged without a proof.
        if kept.proven.forgetFuture(now: member.node.environment.clock.microsecondsSinceEpoch()) {
            (isSaved, isOutdated) = (false, true)
        }
        let waiting = tables.filter(\.purging.isByRepair)
        if !waiting.isEmpty {
            if isClean(waiting, member) { saySettled(member) }
            tellShards(member.coordinator.view, member)
        }
        known = (ids, member.coordinator.view.placementEpoch)
        askForProofs(member)
        save(member)
    }

    /// What isn't kept is proven once more after a restart.
    ///
    /// - Returns: why a restart would find what no longer holds; nil if it wouldn't.
    @discardableResult
    func save(_ member: any ProofContext) -> FileError? {
        guard !isSaved else { return nil }
        guard let failure = StoredProofs.encode(kept).withView({ file.write($0) }) else {
            (isSaved, isOutdated) = (true, false)
            return nil
        }
        LogLevel.error.write("Cannot store the repair results: \(failure)", to: member.notice)
        guard isOutdated else { return nil }
        do throws(FileError) {
            // A full disk takes no new file, but gives up the old one: without it deletions are kept until the next repairs.
            try file.remove()
            isOutdated = false
            return nil
        } catch {
            return error
        }
    }

    // MARK: Proofs

    /// All replicas of a range have what a repair has compared.
    func note(_ proof: RepairMessage, _ member: any ProofContext) {
        guard let table = member.node.schema.table(storageID: proof.storageID), table.purging.isByRepair,
            proof.settled > 0, proof.begun > kept.restored[table.id] ?? .min
        else { return }
        kept.proven.succeeded(table.id, proof.range, begun: proof.settled)
        isSaved = false
        tellShards(of: table, member.coordinator.view, member)
    }

    /// Rows of before are about to come back to this node, for which nothing is proven: what is deleted in them may still be in
    /// those that come back to others.
    ///
    /// - Parameter pause: for how many microseconds new repairs prove nothing either.
    /// - Throws: if a restart would find the old proofs; then the rows mustn't come.
    func forget(_ table: TableSchema, pause: Int64, _ member: any ProofContext) throws(FileError) {
        let end = member.node.environment.clock.microsecondsSinceEpoch() + pause
        kept.restored[table.id] = max(kept.restored[table.id] ?? end, end)
        kept.proven.forget(table.id)
        (isSaved, isOutdated) = (false, true)
        let failure = save(member)
        tellShards(of: table, member.coordinator.view, member)
        if let failure { throw failure }
    }

    /// Tells the shards which deletions may be purged, by who owns what in `view`.
    func tellShards(_ view: ClusterView, _ member: any ProofContext) {
        noteRanges(view, member)
        for table in member.node.schema.tables where table.purging.isByRepair {
            tellShards(of: table, view, member)
        }
    }

    private func tellShards(of table: TableSchema, _ view: ClusterView, _ member: any ProofContext) {
        let environment = member.node.environment
        let delay = table.purging.propagationDelay + member.settings.purgeAgeMin
        let own = environment.clock.secondsSinceEpoch() - delay
        // A node that had a range once, and is away since, may get it back with what was deleted meanwhile.
        let settled = member.gossip.settledTime(view) / 1_000_000 - delay
        var horizon = PurgeHorizon(own)
        if !environment.planted.contains(.purgeUnproven) {
            horizon = .never
            for part in view.placement(of: table.keyspace)?.map.ranges ?? [] {
                let owners = part.replicas.natural + part.replicas.pending
                // Without replicas nobody has these rows but who had them before.
                if owners.isEmpty { continue }
                if !owners.contains(view.local) {
                    // Others have these rows; of a view's they may have yet to hear that they are gone (`ViewHandover`).
                    if table.view == nil { horizon.append(part.range, .max) }
                } else if owners.count == 1 {
                    horizon.append(part.range, min(own, settled))
                } else {
                    for (range, time) in kept.proven.proven(table.id, in: part.range) {
                        horizon.append(range, time / 1_000_000 - delay)
                    }
                }
            }
        }
        for shard in member.node.shards {
            shard.run { [horizon] in $0.store.note(repairHorizon: horizon, of: table.storageID) }
        }
    }

    // MARK: Proofs of before

    /// A node's movement was handed over by the entry that has led to `metadata`.
    func inherit(from node: NodeID, _ metadata: ClusterMetadata, _ member: any ProofContext) {
        let inheritance = ProofInheritance(of: node, metadata, to: member.id)
        guard !inheritance.parts.isEmpty else { return }
        inheritances.append(inheritance)
        askForProofs(member)
    }

    private func askForProofs(_ member: any ProofContext) {
        for index in inheritances.indices {
            inheritances[index].askCount += 1
            for owner in inheritances[index].missing { send([], to: owner, member) }
        }
        inheritances.removeAll { $0.askCount >= ProofInheritance.asksMax }
    }

    private func send(_ body: [UInt8], to node: NodeID, _ member: any ProofContext) {
        let message = InternodeMessage(.proofs, epoch: member.metadata.epoch, body: body)
        member.coordinator.messenger.send(message, to: node, member.coordinator.view)
    }

    /// Another node asks what is proven, or tells it.
    func receive(_ body: [UInt8], from address: NodeAddress, _ member: any ProofContext) {
        guard let sender = member.coordinator.view.node(at: address) else { return }
        guard !body.isEmpty else {
            var writer = ByteWriter(capacity: 256)
            kept.proven.encode(to: &writer)
            return send(writer.array, to: sender, member)
        }
        do throws(MalformedBytes) {
            let answer = try body.withView { (view) throws(MalformedBytes) in
                var reader = ByteReader(view)
                return try RepairSchedule(from: &reader)
            }
            for index in inheritances.indices { inheritances[index].take(answer, from: sender) }
        } catch {
            return member.notice("Cannot decode the repair results from node \(sender): \(error)")
        }
        for inheritance in inheritances where inheritance.missing.isEmpty {
            // A snapshot may have been put back since the range was handed over.
            for (table, range, time) in inheritance.proven where time > kept.restored[table] ?? .min {
                kept.proven.succeeded(table, range, begun: time)
            }
            isSaved = false
        }
        inheritances.removeAll(where: \.missing.isEmpty)
        tellShards(member.coordinator.view, member)
    }

    // MARK: What is settled

    /// Says by gossip before which moment all that this node was to pass on has come to its replicas.
    private func saySettled(_ member: any ProofContext) {
        let now = member.node.environment.clock.microsecondsSinceEpoch()
        member.gossip.say(settled: max(0, min(now, batchesSettled, member.hints.oldestWrite, member.node.commits.oldestVoteTime)))
    }

    /// Whether this node has no rows of ranges that others own now. If it got such a range again, they would come back,
    /// since the deletions that it missed meanwhile may be purged: so it removes them, and until then says of nothing new
    /// that it is settled.
    private func isClean(_ tables: [TableSchema], _ member: any ProofContext) -> Bool {
        let view = member.coordinator.view
        let isAnyMoving = view.nodes.contains(where: \.state.isUnderWay) || !view.replicationChanges.isEmpty
            || !member.membership.abandoned.isEmpty
        guard !isCleaning, !isAnyMoving else { return false }
        let ranges = tables.map { (table: $0, checksum: Self.checksum(view.rangesKept(of: $0.keyspace) ?? [])) }
        var stale: [(table: TableSchema, checksum: UInt64)] = []
        for (table, checksum) in ranges where kept.cleaned[table.id] != checksum {
            // What was made since the last look has had no other owners, unless ranges have moved since.
            let isNew = known.map { !$0.tables.contains(table.id) && $0.placementEpoch == view.placementEpoch } ?? false
            if isNew {
                kept.cleaned[table.id] = checksum
                isSaved = false
            } else {
                stale.append((table, checksum))
            }
        }
        guard !stale.isEmpty else { return true }
        isCleaning = true
        member.node.cleanUp(stale.map(\.table.storageID), merges: false) { [self, stale] error in
            member.control.execute { [self] in
                isCleaning = false
                // Tried again at the next look. Rows may have come with a movement that was given up meanwhile.
                guard error == nil, member.coordinator.view.placementEpoch == view.placementEpoch else { return }
                for (table, checksum) in stale { kept.cleaned[table.id] = checksum }
                isSaved = false
            }
        }
        return false
    }

    /// A node that gets a range, also for a movement that is given up later, has rows of it from then on.
    private func noteRanges(_ view: ClusterView, _ member: any ProofContext) {
        let outdated = member.node.schema.tables.filter { table in
            kept.cleaned[table.id].map { $0 != Self.checksum(view.rangesKept(of: table.keyspace) ?? []) } ?? false
        }
        guard !outdated.isEmpty else { return }
        for table in outdated { kept.cleaned[table.id] = nil }
        (isSaved, isOutdated) = (false, true)
        save(member)
    }

    private static func checksum(_ ranges: [TokenRange]) -> UInt64 {
        var writer = ByteWriter(capacity: 16 * ranges.count + 1)
        for range in ranges {
            writer.appendBigEndian(range.first.value)
            writer.appendBigEndian(range.last.value)
        }
        return Checksum.xxh3(writer.view, seed: 0)
    }
}
