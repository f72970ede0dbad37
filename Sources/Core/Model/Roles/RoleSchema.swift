// SPDX-License-Identifier: Apache-2.0

/// A role: an account, a group of permissions, or both.
///
/// All protocols share it.
package struct RoleSchema: Equatable, Sendable {
    /// Distinguishes it from a dropped role of the same name.
    package let id: UUID
    package let name: String
    /// MongoDB's `root`.
    ///
    /// Members inherit it.
    package var isSuperuser: Bool = false
    package var canLogin: Bool = false
    package var verifier: PasswordVerifier?
    /// The names of the roles that were granted to it.
    package var memberOf: Set<String> = []
    /// No value is empty.
    ///
    /// A grant is removed when its keyspace, table or role is dropped.
    package var grants: [Resource: Permissions] = [:]
    /// MongoDB's built-in roles other than `root`, in the order of granting.
    ///
    /// They outlive their database.
    package var builtInRoles: [BuiltInRole] = []
    /// The privileges of one of MongoDB's custom roles. They outlive their collections.
    package var actionGrants: [ActionGrant] = []
    /// The request limit on each node for connections that log in as this role.
    package var requestsPerSecondMax: Int?
    /// MongoDB's `customData`, as BSON.
    package var customData: [UInt8]?

    package init(id: UUID, name: String) {
        self.id = id
        self.name = name
    }
}

/// What SCRAM-SHA-256 stores in place of a password (RFC 5802, section 3).
package struct PasswordVerifier: Equatable, Sendable {
    package let iterations: Int
    package let salt: [UInt8]
    package let storedKey: [UInt8]
    package let serverKey: [UInt8]
    /// A hash imported from Cassandra.
    ///
    /// It checks plain passwords only; the keys then match no SCRAM proof.
    package var bcrypt: String?
    /// Set for a user who may log in with SCRAM-SHA-1.
    package var sha1: SCRAMCredential?

    package init(iterations: Int, salt: [UInt8], storedKey: [UInt8], serverKey: [UInt8]) {
        self.iterations = iterations
        self.salt = salt
        self.storedKey = storedKey
        self.serverKey = serverKey
    }
}

/// What one SCRAM mechanism stores in place of a password.
package struct SCRAMCredential: Equatable, Sendable {
    package let iterations: Int
    package let salt: [UInt8]
    package let storedKey: [UInt8]
    package let serverKey: [UInt8]

    package init(iterations: Int, salt: [UInt8], storedKey: [UInt8], serverKey: [UInt8]) {
        (self.iterations, self.salt, self.storedKey, self.serverKey) = (iterations, salt, storedKey, serverKey)
    }
}

extension PasswordVerifier {
    package init(_ keys: SCRAMCredential) {
        self.init(iterations: keys.iterations, salt: keys.salt, storedKey: keys.storedKey, serverKey: keys.serverKey)
    }

    package var sha256: SCRAMCredential { .init(iterations: iterations, salt: salt, storedKey: storedKey, serverKey: serverKey) }
}

/// One of MongoDB's privileges. Its actions are finer than `Permissions`, so it applies to document commands only.
package struct ActionGrant: Equatable, Sendable {
    package enum Scope: Equatable, Sendable {
        case cluster
        /// An empty name stands for any.
        case collections(database: String, name: String)
    }

    package let actions: Set<String>
    package let scope: Scope

    package init(_ actions: Set<String>, on scope: Scope) { (self.actions, self.scope) = (actions, scope) }
}

/// One of MongoDB's built-in roles, on one database or on all.
package struct BuiltInRole: Hashable, Sendable {
    /// The raw values are MongoDB's names, and are stored.
    package enum Kind: String, Sendable, CaseIterable {
        case read, readWrite, dbAdmin, userAdmin, dbOwner
        case clusterMonitor, clusterAdmin, backup, restore

        /// Whether it exists only in `admin`, and applies to all databases.
        package var isClusterWide: Bool { [.clusterMonitor, .clusterAdmin, .backup, .restore].contains(self) }
    }

    package let kind: Kind
    /// Nil for the `AnyDatabase` form and for a cluster-wide role.
    package let database: String?

    package init(_ kind: Kind, database: String?) {
        self.kind = kind
        self.database = database
    }
}

/// The roles of a schema.
package struct Roles: Sendable {
    private var byName: [String: RoleSchema] = [:]

    package init() {}

    package subscript(name: String) -> RoleSchema? { byName[name] }

    package var isEmpty: Bool { byName.isEmpty }

    package var hasRateLimits: Bool { byName.values.contains { $0.requestsPerSecondMax != nil } }

    /// All roles, sorted by name.
    package var all: [RoleSchema] { byName.values.sorted { $0.name < $1.name } }

    /// Applies a change of a role, or removes the grants on what the edit drops.
    mutating func apply(_ edit: SchemaEdit) {
        switch edit {
        case .putRole(let role): byName[role.name] = role
        case .dropRole(let name):
            byName[name] = nil
            for role in byName.values.filter({ $0.memberOf.contains(name) }) { byName[role.name]?.memberOf.remove(name) }
            removeGrants { $0 == .role(name) }
        case .dropKeyspace(let name): removeGrants { $0.keyspace == name }
        case .dropTable(let keyspace, let name): removeGrants { $0 == .table(keyspace: keyspace, name: name) }
        case .putKeyspace, .putTable, .putType, .dropType, .putLabels, .setting: break
        }
    }

    /// The edits that turn these roles into `other`, when they are applied after the edits `earlier`.
    func edits(toBecome other: Roles, after earlier: [SchemaEdit]) -> [SchemaEdit] {
        // Dictionaries that share their storage compare at once.
        let gone = byName == other.byName ? [] : byName.keys.filter { other[$0] == nil }
        let drops: [SchemaEdit] = gone.sorted().map { .dropRole(name: $0) }
        var remaining = self
        for edit in earlier + drops { remaining.apply(edit) }
        guard remaining.byName != other.byName else { return drops }
        return drops + other.all.filter { remaining[$0.name] != $0 }.map { .putRole($0) }
    }

    private mutating func removeGrants(where isDropped: (Resource) -> Bool) {
        for role in byName.values.filter({ $0.grants.keys.contains(where: isDropped) }) {
            byName[role.name]?.grants = role.grants.filter { !isDropped($0.key) }
        }
    }
}
