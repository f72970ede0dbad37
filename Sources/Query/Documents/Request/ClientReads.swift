// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Synchronization

/// The tables and system variables that the results of one command depend on.
struct ClientReads: Sendable {
    /// With the ids of the columns that a view omits. Empty if no permissions are checked.
    var tables: [(schema: TableSchema, omitted: Set<UInt32>)] = []
    var userRoles: Value?
    var clusterTime: Value?
}

extension Operation: SystemVariables {
    var userRoles: Value {
        guard let roles = (permissions ?? outer?.permissions)?.privileges.userRoles else { return [] }
        clientReads.withLock { $0.userRoles = roles }
        return roles
    }

    var clusterTime: Value {
        clientReads.withLock { reads in
            let time = reads.clusterTime ?? Value(clusterTime: runtime.node.clock.now())
            reads.clusterTime = time
            return time
        }
    }

    /// Whether one of its expressions has a system variable whose value the replicas do not know.
    var usesSystemVariables: Bool { clientReads.withLock { $0.userRoles != nil || $0.clusterTime != nil } }
}

extension Privileges {
    /// `$$USER_ROLES`, which includes inherited roles.
    var userRoles: Value {
        .array(
            RoleName.all(of: roles).map { name -> Value in
                ["_id": .string("\(name.database).\(name.role)"), "role": .string(name.role), "db": .string(name.database)]
            }
        )
    }
}
