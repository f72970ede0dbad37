// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

extension RowLookup {
    /// The image of a row by its whole key.
    func row(
        _ key: [UInt8],
        partitionLength: Int,
        of table: TableSchema,
        now: Int64
    ) throws(CQLError) -> RowImage {
        do throws(StorageError) {
            return try withRow(key, partitionLength: partitionLength, of: table) { (fragment) throws(StorageError) in
                let image: RowImage = try Self.image(fragment, of: table, now: now)
                if fragment != nil, case .shard(let shard) = self { shard.store.blocks.countRow(isLive: image.exists) }
                return image
            }
        } catch {
            throw CQLError(storage: error)
        }
    }

    /// The image of a row's merged fragment; nil is a row that isn't there.
    static func image(
        _ fragment: ByteView?,
        of table: TableSchema,
        now: Int64
    ) throws(StorageError) -> RowImage {
        do throws(MalformedBytes) {
            return try RowImage(fragment, of: table, now: now)
        } catch {
            throw .corruption(
                CorruptionError(
                    path: "\(table.keyspace).\(table.name)",
                    offset: error.offset,
                    expected: error.expected,
                    found: "another row"
                )
            )
        }
    }
}

/// A write to one partition that reads first: a conditional statement or batch, or one that changes elements of
/// a list by their index.
struct PartitionWrite: Sendable {
    let processor: QueryProcessor
    let table: TableSchema
    /// The partition part of its keys.
    let partition: [UInt8]
    let isConditional: Bool
    /// Whether all its statements are DELETEs.
    let isDeletion: Bool
    /// The time for expiry that the request gives, if it does.
    let nowInSeconds: Int32?
    let consistency: Consistency
    let serialConsistency: Consistency
    let type: CQLError.WriteType
    var completion: QueryProcessor.Completion
    /// The keys of all rows that the evaluation may look at.
    var keys: @Sendable () throws(CQLError) -> [[UInt8]]
    /// Looks at the rows and makes the mutation, with a timestamp if one is given: always for conditions.
    var evaluate: @Sendable (RowLookup, Int64?) throws(CQLError) -> ConditionalWrite

    func start() {
        let meter: ReadMeter = ReadMeter()
        var write: PartitionWrite = measured(by: meter)
        write.completion = meter.reporting(to: completion)
        write.begin()
    }

    /// The same write, which adds what it reads to a meter, and whose work is limited.
    func measured(by meter: ReadMeter) -> PartitionWrite {
        var write: PartitionWrite = self
        write.evaluate = { [evaluate] (rows, time) throws(CQLError) in
            try meter.measure(rows) { () throws(CQLError) in
                try ConditionalWrite.limited { () throws(CQLError) in try evaluate(rows, time) }
            }
        }
        write.keys = { [keys] () throws(CQLError) in try ConditionalWrite.limited(keys) }
        return write
    }

    private func begin() {
        guard !isConditional || serialConsistency.isSerial else {
            let text = "Invalid consistency for conditional update. Must be one of SERIAL or LOCAL_SERIAL"
            return completion(StatementOutcome(.failure(.invalid(text))))
        }
        guard !isConditional else { return compareAndSet() }
        let token = partition.withView { Key.token(of: $0) }
        processor.node.shard(of: token).run { shard in
            guard let source = processor.replicas(of: table.keyspace, consistency) else {
                return startHere(shard)
            }
            do throws(CQLError) {
                readThenWrite(try keys().map { read($0, source) }, source, shard, token)
            } catch {
                completion(StatementOutcome(.failure(error)))
            }
        }
    }

    /// Gives what there is to write to `done`, and doesn't write it. Without conditions.
    func gather(_ done: @escaping @Sendable (ConditionalWrite) -> Void) {
        let shard = processor.node.shard(of: partition.withView { Key.token(of: $0) })
        // In a turn of its own: there may be many, one after the other.
        shard.executor.yield {
            guard let source = processor.replicas(of: table.keyspace, consistency) else {
                return shard.store.read { () throws(CQLError) -> ConditionalWrite in
                    try evaluate(.shard(shard), nil)
                } done: { result in
                    take(result, done)
                }
            }
            do throws(CQLError) {
                let reads = try keys().map { read($0, source) }
                next(reads[...], Answered(), levelOfReads, source, shard) { result in
                    take(Result { () throws(CQLError) in try evaluate(.answers(try result.get(), to: reads), nil) }, done)
                }
            } catch {
                completion(StatementOutcome(.failure(error)))
            }
        }
    }

    private func take(_ result: Result<ConditionalWrite, CQLError>, _ done: (ConditionalWrite) -> Void) {
        switch result {
        case .success(let write): done(write)
        case .failure(let error): completion(StatementOutcome(.failure(error)))
        }
    }

    /// The level at which rows are read that a write without conditions depends on: its own.
    private var levelOfReads: Consistency { consistency == .any ? .one : consistency }

    private func read(_ key: [UInt8], _ source: ReplicaSource) -> ReadRequest {
        // What a replica takes for expired isn't in its answer.
        let now = expiryTime ?? processor.node.environment.clock.secondsSinceEpoch()
        var request: ReadRequest = ReadRequest(row: key, of: table, now: now, timeout: source.coordinator.options.casTimeout)
        request.wantsUsage = source.coordinator.reportsUsage
        return request
    }

    // MARK: This node alone

    /// In one turn of the shard, so that nothing comes between the read and the write.
    private func startHere(_ shard: Shard) {
        shard.store.read { () throws(CQLError) -> ConditionalWrite? in
            // Where the rows had to come from the disk, others may own them since.
            guard processor.placement(of: table.keyspace) == nil else { return nil }
            try shard.requireRoom()
            var write = try evaluate(.shard(shard), nil)
            do throws(StorageError) {
                if let mutation = write.mutation { write.changes = try shard.store.viewChanges(of: mutation) }
            } catch {
                throw CQLError(storage: error)
            }
            return write
        } done: { result in
            switch result {
            case .success(.some(let write)):
                ConditionalWrite.finish(.success(write), on: shard, completion)
            case .success(.none): begin()
            case .failure(let error): completion(StatementOutcome(.failure(error)))
            }
        }
    }

    // MARK: Conditions

    private func compareAndSet() {
        var options = UpdateOptions()
        options.serial = serialConsistency
        options.commit = consistency
        options.queues = false
        processor.node.proxy.compareAndSet([self], options: options) { outcomes in
            let outcome = outcomes[0].flatMap { result in result.unconfirmed.map { .failure(failure($0)) } ?? .success(result.value) }
            if case .success(let write) = outcome, let refusal = write.unanswered, let coordinator = processor.node.coordinator {
                return processor.node.shard(of: partition.withView { Key.token(of: $0) }).run { answer(refusal, coordinator, $0) }
            }
            completion(StatementOutcome(outcome.map { write in write.answer.map { .rows($0) } ?? .void }, kind: .conditionalWrite))
        }
    }

    /// Reads the partition's first row for the answer to a refusal. Others may have written in between: the row is shown, and
    /// nothing is decided by it.
    private func answer(_ refusal: ConditionRefusal, _ coordinator: Coordinator, _ shard: Shard) {
        let level: Consistency = serialConsistency == .localSerial ? .localQuorum : .quorum
        coordinator.read(
            refusal.firstRowRequest(timeout: coordinator.options.readTimeout / 1000),
            of: table,
            token: partition.withView { Key.token(of: $0) },
            in: table.keyspace,
            level,
            owner: shard
        ) { result in
            let answer: Result<StatementResult, CQLError>
            switch result {
            case .success(let answers):
                answer = Result { () throws(CQLError) -> StatementResult in
                    let firstRow = try refusal.firstRow(of: answers)
                    return .rows(try refusal.answer(firstRow: firstRow))
                }
            case .failure(let error): answer = .failure(CQLError(error, level, coordinator))
            }
            completion(StatementOutcome(answer, kind: .conditionalWrite))
        }
    }

    // MARK: Elements of lists

    /// Reads at the write's level and writes. Others may write in between, as with any write without condition.
    private func readThenWrite(
        _ reads: [ReadRequest],
        _ source: ReplicaSource,
        _ shard: Shard,
        _ token: Model.Token
    ) {
        next(reads[...], Answered(), levelOfReads, source, shard) { result in
            do throws(CQLError) {
                let write = try evaluate(.answers(try result.get(), to: reads), nil)
                guard let mutation = write.mutation, !mutation.isEmpty else {
                    return completion(StatementOutcome(.success(.void), kind: .write))
                }
                source.coordinator.write(
                    mutation,
                    token: token,
                    in: source.keyspace,
                    consistency,
                    owner: shard
                ) { outcome in
                    let error = CQLError(outcome, consistency, type, source.coordinator)
                    completion(StatementOutcome(error.map { .failure($0) } ?? .success(.void), kind: .write))
                }
            } catch {
                completion(StatementOutcome(.failure(error)))
            }
        }
    }

    /// What was read so far. Nobody copies it: there may be thousands of rows.
    private final class Answered: @unchecked Sendable {  // Owner: the shard's executor.
        var rows: [MergedAnswers] = []
    }

    /// So many rows are read in one turn of the shard.
    private static let readsPerTurn = 16

    private func next(
        _ reads: ArraySlice<ReadRequest>,
        _ answered: Answered,
        _ level: Consistency,
        _ source: ReplicaSource,
        _ shard: Shard,
        _ done: @escaping @Sendable (Result<[MergedAnswers], CQLError>) -> Void
    ) {
        guard let read = reads.first else { return done(.success(answered.rows)) }
        source.coordinator.read(
            read,
            of: table,
            token: partition.withView { Key.token(of: $0) },
            in: source.keyspace,
            level,
            owner: shard
        ) { result in
            switch result {
            case .failure(let refusal):
                done(.failure(CQLError(refusal, level, source.coordinator)))
            case .success(let merged):
                answered.rows.append(merged)
                guard answered.rows.count % Self.readsPerTurn == 0 else {
                    return next(reads.dropFirst(), answered, level, source, shard, done)
                }
                // What this node has itself is there within the call that asks for it. An IN may name thousands of rows: one
                // after the other, they would take more than the whole stack.
                shard.executor.yield { next(reads.dropFirst(), answered, level, source, shard, done) }
            }
        }
    }
}

extension PartitionWrite: PartitionUpdate {
    var expiryTime: Int64? { Bindings.now(givenAs: nowInSeconds) }

    func rowKeys() throws(CQLError) -> [RowKey] {
        let keys = try keys()
        guard keys.count <= PaxosMessage.readsMax else {
            throw .invalid("a conditional batch reads at most \(PaxosMessage.readsMax) rows, not \(keys.count); split the batch")
        }
        return keys.map { RowKey(table, $0) }
    }

    func decide(_ lookup: RowLookup, timestamp: Int64) throws(CQLError) -> UpdateDecision<ConditionalWrite> {
        let write = try evaluate(lookup, timestamp)
        return write.mutation.map { .write($0, write) } ?? .keep(write)
    }

    func failure(_ error: ProxyError) -> CQLError {
        switch (error, processor.node.coordinator) {
        case (.storage(let error), _): CQLError(storage: error)
        case (.write(let error), _): CQLError(write: error)
        case (.overloaded(let text), _): CQLError(.overloaded, text)
        case (.replicaRead(let refusal), let coordinator?): CQLError(refusal, serialConsistency, coordinator)
        case (.paxos(let outcome), let coordinator?):
            CQLError(outcome, serialConsistency, consistency, isRead: false, coordinator) ?? CQLError(.server, error.description)
        default: CQLError(.server, error.description)
        }
    }
}

extension PartitionWrite {
    /// The write of one statement to one of its partitions.
    ///
    /// - Parameters:
    ///   - timestamp: of what has no conditions, nil for the time of its evaluation. A conditional write is given its time: its
    ///     order is that of the shard, or of Paxos.
    ///   - time: the server's, in microseconds since 1970; nil for that of the evaluation, but for functions, whose time is now.
    init(
        _ part: SpreadWrites.Part,
        to partition: [UInt8],
        timestamp: Int64?,
        nowInSeconds: Int32?,
        time: Int64? = nil,
        _ processor: QueryProcessor,
        _ consistency: Consistency,
        serialConsistency: Consistency = .serial,
        type: CQLError.WriteType = .simple,
        completion: @escaping QueryProcessor.Completion
    ) {
        let plan = part.plan
        // A key may have the time in it: the rows that are looked at have to be those that were read.
        let begun = time ?? processor.clock.next()
        self.init(
            processor: processor,
            table: plan.table,
            partition: partition,
            isConditional: plan.condition.isConditional,
            isDeletion: plan.kind == .delete,
            nowInSeconds: nowInSeconds,
            consistency: consistency,
            serialConsistency: serialConsistency,
            type: type,
            completion: completion,
            keys: { () throws(CQLError) in
                try part.bind(processor, timestamp: timestamp, nowInSeconds: nowInSeconds) {
                    (bindings) throws(CQLError) in
                    try ConditionalWrite.keys(BoundWrites([(plan, bindings.at(begun))]), partition: partition, processor)
                }
            },
            evaluate: { (rows, ownTime) throws(CQLError) in
                try part.bind(
                    processor,
                    timestamp: ownTime ?? timestamp,
                    nowInSeconds: nowInSeconds,
                    time: time
                ) { (bindings) throws(CQLError) in
                    try ConditionalWrite.evaluate(BoundWrites([(plan, bindings.at(begun))]), partition: partition, rows, processor)
                }
            }
        )
    }
}

extension CQLError {
    /// What a client is told of a Paxos operation that didn't come to an end; nil if it did.
    init?(
        _ outcome: PaxosOutcome,
        _ serial: Consistency,
        _ level: Consistency,
        isRead: Bool,
        _ coordinator: Coordinator
    ) {
        switch outcome {
        case .applied, .notApplied, .read: return nil
        case .appliedUnconfirmed(let received, let required):
            self.init(
                .writeTimeout(Answers(level, received, required), .simple),
                "the conditional write was applied, but only \(received) of \(required) replicas"
                    + " have confirmed it at \(level) in time"
            )
        case .unknown(let received, let required):
            self.init(
                .casWriteUnknown(Answers(serial, received, required)),
                "it isn't known whether the conditional write was applied: \(received) of \(required)"
                    + " replicas have accepted it in time; read at \(serial) to find out"
            )
        case .timeout(let received, let required, let contended):
            let text = "timed out: \(received) of \(required) replicas responded, after \(contended) conflicts"
                + " with other writes; nothing was changed"
            if isRead {
                self.init(.readTimeout(Answers(serial, received, required), dataPresent: false), text)
            } else {
                self.init(
                    .writeTimeout(
                        Answers(serial, received, required),
                        .cas,
                        contentions: UInt16(clamping: contended)
                    ),
                    text
                )
            }
        case .failure(let received, let required, let failures):
            let failure = ReplicaOutcome.failure(received: received, required: required, failures: failures, hasData: false)
            if isRead {
                self.init(ReadRefusal.outcome(failure), serial, coordinator)
            } else {
                self.init(failure, serial, .cas, coordinator)
            }
        case .unavailable(let required, let alive):
            self = .unavailable(serial, required, alive)
        }
    }
}
