// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Synchronization

/// A request that can be listed and stopped while it runs.
///
/// Its members are used from any thread.
package protocol RunningRequest: AnyObject, Sendable {
    var summary: RequestSummary { get }
    /// Whether it stays listed while it waits for its client or for events, so that its age says nothing of its cost.
    var mayIdle: Bool { get }

    /// Asks the request to end with an error.
    ///
    /// It may be called again, and after the request has ended.
    func stop(_ reason: StopReason)
}

extension RunningRequest {
    package var mayIdle: Bool { false }
}

package enum StopReason: Sendable {
    case timedOut
    case cancelled
}

/// What operators see of a running request.
package struct RequestSummary: Sendable {
    package enum Language: String, Sendable {
        case cql, documents
    }

    package let language: Language
    package let requester: Requester
    /// As `keyspace.table`.
    package let table: String
    /// The statement without its literals, which may be secrets.
    package let shape: String

    package init(_ language: Language, _ requester: Requester, table: String, shape: String) {
        self.language = language
        self.requester = requester
        self.table = table
        self.shape = StatementShape.shortened(shape)
    }
}

/// The requests that a node is running, with a timer for their deadlines.
///
/// Safe to use from any thread.
package final class RunningRequests: Sendable {
    package struct Entry: Sendable {
        /// Fits an int32, as MongoDB's `opid` does.
        package let id: Int
        package let request: any RunningRequest
        /// On the monotonic clock.
        package let start: UInt64
        fileprivate var deadline: UInt64
    }

    /// Where a request is listed.
    package struct Ticket: Sendable {
        fileprivate let lane: Int
        fileprivate let slot: Int
    }

    private struct Slots {
        var entries: [Entry?] = []
        var free: [Int] = []
        var count: Int = 0
        /// When the earliest timer fires.
        var timerAt: UInt64 = .max
    }

    /// One for each shard, so that shards do not contend for a lock.
    private final class Lane: Sendable {
        /// Timers cannot be cancelled, so none is set further ahead than this many nanoseconds.
        private static let timerMax: UInt64 = RateLimiter.second

        let slots: Mutex<Slots> = Mutex(Slots())
        private let executor: any Executor
        private let clock: any Clock

        init(_ executor: any Executor, _ clock: any Clock) {
            self.executor = executor
            self.clock = clock
        }

        func setTimer(for deadline: UInt64, now: UInt64, _ slots: inout Slots) {
            let time: UInt64 = min(deadline, now + Self.timerMax)
            guard deadline != .max, time < slots.timerAt else { return }
            slots.timerAt = time
            executor.schedule(after: max(time, now) - now) { [weak self] in self?.expire(timerAt: time) }
        }

        private func expire(timerAt: UInt64) {
            let now: UInt64 = clock.monotonicNanoseconds()
            var late: [any RunningRequest] = []
            slots.withLock { slots in
                guard slots.timerAt == timerAt else { return }
                slots.timerAt = .max
                var next: UInt64 = .max
                for case (let slot, let entry?) in slots.entries.enumerated() {
                    if entry.deadline <= now {
                        late.append(entry.request)
                        slots.entries[slot]?.deadline = .max
                    } else {
                        next = min(next, entry.deadline)
                    }
                }
                setTimer(for: next, now: now, &slots)
            }
            for request in late { request.stop(.timedOut) }
        }
    }

    private let lanes: [Lane]

    init(executors: [any Executor], clock: any Clock) { lanes = executors.map { Lane($0, clock) } }

    /// The oldest first.
    package var all: [Entry] {
        lanes.flatMap { $0.slots.withLock { $0.entries.compactMap { $0 } } }.sorted { ($0.start, $0.id) < ($1.start, $1.id) }
    }

    /// Lists a request until `remove`, and stops it after `timeLimit` nanoseconds, if there is one.
    package func add(_ request: any RunningRequest, shard: Int, now: UInt64, timeLimit: UInt64?) -> Ticket {
        let index: Int = shard % lanes.count
        let lane: Lane = lanes[index]
        return lane.slots.withLock { slots in
            slots.count = slots.count % (Int(Int32.max) / lanes.count - 1) + 1
            let deadline: UInt64 = timeLimit.map { now + $0 } ?? .max
            let slot: Int = slots.free.popLast() ?? slots.entries.count
            if slot == slots.entries.count { slots.entries.append(nil) }
            slots.entries[slot] = Entry(id: slots.count * lanes.count + index, request: request, start: now, deadline: deadline)
            lane.setTimer(for: deadline, now: now, &slots)
            return Ticket(lane: index, slot: slot)
        }
    }

    /// Call it once for each ticket.
    package func remove(_ ticket: Ticket) {
        // The request is released outside the lock.
        _ = lanes[ticket.lane].slots.withLock { slots in
            slots.free.append(ticket.slot)
            return slots.entries[ticket.slot].take()
        }
    }
}
