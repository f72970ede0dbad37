// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model
internal import Node

/// Where nodes were heard from last: those that the metadata doesn't name, or names elsewhere.
///
/// Whoever connects may name any id, so that only some are remembered of nodes that nobody knows. Those that are to join, or that
/// one hears of before it has joined, say it again.
struct HeardAddresses {
    static let countMax = 10_000

    private var addresses: [NodeID: NodeAddress] = [:]

    var count: Int { addresses.count }

    subscript(id: NodeID) -> NodeAddress? { addresses[id] }

    /// - Parameter metadata: says which nodes there are.
    mutating func note(_ address: NodeAddress, of id: NodeID, _ metadata: ClusterMetadata) {
        if addresses.count >= Self.countMax, addresses[id] == nil {
            addresses = addresses.filter { metadata.node($0.key) != nil }
        }
        addresses[id] = address
    }
}

/// Addresses of which operators are told once, and not of all that somebody may make up.
struct AddressesTold {
    static let countMax = 1000

    private var addresses: Set<NodeAddress> = []

    /// Whether something is to be told of an address, which it has been then.
    mutating func isNew(_ address: NodeAddress) -> Bool {
        addresses.count < Self.countMax && addresses.insert(address).inserted
    }
}
