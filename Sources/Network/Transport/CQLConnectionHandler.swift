// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Reactor
internal import TLS

/// One connection of a CQL server: bytes to requests, responses to bytes, and the handshake.
///
/// Responses of one turn of the loop leave in one write. Reading stops while too much is in work
/// or unread by the client.
final class CQLConnectionHandler: ServedConnection, WatchedConnection, @unchecked Sendable {
    // Owner: the connection's event loop. Only `server` and `connection` are for all, and `inbox` under its lock.

    private enum Phase {
        case open
        /// New requests are refused; it closes when those in work are answered.
        case draining
        /// The last bytes are on their way; what comes in is discarded.
        case closing
        case closed
    }

    private enum Login {
        case needed
        /// A password is being checked, and no more frames are taken.
        case checking
        /// Or not needed.
        case done
    }

    /// Responses from other threads, which have encoded them.
    private struct Inbox: ~Copyable {
        var encoder = FrameEncoder()
        /// How many requests they answer, and of how many bytes.
        var requestCount = 0
        var requestByteCount = 0
        /// How many of their bytes count in the answer space.
        var countedByteCount: Int = 0
    }

    /// The longest request until STARTUP and the login are over, in bytes. Who hasn't started may be anybody, and there may be
    /// thousands, each with memory for what it has begun to send.
    private static let greetingMax = 64 << 10
    /// A request of more bytes than this has room before its rest is read.
    private static let shortMax = 64 << 10
    /// A response of more bytes than this does not wait for the end of the loop's turn.
    private static let writeThreshold = 256 << 10
    /// Rows of more bytes than this are encoded before the inbox is locked, for which the connection's loop may have to wait.
    static let inboxThreshold = 16 << 10
    /// A client with so many requests in work gains more by fewer writes than by having each answer at once.
    private static let manyRequests = 4
    /// A connection has at most this many requests in work while the answer space is full: short answers need no room.
    private static let throttledRequestMax: Int = 32
    /// The connections of a shard keep at most this many bytes of buffers for their next long messages.
    private static let keptByteMax: Int = 8 << 20
    /// Paced connections take their turns for at most this many nanoseconds between two polls.
    private static let pacedTimeMax: UInt64 = 60_000

    /// So many bytes of requests are long work: late in a turn, they wait until the short requests have been served.
    private static let longInputSize: Int = 16 << 10

    let server: CQLServer.Core
    let connection: CQLConnection
    private let handler: any CQLRequestHandler
    let eventLoop: EventLoop
    /// Where the requests of all connections of the shard count.
    private let requestSpace: RequestSpace
    /// What a long request takes there of which only a part has come.
    private var arrivingByteCount = 0
    /// Whether the connection waits for room there.
    private var isInLine = false
    /// Used with `inboxLock` alone.
    private var inbox = Inbox()
    private let inboxLock = Lock()

    private let link: Connection
    private var phase = Phase.open
    private var decoder: FrameDecoder
    private var encoder = FrameEncoder()
    private(set) var isSilent = true
    private var isStarted = false
    private var login: Login = .done
    private var loginTimer: LoopTimer?
    private var throwsOnOverload = false
    private var events: Set<EventType> = []
    private var requestCount = 0
    private var requestByteCount = 0
    /// How many requests have come.
    private(set) var takenCount = 0
    private var inputIsClosed = false
    /// Whether frames may be left that a pause has kept from being taken.
    private var isHeldUp = false
    private var isInRead = false
    /// Whether the request handler has asked for a pause.
    private var isPaced: Bool = false
    /// Whether long input waits for a step of the loop.
    private var isYielding: Bool = false
    private var isProcessing = false
    private var flushIsScheduled = false
    /// Whether other shards may have more answers in a moment. They don't if all that wait to be sent are to writes: those come
    /// when logs have synced, here or on other nodes.
    private var othersMayAnswer = false
    /// The bytes that count in the answer space until the client has taken them.
    private var unsentCountedBytes: Int = 0
    /// Whether the answer space is full; asked at most once for the requests that are taken together.
    private var isAnswerSpaceFull: Bool?
    /// This connection's part of its registry's `keptByteCount`.
    private var keptByteCount: Int = 0
    private let watch: StallWatch
    private var shrinkTimer: LoopTimer?

    init(server: CQLServer.Core, connection: CQLConnection, link: Connection) {
        self.server = server
        self.connection = connection
        handler = server.handler(ofShard: connection.shard)
        requestSpace = server.registry(connection.shard).requestSpace
        self.link = link
        eventLoop = link.loop
        watch = StallWatch(link, server.listener.stalls)
        self.decoder = FrameDecoder(role: .server, bodyLimit: Self.greetingMax)
        if server.settings.authenticator != nil { requireLogin() }
    }

    var id: UInt64 { connection.id }

    /// The connection as tools see it.
    var facts: CQLConnectionFacts {
        let tlsVersion = link.tlsVersion?.rawValue
        return CQLConnectionFacts(connection: connection, requestCount: takenCount, inWorkCount: requestCount, tlsVersion: tlsVersion)
    }

    private func requireLogin() {
        login = .needed
        decoder.isBeforeLogin = true
        connection.become(.anonymous)
        loginTimer = eventLoop.timer(after: server.settings.loginTimeout) { self.close() }
    }

    // MARK: Events of the connection

    func connection(_ link: Connection, didReceive bytes: ByteView) {
        decoder.borrow(bytes)
        isInRead = true
        process()
        decoder.copyBorrowed()
        isInRead = false
        if decoder.isGrown { shrinkLater() }
        // Who waits for nothing more has all answers at once, even if earlier ones were to leave with those of other shards.
        if requestCount == 0 { link.flushLater() } else if encoder.pendingCount > 0 { scheduleFlush() }
        if pauses() { link.isReadingPaused = true } else { readOn() }
    }

    func connectionBecameWritable(_ link: Connection) {
        resume()
        finishIfDone()
    }

    func connectionDidEndInput(_ link: Connection) {
        inputIsClosed = true
        connection.abandoned.set()
        finishIfDone()
    }

    func connectionShouldFlush(_ link: Connection) {
        flushIsScheduled = false
        flush()
        finishIfDone()
    }

    func connection(_ link: Connection, didCloseWith error: NetworkError?) {
        phase = .closed
        watch.stop()
        shrinkTimer?.cancel()
        loginTimer?.cancel()
        endArrival()
        if isInLine { requestSpace.leave(self) }
        noteKept(0)
        connection.abandoned.set()
        server.registry(connection.shard).remove(self)
        handler.connectionClosed(connection)
    }

    // MARK: Requests

    /// Whether nothing more is taken or read for now. If the requests of all connections leave no room, this one is in line for it
    /// then.
    private func pauses() -> Bool {
        guard phase == .open || phase == .draining else { return false }
        // Not in a constant: the settings would be copied as a whole.
        if (requestCount >= server.settings.requestLimit && !throwsOnOverload)
            || requestByteCount >= server.settings.requestByteLimit
            || !link.isWritable || login == .checking || isPaced || isYielding
        {
            return true
        }
        if requestCount >= Self.throttledRequestMax || unsentCountedBytes > 0, isThrottled() { return true }
        // Whoever is in line waits for its turn: else one with many requests would take the room of each that ends.
        guard requestSpace.isFull || isInLine, needsRoom else { return false }
        if !isInLine {
            isInLine = true
            requestSpace.wait(self)
            server.listener.notices.tell(RequestSpace.waitNotice)
        }
        return true
    }

    /// Whether a client with many requests in work, or with unread answers, waits since answers take all their memory.
    private func isThrottled() -> Bool {
        let isFull: Bool = isAnswerSpaceFull ?? server.settings.answerSpace.isFull()
        isAnswerSpaceFull = isFull
        return isFull
    }

    /// Whether what comes next waits while the requests of all take what they may.
    private var needsRoom: Bool {
        // A long request that has room is read to its end: else all might wait for each other.
        if arrivingByteCount > 0 { return false }
        // Each client has one in work that is short, or all there, since drivers leave a node that doesn't answer their heartbeats.
        return max(decoder.awaitedCount, decoder.expandedCount) > Self.shortMax || (requestCount > 0 && !throwsOnOverload)
    }

    /// Reads what comes next. If that is the rest of a long request, there is room for all of it from now on.
    private func readOn() {
        link.isReadingPaused = false
        if phase == .open, arrivingByteCount == 0, decoder.awaitedCount > Self.shortMax {
            arrivingByteCount = max(decoder.awaitedCount, decoder.expandedCount)
            requestSpace.take(arrivingByteCount)
            watch.beginArrival(on: self)
        }
    }

    private func endArrival() {
        watch.unpark()
        giveUpRoom()
    }

    /// There is room again, and it is this connection's turn.
    func goOn() {
        isInLine = false
        resume()
        finishIfDone()
    }

    /// Takes and reads no more requests for a while. On the event loop.
    func pause(for nanoseconds: UInt64) {
        isPaced = true
        eventLoop.schedule(after: nanoseconds) { self.endPause() }
    }

    private func endPause() {
        // The timers of several paced connections may be due together; the sockets are polled between their turns.
        guard eventLoop.timeSincePoll < Self.pacedTimeMax else { return eventLoop.afterPoll { self.endPause() } }
        isPaced = false
        resume()
        finishIfDone()
    }

    private func yieldIfLate() {
        guard !isYielding, decoder.bufferedCount >= max(Self.longInputSize, decoder.awaitedCount),
            eventLoop.turnDuration >= Work.quantum
        else { return }
        isYielding = true
        eventLoop.yield { [self] in
            isYielding = false
            resume(isStep: true)
            finishIfDone()
        }
    }

    /// Takes the frames that have arrived, as long as it may.
    private func process(isStep: Bool = false) {
        guard !isProcessing else { return }
        isProcessing = true
        defer { isProcessing = false }
        handler.requestsCame(on: connection)
        isAnswerSpaceFull = nil
        if !isStep { yieldIfLate() }
        while phase == .open || phase == .draining {
            isHeldUp = pauses()
            guard !isHeldUp else { return }
            do throws(ProtocolError) {
                guard let frame = try decoder.nextView() else { return }
                if frame.body.count < Self.longInputSize { try take(frame) } else { try take(long: frame) }
            } catch {
                // What is only too large harms none of the requests in work.
                error.isTooLarge ? refuse(error) : fail(error)
            }
            // Whether it was taken or refused, nothing of it is on its way any more.
            endArrival()
        }
    }

    private func take(long frame: FrameView) throws(ProtocolError) {
        let start: UInt64 = eventLoop.now
        try take(frame)
        let name: () -> String = {
            "a \(frame.header.opcode.name) of \(frame.body.count) bytes from \(self.connection.remoteAddress)"
        }
        eventLoop.blame(name(), for: eventLoop.now - start)
        yieldIfLate()
    }

    private func take(_ frame: FrameView) throws(ProtocolError) {
        if isStarted, login == .done, frame.header.isExecute { return execute(frame) }
        isSilent = false
        // Until STARTUP has been answered, each frame may be of another version, and so is its answer.
        if !isStarted { encoder.negotiate(version: frame.header.version, codec: .none) }
        if let error = Handshake.outOfTurn(frame.header, isStarted: isStarted) { return refuse(error) }
        if isStarted, login != .done, let error = Handshake.beforeLogin(frame.header) {
            server.settings.authenticator?.noteRefusal(of: frame.header.opcode, client: connection.remoteAddress)
            return refuse(error)
        }
        let message: RequestMessage
        do throws(ProtocolError) {
            message = try RequestMessage(frame.copy)
        } catch {
            guard isStarted else { throw error }
            return refuse(error)
        }
        let stream = message.stream
        switch message.request {
        case .options:
            let options = server.settings.supported(
                version: message.version,
                shard: connection.shard,
                shardAwarePort: server.shardAwarePort
            )
            answer(.supported(options), stream: stream)
        case .startup(let options):
            try start(options, message)
        case .register(let types):
            events.formUnion(types)
            answer(.ready, stream: stream)
        case .authResponse(let token) where login == .needed:
            logIn(token ?? [], frame)
        case .authResponse:
            refuse(ProtocolError("Unexpected AUTH_RESPONSE: authentication was not requested", stream: stream))
        case .query, .prepare, .execute, .batch:
            guard admit(frame) else { return }
            handler.handle(message, on: connection, responder: responder(to: frame))
        }
    }

    private func logIn(_ token: [UInt8], _ frame: FrameView) {
        guard let authenticator = server.settings.authenticator, admit(frame) else { return }
        login = .checking
        let responder: CQLResponder = responder(to: frame)
        authenticator.logIn(token: token, client: connection.remoteAddress) { outcome in
            self.eventLoop.execute { responder(self.endLogin(outcome)) }
        }
    }

    private func endLogin(_ outcome: Result<Principal, CQLError>) -> Response {
        switch outcome {
        case .success(let principal):
            connection.become(principal)
            login = .done
            loginTimer?.cancel()
            (decoder.isBeforeLogin, decoder.bodyLimit) = (false, server.settings.frameLimit)
            return .authSuccess(nil)
        case .failure(let error):
            login = .needed
            return .error(error)
        }
    }

    private func execute(_ frame: FrameView) {
        let request: ExecuteRequest
        do throws(ProtocolError) {
            request = try ExecuteRequest.read(frame)
        } catch {
            return refuse(error)
        }
        guard admit(frame) else { return }
        handler.execute(request, on: connection, responder: responder(to: frame))
    }

    /// Answers a message that is wrong. Its frame was whole, so that the next one is found, and the requests in work are no
    /// worse for it.
    private func refuse(_ error: ProtocolError) { answer(.error(error.cqlError), stream: error.stream) }

    /// Answers a request that isn't counted as being in work. Such answers are far longer than what asks for them, which may
    /// have come compressed: only once they are sent, it is seen that too many are unread.
    private func answer(_ response: Response, stream: Int16) {
        if case .error(let error) = response { handler.requestRefused(error) }
        encoder.add(response, stream: stream)
        if encoder.pendingCount >= Self.writeThreshold { flush() } else { scheduleFlush() }
    }

    /// Counts a request as being in work; false if it is refused, since too many are.
    private func admit(_ frame: FrameView) -> Bool {
        guard phase == .open else {
            // On this error drivers turn to the next node, also with a request that is not idempotent.
            let error: CQLError = CQLError(.bootstrapping, "this node is closing its client port; send the request to another node")
            answer(.error(error), stream: frame.header.stream)
            return false
        }
        if throwsOnOverload, let overload {
            requestSpace.noteRefusal()
            answer(.error(CQLError(.overloaded, overload)), stream: frame.header.stream)
            return false
        }
        let byteCount = RequestSpace.byteCount(of: frame)
        requestCount += 1
        takenCount += 1
        requestByteCount += byteCount
        requestSpace.take(byteCount)
        return true
    }

    /// Why a client is refused that doesn't want to wait; nil if it isn't.
    private var overload: String? {
        if requestCount >= server.settings.requestLimit {
            return "this connection has reached its limit of \(requestCount) requests in flight; send fewer at once"
        }
        // Each client has one in work, as those do that wait, and a long one has had its room since it began to come.
        guard requestSpace.isFull, requestCount > 0, arrivingByteCount == 0 else { return nil }
        return "requests in flight are at their memory limit (native_transport_max_request_data_in_flight); try again later"
    }

    private func responder(to frame: FrameView) -> CQLResponder {
        CQLResponder(handler: self, stream: frame.header.stream, requestByteCount: RequestSpace.byteCount(of: frame))
    }

    private func start(_ options: [String: String], _ message: RequestMessage) throws(ProtocolError) {
        let codec = try Handshake.codec(agreedBy: options, message)
        isStarted = true
        throwsOnOverload = options["THROW_ON_OVERLOAD"] == "1"
        connection.start(version: message.version, options: options)
        encoder.add(server.settings.authenticator.map { .authenticate($0.className) } ?? .ready, stream: message.stream)
        encoder.negotiate(version: message.version, codec: codec)
        decoder.negotiate(version: message.version, codec: codec)
        if login == .done { decoder.bodyLimit = server.settings.frameLimit }
        inboxLock.withLock { inbox.encoder.negotiate(version: message.version, codec: codec) }
        if message.version == .v5 {
            encoder.beginSegments()
            decoder.beginSegments()
            inboxLock.withLock { inbox.encoder.beginSegments() }
        }
        scheduleFlush()
    }

    /// Tells the client what it did wrong, as the last thing it hears.
    private func fail(_ error: ProtocolError) {
        guard phase == .open || phase == .draining else { return }
        if !isStarted, let version = error.unsupportedVersion {
            encoder.addRefusal(error.cqlError, stream: error.stream, toVersion: version)
        } else {
            encoder.add(.error(error.cqlError), stream: error.stream)
        }
        finish()
    }

    // MARK: Responses

    /// Takes a response from any thread: `add` adds it to an encoder. Inlined, so that nothing is copied for `add`.
    @inline(__always)
    func complete(
        _ responder: CQLResponder,
        isLarge: Bool = false,
        isHuge: Bool = false,
        isOfLog: Bool = false,
        _ add: (inout FrameEncoder) -> Void
    ) {
        // A huge one is sent in a later turn, when its caller has freed the rows.
        if eventLoop.isCurrent, !isHuge {
            requestCount -= 1
            requestByteCount -= responder.requestByteCount
            requestSpace.giveBack(responder.requestByteCount)
            guard phase == .open || phase == .draining else { return }
            if !isOfLog { othersMayAnswer = true }
            add(&encoder)
            if encoder.pendingCount >= Self.writeThreshold { flush() }
            return afterCompletion()
        }
        inboxLock.lock()
        if isLarge {
            var own = inbox.encoder.another()
            inboxLock.unlock()
            add(&own)
            inboxLock.lock()
            inbox.encoder.add(contentOf: &own)
        } else {
            add(&inbox.encoder)
        }
        if case let grown = inbox.encoder.pendingCount - inbox.countedByteCount, grown >= AnswerSpace.step {
            server.settings.answerSpace.resize(from: inbox.countedByteCount, to: inbox.countedByteCount + grown)
            inbox.countedByteCount += grown
        }
        inbox.requestCount += 1
        inbox.requestByteCount += responder.requestByteCount
        let isFirst = inbox.requestCount == 1
        inboxLock.unlock()
        if isFirst { eventLoop.execute { self.emptyInbox() } }
    }

    private func emptyInbox() {
        let (isGrown, byteCount, counted) = inboxLock.withLock { () -> (Bool, Int, Int) in
            requestCount -= inbox.requestCount
            let (byteCount, counted) = (inbox.requestByteCount, inbox.countedByteCount)
            inbox.countedByteCount = 0
            inbox.requestCount = 0
            inbox.requestByteCount = 0
            encoder.add(contentOf: &inbox.encoder)
            return (inbox.encoder.isGrown, byteCount, counted)
        }
        // What is left after the flush counts by itself.
        defer { if counted > 0 { server.settings.answerSpace.giveBack(counted) } }
        requestByteCount -= byteCount
        requestSpace.giveBack(byteCount)
        if isGrown { shrinkLater() }
        guard phase == .open || phase == .draining else { return encoder.withOutput { _ in } }
        othersMayAnswer = true
        resume()
        // The last answers leave at once, with all that was answered before them.
        if requestCount == 0 || counted > 0 || encoder.pendingCount >= Self.writeThreshold { flush() } else { scheduleFlush() }
        finishIfDone()
    }

    private func afterCompletion() {
        guard phase == .open || phase == .draining else { return }
        guard !isProcessing else { return scheduleFlush() }
        resume()
        // The last answers leave at once, with all that was answered before them.
        if requestCount == 0 { link.flushLater() } else { scheduleFlush() }
    }

    /// Goes on after a pause, if there was one.
    private func resume(isStep: Bool = false) {
        guard isHeldUp || link.isReadingPaused, phase != .closed, !pauses() else { return }
        process(isStep: isStep)
        guard link.isReadingPaused, !pauses() else { return }
        readOn()
    }

    /// Sends an event if the client asked for its kind.
    func send(_ event: Event) {
        guard isStarted, phase == .open, events.contains(event.type) else { return }
        guard server.settings.authenticator?.isLoggedIn(connection.caller.principal) != false else { return }
        encoder.add(.event(event), stream: ResponseMessage.eventStream)
        scheduleFlush()
    }

    private func scheduleFlush() {
        guard !isInRead, !flushIsScheduled else { return }
        flushIsScheduled = true
        if !flushesWithOthers() { link.flushLater() }
    }

    /// Leaves the flush to when other shards have had the time to answer what they are given in this turn, if they are given
    /// something and the client has more to wait for anyway.
    private func flushesWithOthers() -> Bool {
        guard othersMayAnswer, requestCount >= Self.manyRequests else { return false }
        return eventLoop.whenReturned { self.link.flushLater() }
    }

    private func flush() {
        othersMayAnswer = false
        guard encoder.pendingCount > 0, phase != .closed else { return }
        let before = link.unsentByteCount
        encoder.withOutput { link.write($0) }
        if encoder.isGrown { shrinkLater() }
        let unsent = link.unsentByteCount
        guard unsent > before else { return }
        // Who reads slowly may have a thousand short ones, too.
        if unsent >= AnswerSpace.step || !link.isWritable { countUntilSent(unsent - before) }
    }

    /// Counts what is sent among the node's answers until the system has taken all of it, or the client is gone.
    private func countUntilSent(_ byteCount: Int) {
        server.settings.answerSpace.take(byteCount)
        unsentCountedBytes += byteCount
        link.whenSent { self.noteSent(byteCount) }
        watch.start(on: self)
    }

    private func noteSent(_ byteCount: Int) {
        server.settings.answerSpace.giveBack(byteCount)
        unsentCountedBytes -= byteCount
        guard unsentCountedBytes == 0, phase == .open || phase == .draining else { return }
        resume()
        finishIfDone()
    }

    /// Whether the connection has memory that only long requests and responses need.
    var keepsLongMessages: Bool { decoder.isGrown || encoder.isGrown || inboxLock.withLock { inbox.encoder.isGrown } }

    /// Gives the memory of long requests and responses back after a while, also if more of them have come: to take it anew now
    /// and then costs less than to watch for each of them.
    private func shrinkLater() {
        guard phase != .closed else { return }
        if noteKept(bufferCapacity) > Self.keptByteMax { shrink() }
        guard shrinkTimer == nil else { return }
        shrinkTimer = eventLoop.timer(after: server.settings.longMessageMemoryTime) {
            self.shrinkTimer = nil
            self.shrink()
            // What waited to be sent, or for its end to come, keeps its memory until the next time.
            if self.keepsLongMessages { self.shrinkLater() }
        }
    }

    private var bufferCapacity: Int { decoder.spareCapacity + encoder.capacity + inboxLock.withLock { inbox.encoder.capacity } }

    private func shrink() {
        // A request that is being taken points into the decoder.
        if !isProcessing { decoder.shrink() }
        encoder.shrink()
        inboxLock.withLock { inbox.encoder.shrink() }
        noteKept(keepsLongMessages ? bufferCapacity : 0)
    }

    /// Sets what this connection keeps, and returns the sum for its shard.
    @discardableResult
    private func noteKept(_ byteCount: Int) -> Int {
        let registry = server.registry(connection.shard)
        registry.keptByteCount += byteCount - keptByteCount
        keptByteCount = byteCount
        return registry.keptByteCount
    }

    // MARK: Stalls

    var partialRequest: PartialRequest? {
        arrivingByteCount > 0 ? PartialRequest(receivedCount: decoder.bufferedCount, size: decoder.awaitedCount) : nil
    }

    var awaitsInput: Bool { (arrivingByteCount > 0 || watch.isParked) && !link.isReadingPaused }

    var holdsUpRequests: Bool { requestSpace.isAwaited }

    func giveUpRoom() {
        if arrivingByteCount > 0 { requestSpace.giveBack(exchange(&arrivingByteCount, with: 0)) }
    }

    // MARK: The end

    /// Refuses new requests; closes once those in work are answered.
    func drain() {
        if phase == .open { phase = .draining }
        flush()
        finishIfDone()
    }

    /// Closes at once.
    func close() { link.close() }

    private func finishIfDone() {
        // What a client has sent before it closed its side is answered, too, if a pause has held it up.
        let isEnding = phase == .draining || (phase == .open && inputIsClosed && !isHeldUp)
        if isEnding, requestCount == 0 { finish() }
    }

    /// Sends what is left, then closes.
    private func finish() {
        guard phase == .open || phase == .draining else { return }
        phase = .closing
        endArrival()
        flush()
        link.finish()
        // It would go on until the client's process ends, if that doesn't read.
        watch.start(on: self)
    }
}
