// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// A read of one row that can't be answered within the request's call: the row is on the disk, or the call isn't made on a shard.
final class LaterPointRead: @unchecked Sendable {  // Owner: the shard's executor.
    private let key: [UInt8]
    private let partitionLength: Int
    private let request: PointRequest
    private let statement: PreparedStatement
    private let shard: Shard
    /// The reads of the shard that others may join.
    private let sharedReads: SharedReads
    private let completion: QueryProcessor.Completion
    /// When it began to wait for memory.
    @ShardOwned private var waitStart: UInt64?

    init(
        _ key: ByteView,
        partitionLength: Int,
        _ request: PointRequest,
        _ statement: PreparedStatement,
        on shard: Shard,
        _ sharedReads: SharedReads,
        _ completion: @escaping QueryProcessor.Completion
    ) {
        self.key = key.array
        self.partitionLength = partitionLength
        self.request = request
        self.statement = statement
        self.shard = shard
        self.sharedReads = sharedReads
        self.completion = completion
    }

    private func read() throws(CQLError) -> RowsResult? {
        try key.withView { (view) throws(CQLError) in
            try statement.pointReader(on: shard).read(
                view,
                partitionLength: partitionLength,
                on: shard,
                request
            )
        }
    }

    /// Answers at once if the row is in memory. On the shard's executor.
    func start() {
        do throws(CQLError) {
            guard let rows = try read() else { return wait() }
            completion(StatementOutcome(.success(.rows(rows)), kind: .read, figures: statement.pointReader(on: shard).figures))
        } catch {
            guard error.isOfNode, let read = replicaRead() else { return fail(error) }
            read.start(on: shard)
        }
    }

    /// Answers with an error, unless the read can wait for memory. On the shard's executor.
    func fail(_ error: CQLError) {
        let memory: StatementMemory? = statement.pointReader(on: shard).memory
        if memory?.retry(after: error, since: &waitStart, on: shard.executor, { self.start() }) == true { return }
        completion(StatementOutcome(.failure(error), kind: .read))
    }

    private func end(_ outcome: StatementOutcome) {
        if case .failure(let error) = outcome.result, error.isOutOfMemory { fail(error) } else { completion(outcome) }
    }

    /// Answers when the disk has given the row, or with another read that asks the same. On the shard's executor.
    ///
    /// Where there are other replicas, the read goes the way of those that ask them: that knows what to do when the disk fails
    /// or takes too long.
    func wait() {
        if let read = replicaRead() { return read.start(on: shard) }
        let question = !statement.pointReader(on: shard).isShareable ? nil : ReadQuestion(
            statement: statement.id,
            epoch: statement.epoch,
            skipMetadata: request.skipMetadata,
            now: request.now,
            keys: [key]
        )
        if let question {
            if sharedReads.join(question, { self.end($0) }) { return }
            sharedReads.open(question)
        }
        let again = { @Sendable [self] () throws(CQLError) -> RowsResult in
            guard let rows = try read() else { throw CQLError(storage: .wouldBlock) }
            return rows
        }
        shard.store.read(again) { [self] result in
            let followers = question.map { sharedReads.close($0) } ?? []
            let outcome = StatementOutcome(result.map { .rows($0) }, kind: .read, figures: statement.pointReader(on: shard).figures)
            end(outcome)
            for follower in followers { follower(statement.pointReader(on: shard).memory?.sharing(outcome) ?? outcome) }
        }
    }

    /// The same read from the replicas, of which this node is one; nil if there are no others.
    private func replicaRead() -> ReplicaPointRead? {
        guard let level = request.level, let coordinator = sharedReads.node.coordinator,
            case .select(let plan) = statement.plan
        else { return nil }
        return key.withView { view in
            ReplicaPointRead(
                view,
                partitionLength: partitionLength,
                token: Key.token(of: view),
                of: plan.table,
                statement.pointReader(on: shard),
                request,
                level,
                from: coordinator,
                completion
            )
        }
    }
}

/// A read of one row whose replicas are asked for it.
final class ReplicaPointRead: @unchecked Sendable {  // Owner: the shard's executor.
    private let key: [UInt8]
    private let partitionLength: Int
    private let token: Model.Token
    private let table: TableSchema
    private let reader: PointReader
    private let request: PointRequest
    private let level: Consistency
    private let coordinator: Coordinator
    private let completion: QueryProcessor.Completion
    /// For the replicas' answers, if the last row was long.
    @ShardOwned private var reservation: MemoryReservation?
    /// When it began to wait for memory.
    @ShardOwned private var waitStart: UInt64?
    /// The node keeps it.
    private unowned(unsafe) var shard: Shard?

    /// - Parameter reader: that of the shard on which the read runs.
    init(
        _ key: ByteView,
        partitionLength: Int,
        token: Model.Token,
        of table: TableSchema,
        _ reader: PointReader,
        _ request: PointRequest,
        _ level: Consistency,
        from coordinator: Coordinator,
        _ completion: @escaping QueryProcessor.Completion
    ) {
        self.key = key.array
        self.partitionLength = partitionLength
        self.token = token
        self.table = table
        self.reader = reader
        self.request = request
        self.level = level
        self.coordinator = coordinator
        self.completion = completion
    }

    /// Asks the replicas. On the shard's executor, and so is `completion`.
    func start(on shard: Shard) {
        self.shard = shard
        if reader.lastRowSize >= AnswerSpace.step, let memory = reader.memory {
            do throws(CQLError) {
                reservation = try memory.reserve(min(3 * reader.lastRowSize, memory.budget.limit(of: .documents)), for: .documents)
            } catch {
                return fail(error)
            }
        }
        var read = ReadRequest(
            storageID: table.storageID,
            bounds: KeyBounds(lower: key, upper: key + [0]),
            rowsMax: 1,
            now: request.now,
            timeout: coordinator.options.readTimeout / 1000
        )
        read.omittedColumns = reader.omittedColumns
        coordinator.read(
            read,
            of: table,
            token: token,
            in: table.keyspace,
            level,
            owner: shard
        ) { [self] in end($0) }
    }

    private func fail(_ error: CQLError) {
        if let shard, reader.memory?.retry(after: error, since: &waitStart, on: shard.executor, { self.start(on: shard) }) == true {
            return
        }
        completion(StatementOutcome(.failure(error), kind: .read))
    }

    private func end(_ result: Result<MergedAnswers, ReadRefusal>) {
        defer { reservation = nil }
        do throws(CQLError) {
            let answers: MergedAnswers
            switch result {
            case .success(let merged): answers = merged
            case .failure(let refusal): throw CQLError(refusal, level, coordinator.view)
            }
            let rows = try key.withView { (view) throws(CQLError) in
                try reader.read(view, partitionLength: partitionLength, of: answers, request)
            }
            completion(StatementOutcome(.success(.rows(rows)), kind: .read))
        } catch {
            fail(error)
        }
    }
}
