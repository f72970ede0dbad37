// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Keeps this node's rows of tables that were replaced in its absence, until no `JournalGap` of any node can need them.
final class ReplacedRows: @unchecked Sendable {  // Owner: the member's control executor.
    private static let risk: String = "If the write journal of an absent node has overflowed unnoticed, its writes may be lost"

    /// False after a start, until the disk has been searched.
    @MemberOwned private(set) var isEmpty: Bool = false
    @MemberOwned private var isBusy: Bool = false
    /// The arguments of the last complete pass.
    @MemberOwned private var handled: (survey: JournalGaps.Survey, givingWay: Bool)?
    /// The oldest timestamp that was handed on, by the snapshot's folder and the target's storage id.
    @MemberOwned private var sent: [String: [UUID: Int64]] = [:]

    /// Takes snapshots of the tables that a new schema removes. `done` gets an error if the schema must not be adopted yet.
    func keep(before metadata: ClusterMetadata, _ member: ClusterMember, done: @escaping @Sendable (String?) -> Void) {
        let node = member.node
        guard member.coordinator.view.featureLevel >= .exactAnswers, !member.activePeers.isEmpty else { return done(nil) }
        let isBehind = member.adoption.ofOthers.values.contains { $0 > metadata.epoch }
        var isRequired = false
        let tables = node.tablesLost(to: metadata.schema).filter { table in
            guard table.takesLateWrites else { return false }
            let absent = metadata.schema.table(table.keyspace, table.name)?.options.lineage.absentNodes ?? [:]
            let isNamed = absent[node.hostID] != nil
            let gaps = member.journal.gaps.all.filter { $0.storageID == table.storageID }
            // A later entry may name more nodes.
            isRequired = isRequired || gaps.contains { isBehind || $0.oldestLateTimestamp(in: metadata.schema) != nil }
            return !gaps.isEmpty || isNamed && absent.count > 1 || member.coordinator.lacksLease && (isBehind || !isNamed)
        }
        guard !tables.isEmpty else { return done(nil) }
        isEmpty = false
        let name = "\(SnapshotFacts.lateWritesPrefix)\(member.wallTime)"
        let parts = tables.map { Snapshots.Table(schema: $0, statements: node.options.autoSnapshots?.statements($0) ?? "") }
        node.onEachShard { shard, finish in
            // The snapshot must have every write that this replica acknowledges.
            for table in tables { shard.store.refuseWrites(to: table.storageID) }
            finish(nil)
        } done: { [isRequired] _ in
            node.takeSnapshot(name, of: parts) { error in
                let failure = error.map { "the rows of a table that was truncated or dropped cannot be kept: \($0)" }
                if let failure, !isRequired { node.tasks.tell("\(Self.risk), since \(failure)") }
                done(isRequired ? failure : nil)
            }
        }
    }

    /// Hands on the rows that gaps need, and deletes the snapshots that are finished. Call it only while the node has a lease.
    ///
    /// - Parameter givingWay: a snapshot that no known gap needs does not wait for nodes that are down.
    func handOn(by late: LateWrites, givingWay: Bool, _ member: ClusterMember) {
        guard !isEmpty, !isBusy, handled?.survey != late.survey || handled?.givingWay != givingWay else { return }
        isBusy = true
        Task(executorPreference: member.control) { [self] in
            do {
                let kept = try await member.node.readingFiles { _ in try member.node.snapshots.list().filter(\.holdsLateWrites) }
                var isFinished = true
                for facts in kept where try await !handOn(facts, by: late, givingWay, member) { isFinished = false }
                isEmpty = isFinished && isCurrent(late, member)
                handled = (late.survey, givingWay)
                isBusy = false
            } catch {
                guard !member.isStopped else { return }
                member.notice("Cannot hand on the rows in the snapshots \(SnapshotFacts.lateWritesPrefix)…; will retry: \(error)")
                member.control.schedule(after: WriteJournal.retryDelay) { [self] in isBusy = false }
            }
        }
    }

    /// A later schema may have added a snapshot, or replaced the table that got the rows.
    private func isCurrent(_ late: LateWrites, _ member: ClusterMember) -> Bool {
        !member.isStopped && member.group.metadata.epoch == late.survey.epoch
    }

    /// Returns whether the snapshot is deleted.
    private func handOn(
        _ facts: SnapshotFacts,
        by late: LateWrites,
        _ givingWay: Bool,
        _ member: ClusterMember
    ) async throws -> Bool {
        let node = member.node
        let contents = try await node.readingFiles { _ in try node.snapshots.contents(of: facts) }
        if let change = late.missedChange(of: contents.table) {
            let target = change.translation.target.storageID
            if let oldest = change.gap?.oldest, sent[facts.folder]?[target] != oldest {
                member.notice("Copying the late writes in \(facts.folder), with which older data may return")
                let reader = try await node.readingFiles { try SnapshotReader(contents, tokens: [.all], fileSystem: $0) }
                let next = { @Sendable in try reader.next().map { try late.writes(ofRows: $0, since: oldest, change.translation) } }
                while !member.isStopped, let writes = try await node.readingFiles({ _ in try next() }) {
                    let failure: ProxyError? = await completion { late.send(writes[...], done: $0) }
                    if let failure { throw failure }
                }
                sent[facts.folder] = [target: oldest]
            }
            if change.names(anyOf: late.survey.unanswered) {
                guard givingWay, change.gap == nil, !change.names(anyOf: late.survey.expected) else { return false }
                member.notice("Deleting \(facts.folder), since this node is leaving or short of space. \(Self.risk)")
            }
        }
        guard isCurrent(late, member) else { return false }
        _ = try await node.readingFiles { _ in try node.snapshots.clear { $0.folder == facts.folder } }
        sent[facts.folder] = nil
        return true
    }
}
