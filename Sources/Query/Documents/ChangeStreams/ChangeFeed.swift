// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// Follows the end of a change log for all streams of this node that read it.
///
/// While a stream waits, the feed runs rounds: it closes the present time, reads the new records, and wakes the streams that they
/// concern. It keeps the latest records, so streams that are up to date read nothing themselves.
final class ChangeFeed: Sendable {
    private struct Waiter {
        /// Nil for all.
        let collection: String?
        /// It moves past the records of other collections.
        var position: [UInt8]
        /// Whether the end of any round wakes it.
        let isUrgent: Bool
        let continuation: UnsafeContinuation<[UInt8], Never>
    }

    private struct State {
        var closed: Int64 = 0
        /// How many streams follow each collection; nil stands for all.
        var streamCounts: [String?: Int] = [:]
        /// Whether a collection was added to those during the current round.
        var hasNewCollection: Bool = false
        /// All their records after `start`, up to the time `closed`.
        var recent: [ChangeLog.Entry] = []
        var recentSize: Int = 0
        var start: [UInt8] = History.position(after: 0)
        var waiters: [Int: Waiter] = [:]
        var lastWaiterID: Int = 0
        var isRunning: Bool = false
        /// Whether there is a reason not to wait for the next regular round.
        var isDue: Bool = false
        /// These times are on the monotonic clock.
        var timer: UInt64?
        var lastRound: (start: UInt64, end: UInt64) = (0, 0)
        /// When the last poll began that found nothing after `closed`.
        var lastIdlePoll: UInt64 = 0
        var failure: (error: DocumentError, since: UInt64)?
        /// How many records the last round has read.
        var lastCount: Int = 0
        /// When the latest successful rounds began, and the times that they closed.
        var closes: [(start: UInt64, time: Int64)] = []

        var end: [UInt8] { History.position(after: closed) }

        /// Keeps no record, so that streams which are behind read for themselves.
        mutating func forgetRecords() {
            recent = []
            recentSize = 0
            start = end
        }

        func entries(after position: [UInt8]) -> ArraySlice<ChangeLog.Entry> {
            recent.suffix(recent.reversed().prefix { position.lexicographicallyPrecedes($0.position) }.count)
        }

        /// Moves a waiter as far as there is nothing for it; returns whether it must go on waiting.
        func advance(_ position: inout [UInt8], of collection: String?) -> Bool {
            guard position.lexicographicallyPrecedes(end) else { return true }
            guard !position.lexicographicallyPrecedes(start), !entries(after: position).contains(where: { $0.concerns(collection) })
            else { return false }
            position = end
            return true
        }
    }

    private static let recentSizeMax: Int = 1 << 20
    /// For so many nanoseconds streams wait out a fault of the cluster, before they tell their drivers to try another node.
    private static let patience: UInt64 = 10_000_000_000
    /// For so many nanoseconds after a round its failure counts.
    private static let failureLifetime: UInt64 = 2_000_000_000

    let log: ChangeLog
    private let service: DocumentService
    private let memory: MemoryReservation
    private let state: Mutex<State> = Mutex(State())

    init(_ log: ChangeLog, _ service: DocumentService) {
        (self.log, self.service) = (log, service)
        memory = MemoryReservation(service.node.memory, .cursors)
    }

    private var now: UInt64 { service.clock.monotonicNanoseconds() }
    private var executor: any Executor { service.node.shards[0].executor }

    /// When the last round that has ended began, on the monotonic clock. A poll that found nothing counts as one.
    var lastRoundStart: UInt64 { state.withLock { max($0.lastRound.start, $0.lastIdlePoll) } }

    var hasWaiters: Bool { state.withLock { !$0.waiters.isEmpty } }

    func changeStreamCount(of collection: String?, by change: Int) {
        state.withLock { state in
            if state.streamCounts[collection] == nil, state.streamCounts[nil] == nil {
                state.forgetRecords()
                state.hasNewCollection = true
            }
            let count = state.streamCounts[collection, default: 0] + change
            state.streamCounts[collection] = count == 0 ? nil : count
        }
    }

    /// Tells it the time of the latest write that was acknowledged, through any node, before a poll began.
    func notePoll(begunAt start: UInt64, latestWrite: Int64) {
        state.withLock { state in
            guard latestWrite > state.closed || state.failure != nil else {
                state.lastIdlePoll = start
                if start > state.closes.last?.start ?? 0 { state.closes = state.closes.suffix(7) + [(start, state.closed)] }
                return
            }
            state.isDue = true
            schedule(&state)
        }
    }

    /// A time on the monotonic clock before which no write after `position` was acknowledged; nil if none is known.
    func coveredTime(upTo position: [UInt8]) -> UInt64? {
        state.withLock { $0.closes.last { !position.lexicographicallyPrecedes(History.position(after: $0.time)) }?.start }
    }

    /// Tells it of a time that a new stream has closed.
    func note(closed time: Int64) {
        state.withLock { state in
            // The loss of an earlier history must not fail the new stream.
            state.failure = nil
            guard !state.isRunning, state.waiters.isEmpty, time > state.closed else { return }
            state.closed = time
            state.forgetRecords()
            memory.force(to: 0)
        }
    }

    /// Tells it that this node has written to the log.
    func noteWrite() {
        state.withLock { state in
            guard !state.isDue else { return }
            state.isDue = true
            schedule(&state)
        }
    }

    /// The next records after a position; nil if none are closed yet.
    func page(after position: [UInt8], _ operation: Operation) async throws(DocumentError) -> ChangeLog.Page? {
        let (closed, known, failure) = state.withLock { state in
            let isKnown: Bool = !position.lexicographicallyPrecedes(state.start)
            // No round runs while no stream waits, so the cause of an old failure may be gone.
            let isCurrent: Bool = state.failure != nil && now - state.lastRound.end < Self.failureLifetime
            return (state.closed, isKnown ? Array(state.entries(after: position)) : nil, isCurrent ? state.failure : nil)
        }
        let end: [UInt8] = History.position(after: closed)
        guard position.lexicographicallyPrecedes(end) else {
            if let failure, !failure.error.isResumable || now - failure.since > Self.patience { throw failure.error }
            return nil
        }
        if let known { return ChangeLog.Page(entries: known, end: end) }
        return try await log.read(after: position, upTo: closed, operation)
    }

    /// Waits until there may be records of a collection after `position`, and returns a position up to which there are none.
    ///
    /// - Parameters:
    ///   - position: where the stream is.
    ///   - collection: nil for all.
    ///   - timeout: in nanoseconds.
    ///   - isUrgent: whether to ask for a round now, and wait only for its end.
    /// - Returns: `position` or a later one.
    func wait(after position: [UInt8], of collection: String?, timeout: UInt64, isUrgent: Bool) async -> [UInt8] {
        await withUnsafeContinuation { continuation in
            var position: [UInt8] = position
            let id: Int? = state.withLock { state in
                guard state.advance(&position, of: collection) else { return nil }
                state.lastWaiterID += 1
                state.waiters[state.lastWaiterID] =
                    Waiter(collection: collection, position: position, isUrgent: isUrgent, continuation: continuation)
                if isUrgent { state.isDue = true }
                schedule(&state)
                return state.lastWaiterID
            }
            guard let id else { return continuation.resume(returning: position) }
            executor.schedule(after: timeout) { [self] in
                guard let waiter = state.withLock({ $0.waiters.removeValue(forKey: id) }) else { return }
                waiter.continuation.resume(returning: waiter.position)
            }
        }
    }

    private var pollInterval: UInt64? { service.node.proxy.pollInterval(wanted: 20_000_000) }

    /// Sets the timer for the next round, if a stream waits.
    private func schedule(_ state: inout State) {
        guard !state.isRunning, !state.waiters.isEmpty else { return }
        // A lone node hears of each write, and a member polls for those of others. Rounds without writes only advance the tokens.
        let poll: UInt64? = pollInterval
        if poll != nil { service.changeFeeds.startPolling(service) }
        // A round costs as much as several writes, so under load more of them share one.
        let pause: UInt64 = poll ?? 1_000_000 + UInt64(min(state.lastCount, 16)) * 100_000
        let idle: UInt64 = poll.map { state.failure == nil ? 5_000_000_000 : 4 * $0 } ?? 1_000_000_000
        let time: UInt64 = state.lastRound.end + (state.isDue && state.failure == nil ? pause : idle)
        guard time < state.timer ?? .max else { return }
        state.timer = time
        executor.schedule(after: time - min(time, now)) { [self] in startRound(plannedFor: time) }
    }

    private func startRound(plannedFor time: UInt64) {
        let closed: Int64? = state.withLock { state in
            guard state.timer == time else { return nil }
            state.timer = nil
            guard !state.waiters.isEmpty else { return nil }
            (state.isRunning, state.isDue) = (true, false)
            state.hasNewCollection = false
            return state.closed
        }
        guard let closed else { return }
        Task(executorPreference: executor) { [self] in await runRound(from: closed) }
    }

    private func runRound(from closed: Int64) async {
        let (start, operation): (UInt64, Operation) = (now, Operation(service, isSpeculative: true))
        var (time, failure): (Int64, DocumentError?) = (closed, nil)
        do throws(DocumentError) { time = max(closed, try await log.closePresent(operation)) } catch { failure = error }
        // If the records are too many or cannot be read, each stream reads them itself, and gets its own error.
        let page: ChangeLog.Page? = time == closed ? nil : try? await read(after: closed, upTo: time, operation)
        let woken: [Waiter] = state.withLock { state in
            state.closed = time
            if failure == nil { state.closes = state.closes.suffix(7) + [(start, time)] }
            state.failure = failure.map { ($0, state.failure?.since ?? start) }
            (state.isRunning, state.lastRound, state.lastCount) = (false, (start, now), page?.entries.count ?? 0)
            // Where other nodes have just written, they are likely to write again.
            if page?.entries.isEmpty == false, pollInterval != nil { state.isDue = true }
            if let page, page.end == state.end, !state.hasNewCollection {
                state.recent += page.entries
                state.recentSize += page.entries.reduce(0) { $0 + $1.size }
            } else if time > closed {
                state.forgetRecords()
            }
            var woken: [Waiter] = []
            for (id, var waiter) in state.waiters.sorted(by: { $0.key < $1.key }) {
                let goesOn: Bool = state.advance(&waiter.position, of: waiter.collection) && !waiter.isUrgent
                state.waiters[id] = goesOn ? waiter : nil
                if !goesOn { woken.append(waiter) }
            }
            trim(&state)
            schedule(&state)
            return woken
        }
        for waiter in woken { waiter.continuation.resume(returning: waiter.position) }
    }

    /// The records of the collections that streams follow, with the documents that all their events need.
    private func read(after closed: Int64, upTo time: Int64, _ operation: Operation) async throws(DocumentError) -> ChangeLog.Page {
        let start = History.position(after: closed)
        let followed: [String?] = state.withLock {
            $0.streamCounts[nil] == nil ? $0.streamCounts.keys.sorted { $0 ?? "" < $1 ?? "" } : [nil]
        }
        guard await log.mayHaveRecords(of: followed, after: closed, operation) else {
            try log.histories(from: start, operation)
            return ChangeLog.Page(entries: [], end: History.position(after: time))
        }
        var page = try await log.read(after: start, upTo: time, operation)
        guard page.end == History.position(after: time) else { return page }
        let names = Set(followed)
        page.entries.removeAll { !names.contains(nil) && $0.record.kind != .other && !names.contains($0.record.collection) }
        let lacksDocument: (HistoryRecord) -> Bool = { !$0.hasImages && $0.kind != .update }
        var size = 0
        for index in page.entries.indices where size < Self.recentSizeMax {
            if lacksDocument(page.entries[index].record) {
                guard (try? await ChangeLog.addImages(to: &page.entries[index...], operation, where: lacksDocument)) != nil else {
                    break
                }
            }
            size += page.entries[index].size
        }
        return page
    }

    /// Forgets the oldest records, if they are too many or memory is short.
    private func trim(_ state: inout State) {
        let sizeMax: Int = min(Self.recentSizeMax, (memory.size + memory.budget.available(for: .cursors)) / 8)
        // A quarter more goes, so that few rounds move the array.
        let target: Int = state.recentSize > sizeMax ? sizeMax / 4 * 3 : .max
        var count: Int = 0
        while count < state.recent.count, state.recentSize > target {
            state.recentSize -= state.recent[count].size
            count += 1
        }
        if count > 0 { state.start = state.recent[count - 1].position }
        state.recent.removeFirst(count)
        memory.force(to: state.recentSize)
    }
}
