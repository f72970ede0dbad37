// SPDX-License-Identifier: Apache-2.0

package import Environment

// Some bugs of similar systems are not planted, because the design has no place for them:
// - A resolver cannot wait for a lock in the home, since no part locks that partition.
// - A version that changes without an undo row misleads no snapshot, which takes its list of changes from the history.
// - The history cannot expire by the wall clock. Rows are removed only below a published horizon, which reads check.
// - The hybrid clock cannot stamp untracked tables, since their writes never read it.
// - No fast vote can be adopted or replace another vote, since there is no Fast Paxos round.

extension PlantedBugs {
    /// A tracked write takes its timestamp without the clocks of the promises.
    package static let promiseWithoutClock: PlantedBugs = PlantedBugs(rawValue: 1 << 17)
    /// A write that leaves a lock releases its open writes.
    package static let releaseWithLock: PlantedBugs = PlantedBugs(rawValue: 1 << 18)
    /// Plain writes ignore locks.
    package static let writeThroughLock: PlantedBugs = PlantedBugs(rawValue: 1 << 19)
    /// A node does not read its open writes at a start.
    package static let forgetOpenWrite: PlantedBugs = PlantedBugs(rawValue: 1 << 20)
    /// A group locks its parts whether or not their conditions hold.
    package static let commitWithoutVersion: PlantedBugs = PlantedBugs(rawValue: 1 << 21)
    /// A snapshot takes its time from its node's clock, without asking the replicas.
    package static let snapshotFromOwnClock: PlantedBugs = PlantedBugs(rawValue: 1 << 22)
    /// A snapshot scan does not read the history.
    package static let scanWithoutOverlay: PlantedBugs = PlantedBugs(rawValue: 1 << 23)
    /// A snapshot reads the history up to a time that is not closed.
    package static let overlayWithoutClose: PlantedBugs = PlantedBugs(rawValue: 1 << 24)
    /// A change stream opens at a time that is not closed.
    package static let watchWithoutClose: PlantedBugs = PlantedBugs(rawValue: 1 << 25)
    /// The event of a drop or rename does not wait for the writes that were accepted before.
    package static let dropWithoutDrain: PlantedBugs = PlantedBugs(rawValue: 1 << 26)
    /// A commit whose outcome is unknown is reported as a conflict.
    package static let conflictWithoutReceipt: PlantedBugs = PlantedBugs(rawValue: 1 << 27)
    /// A resolver that finds no outcome reports an abort, and does not record it.
    package static let abortWithoutReceipt: PlantedBugs = PlantedBugs(rawValue: 1 << 28)
    /// A resolver does not ask whether the coordinator is still at work.
    package static let resolveWithoutAsking: PlantedBugs = PlantedBugs(rawValue: 1 << 29)
    /// A forced removal does not restart the histories.
    package static let keepHorizonAfterForce: PlantedBugs = PlantedBugs(rawValue: 1 << 30)

    /// `named`, and those of tracked keyspaces.
    package static let all: [(name: String, bug: PlantedBugs)] =
        named + [
            ("promise-without-clock", .promiseWithoutClock),
            ("release-with-lock", .releaseWithLock),
            ("write-through-lock", .writeThroughLock),
            ("forget-open-write", .forgetOpenWrite),
            ("commit-without-version", .commitWithoutVersion),
            ("snapshot-from-own-clock", .snapshotFromOwnClock),
            ("scan-without-overlay", .scanWithoutOverlay),
            ("overlay-without-close", .overlayWithoutClose),
            ("watch-without-close", .watchWithoutClose),
            ("drop-without-drain", .dropWithoutDrain),
            ("conflict-without-receipt", .conflictWithoutReceipt),
            ("abort-without-receipt", .abortWithoutReceipt),
            ("resolve-without-asking", .resolveWithoutAsking),
            ("keep-horizon-after-force", .keepHorizonAfterForce),
        ]
}
