// SPDX-License-Identifier: Apache-2.0

package import Model

/// MongoDB's built-in roles as Cassandra's permissions. `root` is `RoleSchema.isSuperuser`.
extension BuiltInRole {
    private static let anySuffix: String = "AnyDatabase"

    /// The role that MongoDB calls `{role: name, db: database}`; nil for `root` and for unknown names.
    package init?(name: String, database: String) {
        let isAny = database == "admin" && name.hasSuffix(Self.anySuffix)
        guard let kind = Kind(rawValue: isAny ? String(name.dropLast(Self.anySuffix.count)) : name) else { return nil }
        if isAny, kind == .dbOwner { return nil }
        if kind.isClusterWide, isAny || database != "admin" { return nil }
        self.init(kind, database: isAny || kind.isClusterWide ? nil : database)
    }

    /// MongoDB's `{role, db}` for it.
    package var documentName: (role: String, database: String) {
        database.map { (kind.rawValue, $0) } ?? (kind.rawValue + (kind.isClusterWide ? "" : Self.anySuffix), "admin")
    }

    /// The permissions on its databases, which their collections inherit.
    package var databasePermissions: Permissions {
        switch kind {
        case .read: .select
        case .readWrite: [.select, .modify]
        case .dbAdmin: [.create, .alter, .drop]
        case .userAdmin: .authorize
        case .dbOwner: [.select, .modify, .create, .alter, .drop, .authorize]
        case .clusterMonitor, .clusterAdmin, .backup, .restore: []
        }
    }

    /// Further permissions on collections only: `readWrite` creates and drops collections and indexes, but not the database.
    package var collectionPermissions: Permissions { kind == .readWrite ? [.create, .alter, .drop] : [] }

    /// What it permits on a resource.
    ///
    /// It never covers the system keyspaces, which hold verifiers and other users' statements.
    package func permissions(on resource: Resource) -> Permissions {
        switch resource {
        case .allKeyspaces: database == nil ? databasePermissions : []
        case .keyspace(let name): covers(name) ? databasePermissions : []
        case .allTables(let name), .table(let name, _): covers(name) ? databasePermissions.union(collectionPermissions) : []
        case .allRoles, .role, .allFunctions, .functions, .adminPort: []
        }
    }

    private func covers(_ keyspace: String) -> Bool {
        (database == nil || database == keyspace) && !Resource.systemKeyspaces.contains(keyspace)
    }
}

extension Resource {
    /// The keyspaces that the database makes for itself.
    package static let systemKeyspaces: Set<String> = [
        "system", "system_auth", "system_cluster_metadata", "system_distributed", "system_schema", "system_traces", "system_views",
        "system_virtual_schema",
    ]
}
