// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Finds out up to which time one of three replicas has applied every record of a keyspace. A machine without I/O.
///
/// A close waits for the records that the replica has voted for. Its partner in the close has voted for all others, and names them.
///
/// 1. The replica has applied each record with a timestamp after `start` and up to `end`.
/// 2. Earlier rows are the matter of a repair that begins after `start` was closed.
package struct ReplicaProgress: Sendable {
    /// A close whose records have not all arrived.
    private struct Gap {
        let end: Int64
        var missing: Set<UUID>
    }

    private static let gapCountMax: Int = 64
    private static let appliedCountMax: Int = 4 * MissedRecords.countMax

    /// Nil before the first close.
    package private(set) var span: (start: Int64, end: Int64)?
    /// The records that it has applied without a vote, with their last timestamps.
    private var applied: [UUID: Int64] = [:]
    private var gaps: [Gap] = []

    package init() {}

    /// Whether it has grown so large that it should be given up.
    package var isOverfull: Bool { applied.count > Self.appliedCountMax }

    /// Whether records on their way would take it to a time.
    package func expects(_ time: Int64) -> Bool { gaps.contains { $0.end >= time } }

    /// All rows of a record are visible.
    package mutating func noteApplied(_ record: MissedRecords.Entry) {
        applied[record.name] = record.last
        for index in gaps.indices { gaps[index].missing.remove(record.name) }
        advance()
    }

    /// This replica and a partner have closed a time, in a round that began after this value was made.
    ///
    /// - Parameter missed: the partner's `MissedRecords.names` after the time `earlier`.
    package mutating func noteClose(of time: Int64, missed: [UUID]?, after earlier: Int64) {
        guard let span else { return span = (time, time) }
        guard time > span.end, earlier <= span.end, let missed else { return }
        if gaps.count == Self.gapCountMax { gaps.removeLast() }
        gaps.append(Gap(end: time, missing: Set(missed.lazy.filter { [applied] in applied[$0] == nil })))
        advance()
    }

    /// Call it with an end from some time ago, since the closes under way may still name later records.
    package mutating func forget(upTo time: Int64) {
        invariant(time <= span?.end ?? .min, "only the records within the span are forgotten")
        applied = applied.filter { $0.value > time }
    }

    private mutating func advance() {
        guard let end = gaps.lazy.filter(\.missing.isEmpty).map(\.end).max() else { return }
        assert(end > span?.end ?? .max, "invariant 1: the span only grows")
        span?.end = end
        gaps.removeAll { $0.end <= end }
    }
}
