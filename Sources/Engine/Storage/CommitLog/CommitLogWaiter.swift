// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Who is told when a record of the commit log is durable, or why that isn't known.
enum CommitLogWaiter: Sendable {
    /// Who wrote to a store. Of these there are so many that the log keeps what they gave, and not a closure around it.
    case write(@Sendable (WriteError?) -> Void)
    case other(@Sendable (CommitLogError?) -> Void)

    /// Tells it.
    func end(_ error: CommitLogError?) {
        switch self {
        case .write(let completion): completion(error.map { .commitLog($0) })
        case .other(let completion): completion(error)
        }
    }
}

/// Those who wait for records, in the order in which they came.
///
/// They are taken out to be told, and never copied: each copy would count references to what they hold, for every write.
struct CommitLogWaiters {
    private var waiters: [CommitLogWaiter?] = []
    /// Those on other shards of the node, by shard.
    private var elsewhere: [[CommitLogWaiter?]] = []
    /// How many of `waiters` only watch.
    private var watcherCount = 0

    /// For so many there is memory before they come, if as many came before.
    private static let expectedMax = 1024

    var isEmpty: Bool { count == 0 }
    /// Without those who only watch.
    var count: Int { elsewhere.reduce(waiters.count - watcherCount) { $0 + $1.count } }

    mutating func append(_ waiter: CommitLogWaiter) { waiters.append(waiter) }

    /// Appends somebody who is told as the others are, and for whom nothing is done.
    mutating func append(watcher: CommitLogWaiter) {
        waiters.append(watcher)
        watcherCount += 1
    }

    /// Takes a waiter out of `place`, where there is one, and appends it.
    ///
    /// - Parameter shard: where it waits; nil if that is the log's own shard.
    mutating func append(takenFrom place: inout CommitLogWaiter?, on shard: Int? = nil) {
        guard let shard else { return waiters.append(place.take()) }
        while elsewhere.count <= shard { elsewhere.append([]) }
        elsewhere[shard].append(place.take())
    }

    mutating func append(contentsOf others: CommitLogWaiters) {
        waiters += others.waiters
        watcherCount += others.watcherCount
        for distant in others.elsewhere { waiters += distant }
    }

    /// Takes all of them out, so that others can come while they are told.
    mutating func takeAll() -> CommitLogWaiters {
        var taken = CommitLogWaiters()
        taken.waiters.reserveCapacity(min(count, CommitLogWaiters.expectedMax))
        swap(&taken, &self)
        return taken
    }

    /// Takes out those on other shards: for each shard one object that tells them, there, that what they wait for is durable.
    mutating func takeElsewhere() -> [CommitLogRounds.Part] {
        var parts: [CommitLogRounds.Part] = []
        for shard in elsewhere.indices where !elsewhere[shard].isEmpty {
            let distant = DistantWaiters()
            swap(&distant.waiters, &elsewhere[shard])
            parts.append(CommitLogRounds.Part(shard: shard) { distant.end() })
        }
        return parts
    }

    /// Tells all of them on this shard; none is left then.
    mutating func end(_ error: CommitLogError?) {
        for distant in elsewhere { waiters += distant }
        elsewhere = []
        for index in waiters.indices { waiters[index].take()?.end(error) }
        waiters.removeAll()
        watcherCount = 0
    }
}

/// Those who wait on one other shard, on their way there.
private final class DistantWaiters: @unchecked Sendable {  // Owner: the job that has written, then that shard.
    var waiters: [CommitLogWaiter?] = []

    func end() {
        for index in waiters.indices { waiters[index].take()?.end(nil) }
    }
}

extension CommitLog {
    /// Appends a record for anybody: `completion` is called with what became of it, on the shard `home` if that is another and the
    /// record is durable. Without one nobody waits.
    @discardableResult
    package func append(
        _ payload: ByteView,
        on home: Int? = nil,
        completion: (@Sendable (CommitLogError?) -> Void)?
    ) throws(CommitLogError) -> CommitLogPosition {
        var waiter = completion.map { CommitLogWaiter.other($0) }
        return try append(payload, for: &waiter, on: home)
    }
}
