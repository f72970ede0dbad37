// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Agrees with the peers on the writes that a full `WriteJournal` may omit.
///
/// The journal saves the writes that follow a `TRUNCATE` which this node has missed. Without room, it relies on the replicas:
/// before they apply the `TRUNCATE`, they keep their old rows, and copy the later ones. They must know that in advance. So this
/// node requests a *gap*, which is a table and a span of arrivals, and each node that it can reach stores and confirms it.
///
/// Invariants:
/// 1. A write is omitted only if each node that can have acknowledged it has confirmed its gap. A node that was unreachable when
///    the replicas were chosen cannot have, and is not waited for.
/// 2. A node confirms only gaps that it has stored durably.
/// 3. A node stores no gap once it has begun to replace the table. So it knows by itself whether its old rows are needed.
/// 4. A gap is forgotten only after its end, and when a lease from the voters shows that no change was missed in it.
final class JournalGaps: @unchecked Sendable {  // Owner: the member's control executor.
    /// A write's replicas are chosen at most so many microseconds before its arrival is noted.
    private static let routeAge: Int64 = 1_000_000
    /// Operators are warned of an inexact `TRUNCATE` for 30 days.
    private static let warningLifetime: Int64 = 30 * 86_400_000_000

    /// One for each gap with a missed change. On any thread.
    let warnings: Mutex<[String]> = Mutex([])

    private let file: CheckedFile
    /// The stored gaps of all nodes.
    @MemberOwned private(set) var all: [JournalGap]
    @MemberOwned private var requested: [JournalGap] = []
    /// The requested gaps that each node has stored, this one included.
    @MemberOwned private var confirmed: [NodeID: [JournalGap]] = [:]
    /// Keeps the tombstones in gaps, since a journal may have a row and omit its deletion.
    @MemberOwned private var holds: ReplayHolds = ReplayHolds()

    init(_ node: Node, folder: String) {
        let file = CheckedFile("\(folder)/journal-gaps", node.environment.fileSystem)
        var gaps: [JournalGap] = []
        let failure = file.read { (reader) throws(MalformedBytes) in gaps = try JournalGap.decode(from: &reader) }
        if let failure { node.tasks.tell("\(failure), so writes that followed a missed TRUNCATE or DROP may be lost") }
        self.file = file
        all = gaps
        holds.update(for: gaps, on: node, nil)
    }

    /// Call it once a second.
    func tick(_ member: any JournalContext) {
        announce(member)
        holds.update(for: all, on: member.node, member)
    }

    /// Requests gaps for an entry, and returns whether the journal may omit it already.
    func cover(_ entry: JournalEntry, _ member: any JournalContext) -> Bool {
        guard let needed = JournalGap.needed(for: entry, host: member.id.uuid) else { return false }
        let old = requested
        // Gaps are extended in large steps and ahead of time, since each step costs all nodes a sync.
        // When less than one step is left, two are requested.
        for gap in needed where !requested.contains(where: { $0.covers(gap.widened(by: 1)) }) {
            gap.widened(by: 2).merge(into: &requested)
        }
        if requested != old { announce(member) }
        return (member.activePeers + [member.id]).allSatisfy { node in
            hasConfirmed(node, needed) || !member.coordinator.peers.wasReachable(node, since: entry.arrival - Self.routeAge)
        }
    }

    private func hasConfirmed(_ node: NodeID, _ gaps: [JournalGap]) -> Bool {
        gaps.allSatisfy { gap in confirmed[node]?.contains { $0.covers(gap) } == true }
    }

    /// Sends the requested gaps to the nodes that have not confirmed them.
    private func announce(_ member: any JournalContext) {
        requested.removeAll { $0.end < member.wallTime }
        guard !requested.isEmpty else { return confirmed = [:] }
        for node in member.activePeers + [member.id] where !hasConfirmed(node, requested) {
            guard member.coordinator.peers.isReachable(node) else { continue }
            member.post(LeaseMessage(.storeGaps, time: 0, mutation: JournalGap.encode(requested)), to: node)
        }
    }

    func receive(_ message: LeaseMessage, from sender: NodeID, _ member: any JournalContext) {
        let gaps = try? message.mutation.withView { view in
            var reader = ByteReader(view)
            return try JournalGap.decode(from: &reader)
        }
        guard message.kind == .storeGaps else { return confirmed[sender] = gaps }
        // A node that is applying a new schema has already chosen the tables whose rows it keeps (invariant 3).
        guard !member.adoption.isRunning, let gaps else { return }
        let accepted = gaps.filter { member.node.schema.table(storageID: $0.storageID) != nil }
        var merged = all
        for gap in accepted { gap.merge(into: &merged) }
        guard store(merged, member) else { return }
        assert(
            accepted.allSatisfy { gap in all.contains { $0.host == gap.host && $0.covers(gap) } },
            "invariant 2: a gap is confirmed but not stored"
        )
        member.post(LeaseMessage(.gapsStored, time: 0, mutation: JournalGap.encode(accepted)), to: sender)
    }

    /// Returns whether the gaps are durable.
    private func store(_ gaps: [JournalGap], _ member: any JournalContext) -> Bool {
        guard gaps != all else { return true }
        if let failure = JournalGap.encode(gaps).withView(file.write) {
            member.notice("\(failure); will retry")
            return false
        }
        if gaps.isEmpty { try? file.remove() }
        all = gaps
        holds.update(for: gaps, on: member.node, member)
        return true
    }

    /// Forgets the gaps that have ended without a missed change, and reports those with one. Call it only with a lease.
    func review(_ member: any JournalContext) {
        let missed = all.filter { $0.oldestLateTimestamp(in: member.node.schema) != nil }
        let endedBefore = member.wallTime - member.clocks.skew - Absences.margin
        _ = store(all.filter { $0.end >= endedBefore || missed.contains($0) }, member)
        let new = missed.filter { $0.end > member.wallTime - Self.warningLifetime }.map(\.warning)
        let old = warnings.withLock { exchange(&$0, with: new) }
        for text in new where !old.contains(text) { LogLevel.warning.write(text, to: member.notice) }
    }
}

extension ClusterMember {
    /// On any thread.
    package var inexactTruncations: [String] { journal.gaps.warnings.withLock { $0 } }
}
