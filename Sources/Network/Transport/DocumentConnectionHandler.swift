// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
internal import MongoProtocol
internal import Reactor

/// One connection of a `DocumentServer`: runs its commands one at a time, in the order of their arrival.
///
/// Reading goes on while a command runs. That notices a client that closes, and saves the two system calls that pausing and
/// resuming would add to each request. It pauses once `shortMax` bytes wait.
final class DocumentConnectionHandler: ServedConnection, WatchedConnection, @unchecked Sendable {
    // Owner: the connection's event loop, on which the task of its command begins and ends.

    /// A message that needs more memory than this waits for room in the shard's `RequestSpace`.
    ///
    /// Heartbeats never wait.
    private static let shortMax = 64 << 10

    let id: UInt64
    let eventLoop: EventLoop
    private(set) var takenCount = 0
    private let link: Connection
    private let commands: CommandPool
    private let handler: any DocumentRequestHandler
    private let registry: ConnectionRegistry<DocumentConnectionHandler>
    private let notices: RareNotices
    private let answerSpace: AnswerSpace
    private let largeMessages: LargeMessageSpace
    private let coding: (any Executor)?
    private let watch: StallWatch

    private var input: MessageBuffer = MessageBuffer()
    /// The size of the message that is arriving or running, for which room has been taken.
    private var admitted: MessageSize?
    /// What it has of `largeMessages`.
    private var largeSize: Int = 0
    /// The bytes of its unsent replies that count in `answerSpace`.
    private var countedReplySize: Int = 0
    /// The task is nil once it has the reply, since it goes on to other connections' commands.
    private var running: (task: Task<Void, Never>?, expectsReply: Bool)?
    /// The running command, until its task takes it.
    private var command: (content: Result<CommandRequest, DocumentError>, envelope: Envelope)?
    /// The reply of the running command, while it waits for the loop's flush.
    private var due: (request: Envelope, reply: Document)?
    /// Holds the running command back until `endDelay`.
    private var delay: (timer: LoopTimer, waiter: UnsafeContinuation<Void, Never>?)?
    /// The command that produces the next reply of a stream, and the envelope that this reply answers.
    private var successor: (envelope: Envelope, request: CommandRequest)?
    private var isInLine = false
    /// Whether the socket is closed, and whether its commands have ended too.
    private var isClosed: Bool = false
    private var isReleased: Bool = false
    private var isInputClosed = false
    private var isDraining = false

    init(
        _ link: Connection,
        _ client: AcceptedClient,
        handler: any DocumentRequestHandler,
        _ listener: ClientListener<DocumentConnectionHandler>,
        _ settings: DocumentServerSettings,
        _ commands: CommandPool,
        _ largeMessages: LargeMessageSpace
    ) {
        id = client.id
        self.link = link
        eventLoop = link.loop
        self.commands = commands
        self.handler = handler
        registry = listener.registry(client.shard)
        notices = listener.notices
        answerSpace = settings.answerSpace
        self.largeMessages = largeMessages
        coding = settings.coding
        watch = StallWatch(link, listener.stalls)
        commands.addConnection()
    }

    var isSilent: Bool { takenCount == 0 && admitted == nil && !isInLine && !watch.isParked }

    // MARK: Events of the connection

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        guard !isDraining else { return }
        input.append(bytes)
        advance()
    }

    func connectionBecameWritable(_ connection: Connection) { advance() }

    func connectionShouldFlush(_ connection: Connection) { sendReply() }

    func connectionDidEndInput(_ connection: Connection) {
        isInputClosed = true
        cancelAbandonedCommand()
        advance()
    }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        isClosed = true
        watch.stop()
        // A client that leaves with unread bytes resets the connection. Its unacknowledged writes still run.
        if error == nil { isDraining = true }
        sendReply()
        connectionDidEndInput(connection)
    }

    // MARK: Requests

    /// Starts the next command if it has arrived and may start; closes if no other can come.
    private func advance() {
        while running == nil, mayStart, !isDraining {
            if let (envelope, request) = successor.take(), !isInputClosed {
                run(.success(request), in: envelope)
                break
            }
            do throws(WireError) {
                guard let length = try nextMessageLength() else { break }
                defer { input.removeFirst(length) }
                if let coding, admitted?.memory ?? 0 > Self.shortMax * 4 {
                    start(decoding: length, on: coding)
                } else {
                    try start(input.message(of: length))
                }
            } catch {
                disconnect(error)
            }
        }
        if running == nil, isDraining || isClosed || (isInputClosed && mayStart) { return finish() }
        link.isReadingPaused = input.count >= Self.shortMax && !isMessageArriving
    }

    private var mayStart: Bool { !isInLine && (isClosed || hasRoomForReply) }

    private var hasRoomForReply: Bool { link.isWritable && (countedReplySize == 0 || !answerSpace.isFull()) }

    private func disconnect(_ error: WireError) {
        notices.tell("A document client was disconnected: \(error)")
        isDraining = true
    }

    private var isMessageArriving: Bool { partialRequest != nil }

    /// Nil until all of the message has arrived.
    private func nextMessageLength() throws(WireError) -> Int? {
        if admitted == nil { try admit() }
        guard let size = admitted else { return nil }
        guard input.count < size.length else { return size.length }
        input.reserve(forMessageOf: size.length)
        return nil
    }

    /// Takes room for the next message once its header has arrived, or gets in line for it.
    private func admit() throws(WireError) {
        guard input.count > 0 else { return }
        let size = try input.withView { (view) throws(WireError) in try MessageSize(startOfMessage: view) }
        guard let size else { return }
        guard size.memory <= Self.shortMax || !handler.isAnonymous else {
            throw WireError("it sent \(size.memory) bytes in one message before logging in; the limit is \(Self.shortMax)")
        }
        if size.memory > LargeMessageSpace.sizeMin, largeSize == 0 {
            guard largeMessages.take(size.memory, for: id, orLater: { self.goOn(withLarge: size.memory) }) else {
                isInLine = true
                return notices.tell(RequestSpace.waitNotice)
            }
            largeSize = size.memory
        }
        guard size.memory <= Self.shortMax || !registry.requestSpace.isFull else {
            isInLine = true
            registry.requestSpace.wait(self)
            return notices.tell(RequestSpace.waitNotice)
        }
        registry.requestSpace.take(size.memory)
        admitted = size
        if input.count < size.length { watch.beginArrival(on: self) } else { watch.unpark() }
    }

    private func giveBackRoom() {
        if let size = admitted.take() { registry.requestSpace.giveBack(size.memory) }
        if largeSize > 0 { largeMessages.leave(id, givingBack: exchange(&largeSize, with: 0)) }
    }

    private func goOn(withLarge size: Int) {
        eventLoop.execute { [self] in
            largeSize = size
            if isReleased { giveBackRoom() } else { goOn() }
        }
    }

    func goOn() {
        isInLine = false
        advance()
    }

    /// To decompress and validate 48 MB would hold the shard for a large part of a second.
    private func start(decoding length: Int, on coding: any Executor) {
        let task = Task(executorPreference: eventLoop) { [self, input] in
            let message: Result<WireMessage, WireError> = await withTaskExecutorPreference(coding) {
                Result { () throws(WireError) in try input.message(of: length) }
            }
            running = nil
            do throws(WireError) {
                try start(message.get())
            } catch {
                disconnect(error)
                advance()
            }
        }
        running = (task, false)
    }

    private func start(_ message: WireMessage) throws(WireError) {
        let envelope = message.envelope
        guard envelope.operation != .reply else { throw WireError("OP_REPLY is not a request") }
        // No reply could tell this client that its write was not understood.
        if envelope.isMoreToCome, case .failure(let error) = message.content {
            throw WireError("an unacknowledged command is malformed (code \(error.code.number))")
        }
        run(message.content, in: envelope)
    }

    private func run(_ content: Result<CommandRequest, DocumentError>, in envelope: Envelope) {
        takenCount += 1
        if case .success(let request) = content, !envelope.isMoreToCome, case let time = handler.delay(of: request), time > 0 {
            delay = (eventLoop.timer(after: time) { self.endDelay() }, nil)
        }
        command = (content, envelope)
        running = (commands.start(self), !envelope.isMoreToCome)
        if isInputClosed { cancelAbandonedCommand() }
    }

    @inline(__always)
    func runCommand(in runner: CommandRunner) async {
        guard let (content, envelope) = command.take() else { return }
        if delay != nil { await withUnsafeContinuation { delay?.waiter = $0 } }
        switch content {
        case .success(let request):
            let reply: Document = await runner.run(request, size: admitted?.memory ?? 0, with: handler)
            // To free the documents of a large message takes milliseconds.
            if largeSize > 0 { coding?.schedule(after: 1_000_000) { extendLifetime(request) } }
            if envelope.isExhaustAllowed, !envelope.isMoreToCome {
                successor = handler.successor(of: request, reply: reply).map { (envelope, $0) }
            }
            guard reply.size > Self.shortMax * 4, !envelope.isMoreToCome, let coding,
                envelope.compressor != nil || envelope.hasChecksum && reply.size > LargeMessageSpace.sizeMin
            else { return complete(envelope, reply: reply) }
            await complete(envelope, encoding: reply, on: coding)
        case .failure(let error): complete(envelope, reply: handler.reply(to: error))
        }
    }

    /// Unacknowledged writes run to their end, since their client may leave as soon as it has sent them.
    private func cancelAbandonedCommand() {
        if let running, running.expectsReply { running.task?.cancel() }
        endDelay()
    }

    func endDelay() {
        guard let (timer, waiter) = delay.take() else { return }
        timer.cancel()
        waiter?.resume()
    }

    // MARK: Replies

    private func complete(_ request: Envelope, reply: Document) {
        assert(eventLoop.isCurrent)
        running?.task = nil
        due = (request, reply)
        // Large replies would add up in memory.
        if reply.size <= Self.shortMax, !isClosed { link.flushLater() } else { sendReply() }
    }

    private func complete(_ request: Envelope, encoding reply: Document, on coding: any Executor) async {
        let envelope: Envelope = envelope(answering: request)
        answerSpace.take(reply.size)
        let output: [UInt8] = await withTaskExecutorPreference(coding) {
            var output: [UInt8] = []
            envelope.encode(CommandRequest(body: reply)) { output.append(contentsOf: $0.buffer) }
            return output
        }
        answerSpace.giveBack(reply.size)
        endCommand {
            link.write(output)
            // The whole array stays until its last byte has left.
            countUntilSent(output.count)
        }
    }

    private func sendReply() {
        guard let (request, reply) = due.take() else { return }
        guard !reply.isEmpty else { return endCommand { isDraining = true } }
        let envelope: Envelope = envelope(answering: request)
        endCommand { if !request.isMoreToCome { send(reply, in: envelope) } }
    }

    private func endCommand(_ send: () -> Void) {
        giveBackRoom()
        send()
        running = nil
        advance()
    }

    private func envelope(answering request: Envelope) -> Envelope {
        var envelope: Envelope = request.reply(id: Int32(truncatingIfNeeded: takenCount))
        envelope.isMoreToCome = successor != nil
        envelope.clusterTime = handler.takeReplyTime()
        // Each reply of a stream answers the one before it.
        successor?.envelope.requestID = envelope.requestID
        return envelope
    }

    private func send(_ reply: Document, in envelope: Envelope) {
        guard !isClosed else { return }
        let before = link.unsentByteCount
        var scratch = exchange(&commands.headerBuffer, with: ByteWriter(capacity: 0))
        envelope.encode(CommandRequest(body: reply), scratch: &scratch) { piece in
            guard reply.size > 4 * Self.shortMax else { return commands.replyBuffer.append(piece) }
            // A few more system calls cost less than a copy of a long reply.
            let isBody: Bool = (reply.bytes.base..<reply.bytes.base + reply.size).contains(piece.base)
            link.write(piece, of: isBody ? reply : nil)
        }
        commands.headerBuffer = scratch
        link.write(commands.replyBuffer.view)
        commands.replyBuffer.removeAll()
        // A long reply stays whole until its last byte has left.
        countUntilSent(reply.size > 4 * Self.shortMax ? reply.size : link.unsentByteCount - before)
    }

    /// Counts the memory of the last reply among the node's answers, if the socket has not taken it.
    private func countUntilSent(_ byteCount: Int) {
        guard byteCount > 0, case let unsent = link.unsentByteCount, unsent > 0 else { return }
        guard max(byteCount, unsent) >= AnswerSpace.step || !link.isWritable else { return }
        answerSpace.take(byteCount)
        countedReplySize += byteCount
        link.whenSent { [self] in
            answerSpace.giveBack(byteCount)
            countedReplySize -= byteCount
            if countedReplySize == 0 { advance() }
        }
        watch.start(on: self)
    }

    // MARK: Stalls

    var partialRequest: PartialRequest? {
        guard running == nil, let length = admitted?.length, input.count < length else { return nil }
        return PartialRequest(receivedCount: input.count, size: length)
    }

    var awaitsInput: Bool { isMessageArriving || (watch.isParked && !isInLine) }

    var holdsUpRequests: Bool { registry.requestSpace.isAwaited || (largeSize > 0 && largeMessages.isAwaited) }

    var holdsUpReplies: Bool { countedReplySize > 0 && answerSpace.isFull() }

    func giveUpRoom() {
        input.shrink()
        giveBackRoom()
    }

    // MARK: Closing

    func drain() {
        isDraining = true
        endDelay()
        advance()
    }

    func close() {
        isDraining = true
        running?.task?.cancel()
        link.close()
        registry.remove(self)
    }

    /// Closes once the last reply has been sent.
    private func finish() {
        isDraining = true
        guard !isClosed else { return release() }
        if link.unsentByteCount > 0 { watch.start(on: self) }
        // A driver does not watch its idle connections, so waiting for it to close would only delay a stop.
        link.finish(linger: input.count > 0 ? Connection.defaultLinger : 0)
    }

    /// Called once the socket is closed and no command runs; a shutdown waits for it.
    private func release() {
        guard !isReleased else { return }
        isReleased = true
        if isInLine {
            registry.requestSpace.leave(self)
            largeMessages.leave(id, givingBack: 0)
        }
        giveBackRoom()
        handler.close()
        commands.removeConnection()
        registry.remove(self)
    }
}

extension MessageBuffer {
    fileprivate func message(of length: Int) throws(WireError) -> WireMessage {
        try withView { (view) throws(WireError) in try WireMessage(view.prefix(length)) }
    }
}
