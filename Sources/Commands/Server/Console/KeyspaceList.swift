// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
import Model
internal import Node

/// Where each keyspace is stored, whether it is available, and what its tables take in the whole cluster.
struct KeyspaceList: Encodable, Sendable {
    private struct Table: Encodable, Sendable {
        let name: String
        /// SSTables and memtables, summed over the nodes that have answered.
        let bytes: Int
    }

    private struct Keyspace: Encodable, Sendable {
        let name: String
        /// The addresses of the replicas of a colocated keyspace; nil for any other.
        let colocatedOn: [String]?
        let outage: KeyspaceOutage?
        let writeOutage: KeyspaceOutage?
        let tables: [Table]
    }

    private let keyspaces: [Keyspace]
    /// How many nodes are missing from the sizes.
    private let uncountedNodes: Int

    init(_ node: Node) async {
        let schema = node.schema
        let sizes = await node.clusterSizes(of: schema.tables)
        let outages = KeyspaceOutage.all(seenBy: node)
        let writeOutages = await KeyspaceOutage.ofWrites(seenBy: node)
        let view = node.coordinator?.view
        uncountedNodes = sizes.uncountedNodes
        keyspaces = schema.visibleKeyspaces.keys.sorted().map { name in
            Keyspace(
                name: name,
                colocatedOn: view?.colocatedReplicas(of: name)?.compactMap { view?.node($0)?.address.host }.sorted(),
                outage: outages[name],
                writeOutage: writeOutages[name],
                tables: schema.tables(in: name).map { Table(name: $0.name, bytes: sizes.bytes[$0.storageID] ?? 0) }
            )
        }
    }
}
