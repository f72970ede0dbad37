// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Saves one Paxos round and one sync in a commit (docs/internals/documents.md).
///
/// A transaction first locks its rows, and then writes its decision into one more partition, its *home*. Each would take a prepare and
/// a sync. So the batch of the locks also collects the other replicas' promises for the home, which wait here for the decision.
/// And if the local replica is the first to accept the decision, it does not sync the locks: the decision follows them in the same log.
///
/// 1. A majority has stored every lock before a decision exists. So a decision that does not use the promise, and may reach another
///    replica first, must wait for `afterLocksAreDurable`.
/// 2. A promise is used at most once: the decision takes it, or `release` does. Its ballot must never carry two values.
final class PreparedHome: Equatable, @unchecked Sendable {  // Owner: the executor of the home's shard.
    struct Promise {
        let chain: ReplicaChain
        let view: ClusterView
        let ballot: Ballot
        let digest: UInt64
        let clock: Int64
        let rows: WrittenRows
    }

    /// A larger group gains little, and would leave the promise open for long.
    static let partsMax: Int = 128

    let partition: TablePartition
    let row: RowKey
    let token: Token
    let shard: Shard
    /// That of the other replicas, until the decision takes it.
    @ShardOwned var promise: Promise?
    @ShardOwned var hasUnsyncedLocks: Bool = false
    private let coordinator: Coordinator

    /// Nil on a lone node.
    init?(of group: GroupHeader, on node: Node) {
        guard let coordinator = node.coordinator, !coordinator.view.isAlone,
            let tracked = TrackedKeyspace(group.homeKeyspace, in: node.schema)
        else { return nil }
        let home = tracked.home(of: group.id)
        self.coordinator = coordinator
        partition = home
        row = tracked.lockRow(of: home)
        token = home.key.withView { Key.token(of: $0) }
        shard = node.shard(of: token)
    }

    static func == (a: PreparedHome, b: PreparedHome) -> Bool { a === b }

    func isDecided(by update: some PartitionUpdate) -> Bool {
        update.table.storageID == partition.storageID && update.partition == partition.key
    }

    /// Tells the replicas that an unused promise leads to no write, so that their snapshots stop waiting for it. On any thread.
    func release() {
        shard.run { [self] _ in
            guard let promise = promise.take() else { return }
            let item = PaxosBatch.Item(partition, ballot: promise.ballot)
            for id in promise.chain.majority where id != coordinator.local { coordinator.tell(id, .release, [item], promise.view) }
        }
    }

    /// `done` gets false if the sync fails or hangs.
    func afterLocksAreDurable(done: @escaping @Sendable (Bool) -> Void) {
        assert(promise == nil, "invariant 2: a decision that goes alone has given up the promise")
        guard hasUnsyncedLocks else { return done(true) }
        let once = Once(done)
        shard.store.whenDurable { [self] error in
            if error == nil { hasUnsyncedLocks = false }
            once.call(error == nil)
        }
        shard.executor.schedule(after: coordinator.options.writeTimeout / 2) { once.call(false) }
    }
}
