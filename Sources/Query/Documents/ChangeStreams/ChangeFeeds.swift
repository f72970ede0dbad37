// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// The feeds of a node's open change streams.
///
/// In a cluster it asks for all of them together whether other nodes have written, so that an idle feed needs no rounds.
final class ChangeFeeds: Sendable {
    /// In nanoseconds: the pause between two polls, and how long one may wait for a group of replicas.
    private static let pollInterval: UInt64 = 50_000_000
    private static let pollTimeout: UInt64 = 500_000_000

    /// By database; nil stands for all.
    private let feeds: Mutex<[String?: (feed: ChangeFeed, streamCount: Int)]> = Mutex([:])
    private let count: Atomic<Int> = Atomic(0)
    private let isPolling: Atomic<Bool> = Atomic(false)
    let holds: WriteHolds = WriteHolds()

    var streamCount: Int { count.load(ordering: .relaxed) }

    func isWatched(_ database: String) -> Bool { feeds.withLock { $0[database] != nil } }

    /// The feed for a new stream on a collection, or on all if that is nil. The stream must `leave` it.
    func join(_ log: ChangeLog, for collection: String?, _ service: DocumentService) -> ChangeFeed {
        count.add(1, ordering: .relaxed)
        let feed = feeds.withLock { feeds in
            let (feed, streamCount): (ChangeFeed, Int) = feeds[log.database] ?? (ChangeFeed(log, service), 0)
            feeds[log.database] = (feed, streamCount + 1)
            return feed
        }
        feed.changeStreamCount(of: collection, by: 1)
        return feed
    }

    func leave(_ feed: ChangeFeed, for collection: String?) {
        count.subtract(1, ordering: .relaxed)
        feed.changeStreamCount(of: collection, by: -1)
        feeds.withLock { feeds in
            feeds[feed.log.database]?.streamCount -= 1
            if feeds[feed.log.database]?.streamCount == 0 { feeds[feed.log.database] = nil }
        }
    }

    /// Call it after a write to a database, so that waiting streams see it before their next regular round.
    func noteWrite(in database: @autoclosure () -> String) {
        guard streamCount > 0 else { return }
        let name: String = database()
        let (own, all): (ChangeFeed?, ChangeFeed?) = feeds.withLock { ($0[name]?.feed, $0[nil]?.feed) }
        own?.noteWrite()
        all?.noteWrite()
    }

    /// Has polls run for as long as streams are open. Call it when a stream of a cluster begins to wait.
    func startPolling(_ service: DocumentService) {
        guard !isPolling.exchange(true, ordering: .sequentiallyConsistent) else { return }
        let executor = service.node.shards[0].executor
        executor.schedule(after: Self.pollInterval) { [self] in
            Task(executorPreference: executor) { [self] in
                await poll(service)
                isPolling.store(false, ordering: .sequentiallyConsistent)
                if streamCount > 0 { startPolling(service) }
            }
        }
    }

    private func poll(_ service: DocumentService) async {
        let start = service.clock.monotonicNanoseconds()
        let schema = service.node.schema
        let waiting = feeds.withLock { $0.values.map(\.feed) }.filter(\.hasWaiters).sorted {
            $0.log.database ?? "" < $1.log.database ?? ""
        }
        let followed: [[String]] = waiting.map { $0.log.followedDatabases(in: schema) }
        // A database without a time counts as written, and its feed's own round finds the reason.
        var times: [String: Int64] = [:]
        for group in service.node.proxy.groupedByReplicas(Set(followed.joined()).sorted()) {
            let histories = group.compactMap { TrackedKeyspace($0, in: schema)?.history }
            guard let first = histories.first else { continue }
            let proxy = Operation(service, timeLimit: Self.pollTimeout).proxy
            let found = try? await proxy.writeTimes(of: histories.map { .anyRecord(in: $0.id) }, in: first.keyspace)
            for (history, time) in zip(histories, found ?? []) { times[history.keyspace] = time }
        }
        for (feed, databases) in zip(waiting, followed) {
            feed.notePoll(begunAt: start, latestWrite: databases.map { times[$0] ?? .max }.max() ?? .max)
        }
    }
}
