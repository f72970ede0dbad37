// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Chooses how a SELECT is read: as a vector search, one row by its key, a virtual table or key ranges.
extension QueryProcessor {
    func select(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        try parameters.requireReadable()
        let mode: TableOptions.TransactionalMode = plan.table.options.transactionalMode
        if mode == .full || mode == .mixedReads && parameters.consistency.isSerial, plan.restrictions.namesPartitions,
            !plan.isTopK
        {
            return try selectSerially(plan, statement, parameters, origin, completion)
        }
        try selectRows(plan, statement, parameters, origin, completion)
    }

    /// Reads at the request's level, without regard to transactions.
    func selectRows(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        let remote = ReplicaSource(of: plan.table.keyspace, at: parameters.consistency, node)
        if let nearest = plan.nearest {
            return try compute(origin, completion) { [self] (_) throws(CQLError) in
                try bind(statement, parameters) { (bindings) throws(CQLError) in
                    try NearestSelect(plan, nearest, bindings, parameters, remote, self)
                }
            } then: {
                $0.start(origin, completion)
            }
        }
        if let words = plan.words {
            return try compute(origin, completion) { [self] (_) throws(CQLError) in
                try bind(statement, parameters) { (bindings) throws(CQLError) in
                    try WordSelect(plan, words, bindings, parameters, self)
                }
            } then: {
                $0.start(origin, completion)
            }
        }
        let isScan: Bool = !plan.restrictions.namesPartitions && !SystemSchema.isVirtual(plan.table)
        let source: ReplicaSource? = remote ?? (isScan ? ReplicaSource(interleavedOn: node) : nil)
        let awaitsSync: Bool = remote == nil && parameters.consistency.isSerial
        try read(plan, statement, parameters, origin, source, awaitsSync ? afterSync(completion) : completion)
    }

    private func read(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ remote: ReplicaSource?,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        // The short way doesn't ask replicas what they have read.
        if statement.isPointRead, parameters.pagingState == nil, remote?.level.isSerial != true,
            remote == nil || origin.meter == nil,
            statement.takesShortPath(parameters.values)
        {
            return try readPoint(plan, statement, parameters, origin, remote, completion)
        }
        let parts: [TokenRange]? = scanParts(for: plan, remote)
        @Sendable func makeRequest() throws(CQLError) -> SelectRequest {
            try bind(statement, parameters, time: origin.functionTime) { (bindings) throws(CQLError) in
                try SelectRequest(plan, bindings, parameters, node.shardMap, remote?.map, memory(for: origin), parts: parts)
            }
        }
        // `compute` would allocate both closures for each request.
        if let request = try attempt(origin, { () throws(CQLError) in try makeRequest() }) {
            return try read(request, statement, parameters, origin, remote, completion)
        }
        try computeOffShard(origin, completion) { (_) throws(CQLError) in
            try makeRequest()
        } then: { [self] (request) throws(CQLError) in
            try read(request, statement, parameters, origin, remote, completion)
        }
    }

    /// Where a scan of interleaved shards is cut. Only the pieces of an aggregation are read in parallel.
    private func scanParts(for plan: SelectPlan, _ source: ReplicaSource?) -> [TokenRange]? {
        guard node.shardMap.isInterleaved, !plan.restrictions.namesPartitions, source != nil || SystemSchema.isVirtual(plan.table)
        else {
            return nil
        }
        return plan.isAggregate && plan.restrictions.filters.isEmpty && source != nil
            ? node.proxy.scanRanges(of: plan.table) : [.all]
    }

    private func read(
        _ request: SelectRequest,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ remote: ReplicaSource?,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        let plan: SelectPlan = request.plan
        if SizeEstimates.isTable(plan.table) { return SizeEstimates.read(request, self, origin, completion) }
        if ConnectedClients.isTable(plan.table) { return ConnectedClients.read(request, self, origin, completion) }
        let virtual =
            SystemSchema.isVirtual(plan.table)
            ? SlowStatements(self).memtable(for: plan.table, origin)
                ?? systemTables(origin).memtable(for: plan.table, schema: schema(origin), within: request.pieces.map(\.bounds))
            : nil
        var completion = completion
        if virtual != nil, plan.slots.contains(where: { $0.name == "salted_hash" }),
            SystemAuth.hidesVerifiers(of: plan.table, from: origin.caller.principal, in: schema(origin))
        {
            completion = { [completion] outcome in
                var outcome = outcome
                outcome.warnings.append(SystemAuth.hiddenVerifiersWarning)
                completion(outcome)
            }
        }
        let question =
            virtual == nil && remote == nil && origin.meter == nil && plan.isShareable && plan.restrictions.namesPartitions
                && request.pieces.count <= ReadQuestion.piecesMax && !origin.readsAtomically
            ? request.question(statement, parameters) : nil
        try SelectExecution(
            request,
            question: question,
            of: self,
            virtual: virtual,
            remote: remote,
            origin: origin,
            completion: completion
        ).start()
    }

    /// A serial read sees nothing that a crash could take back: it is answered when what it saw is durable.
    private func afterSync(_ completion: @escaping Completion) -> Completion {
        { [node] outcome in
            node.whenDurable { error in
                var answer = outcome
                if let error { answer = StatementOutcome(.failure(CQLError(storage: error)), kind: outcome.kind) }
                if answer.kind != nil { answer.kind = .serialRead }
                completion(answer)
            }
        }
    }
}
