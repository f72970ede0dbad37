// SPDX-License-Identifier: Apache-2.0

// Some bugs of similar systems are not planted, because the design has no place for them:
// - A resolver cannot wait for a lock in the home, since no part locks that partition.
// - A version that changes without an undo row misleads no snapshot, which takes its list of changes from the history.
// - The history cannot expire by the wall clock. Rows are removed only below a published horizon, which reads check.
// - No fast vote can be adopted or replace another vote, since there is no Fast Paxos round.

/// Bugs that are put into the code on purpose, so that it can be shown that the simulator's checkers find
/// such ones (docs/internals/simulation.md). None is there unless the simulator asks for it. Some checks lie on the path
/// of every request, where asking an empty `PlantedBugs` costs one comparison.
///
/// The raw values are the names that `tholos simulate --planted` takes.
package enum PlantedBug: String, CaseIterable, Sendable {
    /// A commit log in group mode tells the writers before it has synced.
    case acknowledgeBeforeSync = "acknowledge-before-sync"
    /// A compaction purges every deletion, however young and whatever it may still hide elsewhere.
    case purgeTombstoneEarly = "purge-tombstone-early"
    /// Replicas that lack what a read has found don't get it before the read is answered.
    case skipReadRepair = "skip-read-repair"
    /// Hints are said to be kept, and aren't.
    case dropHint = "drop-hint"
    /// A replica forgets what it has promised to conditional writes.
    case forgetPromise = "forget-promise"
    /// Nodes that will own a range don't get its writes.
    case skipPendingWrites = "skip-pending-writes"
    /// Replicas serve requests of coordinators that don't know who owns a range by now.
    case serveStaleEpoch = "serve-stale-epoch"
    /// Logged batches begin before anybody keeps them.
    case skipBatchLog = "skip-batch-log"
    /// Compactions purge deletions that wait for a repair though nothing has proven them.
    case purgeUnproven = "purge-unproven"
    /// Rows stay in materialized views where they were before a write.
    case forgetViewRows = "forget-view-rows"
    /// A node that has missed a TRUNCATE discards the writes that it took afterwards.
    case dropLateWrites = "drop-late-writes"
    /// A replica adds to its counter without asking the others whether that was deleted.
    case countWithoutDeletions = "count-without-deletions"
    /// A deletion of counters keeps its coordinator's timestamp, though replicas have later totals.
    case deleteCounterByClock = "delete-counter-by-clock"
    /// An increment continues a total that its own batch deletes.
    case keepTotalInBatch = "keep-total-in-batch"
    /// After a crash, a node continues the totals that it finds on its own disk.
    case continueLostTotal = "continue-lost-total"
    /// Movements end though a quorum of the old owners hasn't heard that the ranges are handed over.
    case endUnfenced = "end-unfenced"
    /// A node that is its own only seed founds a cluster at once, and ignores the members of an older one.
    case foundTwice = "found-twice"
    /// A document is written even if it has changed since it was read.
    case skipDocumentCondition = "skip-document-condition"
    /// A document is written without claiming its values in unique indexes.
    case skipUniqueClaim = "skip-unique-claim"
    /// A retried write ignores the receipt of its earlier attempt.
    case skipRetryReceipt = "skip-retry-receipt"
    /// A keyspace's new replicas serve reads without having fetched its rows.
    case skipReplicationStreaming = "skip-replication-streaming"
    /// Tombstones are purged after their grace period, though a replica that was down may lack them.
    case purgeDespiteAbsence = "purge-despite-absence"
    /// A node keeps the rows of ranges that it has given up, also when it gains those ranges again.
    case keepLeftovers = "keep-leftovers"
    /// A range without replicas is taken for empty when it gets some.
    case emptyWithoutSource = "empty-without-source"
    /// A node that raises the replicas of an automatic keyspace by its join fetches only the ranges that it takes from others.
    case joinWithoutReplica = "join-without-replica"
    /// A retryable write that changes nothing, or fails, leaves no receipt to stop its other attempts.
    case allowLateAttempt = "allow-late-attempt"
    /// A tracked write takes its timestamp without the clocks of the promises.
    case promiseWithoutClock = "promise-without-clock"
    /// A write that leaves a lock releases its open writes.
    case releaseWithLock = "release-with-lock"
    /// Plain writes ignore locks.
    case writeThroughLock = "write-through-lock"
    /// A node does not read its open writes at a start.
    case forgetOpenWrite = "forget-open-write"
    /// A group locks its parts whether or not their conditions hold.
    case commitWithoutVersion = "commit-without-version"
    /// A snapshot takes its time from its node's clock, without asking the replicas.
    case snapshotFromOwnClock = "snapshot-from-own-clock"
    /// A snapshot scan does not read the history.
    case scanWithoutOverlay = "scan-without-overlay"
    /// A snapshot reads the history up to a time that is not closed.
    case overlayWithoutClose = "overlay-without-close"
    /// A change stream opens at a time that is not closed.
    case watchWithoutClose = "watch-without-close"
    /// The event of a drop or rename does not wait for the writes that were accepted before.
    case dropWithoutDrain = "drop-without-drain"
    /// A commit whose outcome is unknown is reported as a conflict.
    case conflictWithoutReceipt = "conflict-without-receipt"
    /// A resolver that finds no outcome reports an abort, and does not record it.
    case abortWithoutReceipt = "abort-without-receipt"
    /// A resolver does not ask whether the coordinator is still at work.
    case resolveWithoutAsking = "resolve-without-asking"
    /// A forced removal does not restart the histories.
    case keepHorizonAfterForce = "keep-horizon-after-force"
    /// A failed index build removes the index, though another client's build of it was acknowledged.
    case dropAcknowledgedIndex = "drop-acknowledged-index"
    /// A plain write of a tracked table takes its timestamp from the wall clock, behind those of conditional writes.
    case stampByWallClock = "stamp-by-wall-clock"
    /// A conditional write is answered within the millisecond of its timestamp.
    case skipCommitWait = "skip-commit-wait"
    /// A node's time stays ahead after its wall clock was corrected.
    case keepFastClock = "keep-fast-clock"
    /// The cells of a conditional write get the time of its ballot, even if that is far ahead.
    case stampByBallot = "stamp-by-ballot"
    /// A lone node stamps conditional writes above all stored rows, not just above those that they overwrite.
    case stampAboveAllRows = "stamp-above-all-rows"
    /// A session's write may get an earlier timestamp than the session's previous write.
    case reorderSession = "reorder-session"
    /// A commit log deletes a commit's record before all shards have flushed its rows.
    case discardPinnedSegment = "discard-pinned-segment"
    /// A compaction purges a tombstone, though a commit's record can still replay an older row.
    case purgeDespiteRecord = "purge-despite-record"
    /// A commit's record does not wait for the sync of the rows that it has tested.
    case commitOnUnsyncedRow = "commit-on-unsynced-row"
    /// A commit ends its latches when its sync fails.
    case unlatchInDoubt = "unlatch-in-doubt"
    /// A read by key takes a dropped table for an empty one.
    case readDroppedAsEmpty = "read-dropped-as-empty"
    /// An index scan leaves a row that has moved out of its first page to the second.
    case loseMovedRow = "lose-moved-row"
    /// An increment lifts its total above a deletion that is in flight.
    case outrunCounterDeletion = "outrun-counter-deletion"
    /// A shard's sync does not cover its parts of unsynced shared records.
    case forgetPendingPart = "forget-pending-part"
    /// A step of Paxos joins a shared record, though the partition's previous step is not durable.
    case shareDependentStep = "share-dependent-step"
    /// The partner of a batch shows a commit before its shared record is durable.
    case showUnsyncedPart = "show-unsynced-part"
    /// A log is renewed while a shared record still collects its parts.
    case renewDespiteOpenRecord = "renew-despite-open-record"
    /// Closes wait neither for the locks of a large group nor for its home.
    case closeDespiteLargeGroup = "close-despite-large-group"
    /// A member whose disk fails counts as fit.
    case serveDespiteBadDisk = "serve-despite-bad-disk"
    /// A coordinator tells nobody which replicas have missed its writes.
    case trustHeartbeats = "trust-heartbeats"
    /// A transaction takes its time only from the replicas of its first database.
    case timeOfFirstDatabase = "time-of-first-database"
    /// A read names its coordinator's time, which the replicas may not have reached.
    case replyWithOwnClock = "reply-with-own-clock"
    /// An acceptor takes a promise back. An assertion finds that, so only a build with all checks does.
    case lowerPromise = "lower-promise"
    /// The control executor reads a shard's schema. Only a build with all checks finds that.
    case readForeignState = "read-foreign-state"
    /// A source leaves the tombstones out of the files that it writes for another node.
    case sendWithoutTombstones = "send-without-tombstones"
    /// A repair's proof also marks the files that were written after it began.
    case markUnrepairedFile = "mark-unrepaired-file"
    /// The statements of an ordered batch are decided side by side.
    case overtakeFailedStatement = "overtake-failed-statement"
    /// Serial reads and unmet conditions take promises, which refuse the proposals of writes.
    case readWithPromise = "read-with-promise"
    /// A peek takes the rows that it finds, though a write is unfinished.
    case peekPastWrite = "peek-past-write"
    /// Repairs of a range do not take turns.
    case overlapRepairs = "overlap-repairs"
    /// A unit counts as live, though one of its replicas was never asked to fetch it.
    case skipIngestReplica = "skip-ingest-replica"
    /// A writer ends a collection's bulk load without closing its lock, or waiting for the unit that is under way.
    case ignoreLoadLock = "ignore-load-lock"
    /// The claims that an index build loads as files replace those that writers have taken meanwhile.
    case loadWinningClaim = "load-winning-claim"
    /// A read of one index key asks the term filter of the SSTable, although the postings are in its companion.
    case filterCompanionBySSTable = "filter-companion-by-sstable"
    /// The deletion of a partition masks no rows of a word index.
    case keepDeletedWords = "keep-deleted-words"
    /// A new SSTable masks no rows of the others' word indexes.
    case keepReplacedWords = "keep-replaced-words"
    /// A read view shows the writes that came after it.
    case skipViewFreeze = "skip-view-freeze"
    /// A page asks any replicas for the rest of a partition, and not the views of those that sent its beginning.
    case ignoreKeptViews = "ignore-kept-views"
    /// A report takes the summary of an SSTable whose rows another source has deleted or replaced.
    case summarizeDeletedRow = "summarize-deleted-row"
    /// A file's range of ids leaves out its highest.
    case narrowIDRange = "narrow-id-range"
    /// A replica votes for a record although another has the latch.
    case voteThroughLatch = "vote-through-latch"
    /// A replica votes for a record although it has a later version of a row.
    case voteOnLaterVersion = "vote-on-later-version"
    /// A replica votes although Paxos has left a promise or a lock.
    case voteDespitePaxos = "vote-despite-paxos"
    /// A vote is answered before it is durable.
    case voteBeforeSync = "vote-before-sync"
    /// A coordinator's own vote is never logged.
    case decideBeforeOwnVote = "decide-before-own-vote"
    /// A voter applies a record as soon as it accepts it.
    case applyBeforeDecided = "apply-before-decided"
    /// A coordinator takes a failed proposal for an abort.
    case abortAfterProposal = "abort-after-proposal"
    /// A voter gives up an overdue vote without asking the deciders.
    case dropOverdueVote = "drop-overdue-vote"
    /// A decider accepts a proposal although it has promised a later ballot.
    case acceptAfterPromise = "accept-after-promise"
    /// A resolver aborts a record whatever the deciders have accepted.
    case resolverIgnoresAcceptance = "resolver-ignores-acceptance"
    /// A record is answered as soon as it is decided.
    case answerBeforeApplied = "answer-before-applied"
    /// A voter forgets its vote as soon as it has applied it.
    case releaseAtApply = "release-at-apply"
    /// Deciders forget a commit that a majority has applied, though a voter has not.
    case endAtAnyMajority = "end-at-any-majority"
    /// Deciders forget an abort as soon as no voter needs it.
    case forgetAbort = "forget-abort"
    /// A node does not read its votes and decisions at a start.
    case forgetVote = "forget-vote"
    /// A record keeps its planned timestamps, whatever its voters' clocks say.
    case timeBelowVoter = "time-below-voter"
    /// No clock rises to the timestamps of a record.
    case applyWithoutClock = "apply-without-clock"
    /// A replica's write times leave out its votes.
    case timesBeforeApply = "times-before-apply"
    /// A node fetches ranges without waiting for the votes from before the movement.
    case streamBeforeDrain = "stream-before-drain"
    /// A node reads a snapshot from its own rows, though a record has not arrived.
    case ignoreGap = "ignore-gap"
    /// A node reads a snapshot from its own rows on the word of a partner that has restarted.
    case trustRestartedPartner = "trust-restarted-partner"
    /// A node reads a snapshot from its own rows without a repair.
    case skipBaseRepair = "skip-base-repair"
    /// A snapshot trusts its node's write times, though that may have got a version without the one before.
    case ignoreSkippedVersion = "ignore-skipped-version"
}

/// A set of planted bugs in two words, so that asking for one costs next to nothing.
package struct PlantedBugs: ExpressibleByArrayLiteral, Sendable {
    private let bits: UInt128

    package init(arrayLiteral bugs: PlantedBug...) { bits = bugs.reduce(0) { $0 | Self.bit(of: $1) } }

    package var isEmpty: Bool { bits == 0 }

    package func contains(_ bug: PlantedBug) -> Bool { bits != 0 && bits & Self.bit(of: bug) != 0 }

    // An enum without payloads is stored as the position of its case.
    private static func bit(of bug: PlantedBug) -> UInt128 { 1 << UInt128(unsafeBitCast(bug, to: UInt8.self)) }
}
