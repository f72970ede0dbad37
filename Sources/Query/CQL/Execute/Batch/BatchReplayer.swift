// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
package import Node
internal import Storage
import Synchronization

/// Applies the logged batches that this node keeps and whose coordinators didn't bring them to their end, because they
/// stopped, or some replicas didn't confirm.
package final class BatchReplayer: Sendable {
    /// Between two looks, in nanoseconds: far more than a coordinator needs for a batch.
    package static let interval: UInt64 = 10_000_000_000
    /// So many rows are looked at in one turn of a shard.
    private static let rowsMax = 1000
    /// So many removed ones are passed over.
    private static let workMax = 16_384

    private let node: Node
    private let notice: @Sendable (String) -> Void
    private let isStopped = Atomic(false)
    private let state = Mutex(State())

    private struct State {
        /// What the last look has found.
        var seen: Set<UUID> = []
        /// The smallest timestamp of the batches that this look has found, and of those of the one before: what was applied
        /// of them may have become hints since.
        var oldest = Int64.max
        var oldestBefore = Int64.max
        var lastFailure = ""
    }

    /// - Parameter notice: told of batches that can't be applied, in sentences.
    package init(_ node: Node, notice: @escaping @Sendable (String) -> Void) {
        self.node = node
        self.notice = notice
    }

    /// Applies all that is there, as after a crash, and goes on to look now and then for what is left; views that aren't
    /// built are from then on.
    ///
    /// - Parameter done: is called when all are durable, or it was told why they can't be yet.
    package func start(done: @escaping @Sendable () -> Void) {
        replayAll { [self] result in
            tell(of: result)
            lookLater()
            node.buildViews()
            done()
        }
    }

    /// Applies all that is there, however new.
    package func replayAll(done: @escaping @Sendable (Result<Int, CQLError>) -> Void) {
        replay({ _ in true }, done)
    }

    package func stop() { isStopped.store(true, ordering: .relaxed) }

    private func lookLater() {
        node.shards[0].executor.schedule(after: BatchReplayer.interval) { [self] in
            guard !isStopped.load(ordering: .relaxed) else { return }
            look()
        }
    }

    /// Applies what was there at the last look already: whoever coordinates it has given up.
    private func look() {
        let before = state.withLock { state in
            defer { state.seen = [] }
            return state.seen
        }
        let isLeft = { @Sendable [self] (id: UUID) in
            state.withLock { _ = $0.seen.insert(id) }
            return before.contains(id)
        }
        replay(isLeft) { [self] result in
            tell(of: result)
            lookLater()
        }
    }

    private func tell(of result: Result<Int, CQLError>) {
        var failure = ""
        if case .failure(let error) = result { failure = error.description }
        let isNew = state.withLock { state in
            defer { state.lastFailure = failure }
            return state.lastFailure != failure
        }
        if isNew, !failure.isEmpty { notice("A logged batch can't be applied, and is tried again: \(failure)") }
    }

    private func replay(
        _ isWanted: @escaping @Sendable (UUID) -> Bool,
        _ done: @escaping @Sendable (Result<Int, CQLError>) -> Void
    ) {
        let begun = node.environment.clock.microsecondsSinceEpoch()
        let gate = ReplayGate(count: node.shards.count) { [self] result in
            if case .success = result { tellSettled(begun) }
            done(result)
        }
        for shard in node.shards { shard.run { [self] in replay($0, after: nil, isWanted, gate) } }
    }

    /// Tells the node before which moment no batch is left: repairs are to know of all that is still to come.
    private func tellSettled(_ begun: Int64) {
        let oldest = state.withLock { state in
            defer { (state.oldestBefore, state.oldest) = (state.oldest, .max) }
            return min(state.oldest, state.oldestBefore)
        }
        node.control?.note(.batchesSettled(min(begun, oldest)))
    }

    private func replay(
        _ shard: Shard,
        after last: [UInt8]?,
        _ isWanted: @escaping @Sendable (UUID) -> Bool,
        _ gate: ReplayGate
    ) {
        shard.store.read { () throws(CQLError) in
            try BatchReplayer.look(at: shard, after: last)
        } done: { [self] result in
            do throws(CQLError) {
                let (batches, next) = try result.get()
                state.withLock { $0.oldest = batches.reduce($0.oldest) { min($0, $1.timestamp) } }
                let wanted = batches.filter { isWanted($0.id) }
                gate.expect(wanted.count)
                // No more are applied at once than one turn finds, and others get their turn in between.
                let step = Countdown<Never>(wanted.count + 1) { [self] _ in
                    guard let next else { return gate.finishShard(nil) }
                    shard.executor.execute { [self] in replay(shard, after: next, isWanted, gate) }
                }
                for batch in wanted {
                    apply(batch) { error in
                        gate.finishBatch(error)
                        step.finish()
                    }
                }
                step.finish()
            } catch {
                gate.finishShard(error)
            }
        }
    }

    // MARK: Reading

    private struct LeftBatch {
        let id: UUID
        let timestamp: Int64
        let bytes: [UInt8]

        /// The batch of a row; nil when the row was deleted, or is none of a batch: other nodes may have left anything there, which
        /// keeps no batch from being applied.
        init?(key: [UInt8], value: [UInt8]) throws(MalformedBytes) {
            var partitionKey = ByteWriter(capacity: 16)
            try key.withView { (view) throws(MalformedBytes) in
                var reader = ByteReader(view)
                _ = try Key.readPartitionKey(from: &reader, into: &partitionKey)
            }
            let batch = try value.withView { (view) throws(MalformedBytes) in
                try BatchTable.batch(in: view).map { ($0.timestamp, $0.value.array) }
            }
            guard let (timestamp, bytes) = batch, let id = UUID(partitionKey.view) else { return nil }
            self.id = id
            self.timestamp = timestamp
            self.bytes = bytes
        }
    }

    /// Some of the batches that a shard has, from a key on, and the key to go on from; nil at the end.
    private static func look(
        at shard: Shard,
        after last: [UInt8]?
    ) throws(CQLError) -> (batches: [LeftBatch], next: [UInt8]?) {
        guard let store = shard.store.table(storageID: BatchTable.schema.storageID) else { return ([], nil) }
        var rows: [(key: [UInt8], value: [UInt8])] = []
        var next: [UInt8]?
        do throws(StorageError) {
            for range in shard.store.spans where next == nil {
                let bounds = KeyBounds(range)
                var lower = bounds.lower
                if let last {
                    if !bounds.upper.isEmpty, !last.lexicographicallyPrecedes(bounds.upper) { continue }
                    if lower.lexicographicallyPrecedes(last) { lower = last + [0] }
                }
                let cursor = try store.cursor(lower: lower, upper: bounds.upper)
                cursor.workMax = workMax
                while try cursor.next() {
                    rows.append((cursor.key.array, cursor.value.array))
                    guard rows.count < rowsMax else {
                        next = rows.last?.key
                        break
                    }
                }
                if cursor.isPaused { next = cursor.resumeKey }
            }
        } catch {
            throw CQLError(storage: error)
        }
        do throws(MalformedBytes) {
            var found: [LeftBatch] = []
            for row in rows {
                if let batch = try LeftBatch(key: row.key, value: row.value) { found.append(batch) }
            }
            return (found, next)
        } catch {
            throw CQLError(.server, "a batch in system.batches can't be decoded: \(error)")
        }
    }

    // MARK: Applying

    /// Entries of one batch that happen together.
    private struct Part: Hashable {
        let keyspace: String
        let token: Model.Token
    }

    /// What of a batch couldn't be written.
    private final class Rest: Sendable {
        private let parts = Mutex<(count: Int, bytes: [UInt8])>((0, []))

        var count: Int { parts.withLock { $0.count } }
        var bytes: [UInt8] { parts.withLock { $0.bytes } }

        func add(_ bytes: [UInt8]) {
            parts.withLock { parts in
                parts.count += 1
                parts.bytes += bytes
            }
        }
    }

    /// Writes each part to whoever owns it now, then takes the batch out of the log.
    ///
    /// If some can't be written for now, only they stay there: what the others have written may be deleted before the next
    /// try, and the deletion purged.
    private func apply(_ batch: LeftBatch, done: @escaping @Sendable (CQLError?) -> Void) {
        let parts: [(part: Part, bytes: [UInt8])]
        do throws(MalformedBytes) {
            parts = try split(batch)
        } catch {
            return done(CQLError(.server, "a batch in system.batches can't be decoded: \(error)"))
        }
        let rest = Rest()
        let count = parts.count
        let finish: @Sendable (CQLError?) -> Void = { [node] error in
            if error == nil {
                BatchLog.remove(batch.id, batch.timestamp, [], node)
            } else if rest.count < count {
                BatchLog.reduce(batch.id, to: rest.bytes, batch.timestamp, node)
            }
            done(error)
        }
        guard !parts.isEmpty else { return finish(nil) }
        let gate = Countdown<CQLError>(parts.count, done: finish)
        let since = batch.timestamp / 1_000_000
        for (part, bytes) in parts {
            node.shard(of: part.token).run { [self] shard in
                write(bytes, part, since, shard) { error in
                    if error != nil { rest.add(bytes) }
                    gate.finish(error)
                }
            }
        }
    }

    /// The parts of a batch, without those of tables that were dropped since, or whose replicas may have purged deletions from
    /// after it. A node on its own has purged none before it applies them.
    ///
    /// What a partition gets is one part, or as many as the limit wants: it may have been lowered since, and what was accepted
    /// isn't given up for that. A row is divided, too. Only a value that is above the limit by itself stays in the log.
    private func split(_ batch: LeftBatch) throws(MalformedBytes) -> [(part: Part, bytes: [UInt8])] {
        let schema = node.schema
        let now = node.environment.clock.secondsSinceEpoch()
        let cluster = node.coordinator?.view
        let isShared = cluster.map { !$0.isAlone } ?? false
        let isAwaited = cluster?.isAwaited ?? true
        let sizeMax = node.options.writeSizeMax
        var parts: [(part: Part, bytes: [UInt8])] = []
        /// Where the last of a partition is.
        var places: [Part: Int] = [:]
        try batch.bytes.withView { (view) throws(MalformedBytes) in
            // Other nodes may have left it here.
            try MutationReader.check(view) { schema.table(storageID: $0) }
            var reader = MutationReader(view)
            while let group = try reader.nextGroup() {
                let table = schema.table(storageID: group.storageID)
                let time = batch.timestamp / 1_000_000
                let isForgotten = table?.purging.mayHaveForgotten(time, now: now, isAwaited: isAwaited) ?? false
                let keyspace = isShared && isForgotten ? nil : table?.keyspace
                for _ in 0..<group.count {
                    let (key, value) = try reader.nextEntry()
                    guard let keyspace else { continue }
                    let part = Part(keyspace: keyspace, token: Key.token(of: key))
                    var mutation = MutationWriter(capacity: key.count + value.count + 32)
                    mutation.begin(table: group.storageID)
                    mutation.add(key: key, value: value)
                    let pieces = try mutation.bytes.count <= sizeMax
                        ? [mutation.bytes.array] : MutationReader.parts(of: mutation.bytes.view, sizeMax: sizeMax)
                    for bytes in pieces {
                        if let place = places[part], parts[place].bytes.count + bytes.count <= sizeMax {
                            parts[place].bytes += bytes
                        } else {
                            places[part] = parts.count
                            parts.append((part, bytes))
                        }
                    }
                }
            }
        }
        return parts
    }

    /// Writes a part of a batch to the shard that owns it, or to its replicas: those that are away get hints.
    ///
    /// - Parameter since: when the batch was written, in seconds since 1970.
    private func write(
        _ bytes: [UInt8],
        _ part: Part,
        _ since: Int64,
        _ shard: Shard,
        _ done: @escaping @Sendable (CQLError?) -> Void
    ) {
        if let coordinator = node.coordinator, node.placement(of: part.keyspace) != nil {
            coordinator.write(
                bytes,
                token: part.token,
                in: part.keyspace,
                .any,
                owner: shard,
                settles: true,
                since: since
            ) { [node] outcome in
                done(CQLError(outcome, .any, .batchLog, node.proxy))
            }
            return
        }
        // That one table was dropped meanwhile says nothing of the others, which are refused with it: the batch is tried again
        // without that.
        node.proxy.write(bytes, to: WriteTarget(shard: shard.index), at: .any) { [node] in
            done($0.map { CQLError($0, .any, writing: .batchLog, node.proxy) })
        }
    }
}
