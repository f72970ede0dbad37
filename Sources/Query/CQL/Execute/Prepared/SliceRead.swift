// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// One request of a `PreparedSlice`, from the connection's shard to the partition's shard and back.
///
/// As with `PointReadTrip`, only the connection's shard counts references to the statement, and it reuses the object.
final class SliceRead: @unchecked Sendable {  // Owner: the shard that it is on.
    var request: SliceRequest = SliceRequest()
    /// Nil if this node answers alone.
    var replicas: ReplicaSource?
    private var failure: CQLError?
    private var rows: RowsResult = .none
    private var cost: ReadCost = ReadCost()
    private var figures: ReadFigures?
    private var hasSucceeded: Bool = false
    /// The bytes of a long page, which count as a response until it is back.
    private var countedBytes: Int = 0
    /// The statement and the node keep them.
    private unowned(unsafe) var reader: SliceReader?
    private unowned(unsafe) var store: ShardStore?

    private let originShard: any Executor
    private let memory: StatementMemory
    /// Nil while it is in the pool, which would otherwise never be freed.
    private var pool: SliceReadPool?
    private var slice: PreparedSlice?
    private var completion: QueryProcessor.Completion?
    private var fallback: (@Sendable () -> Void)?

    fileprivate init(from originShard: any Executor, _ memory: StatementMemory) {
        (self.originShard, self.memory) = (originShard, memory)
    }

    fileprivate var isSmall: Bool { request.capacity + rows.byteCount <= SliceReader.keptSizeMax }

    /// Reads the page on the current shard; false if it has to be left to `SelectExecution`.
    fileprivate func read(with reader: SliceReader, from store: ShardStore) -> Bool {
        hasSucceeded = reader.read(request, from: store, into: &rows)
        cost = reader.cost
        figures = reader.figures
        return hasSucceeded
    }

    fileprivate var outcome: StatementOutcome {
        var outcome: StatementOutcome = StatementOutcome(.success(.rows(rows)), kind: .read, figures: figures)
        outcome.cost = cost
        return outcome
    }

    fileprivate func travel(
        _ slice: PreparedSlice,
        to shard: SliceReadPool.Destination,
        _ reader: SliceReader,
        _ pool: SliceReadPool,
        _ completion: @escaping QueryProcessor.Completion,
        _ fallback: @escaping @Sendable () -> Void
    ) {
        self.slice = slice
        self.reader = reader
        self.pool = pool
        self.completion = completion
        self.fallback = fallback
        store = shard.store
        if shard.executor.isCurrent { readThere() } else { shard.executor.execute { self.readThere() } }
    }

    private func readThere() {
        guard let reader, let store else { return }
        guard let replicas = replicas.take() else {
            _ = read(with: reader, from: store)
            return returnToOrigin()
        }
        replicas.read(reader.replicaRequest(request, replicas), of: reader.table) { [self] result in
            switch result {
            case .failure(let error): (hasSucceeded, failure) = (false, CQLError(error, replicas.level, replicas.coordinator.view))
            case .success(let answers):
                hasSucceeded = reader.read(request, from: answers, into: &rows)
                (cost, figures) = (reader.cost, reader.figures)
            }
            returnToOrigin()
        }
    }

    private func returnToOrigin() {
        guard !originShard.isCurrent else { return end() }
        if hasSucceeded, rows.byteCount >= StatementMemory.countedMin {
            hasSucceeded = memory.hasRoom(forResult: rows.byteCount)
            if !hasSucceeded { rows = .none }
            countedBytes = rows.byteCount
            memory.answerSpace.take(countedBytes)
        }
        originShard.execute { self.end() }
    }

    private func end() {
        guard let slice = slice.take(), let pool = pool.take(), let completion = completion.take(), let fallback = fallback.take()
        else { return }
        slice.noteAttempt(succeeded: hasSucceeded)
        if let failure = failure.take() {
            completion(StatementOutcome(.failure(failure), kind: .read))
        } else if hasSucceeded {
            completion(outcome)
        } else {
            fallback()
        }
        if countedBytes > 0 { memory.answerSpace.giveBack(countedBytes) }
        countedBytes = 0
        pool.keep(self)
    }
}

/// Runs the `SliceRead`s of one shard's connections, and keeps finished ones for reuse.
final class SliceReadPool: @unchecked Sendable {  // Owner: the shard's executor.
    fileprivate struct Destination {
        unowned(unsafe) let store: ShardStore
        let executor: any Executor
    }

    private static let countMax: Int = 256

    private let originIndex: Int
    private let shards: [Destination]
    private let limits: QueryLimits
    private let memory: StatementMemory
    @ShardOwned private var idle: [SliceRead] = []

    init(on originShard: Shard, among shards: [Shard], _ limits: QueryLimits, _ memory: StatementMemory) {
        self.memory = memory
        originIndex = originShard.index
        self.shards = shards.map { Destination(store: $0.store, executor: $0.executor) }
        self.limits = limits
    }

    func next() -> SliceRead { idle.popLast() ?? SliceRead(from: shards[originIndex].executor, memory) }

    func keep(_ read: SliceRead) {
        if idle.count < Self.countMax, read.isSmall { idle.append(read) }
    }

    /// Starts a read whose request is bound; false if it has to be left to `SelectExecution`.
    ///
    /// - Parameter fallback: makes the job that runs the request in that way, should another shard find that out.
    func start(
        _ read: SliceRead,
        of slice: PreparedSlice,
        onShard index: Int,
        _ completion: @escaping QueryProcessor.Completion,
        fallback: () -> @Sendable () -> Void
    ) -> Bool {
        let reader: SliceReader = slice.reader(onShard: index, limits)
        guard index == originIndex, read.replicas == nil else {
            read.travel(slice, to: shards[index], reader, self, completion, fallback())
            return true
        }
        let hasSucceeded: Bool = read.read(with: reader, from: shards[index].store)
        slice.noteAttempt(succeeded: hasSucceeded)
        if hasSucceeded { completion(read.outcome) }
        keep(read)
        return hasSucceeded
    }
}
