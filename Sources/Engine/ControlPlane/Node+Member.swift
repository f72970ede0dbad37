// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model

extension Node {
    /// The id of the cluster, if the node is in one, and the host ids of its members.
    package func clusterIDs() async -> [UUID] {
        guard let member else { return [hostID] }
        let identity: UUID? = await completion { done in member.control.execute { done(member.identity) } }
        let members = member.coordinator.view.nodes.filter { $0.state != .left }.map(\.id.uuid)
        return Set(members + [hostID, identity ?? hostID]).sorted()
    }
}
