// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The two-phase commit of a group, for its coordinator and for any node that resolves its locks.
///
/// Paxos changes only one partition atomically, but a *group* must change several, its *parts*. So each part's mutation is first stored in
/// a lock. One write in a further partition, the *home*, then decides for all. If the coordinator fails, any node can `recover` from there.
///
///     lock --> decide --+--> apply --> finish
///       |     recover --+
///       '---------------+--> unlock
///
/// The driver runs all `steps` in any order, and passes their replies to `take`, until there are none. The first step in the
/// home fixes the outcome, so machines of one group may race each other.
///
/// 1. Only the coordinator decides to commit, and only after every part is locked. The commit's time is above those of all locks.
/// 2. After `decide` was sent, only the home can tell the outcome. A machine that cannot reach it ends as `unknown`, and leaves the locks.
/// 3. The home is finished only after every part is applied, because until then others need its list of the parts.
/// 4. A machine's outcome never changes once it is known. Machines agree until the receipt in the home expires, after three hours.
///    From then on, `recover` reports even a finished commit as aborted, but undoes nothing.
package struct GroupMachine: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
        /// A majority has applied every part.
        case committed(time: Int64)
        /// No part will ever be applied. A finished commit whose receipt has expired also ends this way (invariant 4).
        case aborted
        /// The home could not be reached, or the group has committed but some part could not be applied.
        case unknown
    }

    /// The next round; empty at the end.
    package private(set) var steps: [GroupStep]
    package private(set) var outcome: Outcome = .unknown
    /// How often the current round has been repeated. The driver pauses before a repetition.
    package private(set) var repetitions: Int = 0
    /// The partitions that may have a lock of the group, as far as this machine knows.
    private var locked: [TablePartition] = []
    private let failuresMax: Int
    private let waitsMax: Int
    private var failures: Int = 0
    /// The latest timestamp of a lock.
    private var floor: Int64 = 0

    /// Commits a group of one part or more. Only one machine may ever do that for an id.
    package init(committing parts: [TablePartition], failuresMax: Int = 3, waitsMax: Int = 100) {
        (self.failuresMax, self.waitsMax) = (failuresMax, waitsMax)
        steps = parts.map(GroupStep.lock)
    }

    /// Finds out the outcome of a group, aborting it if there is none, and removes its locks from some partitions.
    package init(resolving parts: [TablePartition], failuresMax: Int = 3) {
        (locked, self.failuresMax, waitsMax, steps) = (parts, failuresMax, 0, [.recover])
    }

    /// Takes a reply for each of `steps`, in their order.
    package mutating func take(_ replies: [GroupReply]) {
        guard let first = steps.first else { return }
        invariant(replies.count == steps.count, "invariants 1 and 3: a round waits for all its steps")
        for case .locked(let time) in replies { floor = max(floor, time) }
        if replies.contains(.failed) { failures += 1 }
        if case .lock = first {
            // A step that has found a conflict or another lock has written nothing, but an earlier attempt of it may have.
            let known: Set<TablePartition> = repetitions == 0 ? [] : Set(locked)
            for case (.lock(let part), let reply) in zip(steps, replies) where reply != .conflict && reply != .wait {
                if !known.contains(part) { locked.append(part) }
            }
        }
        let open: [GroupStep] = zip(steps, replies).filter { $1 == .failed || $1 == .wait }.map(\.0)
        let isHopeless: Bool = failures > failuresMax || (replies.contains(.wait) && repetitions >= waitsMax)
        // Nobody else decides to commit, so before `decide` is sent an abort need not be written to the home.
        if case .lock = first, isHopeless || replies.contains(.conflict) { return unlock(.aborted) }
        guard open.isEmpty else {
            (steps, repetitions) = (isHopeless ? [] : open, repetitions + 1)
            return
        }
        switch (first, replies[0]) {
        case (.lock, _): begin([.decide(above: floor)])
        case (.apply(_, let time), _):
            outcome = .committed(time: time)
            begin([.finish])
        case (_, .committed(let time, let parts)):
            // A finished home lists no parts, because all are applied. A lock that remains is only removed.
            guard !parts.isEmpty else { return unlock(.committed(time: time)) }
            begin(parts.map { .apply($0, time: time) })
        case (_, .aborted): unlock(.aborted)
        default: steps = []
        }
    }

    private mutating func unlock(_ outcome: Outcome) {
        invariant(self.outcome == .unknown || self.outcome == outcome, "invariant 4: an outcome never changes")
        self.outcome = outcome
        begin(locked.map(GroupStep.unlock))
    }

    private mutating func begin(_ next: [GroupStep]) { (steps, repetitions, failures) = (next, 0, 0) }
}
