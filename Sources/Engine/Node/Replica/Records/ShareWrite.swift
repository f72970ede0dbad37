// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Writes a piece of a committed record on a replica that has not voted. Like a hint, it passes latches.
final class ShareWrite: Sendable {
    private let write: RecordMessage.Write
    private let service: ReplicaService
    private let done: ReplicaService.RecordCompletion

    init(_ write: RecordMessage.Write, _ service: ReplicaService, done: @escaping ReplicaService.RecordCompletion) {
        self.write = write
        self.service = service
        self.done = done
    }

    private var node: NodeContext { service.node }

    /// Call it on the shard's executor.
    func start(on shard: Shard, isLocal: Bool) {
        if !isLocal, let failure = ReplicaService.refusal(of: write.mutation, on: shard) { return done(.failure(failure)) }
        var mutations: [[UInt8]] = Array(repeating: [], count: node.shards.count)
        let shares: [ShardShare] = write.mutation.withView { mutation in
            var rows: RecordRows = RecordRows(mutation, of: write.header, write.decision, on: shard)
            let shares: [ShardShare] = node.shares(byTokensOf: rows.indices) { rows.token(at: $0) }
            var writer: MutationWriter = MutationWriter(capacity: mutation.count + 64)
            for share in shares {
                writer.removeAll()
                rows.append(share.indices, to: &writer)
                mutations[share.shard.index] = writer.bytes.array
            }
            return shares
        }
        guard !shares.isEmpty else { return done(.success(.applied)) }
        if !node.environment.planted.contains(.applyWithoutClock) { node.clock.raise(to: write.decision.latest) }
        let keyspaces: [TrackedKeyspace] = shard.tracking(ofAny: write.header.tables)
        if !keyspaces.isEmpty { node.ownReplicas.noteReplacedVersions(of: write.header) }
        for tracked in keyspaces {
            for share in shares { node.writeTimes.note(mutations[share.shard.index], in: tracked) }
        }
        // A snapshot of files must know that it may have only some shards' rows.
        let passage: UInt64? = write.header.isTransaction ? node.commitGate.enterDecided(Set(write.header.tables), on: node) : nil
        let visible: Countdown<RequestFailure> = Countdown(shares.count) { [node, write] failure in
            if let passage { node.commitGate.leave(passage, on: node) }
            for tracked in keyspaces where failure == nil && write.isLast {
                node.ownReplicas.base(of: tracked.locks.keyspace)?.noteApplied(MissedRecords.Entry(write.header, write.decision))
            }
        }
        let durable: Countdown<RequestFailure> = Countdown(shares.count) { [done] in
            done($0.map { .failure($0) } ?? .success(.applied))
        }
        shares.visit { [self, mutations] in store(mutations[$0.shard.index], on: $0.shard, visible, durable) }
    }

    private func store(
        _ mutation: [UInt8],
        on shard: Shard,
        _ visible: Countdown<RequestFailure>,
        _ durable: Countdown<RequestFailure>
    ) {
        let store: ShardStore = shard.store
        let fail: @Sendable (RequestFailure) -> Void = { failure in
            visible.finish(failure)
            durable.finish(failure)
        }
        let again: @Sendable () -> Void = { self.store(mutation, on: shard, visible, durable) }
        guard !mutation.withView({ service.clearing.covers($0, on: shard) }) else {
            return service.clearing.hold(size: mutation.count, on: shard, refused: fail, retry: again)
        }
        guard store.hasRoom else {
            return store.whenAdmitted(within: .short) {
                $0 == nil ? fail(RequestFailure(.overloaded, RoomPatience.refusal)) : again()
            }
        }
        let usesReserve: Bool =
            write.isDeletion && store.isDiskFull
            && write.header.tables.allSatisfy {
                store.table(storageID: $0).map { node.mayUseReserve(for: $0.schema, on: shard) } ?? true
            }
        let timing: WriteTiming = write.isAwaited || !store.syncsInGroups ? .prompt : .unhurried
        let refusal: Collected<RequestFailure?> = Collected(nil)
        mutation.withView { view in
            store.writeInThisTurn(view, usesReserve: usesReserve, timing: timing) { error in
                refusal.change { $0 = error.map { RequestFailure($0) } }
                if let error { return durable.finish(RequestFailure(error)) }
                shard.store.beforeTelling { durable.finish($0.map { RequestFailure($0) }) }
            }
        }
        visible.finish(refusal.value)
    }
}
