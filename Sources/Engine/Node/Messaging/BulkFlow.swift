// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
import Synchronization

/// The memory and the throughput that all bulk data of a node shares: streams, comparisons and hints.
package final class BulkSpace: Sendable {
    /// So much earlier than it may a message goes, in nanoseconds: not each is worth a timer.
    private static let haste: UInt64 = 10_000_000

    /// The most bytes on their way. Beyond it, each flow still has one message, so that none waits for another.
    package let size: Int
    fileprivate let clock: any Clock
    fileprivate let inFlight: Atomic<Int> = Atomic(0)
    /// When the throttle has paid for all that was charged, by the monotonic clock.
    private let freeAt: Mutex<UInt64> = Mutex(0)

    package init(_ node: NodeContext) {
        size = min(max((node.options.memory ?? .max) / 8, 2 << 20), 256 << 20)
        clock = node.environment.clock
    }

    /// Charges streamed bytes to the throttle. Idle time is not made up for.
    ///
    /// - Parameter rate: in bytes a second; 0 for no limit.
    package func charge(_ count: Int, at rate: Int) {
        let now = clock.monotonicNanoseconds()
        freeAt.withLock { $0 = rate > 0 ? max($0, now) + UInt64(Double(count) / Double(rate) * 1e9) : 0 }
    }

    /// The nanoseconds until the throttle lets more be streamed; nil if it does now.
    package var delay: UInt64? {
        let (due, now) = (freeAt.withLock { $0 }, clock.monotonicNanoseconds())
        return due > now + Self.haste ? due - now : nil
    }
}

/// The bulk requests of one activity, with their `BulkWindow`. Use it on any thread.
///
/// They travel apart from the requests of clients, and their timeouts count from the last progress of any of them.
package final class BulkFlow: Sendable {
    /// The place of a request in the window. Give it back with `release`.
    package struct Ticket: Sendable {
        fileprivate let count: Int
        fileprivate let sentAt: UInt64
    }

    /// A connection drops messages once twice as much waits in it.
    private static let windowMax: Int = 32 << 20

    private let space: BulkSpace
    private let window: Mutex<BulkWindow>
    private let lastProgress: Atomic<UInt64> = Atomic(0)

    /// - Parameters:
    ///   - windowMin: the bytes that keep a local peer busy.
    ///   - initialWindow: where it starts, if that is larger.
    package init(in space: BulkSpace, windowMin: Int, initialWindow: Int? = nil) {
        self.space = space
        window = Mutex(BulkWindow(sizes: windowMin...max(windowMin, min(space.size, Self.windowMax)), initialSize: initialWindow))
    }

    deinit { space.inFlight.subtract(window.withLock { $0.inFlight }, ordering: .relaxed) }

    package var windowSize: Int { window.withLock { $0.size } }

    /// Nil if the bytes must wait until another request of this flow is released.
    package func admit(_ count: Int) -> Ticket? {
        window.withLock { window in
            let hasSpace = window.inFlight == 0 || space.inFlight.load(ordering: .relaxed) + count <= space.size
            guard hasSpace, window.admits(count) else { return nil }
            window.send(count)
            space.inFlight.add(count, ordering: .relaxed)
            return Ticket(count: count, sentAt: space.clock.monotonicNanoseconds())
        }
    }

    /// Call it when a request has succeeded, before `release`.
    package func noteAnswer(to ticket: Ticket) {
        let roundTrip = space.clock.monotonicNanoseconds() - ticket.sentAt
        window.withLock { $0.answered(ticket.count, after: roundTrip) }
    }

    package func release(_ ticket: Ticket) {
        window.withLock { $0.release(ticket.count) }
        space.inFlight.subtract(ticket.count, ordering: .relaxed)
    }

    /// When an answer or a fragment came last, by the monotonic clock.
    var progressTime: UInt64 { lastProgress.load(ordering: .relaxed) }

    func noteProgress() { lastProgress.store(space.clock.monotonicNanoseconds(), ordering: .relaxed) }
}
