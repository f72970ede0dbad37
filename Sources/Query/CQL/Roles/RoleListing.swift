// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Bytes
internal import CQLProtocol
internal import Model

/// The results of LIST ROLES, LIST USERS and LIST PERMISSIONS, with Cassandra's columns.
struct RoleListing {
    let planner: RolePlanner
    let privileges: Privileges
    private var roles: Roles { planner.schema.roles }

    func roles(of name: Identifier?, isRecursive: Bool) throws(CQLError) -> StatementResult {
        let rows = try listed(of: name, isRecursive: isRecursive).map { role in
            let options = role.requestsPerSecondMax.map {
                [(key: ValueCoding.text(RoleSchema.limitOption), value: ValueCoding.text(String($0)))]
            }
            return [
                ValueCoding.text(role.name), ValueCoding.boolean(role.isSuperuser), ValueCoding.boolean(role.canLogin),
                ValueCoding.map(options ?? []), ValueCoding.text("ALL"),
            ]
        }
        let options = CQLType.map(.text, .text, frozen: false)
        return Self.result(
            "roles",
            ["role": .text, "super": .boolean, "login": .boolean, "options": options, "datacenters": .text],
            rows
        )
    }

    func users() throws(CQLError) -> StatementResult {
        let rows = try listed(of: nil, isRecursive: true).filter(\.canLogin).map {
            [ValueCoding.text($0.name), ValueCoding.boolean(roles.isSuperuser($0)), ValueCoding.text("ALL")]
        }
        return Self.result("users", ["name": .text, "super": .boolean, "datacenters": .text], rows)
    }

    /// Also the roles that are superusers through a role granted to them.
    func superusers() -> StatementResult {
        Self.result("roles", ["role": .text], roles.all.filter(roles.isSuperuser).map { [ValueCoding.text($0.name)] })
    }

    /// A recursive listing includes the parents of the resource, and the roles that the grantee inherits from.
    func permissions(
        _ names: [String],
        on written: AccessStatement.Resource?,
        of name: Identifier?,
        isRecursive: Bool
    ) throws(CQLError) -> StatementResult {
        var resources: [Resource]?
        if let written { resources = Array(sequence(first: try planner.resource(written)) { isRecursive ? $0.parent : nil }) }
        var grantees = roles.all
        if let name { grantees = isRecursive ? try listed(of: name, isRecursive: true) : [try planner.role(name)] }
        try planner.requireAuthorizer(for: "LIST PERMISSIONS")
        let wanted = Permissions(names: names)
        var rows: [[[UInt8]]] = []
        for role in grantees {
            let grants = role.listedGrants.filter { resources?.contains($0.key) ?? true }.sorted { $0.key.path < $1.key.path }
            for (resource, permissions) in grants {
                for permission in permissions.intersection(wanted).names {
                    rows.append([role.name, role.name, resource.description, permission].map { ValueCoding.text($0) })
                }
            }
        }
        return Self.result("permissions", ["role": .text, "username": .text, "resource": .text, "permission": .text], rows)
    }

    /// A role and those granted to it.
    ///
    /// Without a name: all roles, or the caller's own if it may not describe all.
    private func listed(of name: Identifier?, isRecursive: Bool) throws(CQLError) -> [RoleSchema] {
        var start = privileges.allows(.describe, on: .allRoles) ? nil : privileges.roles.first
        if let name { start = try planner.role(name) }
        guard let start else { return roles.all }
        let found = isRecursive ? roles.inherited(by: start) : [start] + start.memberOf.compactMap { roles[$0] }
        return found.sorted { $0.name < $1.name }
    }

    private static func result(_ table: String, _ columns: KeyValuePairs<String, CQLType>, _ rows: [[[UInt8]]]) -> StatementResult {
        result(table, columns: Array(columns), rows)
    }

    static func result(_ table: String, columns: [(key: String, value: CQLType)], _ rows: [[[UInt8]]]) -> StatementResult {
        guard !rows.isEmpty else { return .void }
        var cells = ByteWriter()
        for value in rows.joined() { cells.appendBytes(value) }
        let columns = ResultColumns(
            columns.map { ColumnSpecification(keyspace: "system_auth", table: table, name: $0.key, type: $0.value) }
        )
        return .rows(RowsResult(metadata: ResultMetadata(columns: columns), rowCount: rows.count, cells: cells.array))
    }
}
