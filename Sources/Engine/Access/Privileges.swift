// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Synchronization

/// A refusal for lack of a login or a permission.
///
/// The message has Cassandra's wording.
package struct AccessDenied: Error, Equatable, Sendable {
    package let message: String

    package init(_ message: String) { self.message = message }
}

/// What a principal may do in one state of the schema: the one permission check of all protocols.
///
/// Building one walks the role's memberships, so request paths get it from a `PrivilegeCache`. Checks that succeed allocate nothing.
package final class Privileges: Sendable {
    package let principal: Principal
    /// The role that logged in, followed by all that it inherits from.
    ///
    /// Empty without a valid login.
    package let roles: [RoleSchema]
    /// Also true for an unrestricted principal.
    package let isSuperuser: Bool
    /// False for an anonymous client, and for a role that was dropped or lost LOGIN after it logged in.
    package let isLoggedIn: Bool
    /// Those of all its roles.
    let actionGrants: [ActionGrant]
    private let hasEveryPermission: Bool

    package init(_ principal: Principal, in schema: Schema) {
        self.principal = principal
        roles = principal.role(in: schema).flatMap { $0.canLogin ? schema.roles.inherited(by: $0) : nil } ?? []
        actionGrants = roles.flatMap(\.allActionGrants)
        isLoggedIn = principal == .unrestricted || !roles.isEmpty
        isSuperuser = principal == .unrestricted || roles.contains(where: \.isSuperuser)
        hasEveryPermission = isSuperuser || isLoggedIn && principal.login?.checksPermissions == false
    }

    /// The permissions on a resource, including those granted on its parents and through built-in roles.
    package func permissions(on resource: Resource) -> Permissions {
        if hasEveryPermission { return .all }
        if case .table(let keyspace, let name) = resource, isBarred(from: name, in: keyspace) { return [] }
        var found: Permissions = []
        for role in roles {
            var next: Resource? = role.grants.isEmpty ? nil : resource
            while let current = next {
                found.formUnion(role.grants[current] ?? [])
                next = current.parent
            }
            for builtIn in role.builtInRoles { found.formUnion(builtIn.permissions(on: resource)) }
        }
        return found
    }

    /// Whether a collection is closed to it in spite of its grants. A restore keeps password verifiers and future users there.
    package func isBarred(from collection: String, in database: String) -> Bool {
        database == "admin" && (collection == "tempusers" || collection == "temproles") && !hasEveryPermission && !restoresDumps
    }

    /// Whether it has all of `needed`.
    package func allows(_ needed: Permissions, on resource: Resource) -> Bool { permissions(on: resource).isSuperset(of: needed) }

    /// Throws unless it has all of `needed`.
    package func require(_ needed: Permissions, on resource: Resource) throws(AccessDenied) {
        try requireLogin()
        let missing = needed.subtracting(permissions(on: resource))
        guard !missing.isEmpty else { return }
        let names = missing.names.joined(separator: " and ")
        throw AccessDenied("User \(principal.name ?? "") has no \(names) permission on \(resource) or any of its parents")
    }

    package func requireLogin() throws(AccessDenied) {
        guard !isLoggedIn else { return }
        guard let name = principal.name else { throw AccessDenied("You have not logged in") }
        throw AccessDenied("Role \(name) was dropped or may no longer log in; log in again")
    }

    /// Whether it has any permission on the keyspace or on one of its tables.
    ///
    /// Listings use this to filter databases.
    package func hasAnyPermission(in keyspace: String) -> Bool {
        !permissions(on: .allTables(keyspace: keyspace)).isEmpty
            || roles.contains { $0.grants.keys.contains { $0.keyspace == keyspace } }
            || actionGrants.contains { $0.collection(in: keyspace) != nil }
    }

    /// Whether a built-in role lets it manage the users of a database: `userAdmin`, `userAdminAnyDatabase`, `dbOwner` or `root`.
    package func administersUsers(of database: String) -> Bool {
        isSuperuser || roles.contains { $0.builtInRoles.contains { $0.permissions(on: .keyspace(database)).contains(.authorize) } }
    }
}

/// The privileges of the principals that were seen since the last schema change.
///
/// Thread-safe.
package final class PrivilegeCache: Sendable {
    private let state: Mutex<(epoch: UInt64, known: [Principal: Privileges])> = Mutex((0, [:]))
    private let unrestricted: Privileges = Privileges(.unrestricted, in: Schema())

    package init() {}

    /// - Parameters:
    ///   - epoch: the epoch of the current schema.
    ///   - schema: the current schema; only evaluated on a miss.
    package func privileges(of principal: Principal, epoch: UInt64, schema: @autoclosure () -> Schema) -> Privileges {
        if case .unrestricted = principal { return unrestricted }
        if let known = state.withLock({ $0.epoch >= epoch ? $0.known[principal] : nil }) { return known }
        let schema = schema()
        let privileges = Privileges(principal, in: schema)
        state.withLock { state in
            if state.epoch < schema.epoch { state = (schema.epoch, [:]) }
            if state.epoch == schema.epoch { state.known[principal] = privileges }
        }
        return privileges
    }
}
