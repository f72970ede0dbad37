// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

extension RowLookup {
    /// The image of a row by its whole key. A static row must have no `omitted` columns.
    func row(
        _ key: [UInt8],
        partitionLength: Int,
        of table: TableSchema,
        now: Int64,
        omitting omitted: ColumnSet
    ) throws(CQLError) -> RowImage {
        var wanted: WantedColumns?
        if !omitted.isEmpty {
            let needed = table.regulars.filter { !omitted.contains($0.id) }
            if !needed.contains(where: \.type.isMultiCell) { wanted = WantedColumns(needed.map(\.id).sorted(), now: now) }
        }
        do throws(StorageError) {
            return try withRow(key, partitionLength: partitionLength, of: table, wanted: wanted) { (fragment) throws(StorageError) in
                let image: RowImage = try Self.image(fragment, of: table, now: now, omitting: omitted)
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
        now: Int64,
        omitting omitted: ColumnSet = ColumnSet()
    ) throws(StorageError) -> RowImage {
        do throws(MalformedBytes) {
            return try RowImage(fragment, of: table, now: now, omitting: omitted)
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
    /// Whether all its statements only delete.
    let isDeletion: Bool
    /// The time for expiry that the request gives, if it does.
    let nowInSeconds: Int32?
    let consistency: Consistency
    let serialConsistency: Consistency
    let type: CQLError.WriteType
    var completion: QueryProcessor.Completion
    /// All rows that the evaluation may look at, in key order.
    var keys: @Sendable () throws(CQLError) -> [RowKey]
    /// Looks at the rows and makes the mutation, with a timestamp if one is given: always for conditions.
    var evaluate: @Sendable (RowLookup, Int64?) throws(CQLError) -> ConditionalWrite
    /// What `QueryProcessor.stampsByRows` has said of the request.
    var stampsByRows: Bool = false
    /// How often it has begun again to read what it overwrites.
    var rereadCount: Int = 0
    /// Once it has: the deleted ranges that are still to be read, and a timestamp above those that were.
    var ranges: [KeyBounds] = []
    var timestampMin: Int64 = .min
    var overflow: Overflow?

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
        guard !isConditional, !table.options.isTracked else { return compareAndSet() }
        processor.proxy.write(unconditional) { error in
            switch error {
            case nil, .write, .replicaWrite: completion(StatementOutcome(written: error, consistency, type, processor.proxy))
            case let error?: fail(error)
            }
        }
    }

    /// Gives what there is to write to `done`, and doesn't write it. Without conditions.
    func gather(_ done: @escaping @Sendable ([UInt8]) -> Void) {
        processor.proxy.mutation(of: unconditional) { result in
            switch result {
            case .success(let mutation): done(mutation)
            case .failure(let error): fail(error)
            }
        }
    }

    private var unconditional: DependentWrite {
        let token: Model.Token = partition.withView { Key.token(of: $0) }
        return DependentWrite(table, token: token, at: consistency, expiryTime: expiryTime, keys: keys) { rows in
            try evaluatePlain(rows).mutation ?? []
        }
    }

    /// Ends a write that has not got beyond its reads.
    private func fail(_ error: ProxyError) {
        completion(StatementOutcome(.failure(CQLError(error, consistency, processor.proxy))))
    }

    // MARK: Conditions

    private func compareAndSet() {
        guard !table.options.isTracked else { return writeTracked() }
        var options = UpdateOptions()
        options.serial = serialConsistency
        options.commit = consistency
        options.queues = false
        processor.proxy.compareAndSet([self], options: options) { outcomes in
            finish(outcomes[0].flatMap { result in result.unconfirmed.map { .failure(failure($0)) } ?? .success(result.value) })
        }
    }

    func finish(_ outcome: Result<ConditionalWrite, CQLError>) {
        if case .success(let write) = outcome, let refusal = write.unanswered { return answer(refusal) }
        if case .success(let write) = outcome, let unread = write.unread {
            let shard = processor.node.shard(of: partition.withView { Key.token(of: $0) })
            return shard.executor.yield { reading(unread).compareAndSet() }
        }
        if case .success(let write) = outcome, write.lacksColumns { return readingAllColumns().compareAndSet() }
        let kind: StatementKind = isConditional ? .conditionalWrite : .write
        processor.node.commitWait(for: try? outcome.get().timestamp) { [completion] in
            completion(StatementOutcome(outcome.map { write in write.answer.map { .rows($0) } ?? .void }, kind: kind))
        }
    }

    private func readingAllColumns() -> PartitionWrite {
        var write = self
        write.keys = { [keys] () throws(CQLError) in try keys().map { RowKey($0.table, $0.key) } }
        return write
    }

    /// Reads the partition's first row for the answer to a refusal. Others may have written in between: the row is shown, and
    /// nothing is decided by it.
    private func answer(_ refusal: ConditionRefusal) {
        let level: Consistency = serialConsistency == .localSerial ? .localQuorum : .quorum
        // The other nodes have left meanwhile, or the keyspace is gone. Nothing was written, so it can be decided again.
        guard let source = ReplicaSource(of: table.keyspace, at: level, processor.node) else { return compareAndSet() }
        source.read(refusal.firstRowRequest(timeout: source.options.readTimeout / 1000), of: table) { result in
            let answer = Result { () throws(CQLError) -> StatementResult in
                let answers: MergedAnswers = try result.mapError { CQLError($0, level, processor.proxy) }.get()
                return .rows(try refusal.answer(firstRow: refusal.firstRow(of: answers)))
            }
            completion(StatementOutcome(answer, kind: .conditionalWrite))
        }
    }
}

extension PartitionWrite: PartitionUpdate {
    var expiryTime: Int64? { Bindings.now(givenAs: nowInSeconds) }

    func rowKeys() throws(CQLError) -> [RowKey] {
        let keys = try keys()
        try Self.check(rowCount: keys.count + ranges.count, of: table)
        return keys
    }

    /// The lock, the version and the intent are rows too.
    static func rowsMax(of table: TableSchema) -> Int { PaxosMessage.readsMax - (table.options.isTracked ? 3 : 0) }

    static func check(rowCount: Int, of table: TableSchema) throws(CQLError) {
        let limit: Int = rowsMax(of: table)
        guard rowCount <= limit else { throw .invalid("a conditional batch reads at most \(limit) rows, not \(rowCount); split the batch") }
    }

    func decide(_ lookup: RowLookup, timestamp: Int64) throws(CQLError) -> UpdateDecision<ConditionalWrite> {
        // With `cdc` alone the cells of a plain write keep the client's timestamp.
        let isPlain = !isConditional && !table.options.isTransactional
        let write = isPlain ? try evaluatePlain(lookup) : try evaluateInOrder(lookup, proposed: timestamp)
        return write.mutation.map { .write($0, write) } ?? .keep(write)
    }

    func failure(_ error: ProxyError) -> CQLError {
        CQLError(error, serialConsistency, writing: .cas, commit: consistency, processor.proxy)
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
        stampsByRows: Bool,
        completion: @escaping QueryProcessor.Completion
    ) {
        let plan = part.plan
        // A key may have the time in it: the rows that are looked at have to be those that were read.
        let begun = time ?? processor.clock.next()
        let random: RepeatedRandom? = RepeatedRandom(for: plan.table, processor)
        self.init(
            processor: processor,
            table: plan.table,
            partition: partition,
            isConditional: plan.condition.isConditional,
            isDeletion: part.isDeletion(processor),
            nowInSeconds: nowInSeconds,
            consistency: consistency,
            serialConsistency: serialConsistency,
            type: type,
            completion: completion,
            keys: { () throws(CQLError) in
                try part.bind(processor, timestamp: timestamp, nowInSeconds: nowInSeconds) {
                    (bindings) throws(CQLError) in
                    try ConditionalWrite.reads(BoundWrites([(plan, bindings.at(begun))]), partition: partition, processor)
                }
            },
            evaluate: { (rows, ownTime) throws(CQLError) in
                try part.bind(
                    processor,
                    timestamp: ownTime ?? timestamp,
                    nowInSeconds: nowInSeconds,
                    time: time
                ) { (bindings) throws(CQLError) in
                    let writes: BoundWrites = BoundWrites([(plan, bindings.at(begun))])
                    return try ConditionalWrite.evaluate(writes, partition: partition, rows, processor, random: random)
                }
            },
            stampsByRows: stampsByRows
        )
    }
}
