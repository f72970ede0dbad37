// SPDX-License-Identifier: Apache-2.0

import CQL
internal import Environment
import Model
internal import Node

extension SystemContext {
    /// What a node of this configuration tells of itself.
    ///
    /// - Throws: `ConfigurationProblem` if it can't be told where it stands, or where clients find it.
    init(_ configuration: Configuration, _ node: Node) throws {
        let location = try NodeLocation(configuration)
        let address = configuration.broadcastRPCAddress ?? configuration.rpcAddress
        guard let found = HostName.addresses(of: address).first else {
            let name = configuration.broadcastRPCAddress == nil ? "rpc_address" : "broadcast_rpc_address"
            throw ConfigurationProblem("\(name): cannot resolve \(address); expected a host name or an IP address")
        }
        // A node that listens everywhere and says nothing else is known by the loopback address.
        let known = found.allSatisfy { $0 == 0 } ? [127, 0, 0, 1] : found
        let started = node.environment.clock.secondsSinceEpoch()
        self.init(
            clusterName: configuration.clusterName,
            dataCenter: location.dataCenter,
            rack: location.rack,
            hostID: node.hostID,
            listenAddress: known,
            rpcAddress: known,
            rpcPort: Int32(truncatingIfNeeded: configuration.nativeTransportPort),
            gossipGeneration: Int32(truncatingIfNeeded: started)
        )
    }
}
