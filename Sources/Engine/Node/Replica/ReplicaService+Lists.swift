// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

extension ReplicaService {
    /// Reads the items of a list on their shards. Call it on any thread; `done` runs in a later turn of the caller's shard.
    func read(
        _ list: ReadListRequest,
        _ terms: RequestTerms,
        done: @escaping @Sendable (Result<ReadListAnswer, RequestFailure>) -> Void
    ) {
        // Their reads use the commit log, which a borrowed turn must not.
        guard list.read.storageID != PaxosStore.table.storageID, list.read.storageID != OpenWriteStore.table.storageID else {
            return done(.failure(.unknownTable(list.read.storageID)))
        }
        guard node.shardMap.isInterleaved, !list.read.isReversed, list.read.rowsMax > 1 || !list.read.conditions.isEmpty else {
            return start(NodeListRead(list, terms, self, originShard: node.currentShard, nil, done))
        }
        let originShard = node.currentShard
        probe(list.items.map { list.ranges[$0.position] }, for: list.read, terms) { [self] occupancy in
            start(NodeListRead(list, terms, self, originShard: originShard, occupancy, done))
        }
    }

    private func start(_ read: NodeListRead) {
        var targets: [Shard] = []
        targets.reserveCapacity(node.shards.count)
        for index in node.shards.indices where read.owners.contains(index) { targets.append(node.shards[index]) }
        if targets.isEmpty { return read.finish(count: 0, ReadUsage()) }
        if read.owners.count <= NodeContext.briefCountMax {
            node.readBriefly(on: targets) { [targets] in ShardListRead(read, targets[$0]).advance() }
        } else {
            for shard in targets { shard.executor.execute { ShardListRead(read, shard).advance() } }
        }
    }
}

/// Collects the answer to a list from the shards.
private final class NodeListRead: Sendable {
    typealias Completion = @Sendable (Result<ReadListAnswer, RequestFailure>) -> Void

    let list: ReadListRequest
    let terms: RequestTerms
    let service: ReplicaService
    /// The shard of each item.
    let owners: [Int]
    let occupancy: ShardOccupancy?
    private let originShard: Shard
    private let done: Completion
    private let byteCount: Atomic<Int> = Atomic(0)
    private let state: Mutex<(answer: ReadListAnswer, finishedCount: Int)>

    init(
        _ list: ReadListRequest,
        _ terms: RequestTerms,
        _ service: ReplicaService,
        originShard: Shard?,
        _ occupancy: ShardOccupancy?,
        _ done: @escaping Completion
    ) {
        let node = service.node
        self.list = list
        self.terms = terms
        self.service = service
        self.done = done
        owners = list.items.map { node.shardMap.shard(of: list.ranges.token(at: $0.position)) }
        self.originShard = originShard ?? node.shards[0]
        self.occupancy = occupancy
        var answer = ReadListAnswer(count: list.items.count, expectedSize: 320 * list.items.count { !$0.wantsDigest })
        if let occupancy { answer.usage = occupancy.usage }
        state = Mutex((answer, 0))
    }

    var isFull: Bool { byteCount.load(ordering: .relaxed) > list.bytesMax }

    func record(_ item: ReadListAnswer.Item, at index: Int, horizon: ByteView = .empty, mutation: ByteView) {
        guard byteCount.add(mutation.count, ordering: .relaxed).newValue <= list.bytesMax else { return }
        if list.items[index].wantsDigest { return state.withLock { $0.answer.set(item, at: index, mutation: .empty) } }
        state.withLock { $0.answer.set(item, at: index, horizon: horizon, mutation: mutation) }
    }

    /// Notes that a shard has read its `count` items, and answers after the last shard.
    func finish(count: Int, _ usage: ReadUsage) {
        let isLast = state.withLock { state in
            state.answer.usage.add(usage)
            state.finishedCount += count
            return state.finishedCount == owners.count
        }
        guard isLast else { return }
        originShard.executor.execute { [self] in
            // The fence is checked last, since rows may have moved while the shards were reading.
            if let failure = service.staleness(of: terms) { return done(.failure(failure)) }
            done(.success(state.withLock { $0.answer }))
        }
    }
}

/// Reads the items of a list that one shard owns.
private final class ShardListRead: @unchecked Sendable {  // Owner: the shard's executor.
    /// How many items may wait for the disk at once. Their sizes are unknown until then.
    private static let waitingMax: Int = 16

    private let read: NodeListRead
    private let shard: Shard
    @ShardOwned private var usage: ReadUsage = ReadUsage()
    @ShardOwned private var nextIndex: Int = 0
    @ShardOwned private var waitingCount: Int = 0
    @ShardOwned private var isAdvancing: Bool = false

    init(_ read: NodeListRead, _ shard: Shard) {
        self.read = read
        self.shard = shard
    }

    func advance() {
        if read.service.isExpired(read.terms) { return }
        isAdvancing = true
        // The usage of all lookups is counted together.
        let blocks = shard.store.blocks
        blocks.beginCount()
        var request = read.list.read
        request.wantsUsage = false
        let (owners, ranges, items) = (read.owners, read.list.ranges, read.list.items)
        while nextIndex < owners.count, waitingCount < Self.waitingMax, !read.isFull {
            let index = nextIndex
            nextIndex += 1
            guard owners[index] == shard.index else { continue }
            ranges.withBounds(at: items[index].position) { lower, upper in
                if let row = RowRequest(request, lower, upper), lookUp(row, at: index) { return }
                // Counts do not nest.
                blocks.endCount(into: &usage)
                start(KeyBounds(lower: lower.array, upper: upper.array), Key.token(of: lower), at: index)
                blocks.beginCount()
            }
        }
        blocks.endCount(into: &usage)
        isAdvancing = false
        if waitingCount == 0 { read.finish(count: read.owners.count { $0 == shard.index }, usage) }
    }

    /// Reads one row without a cursor; false if that is not possible.
    private func lookUp(_ request: RowRequest, at index: Int) -> Bool {
        guard let row = ReplicaService.find(request, on: shard) else { return false }
        var item = ReadListAnswer.Item(digest: ReplicaService.digest(of: row, request))
        item.rowCount = row.isLive ? 1 : 0
        item.tombstones = row.mutation.isEmpty ? 0 : 1 - item.rowCount
        usage.rowsRead += item.rowCount
        if row.mutation.count >= ReadAnswer.trimmedSizeMin, !read.list.read.omittedColumns.isEmpty,
            let trimmed = ReadAnswer.trim(row.mutation.array, omitting: read.list.read.omittedColumns)
        {
            trimmed.withView { read.record(item, at: index, mutation: $0) }
        } else {
            read.record(item, at: index, mutation: row.mutation)
        }
        return true
    }

    private func start(_ bounds: KeyBounds, _ token: Token, at index: Int) {
        waitingCount += 1
        var request = read.list.read
        request.bounds = bounds
        read.service.read(request, token, read.terms, on: shard, looksUp: false, occupancy: read.occupancy) { [self] result in
            if case .success(let answer) = result { record(answer, at: index) }
            waitingCount -= 1
            if waitingCount == 0, !isAdvancing { shard.executor.execute { self.advance() } }
        }
    }

    private func record(_ answer: ReadAnswer, at index: Int) {
        guard let data = answer.data else { return }
        var item = ReadListAnswer.Item(digest: answer.digest)
        item.rowCount = data.rowCount
        item.work = data.work
        if var used = answer.usage {
            swap(&item.rowsFiltered, &used.rowsFiltered)
            swap(&item.tombstones, &used.tombstones)
            usage.add(used)
        }
        (data.horizon ?? []).withView { horizon in
            data.mutation.withView { read.record(item, at: index, horizon: horizon, mutation: $0) }
        }
    }
}
