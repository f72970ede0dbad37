// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Writes the updates of one `compareAndSet` of collections in a cluster with few records.
///
/// An update whose partition is contended is left out of its record. It then runs *alone*, as a `ReplicatedUpdate`, which takes turns.
struct RecordedUpdates<Update: PartitionUpdate>: Sendable {
    private static var countMax: Int { 1024 }

    let updates: [Update]
    let options: UpdateOptions
    let results: ShardedBatch<Update.Outcome>
    let proxy: StorageProxy
    let coordinator: Coordinator

    /// On any thread.
    func start() {
        Task(executorPreference: proxy.node.homeShard.executor) {
            var tokens: TokenSet = TokenSet(capacity: updates.count)
            // The updates of one partition must keep their order.
            guard
                updates.allSatisfy({ update in
                    tokens.insertIfNew(update.partition.withView { Key.token(of: $0) }, of: update.table)
                }),
                let rows = try? updates.map({ try $0.rowKeys() })
            else { return runAlone(Array(updates.indices)) }
            var left: [Int] = []
            for start in stride(from: 0, to: updates.count, by: Self.countMax) {
                let indices: Range<Int> = start..<min(start + Self.countMax, updates.count)
                left += options.isOrdered && !left.isEmpty ? Array(indices) : await commit(indices, rows)
            }
            guard options.isOrdered else { return runAlone(left) }
            results.finish(left.dropFirst()) { .failure(updates[left[$0 + 1]].failure(.locked)) }
            runAlone(Array(left.prefix(1)))
        }
    }

    /// Returns the updates that have no outcome yet.
    private func commit(_ indices: Range<Int>, _ rows: [[RowKey]]) async -> [Int] {
        let source: UpdateSource<Update> = UpdateSource(Array(updates[indices]), rows: Array(rows[indices]))
        let kind: CommitKind = options.isOrdered ? .leading(isDeletion: source.isDeletion) : .each(isDeletion: source.isDeletion)
        switch await RecordCommit(source, as: kind, options: options, proxy, coordinator).run() {
        case .committed(let written):
            let skipped: Set<Int> = Set(written.skipped)
            let ended: [Int] = (0..<written.count).filter { !skipped.contains($0) }
            results.finish(ended.map { $0 + indices.lowerBound }[...]) { source.outcome(at: ended[$0], written) }
            return (written.skipped + (written.count..<indices.count)).map { $0 + indices.lowerBound }
        // Another update may be to blame for a refusal.
        case .conflict, .busy, .declined, .failed(.write(.tooLarge)): return Array(indices)
        case .failed(let error)
        where error.kind == .diskFull && !source.isDeletion && updates[indices].contains(where: \.isDeletion):
            return Array(indices)
        case .failed(let error), .unknown(let error):
            results.finish(Array(indices)[...]) { .failure(updates[indices.lowerBound + $0].failure(error)) }
            return []
        }
    }

    private func runAlone(_ indices: [Int]) {
        guard !indices.isEmpty else { return }
        results.start(indices, on: proxy.node, keyAt: { updates[$0].partition }) { indices, shard, results in
            ShardUpdates(updates, options: options, batch: results, shard: shard, proxy: proxy).start(indices[...])
        }
    }
}
