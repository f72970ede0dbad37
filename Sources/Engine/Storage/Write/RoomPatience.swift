// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// How much longer a write may wait for memtable space.
///
/// A plain write waits in the shard's queue with its mutation. One that reads first has none yet, and nothing may come between its
/// read and its write. So it waits before the read, in `ShardStore.whenAdmitted`.
package struct RoomPatience: Sendable {
    /// For documents, whose clients wait as long as it takes.
    package static let long: RoomPatience = RoomPatience(nanoseconds: 30_000_000_000)
    /// For CQL, whose clients must hear that nothing was written before their own timeout leaves it open.
    package static let short: RoomPatience = RoomPatience(nanoseconds: 1_000_000_000)
    /// What a client is told when it has run out.
    package static let refusal: String = "the memtables are full and being flushed; nothing was written, so try again"

    /// Between two looks at the memtables.
    fileprivate static let interval: UInt64 = 5_000_000

    fileprivate let nanoseconds: UInt64
}

extension ShardStore {
    /// Calls `body` on the executor when the memtables have room, with the patience that is left.
    ///
    /// It gets nil if that runs out first, or the node stops.
    package func whenAdmitted(within patience: RoomPatience, _ body: @escaping @Sendable (RoomPatience?) -> Void) {
        guard !hasRoom else { return body(patience) }
        guard patience.nanoseconds >= RoomPatience.interval, !refusesWrites else { return body(nil) }
        executor.schedule(after: RoomPatience.interval) { [self] in
            whenAdmitted(within: RoomPatience(nanoseconds: patience.nanoseconds - RoomPatience.interval), body)
        }
    }
}
