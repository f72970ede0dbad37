// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Model

/// Decides whether a principal may run a statement, by Cassandra 5.0's rules.
///
/// Its switches have no default, so that a new kind of statement does not compile without a decision.
struct StatementAuthorizer {
    let privileges: Privileges
    let schema: Schema
    /// The keyspace of unqualified names.
    let keyspace: String?

    /// The tables of `system` that drivers need; every role may read them and the schema tables.
    private static let publicSystemTables: Set<String> = ["local", "peers", "peers_v2", "size_estimates", "table_estimates"]

    /// The resource on which reading a table needs SELECT: the base table for a materialized view.
    ///
    /// Nil if a login suffices.
    static func resource(reading table: TableSchema, in schema: @autoclosure () -> Schema) -> Resource? {
        switch table.keyspace {
        case "system_schema", "system_virtual_schema": nil
        case "system" where publicSystemTables.contains(table.name): nil
        // It shows each role only its own statements.
        case "system_views" where table.isSlowQueries: nil
        default: table.governing(in: schema())
        }
    }

    /// Checks a planned statement.
    ///
    /// Reads and writes of tables do not evaluate `schema`, which is costly to copy.
    static func authorize(
        _ statement: PreparedStatement,
        _ privileges: Privileges,
        in schema: @autoclosure () -> Schema
    ) throws(AccessDenied) {
        try privileges.requireLogin()
        switch statement.plan {
        case .select(let plan):
            if plan.table.view != nil, privileges.allows(.select, on: plan.table.resource) { return }
            if let resource = resource(reading: plan.table, in: schema()) { try privileges.require(.select, on: resource) }
        case .write(let plan): try privileges.require(plan.neededPermissions, on: plan.table.resource)
        case .batch(let plan):
            for write in plan.writes { try privileges.require(write.neededPermissions, on: write.table.resource) }
        case .transaction(let plan):
            for select in plan.selects { try privileges.require(.select, on: select.table.resource) }
            for write in plan.writes { try privileges.require(.modify, on: write.table.resource) }
        case .other(let other): try Self(privileges: privileges, schema: schema(), keyspace: statement.keyspace).authorize(other)
        }
    }

    /// Checks a statement that has no plan.
    func authorize(_ statement: Statement) throws(AccessDenied) {
        try privileges.requireLogin()
        switch statement {
        case .use, .describe: break
        // Reads and writes have plans, and are checked by those.
        case .select(let select): try require(.select, on: table(select.table))
        case .insert(let insert): try require(.modify, on: table(insert.table))
        case .update(let update): try require(.modify, on: table(update.table))
        case .delete(let delete): try require(.modify, on: table(delete.table))
        case .batch(let batch): for member in batch.members { try require(.modify, on: table(member.table)) }
        case .transaction(let transaction):
            for select in transaction.selects { try require(.select, on: table(select.table)) }
            for write in transaction.writes { try require(.modify, on: table(write.table)) }
        case .explain(let explained, _): try authorize(explained)
        case .bulk(let bulk): try require(.modify, on: table(bulk.table))
        case .truncate(let name): try require(.modify, on: table(name))
        case .createKeyspace: try require(.create, on: .allKeyspaces)
        case .alterKeyspace(let alter): try require(.alter, on: .keyspace(alter.keyspace.name))
        case .dropKeyspace(let drop): try require(.drop, on: .keyspace(drop.keyspace.name))
        case .createTable(let create): try require(.create, on: allTables(around: create.table))
        case .copyTable(let copy):
            try require(.create, on: allTables(around: copy.table))
            try require(.select, on: table(copy.source))
        case .label(let label):
            switch label.subject {
            case .keyspace(let name): try require(.alter, on: .keyspace(name.name))
            case .table(let name, _): try require(.alter, on: table(name))
            case .type(let name, _): try require(.alter, on: allTables(around: name))
            }
        case .alterTable(let alter): try authorize(alter)
        case .dropTable(let drop): try require(.drop, on: table(drop.name))
        case .createIndex(let create): try require(.alter, on: table(create.table))
        case .dropIndex(let drop):
            try require(.alter, on: definition(around: drop.name)?.tableOfIndex(drop.name.name.name)?.resource)
        case .createType(let create): try require(.create, on: allTables(around: create.name))
        case .alterType(let alter): try require(.alter, on: allTables(around: alter.name))
        case .dropType(let drop): try require(.drop, on: allTables(around: drop.name))
        case .createView(let create):
            try require(.alter, on: table(QualifiedName(keyspace: create.name.keyspace, name: create.select.table.name)))
        case .alterView(let alter): try require(.alter, on: base(ofView: alter.name))
        case .dropView(let drop): try require(.alter, on: base(ofView: drop.name))
        case .createFunction(let create): try require(.create, on: functions(around: create.name))
        case .createAggregate(let create): try require(.create, on: functions(around: create.name))
        case .dropFunction(let drop), .dropAggregate(let drop): try require(.drop, on: functions(around: drop.name))
        case .createTrigger, .dropTrigger: try requireSuperuser("Only superusers are allowed to perform \(statement.title) queries")
        case .access(let access): try authorize(access)
        }
    }

    /// The role `readWrite` has ALTER for the sake of indexes, which must not let it uncover masked values.
    private func authorize(_ alter: AlterTableStatement) throws(AccessDenied) {
        try require(.alter, on: table(alter.table))
        if let name = alter.replacedName ?? alter.copiedName {
            // The rows become readable under the grants of the other name.
            try require([.select, .drop], on: table(alter.table))
            try require(.create, on: allTables(around: alter.table))
            try require([.modify, .drop], on: keyspace(of: alter.table).map { .table(keyspace: $0, name: name) })
        }
        let uncovered: [Identifier] =
            switch alter.change {
            case .mask(let column, _, _): [column]
            // Values that are newer than the drop return without their mask when the column is added again.
            case .dropColumns(let columns, _, let timestamp): timestamp == nil ? [] : columns
            case .addColumns, .renameColumns, .alterType, .constrain, .dropCompactStorage, .setProperties: []
            }
        guard let table = definition(around: alter.table)?.tables[alter.table.name.name],
            uncovered.compactMap({ table.column($0.name) }).contains(where: { table.masks.byColumn[$0.id] != nil })
        else { return }
        let isGranted = [table.resource, .allTables(keyspace: table.keyspace)].contains { resource in
            privileges.roles.contains { $0.grants[resource]?.contains(.alter) == true }
        }
        if !isGranted, !privileges.allows(.alter, on: .keyspace(table.keyspace)) { try require(.unmask, on: table.resource) }
    }

    // MARK: Roles

    private func authorize(_ statement: AccessStatement) throws(AccessDenied) {
        switch statement {
        case .createRole(_, _, let options, _):
            try require(.create, on: .allRoles)
            for case .superuser(true) in options { try requireSuperuser("Only superusers can create a role with superuser status") }
            for case .options in options { try requireSuperuser("Only superusers are allowed to set OPTIONS") }
        case .alterRole(let name, _, let options, _): try authorize(altering: name.name, options)
        case .dropRole(let name, _, _):
            try require(.drop, on: .role(name.name))
            if schema.roles[name.name].map(schema.roles.isSuperuser) == true {
                try requireSuperuser("Only superusers can drop a role with superuser status")
            }
        case .grantRole(let role, _), .revokeRole(let role, _): try require(.authorize, on: .role(role.name))
        case .grant(let names, let written, _), .revoke(let names, let written, _):
            let resource = written.resolved(in: keyspace)
            try require(.authorize, on: resource)
            try require(Permissions(names: names).intersection(resource?.applicablePermissions ?? []), on: resource)
        case .listUsers, .listRoles(of: nil, _): break
        case .listSuperusers: try require(.describe, on: .allRoles)
        case .listRoles(let role?, _):
            guard mayDescribe(role.name) else { throw AccessDenied("You are not authorized to view roles granted to \(role.name)") }
        case .listPermissions(_, _, let role, _):
            guard role.map({ mayDescribe($0.name) }) ?? privileges.allows(.describe, on: .allRoles) else {
                throw AccessDenied("You are not authorized to view \(role?.name ?? "everyone")'s permissions")
            }
        case .addIdentity, .dropIdentity: try requireSuperuser("Only superusers are allowed to perform \(statement.title) queries")
        }
    }

    private func authorize(altering name: String, _ options: [AccessStatement.Option]) throws(AccessDenied) {
        let isOwn = name == privileges.principal.name
        if !isOwn { try require(.alter, on: .role(name)) }
        for option in options {
            switch option {
            case .password, .generatedPassword, .generatedName: break
            case .superuser:
                guard !has(role: name) else {
                    throw AccessDenied("You aren't allowed to alter your own superuser status or that of a role granted to you")
                }
                try requireSuperuser("Only superusers are allowed to alter superuser status")
            // The last superuser could lock everybody out.
            case .login(false) where isOwn: throw AccessDenied("You aren't allowed to alter LOGIN of your own role")
            case .options: try requireSuperuser("Only superusers are allowed to alter OPTIONS")
            case .login, .datacenters, .addressRanges:
                if isOwn { try requireSuperuser("You aren't allowed to alter \(option.name)") }
            }
        }
    }

    private func has(role name: String) -> Bool { privileges.roles.contains { $0.name == name } }

    private func mayDescribe(_ role: String) -> Bool { has(role: role) || privileges.allows(.describe, on: .role(role)) }

    // MARK: Resources

    /// A nil resource needs no permission: it is public, or the statement names nothing that exists and so will have no effect.
    private func require(_ needed: Permissions, on resource: Resource?) throws(AccessDenied) {
        if let resource { try privileges.require(needed, on: resource) }
    }

    private func requireSuperuser(_ message: String) throws(AccessDenied) {
        guard privileges.isSuperuser else { throw AccessDenied(message) }
    }

    private func keyspace(of name: QualifiedName) -> String? { name.keyspace?.name ?? keyspace }

    private func definition(around name: QualifiedName) -> KeyspaceSchema? { keyspace(of: name).flatMap { schema.keyspaces[$0] } }

    private func table(_ name: QualifiedName) -> Resource? { keyspace(of: name).map { .table(keyspace: $0, name: name.name.name) } }

    private func allTables(around name: QualifiedName) -> Resource? { keyspace(of: name).map { .allTables(keyspace: $0) } }

    private func functions(around name: QualifiedName) -> Resource? { keyspace(of: name).map { .functions(keyspace: $0) } }

    private func base(ofView name: QualifiedName) -> Resource? {
        definition(around: name)?.tables[name.name.name]?.view.flatMap { schema.table(id: $0.base) }?.resource
    }
}

extension WritePlan {
    /// A conditional write also returns the row's values.
    var neededPermissions: Permissions { condition.isConditional ? [.select, .modify] : .modify }
}

extension TableSchema {
    var resource: Resource { .table(keyspace: keyspace, name: name) }
}
