// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model

/// What comes of a message that was sent with a request number.
package enum RequestEvent: Sendable {
    case answer(InternodeMessage, from: NodeAddress)
    /// Those that were asked are slower than usual.
    case slow
    /// A node cannot be reached, and will not answer. Every request hears of it, also one that has not asked this node.
    case unreachable(NodeID)
    /// The deadline has come. Nothing follows.
    case timeout
}

/// The requests of one shard that wait for other nodes, by their numbers. Used on its executor only.
///
/// A number's low 16 bits name the shard, so that an answer finds its way to it. One timer serves all deadlines: it is set
/// for the first of those that wait. Nearly all are answered long before, so it seldom ticks. Another is set for the next
/// that becomes slow.
///
/// A write whose client has its answer may still wait for its last replica, to know whether that needs a hint. Such writes
/// aren't counted against what may wait: else a replica that says nothing would have the shard refuse its clients.
package final class PendingRequests: @unchecked Sendable {  // Owner: the shard's executor.
    package typealias Handler = @Sendable (RequestEvent) -> Void

    private struct Entry {
        let number: UInt64
        var deadline: UInt64
        let handler: Handler
        /// Whether the client has its answer.
        var isLingering = false
        /// The bytes that it holds while it lingers.
        var size: Int = 0
    }

    /// Timers for deadlines are at least so far apart.
    private static let tickNanoseconds: UInt64 = 5_000_000
    /// Timers for what is slow are at least so far apart.
    private static let slowNanoseconds: UInt64 = 500_000
    /// How long it takes until who is slow hears of it once more.
    private static let reminderNanoseconds: UInt64 = 50_000_000
    private static let shardBits: UInt64 = 16
    /// Set in the number of a bulk request, so that its answer travels as bulk data too. No release sets it otherwise.
    private static let bulkBit: UInt64 = 1 << 63

    private let shard: Int
    private let executor: any Executor
    private let clock: any Clock
    /// The most requests that may linger.
    private let lingeringMax: Int
    private let lingeringSizeMax: Int
    /// Each request stands at the place that its number gives; numbers whose places are taken aren't given to new ones. The
    /// count of places is a power of two, and at most half of them are taken.
    @ShardOwned private var entries = [Entry?](repeating: nil, count: 64)
    @ShardOwned private var entryCount = 0
    /// The flows of the bulk requests, and their timeouts, by number.
    @ShardOwned private var bulk: [UInt64: (flow: BulkFlow, timeout: UInt64)] = [:]
    /// The last number without its shard.
    @ShardOwned private var lastNumber: UInt64
    /// When the timer for deadlines is due; `.max` without one.
    @ShardOwned private var timerAt = UInt64.max
    /// When requests become slow, ascending from `slowFirst` on; those before are done with.
    @ShardOwned private var slow: [(at: UInt64, number: UInt64)] = []
    @ShardOwned private var slowFirst = 0
    @ShardOwned private var slowTimerAt = UInt64.max
    /// Those that are to hear once more that they are slow. There is a timer if there are any.
    @ShardOwned private var reminded: [UInt64] = []
    @ShardOwned private var lingeringCount = 0
    @ShardOwned private var lingeringSize: Int = 0
    /// Those that linger, the oldest first, from `lingeringFirst` on; some are over by now.
    @ShardOwned private var lingering: [UInt64] = []
    @ShardOwned private var lingeringFirst = 0

    /// - Parameters:
    ///   - seed: where the numbers begin: random, so that answers to requests of before a restart are not taken for others.
    ///   - lingeringMax: the most requests that may linger.
    ///   - lingeringSizeMax: about the most bytes that they may hold.
    init(
        shard: Int,
        executor: any Executor,
        clock: any Clock,
        seed: UInt64,
        lingeringMax: Int = CoordinatorOptions().inFlightMax,
        lingeringSizeMax: Int = .max
    ) {
        self.shard = shard
        self.executor = executor
        self.clock = clock
        self.lingeringMax = lingeringMax
        self.lingeringSizeMax = lingeringSizeMax
        lastNumber = seed >> 20
    }

    /// The shard that a request's number names.
    static func shard(of number: UInt64) -> Int { Int(number & ((1 << shardBits) - 1)) }

    static func isBulk(_ number: UInt64) -> Bool { number & bulkBit != 0 }

    /// How many requests wait, but for those that linger and for bulk requests, which have their windows.
    var count: Int { entryCount - lingeringCount - bulk.count }

    // MARK: Places

    /// Where a request is or would be.
    private func place(of number: UInt64) -> Int {
        Int(truncatingIfNeeded: number >> PendingRequests.shardBits) & (entries.count - 1)
    }

    /// Whether a request still waits.
    private func isWaiting(_ number: UInt64) -> Bool { entries[place(of: number)]?.number == number }

    /// A number whose place is free.
    private func nextNumber() -> UInt64 {
        if entryCount * 2 >= entries.count { grow() }
        var number: UInt64
        repeat {
            lastNumber &+= 1
            number = lastNumber << PendingRequests.shardBits | UInt64(shard)
        } while entries[place(of: number)] != nil
        return number
    }

    /// Doubles the places. Numbers that had places of their own have them again.
    private func grow() {
        let old = entries
        entries = [Entry?](repeating: nil, count: old.count * 2)
        for case let entry? in old { entries[place(of: entry.number)] = entry }
    }

    // MARK: Requests

    /// Notes a request; `handler` is called for what comes of it until it is removed.
    ///
    /// - Parameters:
    ///   - timeout: in nanoseconds from now.
    ///   - slow: when `.slow` comes, in nanoseconds from now; nil for never.
    ///   - now: what the clock says, if the caller has asked it.
    ///   - flow: makes it a bulk request, whose timeout counts from the flow's last progress.
    package func add(
        timeout: UInt64,
        slow: UInt64? = nil,
        at now: UInt64? = nil,
        flow: BulkFlow? = nil,
        _ handler: @escaping Handler
    ) -> UInt64 {
        var number = nextNumber()
        if let flow {
            number |= Self.bulkBit
            bulk[number] = (flow, timeout)
        }
        let now = now ?? clock.monotonicNanoseconds()
        entries[place(of: number)] = Entry(number: number, deadline: now + timeout, handler: handler)
        entryCount += 1
        setTimer(for: now + timeout, now)
        if let slow, slow < timeout { noteSlow(number, at: now + slow, now) }
        return number
    }

    /// Forgets a request: nothing more is heard of it.
    package func remove(_ number: UInt64) { _ = take(number) }

    /// Takes a request out; nil if it is over.
    private func take(_ number: UInt64) -> Handler? {
        let place = place(of: number)
        guard let entry = entries[place], entry.number == number else { return nil }
        entries[place] = nil
        entryCount -= 1
        if entry.isLingering { (lingeringCount, lingeringSize) = (lingeringCount - 1, lingeringSize - entry.size) }
        if Self.isBulk(number) { bulk[number] = nil }
        return entry.handler
    }

    /// Passes an answer on, if the request still waits.
    func answer(_ message: InternodeMessage, from address: NodeAddress) {
        if message.kind != .failure { noteProgress(of: message.request) }
        tell(message.request, .answer(message, from: address))
    }

    func noteProgress(of number: UInt64) { if Self.isBulk(number) { bulk[number]?.flow.noteProgress() } }

    /// Tells all requests that a node cannot be reached.
    func tellUnreachable(_ id: NodeID) {
        guard entryCount > 0 else { return }
        for number in entries.compactMap({ $0?.number }).sorted() { tell(number, .unreachable(id)) }
    }

    private func tell(_ number: UInt64, _ event: RequestEvent) {
        guard let entry = entries[place(of: number)], entry.number == number else { return }
        entry.handler(event)
    }

    // MARK: Lingering

    /// Notes that a request's client has its answer, and only replicas that the level doesn't need are still waited for. If too
    /// many are like that, or they hold too many bytes, the deadline of the oldest has come.
    func linger(_ number: UInt64, size: Int = 0) {
        // Nearly all are over at once, and needn't be noted as long as there is room for all.
        let place = place(of: number)
        guard entryCount > lingeringMax / 2 || size * lingeringMax > lingeringSizeMax else { return }
        guard let entry = entries[place], entry.number == number, !entry.isLingering else { return }
        entries[place]?.isLingering = true
        entries[place]?.size = size
        (lingeringCount, lingeringSize) = (lingeringCount + 1, lingeringSize + size)
        lingering.append(number)
        forgetEnded()
        // A single one may have any size.
        while lingeringCount > lingeringMax || lingeringSize > lingeringSizeMax && lingeringCount > 1 {
            take(lingering[lingeringFirst])?(.timeout)
            forgetEnded()
        }
    }

    /// Passes over those at the front that are over.
    private func forgetEnded() {
        while lingeringFirst < lingering.count, !isWaiting(lingering[lingeringFirst]) {
            lingeringFirst += 1
        }
        if lingeringFirst > 1024, lingeringFirst > lingering.count / 2 {
            lingering.removeFirst(lingeringFirst)
            lingeringFirst = 0
        }
    }

    // MARK: Deadlines

    private func setTimer(for deadline: UInt64, _ now: UInt64) {
        let time = max(deadline, now + PendingRequests.tickNanoseconds)
        guard time < timerAt else { return }
        timerAt = time
        executor.schedule(after: time - now) { [self] in
            // An earlier one may have taken its place.
            guard timerAt == time else { return }
            timerAt = .max
            tick()
        }
    }

    private func tick() {
        let now = clock.monotonicNanoseconds()
        var due: [UInt64] = []
        var next = UInt64.max
        for (number, request) in bulk {
            let (place, deadline) = (place(of: number), request.flow.progressTime + request.timeout)
            if deadline > entries[place]?.deadline ?? .max { entries[place]?.deadline = deadline }
        }
        for case let entry? in entries {
            if entry.deadline <= now { due.append(entry.number) } else { next = min(next, entry.deadline) }
        }
        if next < .max { setTimer(for: next, now) }
        due.sort()
        for number in due { take(number)?(.timeout) }
    }

    // MARK: Slow ones

    private func noteSlow(_ number: UInt64, at time: UInt64, _ now: UInt64) {
        // Most tables have about the same delay, so it mostly comes last.
        var index = slow.count
        while index > slowFirst, slow[index - 1].at > time { index -= 1 }
        slow.insert((time, number), at: index)
        setSlowTimer(now)
    }

    private func setSlowTimer(_ now: UInt64) {
        guard slowFirst < slow.count else { return }
        let time = max(slow[slowFirst].at, now + PendingRequests.slowNanoseconds)
        guard time < slowTimerAt else { return }
        slowTimerAt = time
        executor.schedule(after: time - now) { [self] in
            // An earlier one may have taken its place.
            guard slowTimerAt == time else { return }
            slowTimerAt = .max
            tellSlow()
        }
    }

    /// Has `.slow` come once more, for a request that could do nothing about it yet.
    func remind(_ number: UInt64) {
        if reminded.isEmpty {
            executor.schedule(after: PendingRequests.reminderNanoseconds) { [self] in
                let numbers = reminded
                reminded = []
                for number in numbers { tell(number, .slow) }
            }
        }
        reminded.append(number)
    }

    private func tellSlow() {
        let now = clock.monotonicNanoseconds()
        while slowFirst < slow.count, slow[slowFirst].at <= now || !isWaiting(slow[slowFirst].number) {
            let number = slow[slowFirst].number
            slowFirst += 1
            tell(number, .slow)
        }
        if slowFirst > 1024, slowFirst > slow.count / 2 {
            slow.removeFirst(slowFirst)
            slowFirst = 0
        }
        setSlowTimer(now)
    }
}
