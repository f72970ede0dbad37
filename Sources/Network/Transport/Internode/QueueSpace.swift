// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Bounds the bytes that wait for other nodes, on all connections of a node together.
///
/// A queue may grow only while it is smaller than what is still free. So the queues to a peer that hangs always leave room for others.
package final class QueueSpace: Sendable {
    /// Backlogs count in whole units, so that the short ones of healthy connections touch no shared memory.
    static let unit: Int = 128 << 10

    private let size: Int
    private let usedCount: Atomic<Int> = Atomic(0)
    /// The most memory that an empty queue keeps. There is one for each loop and peer.
    let keptCapacity: Int

    init(size: Int, loopCount: Int) {
        self.size = size
        keptCapacity = min(max(size / loopCount / 64, 64 << 10), 1 << 20)
    }

    /// In bytes.
    package var used: Int { usedCount.load(ordering: .relaxed) }

    /// Whether a queue of so many bytes may take another message.
    func admits(_ queued: Int) -> Bool { queued < Self.unit || queued < size - used }

    /// Notes a connection's backlog.
    ///
    /// - Parameter counted: what was counted for it so far.
    func note(_ backlog: Int, counted: inout Int) {
        let rounded = backlog / Self.unit * Self.unit
        guard rounded != counted else { return }
        usedCount.add(rounded - counted, ordering: .relaxed)
        counted = rounded
    }
}
