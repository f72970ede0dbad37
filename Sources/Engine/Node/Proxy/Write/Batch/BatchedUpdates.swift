// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// Divides the updates of one `compareAndSet` in a cluster into batches, and gives the others rounds of their own.
///
/// A round of Paxos costs messages and syncs, which the updates of a batch share (`BatchDriver`). But a batch serves only partitions
/// whose replicas agree, and have no lock or unfinished proposal. It hands any other update back, to run *alone* through the full protocol.
/// A *chain* is a majority of a partition's replicas, in the order in which they accept. An update without one runs alone too.
/// Only collections get chains (`ChainFinder`). `BatchDriver` decides which updates are repeated after a timeout.
/// A *follow-up* is an update whose value is already certain, such as the end of a lock whose transaction has committed.
/// A *home* is the partition in which a transaction is decided.
///
/// 1. An update is in one batch or runs alone, never both at a time. Whichever ends it reports to `results`.
/// 2. The updates of one partition keep their order. A batch has no order, so if two share a partition, all run alone.
/// 3. Follow-ups get batches of their own, since they need only the commit.
/// 4. A home's decision runs alone only after the transaction's locks are durable on this node. Otherwise a crash could keep the
///    decision, and leave a lock without its majority.
final class BatchedUpdates<Update: PartitionUpdate>: Sendable {
    /// An update's index, its token and its replicas.
    typealias Entry = (index: Int, token: Token, chain: ReplicaChain)

    /// So many batches run side by side at least, so that one's sync overlaps the work of others.
    private static var laneCountMin: Int { 4 }

    let updates: [Update]
    let options: UpdateOptions
    let results: ShardedBatch<Update.Outcome>
    /// Set if the updates must get ascending timestamps.
    let order: TimestampOrder?
    let proxy: StorageProxy
    let coordinator: Coordinator
    /// Set if the only update is the decision of this home.
    let decidedHome: PreparedHome?
    /// What runs the updates that go alone, by shard.
    private let singles: Mutex<[Int: ShardUpdates<Update>]> = Mutex([:])

    /// Returns false if no batch would help. On any thread.
    static func start(
        _ updates: [Update],
        _ options: UpdateOptions,
        _ results: ShardedBatch<Update.Outcome>,
        _ order: TimestampOrder?,
        _ proxy: StorageProxy
    ) -> Bool {
        guard let first = updates.first, options.queues, updates.count > 1 || first.followUp != nil || options.preparedHome != nil,
            let coordinator = proxy.node.coordinator, !coordinator.view.isAlone
        else { return false }
        BatchedUpdates(updates, options, results, order, proxy, coordinator).start()
        return true
    }

    private init(
        _ updates: [Update],
        _ options: UpdateOptions,
        _ results: ShardedBatch<Update.Outcome>,
        _ order: TimestampOrder?,
        _ proxy: StorageProxy,
        _ coordinator: Coordinator
    ) {
        decidedHome = options.preparedHome.flatMap { $0.isDecided(by: updates[0]) ? $0 : nil }
        self.updates = updates
        self.options = options
        self.results = results
        self.order = order
        self.proxy = proxy
        self.coordinator = coordinator
    }

    private var node: Node { proxy.node }

    private func start() {
        let owner = options.preparedHome?.shard ?? node.currentShard ?? node.shard(ofKey: updates[0].partition)
        owner.executor.execute { [self] in
            guard let decidedHome else { return start(Array(updates.indices), on: owner, attempt: 0) }
            guard let promise = decidedHome.promise.take() else { return runAlone([0]) }
            BatchDriver(self, [(0, decidedHome.token, promise.chain)], promise.view, on: owner, attempt: 0, ballot: promise.ballot)
                .start(
                    after: promise
                )
        }
    }

    /// - Parameter attempt: how many batches have failed for these updates.
    func start(_ indices: [Int], on shard: Shard, attempt: Int) {
        // Batches cannot use `disk_reserve`, and a proposal that the own replica refuses would have an unknown outcome.
        guard coordinator.refusal(shard) == nil, !shard.store.isDiskFull,
            var finder = ChainFinder(updates[indices[0]].table, coordinator, shard, serial: options.serial, commit: options.commit)
        else { return runAlone(indices) }
        var tokens = TokenSet(capacity: indices.count)
        var writes: [Entry] = []
        var followUps: [Entry] = []
        var alone: [Int] = []
        if updates[indices[0]].followUp == nil {
            writes.reserveCapacity(indices.count)
        } else {
            followUps.reserveCapacity(indices.count)
        }
        for index in indices {
            let update = updates[index]
            let token = update.partition.withView { Key.token(of: $0) }
            // The updates of one partition must keep their order.
            guard tokens.insertIfNew(token, of: update.table) else { return runAlone(indices) }
            if let chain = finder.chain(at: token, of: update.table) {
                if update.followUp == nil { writes.append((index, token, chain)) } else { followUps.append((index, token, chain)) }
            } else {
                alone.append(index)
            }
        }
        // The first batch of a transaction's locks also prepares its home.
        var home =
            attempt == 0 && options.preparedHome?.row.table.keyspace == updates[0].table.keyspace ? options.preparedHome : nil
        // Batches cannot measure which replicas are the fastest, so one round sometimes runs alone: the decision, or else a plain write.
        let canSpareRound = writes.count > 1 && (home != nil || !updates[0].managesLocks)
        if canSpareRound, claimLatencySample() {
            sampleNextRound(on: home?.shard ?? node.shard(of: writes[writes.count - 1].token))
            // A single round may be repeated under load, and then gets a later timestamp. Only the last write keeps its place then.
            if home == nil { alone.append(writes.removeLast().index) }
            home = nil
        }
        // A single write has nothing to share.
        if writes.count == 1 { alone.append(writes.removeFirst().index) }
        invariant(writes.count + followUps.count + alone.count == indices.count, "invariant 1: each update takes one route")
        runAlone(alone.sorted())
        let homeChain = home.flatMap { finder.chain(at: $0.token, of: $0.row.table) }
        run(writes, finder.view, on: shard, attempt: attempt, homeChain: homeChain)
        run(followUps, finder.view, on: shard, attempt: attempt, homeChain: nil)
    }

    /// Has the shard's next single round ask all replicas, to see which answers first.
    private func sampleNextRound(on shard: Shard) { shard.run { $0.paxosStatistics.raceNext() } }

    /// Returns true if a sample is due, which the caller must then take.
    private func claimLatencySample() -> Bool {
        let now = Int64(node.environment.clock.monotonicNanoseconds() / 1000)
        return coordinator.batchStatistics.withLock { $0.callsForRace(at: now) }
    }

    /// Starts one batch, or several *lanes* side by side, each of which runs its batches one after another.
    private func run(_ entries: [Entry], _ view: ClusterView, on shard: Shard, attempt: Int, homeChain: ReplicaChain?) {
        guard !entries.isEmpty else { return }
        guard entries.count > PaxosBatch.countMax else {
            return BatchDriver(self, entries[...], view, on: shard, attempt: attempt).start(homeChain: homeChain)
        }
        // Sorted by shard, each batch concerns few shards.
        let sorted = node.shares(byTokensOf: entries.indices) { entries[$0].token }.flatMap(\.indices).map { entries[$0] }
        let batchCount = (sorted.count + PaxosBatch.countMax - 1) / PaxosBatch.countMax
        // Ordered updates wait for each other's promises, so all their batches run side by side.
        let laneCount = order == nil ? min(batchCount, max(Self.laneCountMin, node.shards.count)) : batchCount
        for lane in 0..<laneCount {
            let own = sorted[lane * sorted.count / laneCount..<(lane + 1) * sorted.count / laneCount]
            let owner = node.shard(of: own[own.startIndex + own.count / 2].token)
            owner.executor.execute { [self] in BatchDriver(self, own, view, on: owner, attempt: attempt).start() }
        }
    }

    /// Call it on a shard's executor; for the decision of a prepared home, on the home's.
    func runAlone(_ indices: [Int]) {
        guard !indices.isEmpty else { return }
        guard let decidedHome else { return startSingles(indices) }
        decidedHome.afterLocksAreDurable { [self] isDurable in
            invariant(!isDurable || !decidedHome.hasUnsyncedLocks, "invariant 4: the locks are durable before the decision")
            if isDurable { return startSingles(indices) }
            let error = ProxyError.paxos(.timeout(received: 1, required: 2, contended: 0))
            results.finish(indices[...]) { _ in .failure(updates[0].failure(error)) }
        }
    }

    private func startSingles(_ indices: [Int]) {
        results.start(indices, on: node, keyAt: { updates[$0].partition }) { [self] indices, shard, _ in
            // One object limits the rounds of a shard. A node that is left alone meanwhile needs one for each call.
            let known =
                proxy.coordinator(of: updates[0].table.keyspace, on: shard) == nil ? nil : singles.withLock { $0[shard.index] }
            let run = known ?? ShardUpdates(updates, options: options, batch: results, shard: shard, proxy: proxy)
            singles.withLock { $0[shard.index] = run }
            run.order = order
            run.start(indices[...])
        }
    }
}
