// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix

/// Keeps a chain of jobs from starving the sockets of an event loop.
///
/// NIO polls its sockets only when no job is ready, so a long request whose every step queues the next one would hold up all
/// other clients of its shard. Such steps are held for a poll once the time slice is used up.
final class TimeSlicer: @unchecked Sendable {  // Owner: the event loop.
    private typealias Job = @Sendable () -> Void

    /// Where a job waits.
    enum Queue: Int, CaseIterable {
        /// Jobs of requests that have just begun, which run first.
        case short
        /// Other jobs of tasks.
        case tasks
        /// Steps of scans and other long work.
        case steps
    }

    /// How long jobs run between two polls.
    static let slice: TimeAmount = .milliseconds(2)
    /// Long enough for the loop to find that the timer is not due, and to poll.
    private static let gap: TimeAmount = .microseconds(30)
    /// The jobs that send responses queue each other this many times; the gap begins after them.
    private static let hops: Int = 3

    private let eventLoop: any EventLoop
    private var lastPoll: NIODeadline = .now()
    /// When the slice began; nil if the loop has polled since, and no job has asked yet.
    private var sliceStart: NIODeadline?
    private var held: [CircularBuffer<Job>] = Queue.allCases.map { _ in CircularBuffer() }
    /// `tasks` and `steps` take turns, since one job of either may fill a slice.
    private var longQueues: (first: Queue, second: Queue) = (.tasks, .steps)
    private var isWaiting: Bool = false

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Call it on an event of a socket, so that the request that came is not held.
    func notePoll() {
        lastPoll = .now()
        sliceStart = lastPoll
    }

    /// Whether jobs have run for a whole slice since the loop's last poll.
    func isOver() -> Bool {
        let now: NIODeadline = .now()
        let start: NIODeadline = sliceStart ?? now
        sliceStart = start
        return now - start >= Self.slice
    }

    /// Whether the last known poll of a client's socket is at least `time` ago.
    func isOver(_ time: TimeAmount) -> Bool { NIODeadline.now() - lastPoll >= time }

    /// Runs a job after the loop's next poll.
    func hold(in queue: Queue, _ job: @escaping @Sendable () -> Void) {
        held[queue.rawValue].append(job)
        waitForPoll()
    }

    /// Runs a step of long work, after those that wait.
    func runLong(_ job: @escaping @Sendable () -> Void) {
        if isOver() || !isEmpty(.steps) { hold(in: .steps, job) } else { job() }
    }

    private func isEmpty(_ queue: Queue) -> Bool { held[queue.rawValue].isEmpty }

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
            if isEmpty(.short), attempt < 3, lastPoll < start, NIODeadline.now() - start > .microseconds(300) {
                return release(afterHops: 0, attempt: attempt + 1)
            }
            runHeld(all: false)
        }
    }

    /// Runs at least one short job and one long one, and more while the slice lasts.
    private func runHeld(all: Bool) {
        notePoll()
        // The short jobs have queued the sending of their responses, which must not wait for a long one.
        guard run(.short, all: all), !all, !isEmpty(.tasks) || !isEmpty(.steps) else { return runLongQueues(all: all) }
        eventLoop.execute { self.runLongQueues(all: false) }
    }

    private func runLongQueues(all: Bool) {
        longQueues = (longQueues.second, longQueues.first)
        if !run(longQueues.first, all: all) || all || !isOver() { _ = run(longQueues.second, all: all) }
        isWaiting = false
        if held.contains(where: { !$0.isEmpty }) { waitForPoll() }
    }

    /// Runs the first job of a queue, and more of those that are there now while the slice lasts; false if it is empty.
    private func run(_ queue: Queue, all: Bool) -> Bool {
        let count: Int = held[queue.rawValue].count
        for index in 0..<count {
            guard index == 0 || all || !isOver() else { break }
            let job: Job = held[queue.rawValue].removeFirst()
            job()
        }
        return count > 0
    }
}

extension TimeSlicer {
    /// Ends the slice whenever a loop runs out of jobs and polls. Otherwise a job that wakes an idle loop would be held for a timer.
    struct TickObserver: NIOEventLoopMetricsDelegate {
        private let slicer: ThreadSpecificVariable<TimeSlicer> = ThreadSpecificVariable()

        func observe(_ observed: TimeSlicer) { observed.eventLoop.execute { slicer.currentValue = observed } }

        func processedTick(info: NIOEventLoopTickInfo) { slicer.currentValue?.sliceStart = nil }
    }
}
