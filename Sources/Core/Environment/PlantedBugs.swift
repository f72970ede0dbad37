// SPDX-License-Identifier: Apache-2.0

/// Bugs that are put into the code on purpose, so that it can be shown that the simulator's checkers find
/// such ones (docs/simulation.md). None is there unless the simulator asks for it. Each is looked at where
/// something is set up, a commit log, a compaction or the view of a cluster, or where something rare or costly happens,
/// never on the way of every request.
package struct PlantedBugs: OptionSet, Sendable {
    package let rawValue: UInt32

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// A commit log in group mode tells the writers before it has synced.
    package static let acknowledgeBeforeSync = PlantedBugs(rawValue: 1 << 0)
    /// A compaction purges every deletion, however young and whatever it may still hide elsewhere.
    package static let purgeTombstoneEarly = PlantedBugs(rawValue: 1 << 1)

    /// Replicas that lack what a read has found don't get it before the read is answered.
    package static let skipReadRepair = PlantedBugs(rawValue: 1 << 2)
    /// Hints are said to be kept, and aren't.
    package static let dropHint = PlantedBugs(rawValue: 1 << 3)
    /// A replica forgets what it has promised to conditional writes.
    package static let forgetPromise = PlantedBugs(rawValue: 1 << 4)
    /// Nodes that will own a range don't get its writes.
    package static let skipPendingWrites = PlantedBugs(rawValue: 1 << 5)
    /// Replicas serve requests of coordinators that don't know who owns a range by now.
    package static let serveStaleEpoch = PlantedBugs(rawValue: 1 << 6)
    /// Logged batches begin before anybody keeps them.
    package static let skipBatchLog = PlantedBugs(rawValue: 1 << 7)
    /// Compactions purge deletions that wait for a repair though nothing has proven them.
    package static let purgeUnproven = PlantedBugs(rawValue: 1 << 8)
    /// Rows stay in materialized views where they were before a write.
    package static let forgetViewRows = PlantedBugs(rawValue: 1 << 9)
    /// Movements end though a quorum of the old owners hasn't heard that the ranges are handed over.
    package static let endUnfenced = PlantedBugs(rawValue: 1 << 10)
    /// A node that is its own only seed founds a cluster at once, and ignores the members of an older one.
    package static let foundTwice: PlantedBugs = PlantedBugs(rawValue: 1 << 15)
    /// A document is written even if it has changed since it was read.
    package static let skipDocumentCondition = PlantedBugs(rawValue: 1 << 11)
    /// A document is written without claiming its values in unique indexes.
    package static let skipUniqueClaim = PlantedBugs(rawValue: 1 << 12)
    /// A retried write ignores the receipt of its earlier attempt.
    package static let skipRetryReceipt = PlantedBugs(rawValue: 1 << 13)
    /// A keyspace's new replicas serve reads without having fetched its rows.
    package static let skipReplicationStreaming: PlantedBugs = PlantedBugs(rawValue: 1 << 14)
    /// A retryable write that changes nothing, or fails, leaves no receipt to stop its other attempts.
    package static let allowLateAttempt: PlantedBugs = PlantedBugs(rawValue: 1 << 16)

    /// All, with the names that `tholos simulate --planted` knows them by.
    package static let named: [(name: String, bug: PlantedBugs)] = [
        ("acknowledge-before-sync", .acknowledgeBeforeSync),
        ("purge-tombstone-early", .purgeTombstoneEarly),
        ("skip-read-repair", .skipReadRepair),
        ("drop-hint", .dropHint),
        ("forget-promise", .forgetPromise),
        ("skip-pending-writes", .skipPendingWrites),
        ("serve-stale-epoch", .serveStaleEpoch),
        ("skip-batch-log", .skipBatchLog),
        ("purge-unproven", .purgeUnproven),
        ("forget-view-rows", .forgetViewRows),
        ("end-unfenced", .endUnfenced),
        ("found-twice", .foundTwice),
        ("skip-document-condition", .skipDocumentCondition),
        ("skip-unique-claim", .skipUniqueClaim),
        ("skip-retry-receipt", .skipRetryReceipt),
        ("skip-replication-streaming", .skipReplicationStreaming),
        ("allow-late-attempt", .allowLateAttempt),
    ]
}
