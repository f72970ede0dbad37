// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Bytes
internal import CQLProtocol
internal import Model
internal import Node
internal import Storage

/// Turns the statements that change roles and grants into schema edits, by Cassandra 5.0's rules.
///
/// It checks no permissions: `StatementAuthorizer` does.
struct RolePlanner {
    struct Plan {
        var edits: [SchemaEdit] = []
        var warnings: [String] = []
        /// What was changed, for the audit log.
        var summary: String = ""
    }

    private static let limitMax: Int = 1_000_000_000

    let schema: Schema
    let principal: Principal
    /// The keyspace of unqualified names.
    let keyspace: String?

    /// - Parameters:
    ///   - statement: any but LIST.
    ///   - verifier: the hash of its `plainPassword`.
    ///   - newID: the id of the role, if it creates one.
    func plan(_ statement: AccessStatement, verifier: PasswordVerifier?, newID: UUID) throws(CQLError) -> Plan {
        switch statement {
        case .createRole(let name, let ifNotExists, let options, let isUser):
            if let problem = Roles.problem(withName: name.name) { throw .invalid(problem) }
            var role = RoleSchema(id: newID, name: name.name)
            role.canLogin = isUser
            try Self.apply(options, verifier, to: &role)
            if let other = schema.roles.conflict(withNew: role.name) {
                guard other.name == role.name else { throw .invalid("\(role.name) already exists under the name \(other.name)") }
                guard ifNotExists else { throw .invalid("\(role.name) already exists") }
                return Plan()
            }
            return Plan(edits: [.putRole(role)] + creatorGrants(on: [.role(role.name)]), summary: Self.summary(role, options))
        case .alterRole(let name, let ifExists, let options, _):
            guard !options.isEmpty else { throw .invalid("ALTER [ROLE|USER] can't be empty") }
            if ifExists, schema.roles[name.name] == nil { return Plan() }
            var role = try role(name)
            try Self.apply(options, verifier, to: &role)
            return Plan(edits: [.putRole(role)], summary: Self.summary(role, options))
        case .dropRole(let name, let ifExists, _):
            if ifExists, schema.roles[name.name] == nil { return Plan() }
            guard try role(name).name != principal.name else { throw .invalid("Cannot DROP primary role for current login") }
            return Plan(edits: [.dropRole(name: name.name)], summary: Resource.role(name.name).description)
        case .grantRole(let granted, let grantee): return try grant(try role(granted), to: try role(grantee))
        case .revokeRole(let revoked, let member):
            let revoked = try role(revoked)
            var member = try role(member)
            guard member.memberOf.remove(revoked.name) != nil else {
                throw .invalid("\(member.name) is not a member of \(revoked.name)")
            }
            return Plan(edits: [.putRole(member)], summary: "\(Resource.role(revoked.name)) FROM \(member.name)")
        case .grant(let names, let resource, let role): return try change(names, on: resource, of: role, isGrant: true)
        case .revoke(let names, let resource, let role): return try change(names, on: resource, of: role, isGrant: false)
        case .addIdentity, .dropIdentity: throw .notYet(statement.title)
        case .listRoles, .listUsers, .listSuperusers, .listPermissions: return Plan()
        }
    }

    /// The edit that gives the creator of new resources all permissions on them; none while permissions are off.
    func creatorGrants(on resources: [Resource]) -> [SchemaEdit] {
        guard !resources.isEmpty, principal.login?.checksPermissions == true, var creator = principal.role(in: schema) else {
            return []
        }
        for resource in resources { creator.grants[resource] = resource.applicablePermissions.subtracting(withheld(on: resource)) }
        return [.putRole(creator)]
    }

    /// A warning for each new resource on which its creator does not get all permissions.
    func creatorWarnings(on resources: [Resource]) -> [String] {
        resources.filter { !withheld(on: $0).isEmpty }.compactMap(\.keyspace).map {
            "Keyspace \($0) already has a history, so creating it grants no SELECT, UNMASK or AUTHORIZE on it;"
                + " you get them on the tables that you create"
        }
    }

    /// A keyspace that replaces a placeholder keeps its history, which may hold the rows of dropped tables.
    private func withheld(on resource: Resource) -> Permissions {
        guard case .keyspace(let name) = resource, TrackedKeyspace(name, in: schema) != nil else { return [] }
        let reading: Permissions = [.select, .unmask, .authorize]
        return reading.subtracting(Privileges(principal, in: schema).permissions(on: resource))
    }

    func role(_ name: Identifier) throws(CQLError) -> RoleSchema {
        if let role = schema.roles[name.name] { return role }
        let hint: String? = schema.roles.account(name.name).map { "; the user of that name is the role \"\($0.name)\"" }
        throw .invalid("Role \(name.name) doesn't exist\(hint ?? "")")
    }

    /// The resource that a statement names, which must exist.
    func resource(_ written: AccessStatement.Resource) throws(CQLError) -> Resource {
        guard let resource = written.resolved(in: keyspace) else {
            switch written {
            case .function(let name, _): throw .invalid("Resource <function \(name.name.name)> doesn't exist")
            case .beans: throw .invalid("Tholos has no named MBeans; use ALL MBEANS for the admin port")
            default: throw .invalid("No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename")
            }
        }
        let exists =
            switch resource {
            case .table(let keyspace, let name): schema.table(keyspace, name)?.isHiddenFromCQL == false
            case .role(let name): schema.roles[name] != nil
            default: resource.keyspace.map { schema.usableKeyspace($0) != nil } ?? true
            }
        guard exists else { throw .invalid("Resource \(resource) doesn't exist") }
        return resource
    }

    func requireAuthorizer(for operation: String) throws(CQLError) {
        guard principal.login?.checksPermissions == false else { return }
        throw .invalid("\(operation) operation is not supported by AllowAllAuthorizer; set authorizer: CassandraAuthorizer")
    }

    // MARK: Grants

    private func grant(_ granted: RoleSchema, to grantee: RoleSchema) throws(CQLError) -> Plan {
        // The second pair would close a cycle.
        for (member, group) in [(grantee, granted), (granted, grantee)]
        where schema.roles.inherited(by: member).contains(where: { $0.id == group.id }) {
            throw .invalid("\(member.name) is a member of \(group.name)")
        }
        var grantee = grantee
        grantee.memberOf.insert(granted.name)
        return Plan(edits: [.putRole(grantee)], summary: "\(Resource.role(granted.name)) TO \(grantee.name)")
    }

    private func change(
        _ names: [String],
        on written: AccessStatement.Resource,
        of name: Identifier,
        isGrant: Bool
    ) throws(CQLError) -> Plan {
        var role = try role(name)
        let resource = try resource(written)
        let named = Permissions(names: names).intersection(resource.applicablePermissions)
        guard !named.isEmpty else {
            throw CQLError(.syntax, "Resource \(resource) does not support any of the requested permissions")
        }
        try requireAuthorizer(for: isGrant ? "GRANT" : "REVOKE")
        let old = role.grants[resource] ?? []
        let changed = isGrant ? named.subtracting(old) : named.intersection(old)
        let new = old.symmetricDifference(changed)
        role.grants[resource] = new.isEmpty ? nil : new
        let list = { (permissions: Permissions) in permissions.names.joined(separator: ", ") }
        var plan = Plan(
            edits: changed.isEmpty ? [] : [.putRole(role)],
            summary: "\(list(changed)) ON \(resource) \(isGrant ? "TO" : "FROM") \(role.name)"
        )
        if changed != named, changed.isEmpty || names != ["all"] {
            let state = isGrant ? "already" : "not"
            plan.warnings.append("Role '\(role.name)' was \(state) granted \(list(named.subtracting(changed))) on \(resource)")
        }
        for builtIn in role.builtInRoles where !isGrant && !builtIn.permissions(on: resource).isDisjoint(with: named) {
            let (kept, database) = builtIn.documentName
            plan.warnings.append(
                "Role '\(role.name)' keeps access through \(kept) on \(database); remove that with revokeRolesFromUser"
            )
        }
        return plan
    }

    // MARK: Options

    private static func apply(
        _ options: [AccessStatement.Option],
        _ verifier: PasswordVerifier?,
        to role: inout RoleSchema
    ) throws(CQLError) {
        var seen: Set<String> = []
        for option in options {
            guard seen.insert(option.name).inserted else {
                throw CQLError(.syntax, "Multiple definition for property '\(option.name)'")
            }
            switch option {
            case .password(let password, isHashed: false):
                if let problem = PasswordVerifier.problem(withPassword: password) { throw .invalid(problem) }
                role.verifier = verifier
            case .password(let text, isHashed: true):
                guard let given = PasswordVerifier(text: text) else {
                    throw .invalid("Invalid hashed password value: expected \(PasswordVerifier.textForms)")
                }
                role.verifier = given
            case .superuser(let isOn): role.isSuperuser = isOn
            case .login(let isOn): role.canLogin = isOn
            case .options(let entries): role.requestsPerSecondMax = try limit(in: entries)
            case .datacenters(nil), .addressRanges(nil), .generatedName: break
            case .generatedPassword: invariantFailure("a password is generated before its statement is planned")
            case .datacenters, .addressRanges: throw .notYet(option.name)
            }
        }
    }

    private static func limit(in entries: [Property.Entry]) throws(CQLError) -> Int? {
        let name = RoleSchema.limitOption
        var limit: Int?
        for entry in entries {
            guard entry.key.text == name else {
                throw .invalid("Unknown role option '\(entry.key.text)'; the only one is '\(name)'")
            }
            guard let number = Int(entry.value.text), (0...limitMax).contains(number) else {
                throw .invalid("\(name): expected a whole number from 0 (no limit) to \(limitMax), got '\(entry.value.text)'")
            }
            limit = number == 0 ? nil : number
        }
        return limit
    }

    private static func summary(_ role: RoleSchema, _ options: [AccessStatement.Option]) -> String {
        let settings = options.map { option in
            switch option {
            case .superuser(let isOn), .login(let isOn): "\(option.name) = \(isOn)"
            case .options: "\(RoleSchema.limitOption) = \(role.requestsPerSecondMax ?? 0)"
            case .password, .generatedPassword, .generatedName, .datacenters, .addressRanges: option.name
            }
        }
        return "\(Resource.role(role.name))\(settings.isEmpty ? "" : " WITH ")\(settings.joined(separator: " AND "))"
    }
}
