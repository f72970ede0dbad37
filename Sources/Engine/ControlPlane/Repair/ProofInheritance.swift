// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model
internal import Node

/// Ranges that were handed over to this node with all their rows, and what repairs have proven of them before: by that the
/// other owners purge deletions, and their digests would differ from this node's until the next repair.
///
/// This node may go by it, too. What an owner knows to be proven, it has; the rows were read from a quorum of the owners, among
/// which there is one of those that stay; so what all who stay know to be proven has come with the rows. A node that becomes an
/// owner otherwise, since a keyspace has more replicas than before, inherits nothing.
struct ProofInheritance {
    struct Part: Hashable {
        let table: UUID
        let range: TokenRange
        /// Those who owned the range before and still do.
        let owners: [NodeID]
    }

    /// How often who doesn't answer is asked.
    static let asksMax = 30

    let parts: [Part]
    /// What each owner knows to be proven.
    private var answers: [NodeID: RepairSchedule] = [:]
    var askCount = 0

    init(_ parts: [Part]) { self.parts = parts }

    /// What `local` has got by the entry of the metadata log with which the movement of `node` was handed over.
    ///
    /// - Parameter metadata: what that entry has led to.
    init(of node: NodeID, _ metadata: ClusterMetadata, to local: NodeID) {
        let mover = metadata.node(node)
        let before = metadata.nodes.map { record in
            var record = record
            if let mover, record.moves(with: mover) { record.isHandedOver = false }
            return record
        }
        var parts: [Part] = []
        for keyspace in metadata.schema.keyspaces.values {
            let tables = keyspace.tables.values.filter(\.purging.isByRepair)
            guard !tables.isEmpty, let strategy = ReplicationStrategy(options: metadata.effectiveReplication(of: keyspace)) else {
                continue
            }
            let old = ReplicaMap(strategy, nodes: before, local: local)
            let new = ReplicaMap(strategy, nodes: metadata.nodes, local: local)
            for range in old.ranges where range.replicas.pending.contains(local) {
                for part in new.ranges(in: range.range) where part.replicas.natural.contains(local) {
                    let owners = range.replicas.natural.filter { part.replicas.natural.contains($0) }
                    guard !owners.isEmpty else { continue }
                    parts += tables.map { Part(table: $0.id, range: part.range, owners: owners) }
                }
            }
        }
        self.init(parts)
    }

    /// The owners that have yet to say what they know.
    var missing: [NodeID] { Set(parts.flatMap(\.owners)).filter { answers[$0] == nil }.sorted() }

    mutating func take(_ answer: RepairSchedule, from owner: NodeID) { answers[owner] = answer }

    /// What all owners of a range that stay know to be proven, and as of when.
    var proven: [(table: UUID, range: TokenRange, time: Int64)] {
        var found: [(table: UUID, range: TokenRange, time: Int64)] = []
        for part in parts {
            var common = [(range: part.range, time: Int64.max)]
            for owner in part.owners {
                let schedule = answers[owner] ?? RepairSchedule()
                common = common.flatMap { piece in
                    schedule.proven(part.table, in: piece.range).map {
                        (range: $0.range, time: min($0.time, piece.time))
                    }
                }
            }
            for (range, time) in common { found.append((part.table, range, time)) }
        }
        return found
    }
}
