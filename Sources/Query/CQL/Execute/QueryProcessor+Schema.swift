// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Statements that read and write no rows: USE, DESCRIBE, and changes of the schema.
extension QueryProcessor {
    /// Executes a statement that is neither a read nor a write.
    func execute(
        _ statement: Statement,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        switch statement {
        case .access(let access):
            try RoleExecution(processor: self, statement: access, origin: origin, completion: completion).start()
        case .use(let name):
            guard node.schema.usableKeyspace(name.name) != nil else {
                // The driver for C++ knows the error by these words, and by nothing before them.
                return completion(StatementOutcome(.failure(.invalid("Keyspace '\(name.name)' does not exist"))))
            }
            completion(StatementOutcome(.success(.setKeyspace(name.name))))
        case .describe(let describe):
            completion(StatementOutcome(self.describe(describe, origin)))
        case .truncate(let table) where (table.keyspace?.name ?? origin.keyspace) == "system_traces":
            truncateTraces(table.name.name, completion)
        default:
            changeSchema(statement, origin, completion)
        }
    }

    /// How many nodes each data center has.
    private var nodeCounts: [String: Int] {
        guard let view = node.coordinator?.view else { return [system.dataCenter: 1] }
        var counts: [String: Int] = [:]
        for node in view.nodes where node.state.ownsTokens {
            counts[node.location.dataCenter, default: 0] += 1
        }
        return counts
    }

    private func time(of statement: Statement) -> Int64 {
        guard case .alterTable(let alteration) = statement else { return node.environment.clock.microsecondsSinceEpoch() }
        // A column is dropped after all that this node has stamped, even if the wall clock was set back.
        if case .dropColumns = alteration.change { return max(clock.next(), clock.latestBeforeSetBack) }
        return clock.next()
    }

    private func changeSchema(
        _ statement: Statement,
        _ origin: StatementOrigin,
        isPrepared: Bool = false,
        _ completion: @escaping Completion
    ) {
        let keyspace = origin.keyspace
        let random = node.environment.random
        let now = time(of: statement)
        let nodeCounts = nodeCounts
        let colocatesByDefault = node.colocatesNewKeyspaces.value
        let foldsLetters: Bool = node.isEnabled(.foldedLetters)
        let automatic = node.proxy.automaticReplicationOfNewKeyspaces
        let planned = Collected<SchemaPlan?>(nil)
        let before = node.schema
        let tracking: SchemaTracking = SchemaTracking(node, isPrepared: isPrepared)
        node.changeSchema({ [gate] (schema) throws(CQLError) -> [SchemaEdit] in
            try gate.authorizeAgain(statement, origin, in: schema)
            let plan = try gate.auditing(statement.title, origin) { () throws(CQLError) in
                try SchemaPlanner.plan(
                    statement,
                    schema: schema,
                    currentKeyspace: keyspace,
                    nodeCounts: nodeCounts,
                    colocatesByDefault: colocatesByDefault,
                    automatic: automatic,
                    foldsLetters: foldsLetters,
                    now: now,
                    newID: { UUID(random: random.next(), random.next()) }
                )
            }
            let roles = RolePlanner(schema: schema, principal: origin.caller.principal, keyspace: keyspace)
            let created = plan.resources(createdBy: statement)
            planned.change {
                $0 = plan
                $0?.warnings += roles.creatorWarnings(on: created)
            }
            return tracking.completing(plan.edits + roles.creatorGrants(on: created), in: schema)
        }) { [self] result in
            if case .success = result, tracking.needsPreparation {
                return tracking.prepare { [self] error in
                    if let error { return completion(StatementOutcome(.failure(error))) }
                    changeSchema(statement, origin, isPrepared: true, completion)
                }
            }
            let plan = planned.value
            if let subject = plan?.subject { gate.record(.schemaChange, statement.title, on: subject, by: origin.caller, result) }
            if case .alterTable(let alteration) = statement, case .dropTable(_, let name)? = plan?.edits.first,
                name == alteration.replacedName
            {
                gate.record(.schemaChange, "DROP TABLE", on: plan?.subject, by: origin.caller, result)
            }
            switch result {
            case .failure(let error): completion(StatementOutcome(.failure(CQLError(schemaChange: error))))
            case .success(let after):
                tracking.finish(confirming: plan?.trackedTable) { [self] finished in
                    let more = (try? finished.get()) ?? []
                    let warnings = (plan.map { $0.warnings + $0.warningsOfStoredOptions(in: before) } ?? []) + more
                    guard let plan, let change = plan.change, !plan.edits.isEmpty else {
                        return completion(StatementOutcome(finished.map { _ in .void }, warnings: warnings))
                    }
                    onSchemaChange(plan.notices, SchemaAudience(before: before, after: after))
                    completion(StatementOutcome(finished.map { _ in .schemaChange(change) }, warnings: warnings))
                }
            }
        }
    }

    private func describe(
        _ statement: DescribeStatement,
        _ origin: StatementOrigin
    ) -> Result<StatementResult, CQLError> {
        var ownership: [String: [String]] = [:]
        if case .cluster = statement.target, let keyspace = origin.keyspace { ownership = rangeOwnership(of: keyspace) }
        let describer = Describer(
            keyspaces: schema(origin).visibleKeyspaces.compactMapValues(gate.privileges(origin).seen)
                .mapValues(node.proxy.automaticReplication.fitted),
            currentKeyspace: origin.keyspace,
            cluster: ClusterDescription(
                name: system.clusterName,
                partitioner: SystemContext.partitionerName,
                snitch: SystemContext.snitchName,
                rangeOwnership: ownership
            )
        )
        do throws(DescribeError) {
            return .success(.rows(DescribeRows.rows(try describer.describe(statement))))
        } catch {
            return .failure(.invalid(error.message))
        }
    }

    /// For each token of the ring, at which a range ends: the nodes that have the range's rows of a keyspace.
    private func rangeOwnership(of keyspace: String) -> [String: [String]] {
        var owners: [String: [String]] = [:]
        // A slash stands before each address, as Cassandra writes them.
        if let view = node.coordinator?.view, let map = view.placement(of: keyspace)?.map {
            for record in view.nodes where record.state.ownsTokens {
                for token in record.tokens {
                    let records = map.replicas(of: token).natural.compactMap { view.node($0) }
                    owners[token.description] = records.map { "/\($0.address)" }
                }
            }
        } else {
            let address = NodeAddress(ip: system.listenAddress, port: UInt16(truncatingIfNeeded: system.listenPort))
            for token in system.tokens { owners[token.description] = ["/\(address)"] }
        }
        return owners
    }
}

extension CQLError {
    init(schemaChange error: SchemaChangeError<CQLError>) {
        switch error {
        case .refused(let error): self = error
        case .storage(let error): self.init(.server, error.description)
        // Not the server's error: drivers would try it on the next node.
        case .untimely(let text): self.init(.config, text)
        case .cluster(let text): self.init(.server, text)
        }
    }
}

extension SchemaPlan {
    /// What its first edit changes, for the audit log.
    fileprivate var subject: String? {
        switch edits.first {
        case .putKeyspace(let name, _, _), .dropKeyspace(let name), .putLabels(let name, _): Resource.keyspace(name).description
        case .putTable(let table): table.resource.description
        case .dropTable(let keyspace, let name): Resource.table(keyspace: keyspace, name: name).description
        case .putType(let type): "<type \(type.keyspace).\(type.name)>"
        case .dropType(let keyspace, let name): "<type \(keyspace).\(name)>"
        case .putRole, .dropRole, .setting, nil: nil
        }
    }

    /// The resources on which the author of the statement gets all permissions.
    fileprivate func resources(createdBy statement: Statement) -> [Resource] {
        switch (statement, edits.first) {
        case (.createKeyspace, .putKeyspace(let name, _, _)): [.keyspace(name), .functions(keyspace: name)]
        case (.createTable, .putTable(let table)), (.copyTable, .putTable(let table)): [table.resource]
        default: []
        }
    }
}
