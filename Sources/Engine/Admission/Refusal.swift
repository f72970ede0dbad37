// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Who sent a request.
package struct Requester: Hashable, Sendable {
    /// Nil without a login.
    package let role: String?
    /// The client's address and port.
    package let client: String

    package init(role: String?, client: String) {
        self.role = role
        self.client = client
    }
}

/// Why a request is refused before any of its work is done.
package struct Refusal: Error, Hashable, Sendable {
    package enum Limit: String, CaseIterable, Sendable {
        case node = "native_transport_max_requests_per_second"
        case role = "max_requests_per_second"
        case partition = "per_partition_rate_limit"
        case breaker = "circuit_breaker"
    }

    package let limit: Limit
    /// As `keyspace.table`; nil for the limits of the node and of roles.
    package let table: String?
    package let message: String
}

extension Refusal {
    init(nodeRate: Int) {
        let message: String = "this node is over its rate limit (\(Limit.node.rawValue) = \(nodeRate)); retry later"
        self.init(limit: .node, table: nil, message: message)
    }

    init(role: String, rate: Int) {
        let message: String = "role '\(role)' is over its rate limit (\(Limit.role.rawValue) = \(rate)); retry later"
        self.init(limit: .role, table: nil, message: message)
    }

    init(partitionOf table: TableSchema, isWrite: Bool, rate: Int) {
        let name: String = "\(table.keyspace).\(table.name)"
        let option: String =
            "\(Limit.partition.rawValue): \(isWrite ? PartitionRateLimit.writesName : PartitionRateLimit.readsName)"
        let message: String = "a partition of \(name) is over its rate limit (\(option) = \(rate)); retry later"
        self.init(limit: .partition, table: name, message: message)
    }
}
