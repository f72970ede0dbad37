// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
internal import Environment
import Model
internal import Node
import Storage

/// `restoreroles`: creates the users and roles of a backup that the cluster lacks.
///
/// Existing roles stay as they are, so a restore neither locks out its operator nor undoes a new password or a revoke.
struct RoleRestore: Sendable {
    private let saved: [RoleSchema]
    private let principal: Principal
    private let isDryRun: Bool
    private let context: AdminContext

    private var node: Node { context.node }

    init(_ arguments: AdminArguments, _ context: AdminContext) throws(AdminFailure) {
        saved = try arguments.savedSchema().roles.all
        principal = arguments.principal
        isDryRun = arguments.flag("dry_run", default: false)
        self.context = context
        if let problem = saved.lazy.compactMap({ Roles.problem(withName: $0.name) }).first {
            throw AdminFailure(.badRequest, "schema: \(problem)")
        }
    }

    func run() async throws(AdminFailure) -> RestoreStep {
        // Anybody else could make a superuser from a backup of their own making.
        guard node.privileges(of: principal).isSuperuser else {
            return RestoreStep(warnings: ["the backup's users, roles and grants are not restored; only a superuser can do that"])
        }
        let before: Roles = node.schema.roles
        var step: RestoreStep = RestoreStep()
        step.roles = saved.map(\.name).filter { before.conflict(withNew: $0) == nil }
        let kept: [String] = saved.filter { role in
            before.conflict(withNew: role.name).map { $0 != Self.copy(of: role, id: $0.id) } ?? false
        }.map { AdminService.quoted($0.name) }
        if !kept.isEmpty {
            step.warnings = [
                "existing roles keep their own passwords and grants, not the saved ones: \(kept.joined(separator: ", "))"
            ]
        }
        guard !isDryRun else { return step }
        try await RestoreTarget(context: context).changeSchema { edits(for: $0) }
        for name in step.roles ?? [] {
            let resource: String = "\(Resource.role(name))"
            node.audit.record(
                AuditEvent(.roleChange, user: principal.name, client: nil, port: .admin, action: "restore role", resource: resource)
            )
        }
        return step
    }

    private func edits(for schema: Schema) -> [SchemaEdit] {
        var result: Schema = schema
        var created: [RoleSchema] = []
        for role in saved where result.roles.conflict(withNew: role.name) == nil {
            // The id is new, so that connections of a dropped role do not come back to life.
            let copy: RoleSchema = Self.copy(
                of: role,
                id: UUID(random: node.environment.random.next(), node.environment.random.next())
            )
            created.append(copy)
            result.apply(.putRole(copy), version: result.version)
        }
        return created.map { role in
            var role: RoleSchema = role
            role.memberOf = Set(role.memberOf.compactMap { result.roles.conflict(withNew: $0)?.name })
            // A grant on something that is missing would apply to whatever gets its name later.
            role.grants = role.grants.filter { Self.exists($0.key, in: result) }
            return .putRole(role)
        }
    }

    private static func exists(_ resource: Resource, in schema: Schema) -> Bool {
        switch resource {
        case .table(let keyspace, let name): schema.table(keyspace, name) != nil
        case .role(let name): schema.roles[name] != nil
        default: resource.keyspace.map { schema.hasKeyspace($0) } ?? true
        }
    }

    private static func copy(of role: RoleSchema, id: UUID) -> RoleSchema {
        var copy: RoleSchema = RoleSchema(id: id, name: role.name)
        (copy.isSuperuser, copy.canLogin, copy.verifier) = (role.isSuperuser, role.canLogin, role.verifier)
        (copy.memberOf, copy.grants, copy.builtInRoles) = (role.memberOf, role.grants, role.builtInRoles)
        (copy.requestsPerSecondMax, copy.customData) = (role.requestsPerSecondMax, role.customData)
        copy.actionGrants = role.actionGrants
        return copy
    }
}
