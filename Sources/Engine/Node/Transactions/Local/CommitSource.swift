// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Parts that a lone node can write too. It tests them on its store, which saves the copies of their rows.
protocol CommitSource: RecordSource {
    var keyspaces: Set<String> { get }
    /// The storage ids of the tables whose rows it is asked to write.
    var writtenTables: Set<UUID> { get }
    /// Either all of `keyspaces` or none.
    var tracked: [TrackedKeyspace] { get }

    /// Reads the rows of some writes, within `ShardStore.read`. It throws if they cannot be part of a record.
    func test(_ positions: ArraySlice<Int>, on shard: Shard) throws(ProxyError) -> CommitFindings

    /// The writes without which a crash must not keep this one; nil if it is itself such a prerequisite.
    func prerequisites(of position: Int) -> Range<Int>?
}

/// What the test of some writes has found.
struct CommitFindings: Sendable {
    /// The first position whose condition does not hold.
    var firstFailure: Int = .max
    /// All such positions of one test, for `CommitKind.each`. `add` leaves them out.
    var failures: [Int] = []
    /// The latest timestamp in the rows that were read.
    var latest: Int64 = 0
    /// Whether a crash could still lose one of those rows.
    var needsSync: Bool = false
    /// About the bytes of the mutations.
    var size: Int = 0

    mutating func add(_ other: CommitFindings) {
        firstFailure = min(firstFailure, other.firstFailure)
        latest = max(latest, other.latest)
        needsSync = needsSync || other.needsSync
        size += other.size
    }
}
