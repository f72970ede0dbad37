// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Keeps a chain of jobs from starving the sockets of an event loop.
///
/// NIO polls its sockets only when no job is ready, so a long request whose every step queues the next one would hold up all
/// other clients of its shard. Such steps are held for a poll once the time slice is used up.
final class TimeSlicer: @unchecked Sendable {  // Owner: the event loop.
    private typealias Job = @Sendable () -> Void

    /// How long jobs run between two polls.
    static let slice: TimeAmount = .milliseconds(2)
    /// Long enough for the loop to find that the timer is not due, and to poll.
    private static let gap: TimeAmount = .microseconds(30)
    /// The jobs that send responses queue each other this many times; the gap begins after them.
    private static let hops: Int = 3

    private let eventLoop: any EventLoop
    private var lastPoll: NIODeadline = .now()
    private var held: CircularBuffer<Job> = CircularBuffer()
    /// Steps of scans and other long work, which run after the others.
    private var heldLong: CircularBuffer<Job> = CircularBuffer()
    private var isWaiting: Bool = false

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Call it on an event of a socket, so that the request that came is not held.
    func notePoll() { lastPoll = .now() }

    /// Whether the last known poll is at least `slice` ago.
    func isOver(_ slice: TimeAmount = slice) -> Bool { NIODeadline.now() - lastPoll >= slice }

    /// Runs a job after the loop's next poll.
    func hold(_ job: @escaping @Sendable () -> Void) {
        held.append(job)
        waitForPoll()
    }

    /// Runs a step of long work, after those that wait.
    func runLong(_ job: @escaping @Sendable () -> Void) {
        guard isOver() || !heldLong.isEmpty else { return job() }
        heldLong.append(job)
        waitForPoll()
    }

    private func waitForPoll() {
        guard !isWaiting else { return }
        isWaiting = true
        release(afterHops: Self.hops)
    }

    private func release(afterHops hops: Int, attempt: Int = 0) {
        guard hops == 0 else { return eventLoop.execute { self.release(afterHops: hops - 1) } }
        let start: NIODeadline = .now()
        // Also if the loop shuts down and cancels its timers.
        eventLoop.scheduleTask(in: Self.gap) {}.futureResult.whenComplete { [self] result in
            guard case .success = result else { return runHeld(all: true) }
            // Other jobs may have filled a gap that ends late.
            if held.isEmpty, attempt < 3, lastPoll < start, NIODeadline.now() - start > .microseconds(300) {
                return release(afterHops: 0, attempt: attempt + 1)
            }
            runHeld(all: false)
        }
    }

    /// Runs at least one job of each queue, and more while the slice lasts.
    private func runHeld(all: Bool) {
        notePoll()
        var (count, longCount): (Int, Int) = (held.count, heldLong.count)
        repeat {
            held.popFirst()?()
            count -= 1
        } while count > 0 && (all || !isOver())
        repeat {
            heldLong.popFirst()?()
            longCount -= 1
        } while longCount > 0 && (all || !isOver())
        isWaiting = false
        if !held.isEmpty || !heldLong.isEmpty { waitForPoll() }
    }
}
