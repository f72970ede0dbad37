// SPDX-License-Identifier: Apache-2.0

/// What a permission is granted on.
///
/// A database is a keyspace, and a collection is a table.
package enum Resource: Hashable, Sendable, CustomStringConvertible {
    case allKeyspaces
    case keyspace(String)
    case allTables(keyspace: String)
    case table(keyspace: String, name: String)
    case allRoles
    case role(String)
    case allFunctions
    case functions(keyspace: String)
    /// `ALL MBEANS` in CQL. SELECT permits looking, and MODIFY changing.
    case adminPort

    /// The resource whose grants also cover this one.
    package var parent: Resource? {
        switch self {
        case .allKeyspaces, .allRoles, .allFunctions, .adminPort: nil
        case .keyspace: .allKeyspaces
        case .allTables(let keyspace): .keyspace(keyspace)
        case .table(let keyspace, _): .allTables(keyspace: keyspace)
        case .role: .allRoles
        case .functions: .allFunctions
        }
    }

    /// The keyspace that it is or belongs to.
    package var keyspace: String? {
        switch self {
        case .keyspace(let name), .allTables(let name), .table(let name, _), .functions(let name): name
        case .allKeyspaces, .allRoles, .role, .allFunctions, .adminPort: nil
        }
    }

    /// The permissions that can be granted on it.
    package var applicablePermissions: Permissions {
        switch self {
        case .allKeyspaces, .keyspace, .allTables: [.create, .alter, .drop, .select, .modify, .authorize, .unmask, .selectMasked]
        case .table: [.alter, .drop, .select, .modify, .authorize, .unmask, .selectMasked]
        case .allRoles: [.create, .alter, .drop, .authorize, .describe]
        case .role: [.alter, .drop, .authorize, .describe]
        case .allFunctions, .functions: [.create, .alter, .drop, .authorize, .execute]
        case .adminPort: [.select, .modify, .authorize, .describe, .execute]
        }
    }

    /// Its name in `system_auth.role_permissions`.
    package var path: String {
        switch self {
        case .allKeyspaces: "data"
        case .keyspace(let name): "data/\(name)"
        case .allTables(let keyspace): "data/\(keyspace)/*"
        case .table(let keyspace, let name): "data/\(keyspace)/\(name)"
        case .allRoles: "roles"
        case .role(let name): "roles/\(name)"
        case .allFunctions: "functions"
        case .functions(let keyspace): "functions/\(keyspace)"
        case .adminPort: "mbean"
        }
    }

    /// Its name in messages and in `LIST PERMISSIONS`.
    package var description: String {
        switch self {
        case .allKeyspaces: "<all keyspaces>"
        case .keyspace(let name): "<keyspace \(name)>"
        case .allTables(let keyspace): "<all tables in \(keyspace)>"
        case .table(let keyspace, let name): "<table \(keyspace).\(name)>"
        case .allRoles: "<all roles>"
        case .role(let name): "<role \(name)>"
        case .allFunctions: "<all functions>"
        case .functions(let keyspace): "<all functions in \(keyspace)>"
        case .adminPort: "<all mbeans>"
        }
    }
}
