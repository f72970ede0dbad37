// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Model

/// The tables of `system_auth`: a read-only view of the schema's roles, with Cassandra's columns.
enum SystemAuth {
    static let keyspace: SystemSchema.Definition = SystemSchema.Definition(
        name: "system_auth",
        replication: ["class": Replication.package + "SimpleStrategy", Replication.factorName: "1"],
        tables: [
            (
                "role definitions",
                "roles (role text PRIMARY KEY, can_login boolean, is_superuser boolean, member_of set<text>, salted_hash text)"
            ),
            ("role memberships lookup table", "role_members (role text, member text, PRIMARY KEY (role, member))"),
            (
                "permissions granted to db roles",
                "role_permissions (role text, resource text, permissions set<text>, PRIMARY KEY (role, resource))"
            ),
            (
                "index of db roles with permissions granted on a resource",
                "resource_role_permissons_index (resource text, role text, PRIMARY KEY (resource, role))"
            ),
            ("user network permissions", "network_permissions (role text PRIMARY KEY, dcs frozen<set<text>>)"),
        ]
    )

    static let hiddenVerifiersWarning: String =
        "salted_hash is shown as null: reading password verifiers needs GRANT SELECT ON system_auth.roles"

    /// Whether a table has password verifiers that a caller may not see.
    ///
    /// A grant on all keyspaces is usual for reports, and must not let them guess passwords offline.
    static func hidesVerifiers(of table: TableSchema, from principal: Principal, in schema: @autoclosure () -> Schema) -> Bool {
        guard table.keyspace == keyspace.name, table.name == "roles", principal.login?.checksPermissions == true else {
            return false
        }
        let privileges = Privileges(principal, in: schema())
        let resources = sequence(first: Resource.table(keyspace: table.keyspace, name: table.name), next: \.parent)
        let isGranted = resources.contains { resource in
            resource != .allKeyspaces && privileges.roles.contains { $0.grants[resource]?.contains(.select) == true }
        }
        return !isGranted && !privileges.isSuperuser
    }

    static func append(_ roles: Roles, of table: String, hidingVerifiers: Bool, to rows: inout VirtualRows) {
        for role in roles.all {
            let name = ValueCoding.text(role.name)
            switch table {
            case "roles":
                var row: VirtualRows.Row = [
                    "role": name, "can_login": ValueCoding.boolean(role.canLogin),
                    "is_superuser": ValueCoding.boolean(role.isSuperuser),
                ]
                row["member_of"] = role.memberOf.isEmpty ? nil : SystemTables.set(Array(role.memberOf))
                row["salted_hash"] = hidingVerifiers ? nil : role.verifier.map { ValueCoding.text($0.text) }
                rows.append(row)
            case "role_members": for group in role.memberOf { rows.append(["role": ValueCoding.text(group), "member": name]) }
            case "role_permissions", "resource_role_permissons_index":
                // Two resources can have one path, such as all tables and a collection named "*".
                let grants = Dictionary(role.listedGrants.map { ($0.key.path, $0.value) }) { $0.union($1) }
                for (path, permissions) in grants {
                    rows.append([
                        "role": name, "resource": ValueCoding.text(path), "permissions": SystemTables.set(permissions.names),
                    ])
                }
            default: break
            }
        }
    }
}
