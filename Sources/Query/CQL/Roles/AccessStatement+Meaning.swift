// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Model

extension AccessStatement.Resource {
    /// Nil for a table without a keyspace, and for a single function or MBean, of which Tholos has none.
    func resolved(in current: String?) -> Model.Resource? {
        switch self {
        case .allKeyspaces: .allKeyspaces
        case .keyspace(let name): .keyspace(name.name)
        case .allTables(let keyspace): .allTables(keyspace: keyspace.name)
        case .table(let name): (name.keyspace?.name ?? current).map { .table(keyspace: $0, name: name.name.name) }
        case .allRoles: .allRoles
        case .role(let name): .role(name.name)
        case .allFunctions(let keyspace): keyspace.map { .functions(keyspace: $0.name) } ?? .allFunctions
        case .beans(pattern: nil): .adminPort
        case .function, .beans: nil
        }
    }
}

extension AccessStatement.Option {
    /// Its name in CQL.
    var name: String {
        switch self {
        case .password, .generatedPassword: "PASSWORD"
        case .generatedName: "GENERATED ROLE"
        case .superuser: "SUPERUSER"
        case .login: "LOGIN"
        case .options: "OPTIONS"
        case .datacenters: "ACCESS TO DATACENTERS"
        case .addressRanges: "ACCESS FROM CIDRS"
        }
    }
}

extension AccessStatement {
    /// The password that it sets, unless that is hashed already.
    var plainPassword: String? {
        guard let options else { return nil }
        for case .password(let password, isHashed: false) in options { return password }
        return nil
    }

    private var options: [Option]? {
        switch self {
        case .createRole(_, _, let options, _), .alterRole(_, _, let options, _): options
        default: nil
        }
    }
}

extension Permissions {
    /// The permissions that a statement names.
    init(names: [String]) { self = names.reduce(into: []) { $0.formUnion($1 == "all" ? .all : Permissions(name: $1) ?? []) } }
}

extension RoleSchema {
    static let limitOption: String = "max_requests_per_second"

    /// Its grants together with those that its built-in roles amount to.
    var listedGrants: [Resource: Permissions] {
        var all = grants
        for role in builtInRoles where !role.kind.isClusterWide {
            all[role.database.map { .keyspace($0) } ?? .allKeyspaces, default: []].formUnion(role.databasePermissions)
            guard let database = role.database, !role.collectionPermissions.isEmpty else { continue }
            all[.allTables(keyspace: database), default: []].formUnion(role.collectionPermissions)
        }
        return all
    }
}
