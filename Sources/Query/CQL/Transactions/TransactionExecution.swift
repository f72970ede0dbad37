// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Runs a transaction, or any other statement over several partitions of tracked tables (docs/internals/documents.md).
///
/// An attempt reads the partitions' versions, runs the queries, and evaluates the rest. It then commits a group whose condition
/// is those versions; without writes it only compares them. An attempt that fails for another's write is repeated.
struct TransactionExecution: Sendable {
    private static let partitionsMax: Int = 10_000
    /// The time for all attempts, and the most that `USING TIMEOUT` can make of it, in nanoseconds.
    private static let timeLimit: UInt64 = 10_000_000_000
    private static let timeLimitMax: UInt64 = 60_000_000_000

    private let body: TransactionBody
    private let origin: StatementOrigin
    private let shard: Shard
    private let completion: QueryProcessor.Completion
    private let seniority: Seniority
    private let limit: UInt64
    private let startTime: UInt64
    private let proxy: StorageProxy

    init(_ body: TransactionBody, _ origin: StatementOrigin, _ completion: @escaping QueryProcessor.Completion) {
        let (node, meter): (Node, ReadMeter) = (body.processor.node, origin.meter ?? ReadMeter())
        var origin: StatementOrigin = origin
        shard = origin.shard ?? node.shards[0]
        // With a meter, queries are not shared with other requests of the same statement.
        (origin.meter, origin.shard) = (meter, shard)
        origin.functionTime = body.readTime
        (self.body, self.origin, self.completion) = (body, origin, meter.reporting(to: completion))
        seniority = Seniority(node)
        limit = min(origin.running?.timeout ?? Self.timeLimit, Self.timeLimitMax)
        var proxy: StorageProxy = node.proxy
        startTime = node.environment.clock.monotonicNanoseconds()
        proxy.deadline = startTime + limit
        self.proxy = proxy
    }

    private var processor: QueryProcessor { body.processor }
    private var memory: StatementMemory { processor.memory(for: origin) }
    private var kind: StatementKind { body.writes.isEmpty ? .serialRead : body.request == nil ? .write : .conditionalWrite }
    private var elapsed: UInt64 { processor.node.environment.clock.monotonicNanoseconds() - startTime }
    private var isOver: Bool { elapsed >= limit || origin.running?.isOver() == true }
    /// After so many attempts it announces its intent.
    private var quietAttempts: Int { body.isPartitionRead ? 1 : 2 }

    func start() {
        Task(executorPreference: shard.executor) {
            do throws(CQLError) {
                try await run(try await compute { () throws(CQLError) in try body.partitions(countMax: Self.partitionsMax) })
            } catch {
                completion(StatementOutcome(.failure(error)))
            }
        }
    }

    private func run(_ partitions: [TransactionBody.Partition]) async throws(CQLError) {
        let keys: [PartitionQueue.Key] = body.isPartitionRead ? [] : partitions.map(\.key)
        let size: Int = partitions.reduce(0) { $1.rows.reduce($0 + 1024 + 4 * $1.key.partition.count) { $0 + 2 * $1.count + 64 } }
        let rangeSize = partitions.lazy.flatMap(\.writtenRanges).reduce(0) { (sum: Int, range: KeyBounds) in
            sum + 2 * range.upper.count
        }
        let reservation: MemoryReservation? = try memory.reserve(size + rangeSize, for: .plans)
        guard await processor.transactionQueue.enter(keys, within: limit - min(elapsed, limit), on: shard) else {
            return completion(StatementOutcome(.failure(timeout(attempts: 0)), kind: kind))
        }
        defer { withExtendedLifetime(reservation) { processor.transactionQueue.leave(keys) } }
        var (outcome, attempts): (StatementOutcome?, Int) = (nil, 0)
        do throws(CQLError) {
            while outcome == nil {
                if attempts > 0 { await proxy.backOff(attempt: min(attempts, 3)) }
                guard !isOver else { throw timeout(attempts: attempts) }
                attempts += 1
                outcome = try await attempt(partitions, announces: attempts > quietAttempts)
            }
        } catch {
            outcome = StatementOutcome(.failure(error))
        }
        outcome?.kind = kind
        if let outcome { completion(outcome) }
        // Intents also expire.
        guard attempts > quietAttempts, let targets = try? targets(partitions) else { return }
        _ = try? await proxy.states(of: targets, for: seniority, yields: false, intent: .withdraw)
    }

    private func targets(_ partitions: [TransactionBody.Partition]) throws(ProxyError) -> [VersionedPartition] {
        let schema: Schema = processor.node.schema
        return try partitions.map { (partition) throws(ProxyError) in
            var target = try VersionedPartition(
                partition.table,
                partition.key.partition,
                reading: partition.rows.sorted { $0.lexicographicallyPrecedes($1) },
                in: schema
            )
            target.writtenRanges = partition.writtenRanges
            return target
        }
    }

    /// Nil if it has had no effect, and is to be repeated.
    private func attempt(_ partitions: [TransactionBody.Partition], announces: Bool) async throws(CQLError) -> StatementOutcome? {
        let targets: [VersionedPartition]
        var states: [VersionedPartition.State]
        var timestamps: [Int64] = []
        do throws(ProxyError) {
            targets = try self.targets(partitions)
            let yields = announces || !body.isPartitionRead
            states = try await proxy.states(of: targets, for: seniority, yields: yields, intent: announces ? .announce : .keep) {
                [memory] in try memory.reserve(rows: $0)
            }
            for (index, target) in targets.enumerated() {
                timestamps.append(try await proxy.timestamp(forWriting: target, after: &states[index], for: seniority))
            }
        } catch {
            return try retry(after: error)
        }
        for (target, planned) in zip(targets, partitions)
        where target.table.options.isTransactional != planned.table.options.isTransactional {
            throw .invalid(
                "transactional_mode of \(SchemaText.qualifiedName(planned.table)) was changed; nothing was written, try again"
            )
        }
        let now: Int32 = body.nowInSeconds ?? Int32(truncatingIfNeeded: processor.clock.now() / 1_000_000)
        let reads: TransactionBody.Reads = try await read(now: now)
        defer { withExtendedLifetime(reads) {} }
        func evaluate(at timestamps: [Int64]) async throws(CQLError) -> TransactionBody.Evaluated {
            try await compute { [states] () throws(CQLError) in
                try body.evaluate(reads, partitions, states, timestamps: timestamps, now: now)
            }
        }
        var evaluated: TransactionBody.Evaluated
        do throws(CQLError) {
            evaluated = try await evaluate(at: timestamps)
        } catch {
            // Rows from different times can cause errors that no serial order would.
            guard await isUnchanged(targets, since: states) else { return nil }
            throw error
        }
        guard evaluated.mutations.contains(where: { !$0.isEmpty }) else {
            return await isUnchanged(targets, since: states) ? evaluated.outcome : nil
        }
        do throws(ProxyError) {
            for index in states.indices where states[index].hasLargestTimestamp {
                let least = try await visibleTimestamp(for: evaluated.mutations[index], in: partitions[index])
                timestamps[index] = max(timestamps[index], least)
            }
        } catch {
            return try retry(after: error)
        }
        if states.contains(where: \.hasLargestTimestamp) { evaluated = try await evaluate(at: timestamps) }
        let reservation: MemoryReservation? = try memory.reserve(rows: evaluated.mutations.reduce(0) { $0 + 3 * $1.count })
        defer { withExtendedLifetime(reservation) {} }
        guard !isOver else { return nil }
        let parts: [GroupPart] = targets.indices.map { targets[$0].part(after: states[$0], writing: evaluated.mutations[$0]) }
        return try await commit(parts, homeKeyspace: targets[0].table.keyspace, evaluated.outcome)
    }

    /// A timestamp with which all of a mutation takes effect. It throws if there is none.
    ///
    /// An attempt otherwise knows only the latest timestamp of a row or partition, and the largest one masks the others.
    private func visibleTimestamp(for mutation: [UInt8], in partition: TransactionBody.Partition) async throws(ProxyError) -> Int64
    {
        let table = partition.table
        var rows = Overwritten.rows(writtenBy: mutation, of: table)[...]
        var ranges = Overwritten.ranges(deletedBy: mutation, of: table)[...]
        let step = PartitionWrite.rowsMax(of: table)
        var timestamp = Int64.min
        while !rows.isEmpty || !ranges.isEmpty {
            let keys = Array(rows.prefix(step))
            var target = try VersionedPartition(table, partition.key.partition, reading: keys, in: processor.node.schema)
            target.plannedMutation = mutation
            target.writtenRanges = Array(ranges.prefix(step - keys.count))
            rows.removeFirst(keys.count)
            ranges.removeFirst(target.writtenRanges.count)
            var state = try await proxy.states(of: [target], for: seniority, yields: false)[0]
            timestamp = max(timestamp, try await proxy.timestamp(forWriting: target, after: &state, for: seniority))
            if state.hidesWrite { throw .caller(CQLError.hiddenWrite(to: table)) }
        }
        return timestamp
    }

    private func commit(
        _ parts: [GroupPart],
        homeKeyspace: String,
        _ outcome: StatementOutcome
    ) async throws(CQLError) -> StatementOutcome? {
        let random: any RandomSource = processor.node.environment.random
        let id: [UInt8] = UUID(random: random.next(), random.next()).bytes
        let isDeletion = body.writes.allSatisfy { $0.isDeletion(processor) }
        let options = UpdateOptions(tracked: body.consistency)
        switch await proxy.commit(
            parts,
            id: id,
            homeKeyspace: homeKeyspace,
            age: seniority.age,
            isDeletion: isDeletion,
            options: options
        ) {
        case .committed: return outcome
        case .aborted(nil): return nil
        case .aborted(let error?): return try retry(after: error)
        case .unknown(let error):
            throw CQLError(
                .casWriteUnknown(CQLError.Answers(.serial, 0, 1)),
                "it isn't known whether the transaction was committed; it may still be applied, as a whole: \(error)"
            )
        }
    }

    private func isUnchanged(_ targets: [VersionedPartition], since states: [VersionedPartition.State]) async -> Bool {
        let proxy = body.isPartitionRead ? processor.proxy : self.proxy
        return (try? await proxy.states(of: targets, for: seniority, yields: false))?.map(\.version) == states.map(\.version)
    }

    /// Throws unless another attempt may succeed. Nothing was written, whatever the error says of its own step.
    private func retry(after error: ProxyError) throws(CQLError) -> StatementOutcome? {
        if case .locked = error { return nil }
        if case .caller(let refusal as UnrecordableWrite) = error { throw .invalid(refusal.description) }
        if case .caller(let refusal as CQLError) = error { throw refusal }
        switch error.kind {
        case .timeout, .staleSchema: return nil
        case .unavailable: throw CQLError(error, .serial, proxy)
        case .tableDropped: throw .droppedTable
        case .tooLarge: throw .invalid("the transaction was not applied, since it writes too much to one partition: \(error)")
        case .overloaded, .diskFull, .shuttingDown: throw CQLError(.overloaded, "the transaction was not applied: \(error)")
        case .failure: throw CQLError(.server, "the transaction was not applied: \(error)")
        }
    }

    private func timeout(attempts: Int) -> CQLError {
        let text: String =
            "the transaction timed out after \(limit / 1_000_000) ms and \(attempts) attempts, and was not applied; it has waited for"
            + " replicas or for other writes to its partitions. USING TIMEOUT allows up to \(Self.timeLimitMax / 1_000_000_000) s"
        let answers: CQLError.Answers = CQLError.Answers(.serial, 0, 1)
        guard !body.writes.isEmpty else { return CQLError(.readTimeout(answers, dataPresent: false), text) }
        return CQLError(.writeTimeout(answers, .cas, contentions: UInt16(clamping: attempts)), text)
    }

    /// Runs the queries. Of the row of a `LET` it keeps only what references name.
    private func read(now: Int32) async throws(CQLError) -> TransactionBody.Reads {
        var reads = TransactionBody.Reads(references: Array(repeating: nil, count: body.plan.references.count))
        var (size, reservedSize) = (0, 0)
        for (index, select) in body.plan.rows.enumerated() {
            let answer = try await read(select, now: now)
            guard let numbers = body.plan.referencesByRow[index] else { continue }
            let values: [[UInt8]?]
            do throws(CQLError) {
                values = try await compute { [size] () throws(CQLError) in
                    try body.references(toRow: index, in: answer, after: size)
                }
            } catch {
                reads.failure = error
                return reads
            }
            for (number, value) in zip(numbers, values) {
                reads.references[number] = value
                size += value?.count ?? 0
            }
            // Evaluating copies them.
            guard let reservation = try memory.reserve(rows: 2 * (size - reservedSize)) else { continue }
            reads.memory.append(reservation)
            reservedSize = size
        }
        guard let select = body.plan.select else { return reads }
        reads.answer = try await read(select, now: now)
        if case .success(.rows(let rows)) = reads.answer.result {
            reads.memory.append(try memory.reserve(rows: min(rows.byteCount, memory.answerSpace.ordinaryMax)))
        }
        return reads
    }

    private func read(_ select: SelectPlan, now: Int32) async throws(CQLError) -> StatementOutcome {
        guard let request = body.request else { invariantFailure("a transaction reads without a statement") }
        var parameters: QueryParameters = request.parameters
        (parameters.consistency, parameters.nowInSeconds) = (.quorum, now)
        // A further page would run the transaction again.
        if case .transaction = request.statement.plan { (parameters.pageSize, parameters.pagingState) = (nil, nil) }
        let outcome: StatementOutcome = await withUnsafeContinuation { continuation in
            shard.executor.execute { [parameters] in
                do throws(CQLError) {
                    try processor.selectRows(select, request.statement, parameters, origin) { continuation.resume(returning: $0) }
                } catch {
                    continuation.resume(returning: StatementOutcome(.failure(error)))
                }
            }
        }
        _ = try outcome.result.get()
        return outcome
    }

    /// Runs a step without side effects, off the shard if it is long.
    private func compute<Output: Sendable>(
        _ step: @escaping @Sendable () throws(CQLError) -> Output
    ) async throws(CQLError) -> Output {
        let result: Result<Output, CQLError> = await withUnsafeContinuation { continuation in
            shard.run { [processor, origin] shard in
                do throws(CQLError) {
                    if let output = try processor.attempt(origin, step) { return continuation.resume(returning: .success(output)) }
                    processor.meter(origin).computeOffShard(step, returningTo: shard.executor) {
                        continuation.resume(returning: $0)
                    }
                } catch {
                    continuation.resume(returning: .failure(error))
                }
            }
        }
        return try result.get()
    }
}
