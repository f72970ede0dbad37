// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node

/// Executes an authorized statement about roles or permissions.
struct RoleExecution: Sendable {
    let processor: QueryProcessor
    let statement: AccessStatement
    let origin: StatementOrigin
    let completion: QueryProcessor.Completion

    func start() throws(CQLError) {
        let planner = planner(processor.schema(origin))
        let listing = RoleListing(planner: planner, privileges: Privileges(planner.principal, in: planner.schema))
        let result: StatementResult
        switch statement {
        case .listRoles(let role, let isRecursive): result = try listing.roles(of: role, isRecursive: isRecursive)
        case .listUsers: result = try listing.users()
        case .listSuperusers: result = listing.superusers()
        case .listPermissions(let names, let resource, let role, let isRecursive):
            result = try listing.permissions(names, on: resource, of: role, isRecursive: isRecursive)
        default: return hashPassword(try GeneratedCredentials(for: statement, random: processor.node.environment.random))
        }
        completion(StatementOutcome(.success(result)))
    }

    private func planner(_ schema: Schema) -> RolePlanner {
        RolePlanner(schema: schema, principal: origin.caller.principal, keyspace: origin.keyspace)
    }

    private func hashPassword(_ generated: GeneratedCredentials) {
        // The planner reports a password that cannot be set.
        guard let password = generated.statement.plainPassword, PasswordVerifier.problem(withPassword: password) == nil else {
            return change(generated, verifier: nil)
        }
        processor.node.logins.makeVerifier(password: password) { result in
            switch result {
            case .success(let verifier): change(generated, verifier: verifier)
            case .failure(let failure): completion(StatementOutcome(.failure(CQLError(.overloaded, failure.description))))
            }
        }
    }

    private func change(_ generated: GeneratedCredentials, verifier: PasswordVerifier?) {
        let random = processor.node.environment.random
        let newID = UUID(random: random.next(), random.next())
        let planned = Collected(RolePlanner.Plan())
        processor.node.changeSchema { (schema) throws(CQLError) -> [SchemaEdit] in
            try processor.gate.authorizeAgain(.access(statement), origin, in: schema)
            let plan = try planner(schema).plan(generated.statement, verifier: verifier, newID: newID)
            planned.change { $0 = plan }
            return plan.edits
        } done: { result in
            var plan = planned.value
            if !plan.edits.isEmpty {
                processor.gate.record(.roleChange, statement.title, on: plan.summary, by: origin.caller, result)
            }
            if case .failure(let error) = result { return completion(StatementOutcome(.failure(CQLError(schemaChange: error)))) }
            if origin.caller.principal == .unrestricted, !processor.node.options.security.requiresLogin {
                plan.warnings.append(
                    "Roles and permissions are stored, but not enforced until authenticator and authorizer are set"
                )
            }
            completion(StatementOutcome(.success(plan.edits.isEmpty ? .void : generated.result), warnings: plan.warnings))
        }
    }
}
