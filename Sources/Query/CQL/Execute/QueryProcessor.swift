// SPDX-License-Identifier: Apache-2.0

internal import Access
package import Admission
internal import Bytes
package import CQLProtocol
internal import Cluster
internal import Environment
package import Model
package import Node
internal import Storage
import Synchronization

/// Executes CQL on a node: parses, plans, and hands reads and writes to the shards.
///
/// Any thread may call it. A completion is called on the thread that finishes the statement: the
/// caller's own, within the call, when everything is at hand. If it is a shard's, most answers of other shards come there, too.
package final class QueryProcessor: Sendable {
    package typealias Completion = @Sendable (StatementOutcome) -> Void

    package let node: Node
    let proxy: StorageProxy
    let system: SystemContext
    package let limits: QueryLimits
    /// `QueryLimits.pageTimeMax` as it is now.
    private let pageTime: Atomic<UInt64>
    private let prepared: StatementCache
    let memory: StatementMemory
    let gate: AccessGate
    package let admission: AdmissionControl
    let clock: WriteClock
    let batchLog = BatchLog()
    let transactionQueue: PartitionQueue = PartitionQueue()
    /// The reads of each shard that others may join.
    let sharedReads: [SharedReads]
    /// The writes of one partition, for each shard from which they come.
    let writers: [ShardWriter]
    /// The reads of rows of other shards, for each shard from which they come.
    let trips: [OutgoingTrips]
    /// The scratch memory of each shard's executor.
    private let builders: [WriteBuilder]
    /// What meters the attempts on each shard.
    let slices: [MeteredStatement]
    /// Told of every schema change, for events.
    let onSchemaChange: @Sendable ([SchemaNotice], SchemaAudience) -> Void

    /// The keyspaces that every node has, to open it with.
    package static let systemSchema: Schema = {
        var schema = SystemSchema.schema
        schema.apply(.putTable(BatchTable.schema), version: schema.version)
        schema.apply(.putTable(PaxosStore.table), version: schema.version)
        schema.apply(.putTable(OpenWriteStore.table), version: schema.version)
        schema.apply(.putTable(RecordStore.table), version: schema.version)
        for table in SystemSchema.traceTables { schema.apply(.putTable(table), version: schema.version) }
        return schema
    }()

    package init(
        node: Node,
        system: SystemContext,
        limits: QueryLimits = QueryLimits(),
        admission: AdmissionControl? = nil,
        onSchemaChange: @escaping @Sendable ([SchemaNotice], SchemaAudience) -> Void = { _, _ in }
    ) {
        self.node = node
        proxy = node.proxy
        writers = node.shards.map { ShardWriter(on: $0, of: node) }
        self.system = system
        self.limits = limits.fitted(to: node)
        pageTime = Atomic(limits.pageTimeMax)
        memory = StatementMemory(node, self.limits)
        self.onSchemaChange = onSchemaChange
        prepared = StatementCache(
            shardCount: node.shards.count,
            countMax: limits.preparedStatementsMax,
            sizeMax: self.limits.preparedSizeMax,
            budget: node.memory
        )
        builders = node.shards.map { _ in WriteBuilder(node) }
        slices = node.shards.map { _ in MeteredStatement(node.computePool) }
        gate = AccessGate(node)
        self.admission = admission ?? AdmissionControl(clock: node.environment.clock, executors: node.shards.map(\.executor))
        clock = node.writeClock
        let sharedReads = node.shards.map { _ in SharedReads(of: node) }
        self.sharedReads = sharedReads
        trips = node.shards.map { OutgoingTrips(from: $0, among: node.shards, sharedReads) }
        node.scanPrograms.register { [weak node] program in node.flatMap { AggregateFold.load(program, $0.schema) } }
    }

    /// `limits` with the present `pageTimeMax`.
    var pageLimits: QueryLimits {
        var current: QueryLimits = limits
        current.pageTimeMax = pageTime.load(ordering: .relaxed)
        return current
    }

    /// Changes how long later pages may take, and how long requests wait for memory.
    package func update(times limits: QueryLimits) {
        pageTime.store(limits.pageTimeMax, ordering: .relaxed)
        memory.waitTime.store(limits.memoryWaitMax, ordering: .relaxed)
    }

    /// How many reads have had the answer of another that asked the same.
    package var joinedReadCount: Int { sharedReads.reduce(0) { $0 + $1.joinedCount } }

    // MARK: Requests

    /// Executes a statement's text.
    package func query(
        _ text: String,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) {
        do throws(CQLError) {
            try gate.requireLogin(origin, for: "QUERY")
            let keyspace = try defaultKeyspace(parameters.keyspace, origin)
            try compute(origin, completion) { [self] (origin) throws(CQLError) in
                // It reads on one shard at most, and once.
                try gate.auditing("QUERY", origin) { () throws(CQLError) in try plan(text, keyspace, schema(origin), readerCount: 1) }
            } then: { [self] (statement) throws(CQLError) in
                let completion = try memory(for: origin).holding(unprepared: statement, completion)
                try execute(statement, parameters, origin, SlowStatements(self).timing([statement], origin, completion))
            }
        } catch {
            completion(StatementOutcome(.failure(error)))
        }
    }

    /// Prepares a statement within the call, however long that takes.
    ///
    /// - Parameter named: the keyspace that the request itself names, if any.
    package func prepare(
        _ text: String,
        in named: String? = nil,
        _ origin: StatementOrigin
    ) -> Result<PreparedResult, CQLError> {
        Result { () throws(CQLError) in try keep(planToPrepare(text, in: named, origin), origin) }
    }

    /// The same for a shard, which a long text must not hold up.
    package func prepare(_ text: String, in named: String?, _ origin: StatementOrigin, _ completion: @escaping Completion) {
        do throws(CQLError) {
            try compute(origin, completion) { [self] (origin) throws(CQLError) in
                try planToPrepare(text, in: named, origin)
            } then: { [self] (statement) throws(CQLError) in
                completion(StatementOutcome(.success(.prepared(try keep(statement, origin)))))
            }
        } catch {
            completion(StatementOutcome(.failure(error)))
        }
    }

    private func planToPrepare(_ text: String, in named: String?, _ origin: StatementOrigin) throws(CQLError) -> PreparedStatement {
        try gate.requireLogin(origin, for: "PREPARE")
        let keyspace = try defaultKeyspace(named, origin)
        return try gate.auditing("PREPARE", origin) { () throws(CQLError) in try plan(text, keyspace, schema(origin)) }
    }

    private func keep(_ statement: PreparedStatement, _ origin: StatementOrigin) throws(CQLError) -> PreparedResult {
        try prepared.requireRoom(for: statement)
        prepared.remember(statement, shard: origin.shard)
        if statement.hasOtherResults { origin.knownColumns?.note(statement.result.identifier, of: statement.id) }
        return PreparedResult(
            id: statement.id,
            resultMetadataID: statement.result.identifier,
            bind: statement.bind,
            result: ResultMetadata(columns: statement.result)
        )
    }

    /// What executes the prepared statements of a shard's connections.
    package func onShard(_ index: Int) -> ShardProcessor {
        ShardProcessor(self, node.shards[index], prepared.local(ofShard: index))
    }

    /// Executes a prepared statement.
    package func execute(
        _ id: StatementID,
        resultMetadataID: StatementID?,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) {
        do throws(CQLError) {
            var statement = latest(id, origin)
            if statement == nil { statement = try attempt(origin) { () throws(CQLError) in try findInAll(id, origin) } }
            if let statement {
                return try execute(statement, knownBy: resultMetadataID, parameters, origin, completion)
            }
            try computeOffShard(origin, completion) { [self] (origin) throws(CQLError) in
                try find(id, origin)
            } then: { [self] (statement) throws(CQLError) in
                prepared.adopt(statement, on: origin.shard)
                try execute(statement, knownBy: resultMetadataID, parameters, origin, completion)
            }
        } catch {
            completion(StatementOutcome(.failure(error)))
        }
    }

    private func execute(
        _ statement: PreparedStatement,
        knownBy resultMetadataID: StatementID?,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        if let known = resultMetadataID {
            if known != statement.result.identifier, statement.result.count > 0 {
                // The client's columns are out of date: it gets the new ones.
                let renewing = QueryProcessor.renewing(completion)
                return try execute(statement, parameters.withMetadata, origin, renewing)
            }
        } else if statement.hasOtherResults {
            // Protocol v4 doesn't say which columns the client has.
            if parameters.skipMetadata, let known = origin.knownColumns, !known.has(statement.result.identifier, of: statement.id) {
                throw .unprepared(statement.id, "gives other columns since its table was changed")
            }
            return try execute(statement, parameters.withMetadata, origin, completion)
        }
        try execute(statement, parameters, origin, completion)
    }

    /// Tells the client that the columns of an answer take the place of those it has.
    private static func renewing(_ completion: @escaping Completion) -> Completion {
        { outcome in
            guard case .success(.rows(var rows)) = outcome.result else { return completion(outcome) }
            var outcome = outcome
            rows.metadata.newMetadataID = rows.metadata.columns.identifier
            outcome.result = .success(.rows(rows))
            completion(outcome)
        }
    }

    /// Executes a batch of statements.
    package func batch(
        _ request: BatchRequest,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) {
        do throws(CQLError) {
            try gate.requireLogin(origin, for: "BATCH")
            try compute(origin, completion) { [self] (current) throws(CQLError) in
                var plans: MemoryReservation?
                let writes = try statements(of: request, current, &plans)
                try request.consistency.requireWritable(isConditional: writes.contains { $0.0.isConditional })
                var admitted = StatementAdmission(self, origin)
                for (statement, values) in writes { try admitted.add(statement, values) }
                return (writes: writes, admitted: admitted, plans: plans)
            } then: { [self] (planned) throws(CQLError) in
                let writes = planned.writes
                let masking = writes.first { $0.0.isConditional }.flatMap { gate.masking($0.0, origin) }
                let timed: Completion = SlowStatements(self).timing(writes.map(\.0), isBatch: true, origin, completion)
                let held: Completion = try memory(for: origin).holding(writes, StatementMemory.holding(planned.plans, timed))
                let masked = masking?.maskingConditionalResult(held) ?? held
                let plans = writes.lazy.compactMap { write -> WritePlan? in if case .write(let plan) = write.0.plan { plan } else { nil } }
                let completion = plans.ignoredTimestampWarning.map { Self.warning($0, in: masked) } ?? masked
                @Sendable func start(_ completion: @escaping Completion) throws(CQLError) {
                    defer { if let shard = origin.shard { builder(shard).trim() } }
                    try planned.admitted.start(writes.first?.0, request.consistency, completion) { (origin, completion) throws(CQLError) in
                        @Sendable func write() throws(CQLError) {
                            try BatchExecution(processor: self, consistency: request.consistency, memory: origin.memory, completion: completion)
                                .start(writes, request, origin)
                        }
                        let marked: [TableSchema] = writes.flatMap { markedTables(writtenBy: $0.0, origin) }
                        if marked.isEmpty { try write() } else { endCopies(of: marked, origin, completion, then: write) }
                    }
                }
                let wait = ReplayWait(writes.map(\.0.plan), request.consistency, timeout: planned.admitted.timeout, origin, node)
                guard let wait else { return try start(completion) }
                wait.run(completion, then: start)
            }
        } catch {
            completion(StatementOutcome(.failure(error)))
        }
    }

    /// - Parameter plans: gets the memory of the statements that are not prepared.
    private func statements(
        of request: BatchRequest,
        _ origin: StatementOrigin,
        _ plans: inout MemoryReservation?
    ) throws(CQLError) -> [(PreparedStatement, BoundValues)] {
        var plansSize: Int = 0
        var writes: [(PreparedStatement, BoundValues)] = []
        let keyspace = try defaultKeyspace(request.keyspace, origin)
        for entry in request.entries {
            try charge(32)
            let statement: PreparedStatement
            switch entry.statement {
            case .prepared(let id): statement = try find(id, origin)
            case .text(let text):
                statement = try gate.auditing("BATCH", origin) { () throws(CQLError) in
                    try plan(text, keyspace, schema(origin), drawingOn: origin.memory)
                }
                plansSize += memory.footprint(ofUnprepared: statement)
                try memory(for: origin).resize(&plans, to: plansSize, for: .plans)
            }
            try gate.authorize(statement, origin)
            writes.append((statement, entry.values))
        }
        return writes
    }

    // MARK: Statements

    /// The text of a prepared statement; nil if it isn't known.
    package func text(of id: StatementID) -> String? { statement(of: id)?.text }

    func statement(of id: StatementID) -> PreparedStatement? { prepared.statement(of: id) }

    /// The scratch memory of the shard that a statement comes from, for one request; new one if it comes from none.
    func builder(_ shard: Shard?) -> WriteBuilder {
        guard let shard else { return WriteBuilder(node) }
        builders[shard.index].beginRequest()
        return builders[shard.index]
    }

    /// The schema that a statement is planned with: that of the shard from which it comes.
    func schema(_ origin: StatementOrigin) -> Schema {
        origin.shard?.schema ?? node.schema
    }

    /// The keyspace for unqualified names: the one that the request names, or else the connection's.
    ///
    /// The request's has to be there even if no name of its statement needs it.
    private func defaultKeyspace(_ named: String?, _ origin: StatementOrigin) throws(CQLError) -> String? {
        guard let named else { return origin.keyspace }
        guard schema(origin).usableKeyspace(named) != nil else { throw .invalid("Keyspace '\(named)' does not exist") }
        return named
    }

    /// The epoch of that schema. A copy of all of it would count references that all shards share, with each statement.
    private func epoch(_ origin: StatementOrigin) -> UInt64 {
        origin.shard?.schema.epoch ?? node.schema.epoch
    }

    func parse(_ text: String) throws(CQLError) -> ParsedStatement {
        try charge(64 + text.utf8.count / 4)
        do throws(SyntaxError) {
            var syntax = SyntaxLimits()
            syntax.statementSizeMax = limits.statementSizeMax
            return try CQLParser.parse(text, limits: syntax)
        } catch {
            // The text is read twice more for the message.
            try charge(2 * text.utf8.count)
            throw MissingFeatures.refusal(of: text, error) ?? CQLError(.syntax, PasswordRedaction.description(of: error, in: text))
        }
    }

    /// - Parameter readerCount: of the short way, if the statement has one; nil: one for each shard.
    func plan(
        _ text: String,
        _ keyspace: String?,
        _ schema: Schema,
        readerCount: Int? = nil,
        drawingOn requestMemory: StatementMemory? = nil
    ) throws(CQLError) -> PreparedStatement {
        var planning: MemoryReservation? = try (requestMemory ?? memory).reserve(parsing: text)
        defer { withExtendedLifetime(planning) {} }
        let parsed = try parse(text)
        if case let size = Footprint.ofJSONColumns(in: parsed.statement, schema, keyspace: keyspace), size > 0 {
            try (requestMemory ?? memory).resize(&planning, to: (planning?.size ?? 0) + size, for: .plans)
        }
        func prepared(_ parsed: ParsedStatement, _ planned: Planner.Output, explained: PreparedStatement? = nil) -> PreparedStatement {
            PreparedStatement(
                text: text,
                keyspace: keyspace,
                epoch: schema.epoch,
                parsed: parsed,
                planned: planned,
                readerCount: readerCount ?? node.shards.count,
                answerMax: limits.answerBytesMax,
                memory: memory,
                explained: explained,
                retypedColumns: schema.retypedColumns(boundBy: planned.bind, names: parsed.markers.map(\.name), in: text)
            )
        }
        guard case .explain(let statement, let analyzes) = parsed.statement else {
            return prepared(parsed, try IndexAdvice.plan(parsed, schema, keyspace: keyspace))
        }
        try ExplainExecution.requireReadOrWrite(statement)
        let inner: ParsedStatement = ParsedStatement(statement: statement, markers: parsed.markers, tokenCount: parsed.tokenCount)
        let explained: PreparedStatement = prepared(inner, try IndexAdvice.plan(inner, schema, keyspace: keyspace))
        let columns: ResultColumns = PlanStep.columns(withFigures: analyzes)
        let planned: Planner.Output = Planner.Output(plan: .other(parsed.statement), bind: explained.bind, result: columns)
        return prepared(parsed, planned, explained: explained)
    }

    /// The prepared statement of an id, planned anew if the schema has changed since.
    private func find(
        _ id: StatementID,
        _ origin: StatementOrigin
    ) throws(CQLError) -> PreparedStatement {
        if let latest = latest(id, origin) { return latest }
        return try findInAll(id, origin)
    }

    /// The statement if its shard has used it lately, and it needs no planning.
    private func latest(_ id: StatementID, _ origin: StatementOrigin) -> PreparedStatement? {
        guard let shard = origin.shard, let latest = prepared.latest(id, on: shard), latest.epoch == shard.schema.epoch else { return nil }
        return latest
    }

    /// The same for one that isn't among the latest of its shard, or was planned before the schema has changed.
    private func findInAll(
        _ id: StatementID,
        _ origin: StatementOrigin
    ) throws(CQLError) -> PreparedStatement {
        let known = try prepared.find(id, shard: origin.shard) { (shared) throws(CQLError) in
            try plan(shared.text, shared.keyspace, schema(origin))
        }
        guard let statement = known else {
            throw .unprepared(id, "not found (either the query was not prepared on this host, or it was evicted)")
        }
        if statement.epoch == epoch(origin) || statement.holds(in: schema(origin)) { return statement }
        let fresh: PreparedStatement
        do throws(CQLError) {
            fresh = try plan(statement.text, statement.keyspace, schema(origin))
        } catch {
            // A statement is not at fault if its planning was stopped.
            try charge(0)
            if !error.isOutOfMemory { prepared.forget(statement, shard: origin.shard) }
            throw error
        }
        guard fresh.binds(as: statement) else {
            prepared.forget(statement, shard: origin.shard)
            throw .unprepared(id, "has other bind markers since its table was changed")
        }
        fresh.follow(statement)
        prepared.remember(fresh, shard: origin.shard)
        return fresh
    }

    func execute(
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        if let traces = OwnTraces(origin.caller),
            try Work.limit(to: 100_000, { () throws(CQLError) in try traces.cover(statement, parameters, self) }) == true
        {
            try gate.requireLogin(origin, for: "SELECT")
        } else {
            try gate.authorize(statement, origin)
        }
        // EXPLAIN ANALYZE holds the memory of its statement's values already.
        let isSmall: Bool = parameters.values.byteCount < StatementMemory.countedMin || origin.meter != nil
        let completion = isSmall ? completion : try memory(for: origin).holding([(statement, parameters.values)], completion)
        defer { if let shard = origin.shard { builder(shard).trim() } }
        guard statement.plan.hasTimeoutOrPartitionLimit || origin.shard?.isReplaying == true else {
            return try supervise(statement, values: parameters.values, parameters.consistency, timeout: nil, origin, completion) {
                (origin, completion) throws(CQLError) in try runMasked(statement, parameters, origin, completion)
            }
        }
        try compute(origin, completion) { [self] (_) throws(CQLError) in
            var admitted = StatementAdmission(self, origin)
            try admitted.add(statement, parameters.values)
            return admitted
        } then: { [self] (admitted) throws(CQLError) in
            try startAfterReplay(statement, admitted, parameters, origin, completion)
        }
    }

    private func startAfterReplay(
        _ statement: PreparedStatement,
        _ admitted: StatementAdmission,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        guard let wait = ReplayWait([statement.plan], parameters.consistency, timeout: admitted.timeout, origin, node) else {
            return try start(statement, admitted, parameters, completion)
        }
        wait.run(completion) { [self] (completion) throws(CQLError) in try start(statement, admitted, parameters, completion) }
    }

    private func start(
        _ statement: PreparedStatement,
        _ admitted: StatementAdmission,
        _ parameters: QueryParameters,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        try admitted.start(statement, values: parameters.values, parameters.consistency, completion) {
            (origin, completion) throws(CQLError) in try runMasked(statement, parameters, origin, completion)
        }
    }

    private func runMasked(
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        guard let masking = gate.masking(statement, origin) else { return try run(statement, parameters, origin, completion) }
        try compute(origin, completion) { [self] (origin) throws(CQLError) in
            try masking.adapt(statement, parameters, self, origin, completion)
        } then: { [self] (adapted) throws(CQLError) in
            try run(adapted.0, adapted.1, origin, adapted.2)
        }
    }

    private func run(
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion,
        hasEndedCopies: Bool = false
    ) throws(CQLError) {
        if !hasEndedCopies, case let marked = markedTables(writtenBy: statement, origin), !marked.isEmpty {
            return endCopies(of: marked, origin, completion) { [self] () throws(CQLError) in
                try run(statement, parameters, origin, completion, hasEndedCopies: true)
            }
        }
        let completion = statement.warningOfIgnoredClause(completion)
        switch statement.plan {
        case .select(let plan): try select(plan, statement, parameters, origin, completion)
        case .write(let plan):
            try parameters.consistency.requireWritable(isConditional: plan.condition.isConditional)
            try WriteExecution(
                processor: self,
                consistency: parameters.consistency,
                completion: completion
            ).start(plan, statement, parameters, origin)
        case .batch(let plan):
            let isConditional = plan.writes.contains(where: \.condition.isConditional)
            try parameters.consistency.requireWritable(isConditional: isConditional)
            try BatchExecution(
                processor: self,
                consistency: parameters.consistency,
                memory: origin.memory,
                completion: completion
            ).start(plan, statement, parameters, origin)
        case .transaction(let plan): try transact(plan, statement, parameters, origin, completion)
        case .other(.bulk(let bulk)):
            let table = try schema(origin).writable(bulk.table, statement.keyspace)
            try BulkExecution(processor: self, table: table, completion: completion).start(bulk.action, parameters, origin)
        case .other(.explain(_, let analyzes)):
            guard let explained = statement.explained else { invariantFailure("EXPLAIN was planned without its statement") }
            try ExplainExecution(explained, parameters, origin, self, completion).start(analyzes: analyzes)
        case .other(let other):
            // Such statements have no markers. Values that come with names are for those that there are.
            guard parameters.values.isEmpty || parameters.values.isNamed else {
                throw .wrongValueCount(parameters.values.count, markers: 0)
            }
            // Names are in the request's keyspace, or in that of PREPARE, before the connection's.
            var origin = origin
            origin.keyspace = statement.keyspace
            let security = node.options.security
            guard other.setsMask, !security.requiresLogin || !security.checksPermissions else { return try execute(other, origin, completion) }
            try execute(other, origin) { outcome in
                var outcome = outcome
                outcome.warnings.append("Masks are stored, but not applied until authenticator and authorizer are set")
                completion(outcome)
            }
        }
    }
}

extension CQLError {
    /// Has a client prepare a statement again, which drivers do by themselves.
    fileprivate static func unprepared(_ id: StatementID, _ reason: String) -> CQLError {
        CQLError(.unprepared(id), "Prepared query with ID \(id) \(reason): prepare it again")
    }
}

extension QueryParameters {
    /// The same for a client that doesn't know the columns.
    fileprivate var withMetadata: QueryParameters {
        var parameters = self
        parameters.skipMetadata = false
        return parameters
    }

    /// Refuses levels that reads don't have.
    func requireReadable() throws(CQLError) {
        if case .any = consistency { throw .invalid("ANY ConsistencyLevel is only supported for writes") }
    }
}

extension Consistency {
    /// Refuses levels that writes don't have.
    func requireWritable(isConditional: Bool) throws(CQLError) {
        guard isSerial else { return }
        guard !isConditional else {
            throw .invalid(
                "\(self) is not supported as conditional update commit consistency; give it as the request's serial"
                    + " consistency, beside a level of a plain write"
            )
        }
        throw .invalid(
            "You must use conditional updates for serializable writes; \(self) is not a"
                + " level of a write"
        )
    }
}
