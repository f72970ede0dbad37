// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Stores this node's `JournalGap`s, and exchanges them with the nodes that missed the same change.
///
/// A node discards no writes to a table that it knows to be replaced, so its answer is final. All nodes therefore agree whether
/// the journals or the `ReplacedRows` supply a table's late writes.
final class JournalGaps: @unchecked Sendable {  // Owner: the member's control executor.
    struct Survey: Sendable, Equatable {
        let epoch: UInt64
        let gaps: [JournalGap]
        /// The hosts that have not told their gaps, and those among them that should soon.
        let unanswered: Set<UUID>
        let expected: Set<UUID>
    }

    /// For so many microseconds an answer is expected from a node that seems down, since gossip takes time to find it.
    private static let patience: Int64 = 5_000_000
    private static let warningLifetime: Int64 = 30 * 86_400_000_000

    /// One for each gap with a missed change. On any thread.
    let warnings: Mutex<[String]> = Mutex([])

    private let file: CheckedFile
    @MemberOwned private(set) var all: [JournalGap]
    /// The epoch of each node's last answer.
    @MemberOwned private var answers: [NodeID: UInt64] = [:]
    @MemberOwned private var firstAsked: [NodeID: Int64] = [:]

    init(_ node: Node, folder: String) {
        let file = CheckedFile("\(folder)/journal-gaps", node.environment.fileSystem)
        var gaps: [JournalGap] = []
        let failure = file.read { (reader) throws(MalformedBytes) in gaps = try JournalGap.decode(from: &reader) }
        if let failure { node.tasks.tell("\(failure), so writes that followed a missed TRUNCATE or DROP may be lost") }
        self.file = file
        all = gaps
    }

    /// Returns whether the gaps are durable.
    func add(_ gaps: [JournalGap], _ member: ClusterMember) -> Bool {
        var merged = all
        for gap in gaps { gap.merge(into: &merged) }
        return store(merged, member)
    }

    private func store(_ gaps: [JournalGap], _ member: ClusterMember) -> Bool {
        guard gaps != all else { return true }
        if let failure = JournalGap.encode(gaps).withView(file.write) {
            member.notice("\(failure); will retry")
            return false
        }
        if gaps.isEmpty { try? file.remove() }
        all = gaps
        return true
    }

    /// Forgets the gaps without a missed change, and reports the others. Call it only while the node has a lease.
    func review(_ member: ClusterMember) {
        guard store(all.filter { $0.oldestLateTimestamp(in: member.node.schema) != nil }, member) else { return }
        let new = all.filter { $0.end > member.wallTime - Self.warningLifetime }.map(\.warning)
        let old = warnings.withLock { exchange(&$0, with: new) }
        for text in new where !old.contains(text) { LogLevel.warning.write(text, to: member.notice) }
    }

    /// What is known so far.
    func survey(_ member: ClusterMember) -> Survey {
        let nodes = unanswered(member)
        let expected = nodes.filter {
            member.coordinator.peers.isReachable($0) || firstAsked[$0] ?? .max > member.now - Self.patience
        }
        return Survey(
            epoch: member.adoption.epoch,
            gaps: all,
            unanswered: Set(nodes.map(\.uuid)),
            expected: Set(expected.map(\.uuid))
        )
    }

    func ask(_ member: ClusterMember) {
        for peer in unanswered(member) {
            firstAsked[peer] = firstAsked[peer] ?? member.now
            member.post(LeaseMessage(.askGaps, time: 0), to: peer)
        }
    }

    /// Tells the peers of this node's gaps during the outage, since it may be down when they need to know.
    func announce(_ member: ClusterMember) {
        guard all.contains(where: { $0.host == member.id.uuid }) else { return }
        for peer in member.activePeers where member.coordinator.peers.isReachable(peer) { tell(peer, member) }
    }

    func tell(_ peer: NodeID, _ member: ClusterMember) {
        member.post(LeaseMessage(.gaps, time: 0, mutation: JournalGap.encode(all)), to: peer)
    }

    func note(answer: [UInt8], epoch: UInt64, from peer: NodeID, _ member: ClusterMember) {
        let gaps = try? answer.withView { view in
            var reader = ByteReader(view)
            return try JournalGap.decode(from: &reader)
        }
        let relevant = gaps?.filter { member.coordinator.lacksLease || $0.oldestLateTimestamp(in: member.node.schema) != nil }
        guard let relevant, add(relevant, member), epoch == member.adoption.epoch else { return }
        answers[peer] = epoch
        firstAsked[peer] = nil
    }

    private func unanswered(_ member: ClusterMember) -> [NodeID] {
        guard member.coordinator.view.featureLevel >= .exactAnswers else { return [] }
        let absences = member.node.schema.tables.map(\.options.lineage.absentNodes).filter { $0[member.id.uuid] != nil }
        return member.activePeers.filter { peer in
            answers[peer] != member.adoption.epoch && absences.contains { $0[peer.uuid] != nil }
        }
    }
}

extension ClusterMember {
    /// On any thread.
    package var inexactTruncations: [String] { journal.gaps.warnings.withLock { $0 } }
}
