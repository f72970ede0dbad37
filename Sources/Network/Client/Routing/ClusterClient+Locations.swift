// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Synchronization

extension ClusterClient {
    /// The data center and rack of each node of the cluster, also of those that are down.
    package var nodeLocations: [NodeLocation] { state.withLock { $0.topology.nodes.map(\.location) } }

    package var nodeIDs: Set<NodeID> { state.withLock { Set($0.topology.nodes.map(\.id)) } }
}
