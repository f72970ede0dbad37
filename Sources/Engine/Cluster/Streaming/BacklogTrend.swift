// SPDX-License-Identifier: Apache-2.0

/// Tells whether a backlog has stopped shrinking, from samples of its size.
package struct BacklogTrend: Sendable {
    /// Hints leave the disk a file at a time, which can take minutes under the throttle of a large ring.
    package static let periodMinutes: UInt64 = 5

    private var periodStart: (time: UInt64, size: Int)?
    /// Whether it was no smaller at the end of the last period than at its start, and has not shrunk since.
    package private(set) var isStuck: Bool = false

    package init() {}

    /// `now` is in the monotonic clock's nanoseconds.
    package mutating func note(size: Int, at now: UInt64) {
        guard let start = periodStart else { return periodStart = (now, size) }
        if size < start.size { isStuck = false }
        guard now - start.time >= Self.periodMinutes * 60_000_000_000 else { return }
        isStuck = size >= start.size
        periodStart = (now, size)
    }
}
