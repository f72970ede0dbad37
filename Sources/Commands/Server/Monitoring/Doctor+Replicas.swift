// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Cluster
internal import Environment
import Model
internal import Node
import Storage

extension NodeCondition {
    var heldTombstoneBytes: Int { tables.reduce(0) { $0 + $1.metrics.heldTombstoneBytes } }
}

/// Problems with rows or tombstones that some replicas lack.
extension Doctor {
    private static let heldBytesMax: Int = 100 << 20

    mutating func checkHeldTombstones(_ state: NodeCondition) {
        // A little is normal after each restart, until the next repair.
        guard state.heldTombstoneBytes > (state.peers.allSatisfy(\.isUp) ? Self.heldBytesMax : 0) else { return }
        let tables = Self.names(state.tables.filter { $0.metrics.heldTombstoneBytes > 0 })
        add(
            "tombstones_held",
            .warning,
            "About \(Self.size(state.heldTombstoneBytes)) of tombstones in \(tables) are kept past gc_grace_seconds,"
                + " because a replica that was down may lack them.",
            "Start or remove the nodes that are down. The next repair, or 'tholos admin repair', lets compaction purge them."
        )
    }

    mutating func checkWriteJournal(_ node: Node) {
        guard let journal = node.member?.journalStatus else { return }
        add(
            "write_journal",
            journal.refusal == nil ? .warning : .critical,
            "This node keeps a journal of \(Self.size(journal.size)) with the writes that it took while cut off from the voters."
                + (journal.refusal == nil ? "" : " It is full, so further such writes are refused."),
            "Start the nodes that are down, or check the network. The journal may take half of the free disk space until then."
        )
    }

    mutating func checkLostRows(_ node: Node) {
        guard LostRows(node.environment.fileSystem, root: node.options.dataDirectory).arePending else { return }
        add(
            "rows_lost",
            .warning,
            "This node may lack rows since 'tholos sstable salvage' or 'recover', or a gap in its commit log,"
                + " and has not been repaired yet.",
            "Automatic repair fetches them while all nodes are up. 'tholos admin repair --full' on this node does so at once."
        )
    }

    mutating func checkLastCopySnapshots(_ node: Node) async {
        let snapshots: [SnapshotFacts] = await withCheckedContinuation { continuation in
            node.environment.reading.execute { continuation.resume(returning: (try? node.snapshots.list()) ?? []) }
        }
        for name in Set(snapshots.map(\.name)).sorted() where name.hasPrefix(ClusterMember.lastCopiesPrefix) {
            add(
                "last_copy_snapshot",
                .warning,
                "The snapshot \(name) has rows of ranges that this node has given up, which their new owners may not have received.",
                "If no rows are missing, run 'tholos admin clearsnapshot -t \(name)'. Otherwise first run"
                    + " 'tholos admin restoresnapshot -t \(name) --merge', which can also bring deleted rows back."
            )
        }
    }

    mutating func check(_ finding: LeftoverFinding) {
        let subject = "Node \(finding.node.address) has rows of keyspace \(finding.keyspace)"
        switch finding.kind {
        case .leftover: break
        case .lastCopy:
            add(
                "last_copy",
                .critical,
                "\(subject) that it does not own, and that their replicas lack, so no read finds them.",
                "On that node, run 'tholos admin cleanup --last-copies restore', which can also bring deleted rows back."
                    + " If the rows were deleted on purpose, use '--last-copies discard'."
            )
        case .unowned:
            add(
                "no_replicas",
                .critical,
                "\(subject), whose replication places them on no node.",
                "Give it replicas in data center \(finding.node.location.dataCenter) with ALTER KEYSPACE, which copies the rows."
            )
        case .underCopied:
            add(
                "rows_not_copied",
                .critical,
                "\(subject) that other replicas have never received, so reads can miss them.",
                "Run 'tholos admin repair --full' on that node."
            )
        }
    }
}
