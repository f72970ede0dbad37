// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Reactor
internal import Synchronization

/// One connection to a server: many requests at once, each on its stream.
///
/// Requests come from any thread; those that come together leave in one write.
final class ClientConnection: ConnectionDelegate, @unchecked Sendable {
    // Owner: the event loop. `outbox` is for all.
    /// Called on the event loop, exactly once.
    typealias Completion = @Sendable (Result<ResponseMessage, ClientError>) -> Void

    /// A request that waits for the loop.
    struct Submission: Sendable {
        /// By which it is found when its task is cancelled.
        var number: UInt64
        var request: Request
        var isTraced: Bool
        var completion: Completion
    }

    /// A request that waits for room.
    private struct Waiter: Sendable {
        let number: UInt64
        let continuation: CheckedContinuation<Void, Never>

        func resume() { continuation.resume() }
    }

    private struct Outbox {
        var pending: [Submission] = []
        /// The requests that have no answer yet, the pending ones included.
        var count = 0
        var waiters: [Waiter] = []
        var failure: ClientError?
    }

    private struct Slot {
        var completion: Completion?
        var deadline: UInt64 = .max
        var number: UInt64 = 0
    }

    /// What the server says of shards.
    struct Sharding: Sendable {
        var shard: Int
        var count: Int
        var ignoredBits: Int
        var shardAwarePort: Int?
    }

    let eventLoop: EventLoop
    let version: ProtocolVersion
    let localAddress: SocketAddress?
    let remoteAddress: SocketAddress?
    private let codec: Codec
    private let requestLimit: Int
    private let requestTimeout: UInt64
    private let security: ConnectionSecurity
    private let place: String
    private let onEvent: (@Sendable (Event) -> Void)?
    private let onDisconnect: (@Sendable () -> Void)?
    private let outbox = Mutex(Outbox())
    private let requestCount = Atomic<UInt64>(0)

    /// Nil once it has failed.
    private var link: Connection?
    private var decoder: FrameDecoder
    private var encoder: FrameEncoder
    private var isStarted = false
    /// Why it ends as soon as nothing is in work.
    private var retirement: ClientError?
    private var slots: [Slot]
    private var freeStreams: [Int16]
    private var lateCount = 0
    private var answeredCount = 0
    private var sweeper: LoopTimer?
    private var handshakeTimer: LoopTimer?

    init(_ link: Connection, to place: String, settings: ClientSettings, version: ProtocolVersion) {
        self.link = link
        self.place = place
        eventLoop = link.loop
        localAddress = link.socket.localAddress
        remoteAddress = link.socket.remoteAddress
        security = settings.security
        self.version = version
        codec = version == .v5 && settings.codec == .snappy ? .lz4 : settings.codec
        requestLimit = min(max(settings.requestLimit, 1), 16_384)
        requestTimeout = min(settings.requestTimeout, .max / 2)
        onEvent = settings.onEvent
        onDisconnect = settings.onDisconnect
        decoder = FrameDecoder(role: .client, bodyLimit: settings.frameLimit)
        encoder = FrameEncoder(version: version)
        // Twice as many as requests: a request that timed out keeps its stream until it is answered.
        slots = Array(repeating: Slot(), count: requestLimit * 2)
        freeStreams = slots.indices.reversed().map { Int16($0) }
        sweepLater()
    }

    // MARK: Any thread

    private enum Outcome {
        case queued(isFirst: Bool)
        case full
        case failed(ClientError)
    }

    /// Sends a request if there is room; false if there is none.
    private func trySubmit(_ submission: Submission) -> Bool {
        let outcome = outbox.withLock { outbox -> Outcome in
            if let failure = outbox.failure { return .failed(failure) }
            if outbox.count >= requestLimit { return .full }
            outbox.count += 1
            outbox.pending.append(submission)
            return .queued(isFirst: outbox.pending.count == 1)
        }
        switch outcome {
        case .queued(let isFirst):
            if isFirst { eventLoop.execute { self.sendPending() } }
            return true
        case .full:
            return false
        case .failed(let error):
            submission.completion(.failure(error.unsent))
            return true
        }
    }

    /// Waits until there may be room, the connection broke or the task is cancelled.
    private nonisolated(nonsending) func waitForRoom(_ number: UInt64) async {
        await withCheckedContinuation { continuation in
            let isReady = outbox.withLock { outbox in
                if outbox.failure != nil || outbox.count < requestLimit || Task.isCancelled { return true }
                outbox.waiters.append(Waiter(number: number, continuation: continuation))
                return false
            }
            if isReady { continuation.resume() }
        }
    }

    /// Wakes the next request in place of one that was woken and doesn't need the room any more.
    private func passRoomOn() {
        let waiter = outbox.withLock { outbox -> Waiter? in
            guard outbox.count < requestLimit, !outbox.waiters.isEmpty else { return nil }
            return outbox.waiters.removeFirst()
        }
        waiter?.resume()
    }

    /// Ends the wait of a request whose task is cancelled. One that has left has its room and its stream until the server
    /// answers: it may do what nobody waits for.
    private func cancel(_ number: UInt64) {
        let waiter = outbox.withLock { outbox -> Waiter? in
            guard let index = outbox.waiters.firstIndex(where: { $0.number == number }) else { return nil }
            return outbox.waiters.remove(at: index)
        }
        waiter?.resume()
        eventLoop.execute {
            // It may still be pending, behind one whose task is about to call this.
            self.sendPending()
            guard let index = self.slots.firstIndex(where: { $0.number == number }),
                let completion = self.slots[index].completion
            else { return }
            self.slots[index].number = 0
            self.slots[index].completion = { _ in }
            completion(.failure(.cancelled))
        }
    }

    /// Sends a request and waits for its response; an ERROR is thrown.
    nonisolated(nonsending) func send(
        _ request: Request,
        isTraced: Bool = false
    ) async throws(ClientError) -> ResponseMessage {
        if case .batch(let batch) = request, batch.entries.count > Int(UInt16.max) {
            let sentence = "the batch has \(batch.entries.count) statements; the limit is 65535"
            throw ClientError(CQLError(.invalid, sentence)).unsent
        }
        let number = requestCount.wrappingAdd(1, ordering: .relaxed).newValue
        let result = await withTaskCancellationHandler {
            await answer(to: request, isTraced, number)
        } onCancel: {
            cancel(number)
        }
        return try result.get()
    }

    private nonisolated(nonsending) func answer(
        to request: Request,
        _ isTraced: Bool,
        _ number: UInt64
    ) async -> Result<ResponseMessage, ClientError> {
        while !Task.isCancelled {
            let result = await withCheckedContinuation {
                (continuation: CheckedContinuation<Result<ResponseMessage, ClientError>?, Never>) in
                let submission = Submission(number: number, request: request, isTraced: isTraced) {
                    continuation.resume(returning: $0)
                }
                guard trySubmit(submission) else { return continuation.resume(returning: nil) }
                // Cancelled a moment before it was there to be found.
                if Task.isCancelled { cancel(number) }
            }
            if let result { return result }
            await waitForRoom(number)
        }
        passRoomOn()
        return .failure(ClientError.cancelled.unsent)
    }

    /// Whether requests can be sent.
    var isOpen: Bool { outbox.withLock { $0.failure == nil } }

    /// Ends the connection; requests in work fail.
    func close(because error: ClientError = .closed) {
        eventLoop.execute { self.fail(error) }
    }

    /// Takes no more requests, and ends when those in work are answered, after `gracePeriod` nanoseconds at the latest.
    func retire(because error: ClientError, gracePeriod: UInt64) {
        let waiters = outbox.withLock { outbox in
            if outbox.failure == nil { outbox.failure = error }
            let taken = outbox.waiters
            outbox.waiters = []
            return taken
        }
        for waiter in waiters { waiter.resume() }
        eventLoop.execute {
            guard self.link != nil else { return }
            self.retirement = error
            self.eventLoop.schedule(after: gracePeriod) { self.fail(error) }
            self.endIfRetired()
        }
    }

    /// Ends the connection unless `endHandshake` is called within so many nanoseconds.
    func limitHandshake(to timeout: UInt64, orFail error: ClientError) {
        eventLoop.execute { self.handshakeTimer = self.eventLoop.timer(after: timeout) { self.fail(error) } }
    }

    func endHandshake() { eventLoop.execute { self.handshakeTimer?.cancel() } }

    // MARK: Events of the connection

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        decoder.append(bytes)
        do throws(ProtocolError) {
            while let frame = try decoder.next() { take(try ResponseMessage(frame)) }
        } catch {
            fail(ClientError(.protocolViolation, "invalid response from the server: \(error.message)"))
        }
        release()
    }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        guard let error else { return fail(ClientError(.connection, "the server closed the connection")) }
        // Only a refusal of the handshake means wrong settings. After a damaged record, another connection may succeed.
        let refusal = isStarted ? nil : security.tlsFailure(error, at: place)
        fail(refusal ?? ClientError(.connection, "the connection broke: \(error)"))
    }

    // MARK: The loop

    private func sendPending() {
        let pending = outbox.withLock { outbox in
            let taken = outbox.pending
            outbox.pending = []
            return taken
        }
        guard !pending.isEmpty, let link else { return failSubmissions(pending) }
        let deadline = eventLoop.now + requestTimeout
        for submission in pending {
            guard let stream = freeStreams.popLast() else {
                answeredCount += 1
                let sentence = "no stream is free: \(lateCount) timed-out requests are still unanswered"
                submission.completion(.failure(ClientError(.connection, sentence).unsent))
                continue
            }
            slots[Int(stream)] = Slot(completion: submission.completion, deadline: deadline, number: submission.number)
            encoder.add(submission.request, stream: stream, isTraced: submission.isTraced)
        }
        encoder.withOutput { link.write($0) }
        if answeredCount > 0 { release() }
    }

    private func failSubmissions(_ submissions: [Submission]) {
        let failure = outbox.withLock { $0.failure }
        let error = failure ?? ClientError(.connection, "the connection is closed")
        for submission in submissions { submission.completion(.failure(error.unsent)) }
    }

    private func take(_ message: ResponseMessage) {
        if case .event(let event) = message.response {
            onEvent?(event)
            return
        }
        let index = Int(message.stream)
        guard index >= 0, index < slots.count, slots[index].deadline != .max else {
            // An error that answers no request in particular is about the connection.
            var sentence = "the server responded on unused stream \(index)"
            if case .error(let error) = message.response { sentence = error.message }
            return fail(ClientError(.protocolViolation, sentence))
        }
        startIfReady(message.response)
        let completion = slots[index].completion
        slots[index] = Slot()
        freeStreams.append(message.stream)
        guard let completion else {
            lateCount -= 1
            return
        }
        answeredCount += 1
        if case .error(let error) = message.response {
            completion(.failure(ClientError(error)))
        } else {
            completion(.success(message))
        }
    }

    /// The reply to STARTUP changes how everything after it is framed.
    private func startIfReady(_ response: Response) {
        guard !isStarted else { return }
        switch response {
        case .ready, .authenticate: break
        default: return
        }
        isStarted = true
        encoder.negotiate(version: version, codec: codec)
        decoder.negotiate(version: version, codec: codec)
        if version == .v5 {
            encoder.beginSegments()
            decoder.beginSegments()
        }
    }

    /// Makes room for as many requests as were answered.
    private func release() {
        guard answeredCount > 0 else { return }
        let count = answeredCount
        answeredCount = 0
        let waiters = outbox.withLock { outbox in
            outbox.count -= count
            let taken = outbox.waiters.prefix(count)
            outbox.waiters.removeFirst(taken.count)
            return taken
        }
        for waiter in waiters { waiter.resume() }
        endIfRetired()
    }

    private func endIfRetired() {
        guard let retirement, outbox.withLock({ $0.count == 0 }) else { return }
        fail(retirement)
    }

    private func sweepLater() {
        sweeper = eventLoop.timer(after: min(max(requestTimeout / 4, 10_000_000), 1_000_000_000)) {
            self.sweepLater()
            self.sweep()
        }
    }

    /// Gives up requests whose time is over.
    private func sweep() {
        let now = eventLoop.now
        for index in slots.indices where slots[index].deadline < now {
            guard let completion = slots[index].completion else { continue }
            slots[index].completion = nil
            lateCount += 1
            answeredCount += 1
            let seconds = Double(requestTimeout) / 1e9
            let sentence = "timed out after \(seconds) s; the statement may still be applied"
            completion(.failure(ClientError(.timeout, sentence)))
        }
        release()
        if lateCount >= requestLimit {
            fail(ClientError(.connection, "the server stopped answering"))
        }
    }

    /// Ends the connection, and with it all requests.
    private func fail(_ error: ClientError) {
        guard let link else { return }
        self.link = nil
        sweeper?.cancel()
        let (pending, waiters) = outbox.withLock { outbox in
            outbox.failure = error
            let taken = (outbox.pending, outbox.waiters)
            outbox.pending = []
            outbox.waiters = []
            return taken
        }
        for index in slots.indices {
            let completion = slots[index].completion
            slots[index] = Slot()
            completion?(.failure(error))
        }
        for submission in pending { submission.completion(.failure(error.unsent)) }
        for waiter in waiters { waiter.resume() }
        onDisconnect?()
        link.close()
    }
}
