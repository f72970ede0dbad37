// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment
internal import MongoProtocol
internal import NIOCore

/// One connection of a `DocumentServer`: runs its commands one at a time, in the order of their arrival.
///
/// Reading goes on while a command runs. That notices a client that closes, and saves the two system calls that pausing and
/// resuming would add to each request. It pauses once `shortMax` bytes wait.
final class DocumentConnectionHandler: ChannelDuplexHandler, ServedConnection, @unchecked Sendable {
    // Owner: the connection's event loop, which also runs the task of its command.
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// A message that needs more memory than this waits for room in the shard's `RequestSpace`.
    ///
    /// Heartbeats never wait.
    private static let shortMax = 64 << 10
    /// While replies take all their memory, a client that reads none of its own for this long is disconnected.
    private static let stallTimeoutWhenFull: TimeAmount = .seconds(3)

    let id: UInt64
    let eventLoop: any EventLoop
    private(set) var takenCount = 0
    private let executor: EventLoopExecutor
    private let handler: any DocumentRequestHandler
    private let registry: ConnectionRegistry<DocumentConnectionHandler>
    private let notices: RareNotices
    private let answerSpace: AnswerSpace
    private let largeMessages: LargeMessageSpace
    private let coding: (any Executor)?
    private let stallTimeout: TimeAmount

    /// Nil once the connection is closed.
    private var context: ChannelHandlerContext?
    private var socket: SocketWriter?
    /// Received bytes that have not been decoded yet.
    private var input: ByteBuffer?
    /// The size of the message that is arriving or running, for which room has been taken.
    private var admitted: MessageSize?
    /// What it has of `largeMessages`.
    private var largeSize: Int = 0
    /// The bytes of its unsent replies that count in `answerSpace`.
    private var countedReplySize: Int = 0
    /// The task is nil once it has the reply, since it goes on to other connections' commands.
    private var running: (task: Task<Void, Never>?, expectsReply: Bool)?
    /// The running command, until its task takes it.
    private var command: (content: Result<CommandRequest, DocumentError>, envelope: Envelope, wait: EventLoopFuture<Void>?)?
    /// The reply of the running command, while it waits for the shard's `CommandPool`.
    private var due: (request: Envelope, reply: Document)?
    /// Holds the running command back until it fires or is cancelled.
    private var delayTimer: Scheduled<Void>?
    /// The command that produces the next reply of a stream, and the envelope that this reply answers.
    private var successor: (envelope: Envelope, request: CommandRequest)?
    /// The last reply's buffer, which the next one reuses.
    private var outgoing = ByteBuffer()
    private var isInLine = false
    private var isWritable = true
    private var isReadDue = false
    private var isInputClosed = false
    private var isDraining = false
    private var reader = ReaderWatch()
    private var stallTimer: Scheduled<Void>?

    init(
        _ client: AcceptedClient,
        handler: any DocumentRequestHandler,
        listener: ClientListener<DocumentConnectionHandler>,
        settings: DocumentServerSettings,
        _ largeMessages: LargeMessageSpace
    ) {
        id = client.id
        executor = listener.loops.executors[client.shard]
        eventLoop = executor.eventLoop
        self.handler = handler
        registry = listener.registry(client.shard)
        notices = listener.notices
        answerSpace = settings.answerSpace
        self.largeMessages = largeMessages
        coding = settings.coding
        stallTimeout = .nanoseconds(Int64(clamping: settings.stallTimeout))
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        socket = SocketWriter(context.channel)
        registry.add(self)
        executor.commands.addConnection()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        socket = nil
        stallTimer?.cancel()
        if isInLine {
            registry.requestSpace.leave(self)
            largeMessages.leave(id, givingBack: 0)
        }
        cancelAbandonedCommand()
        if running == nil { release() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isDraining else { return }
        executor.slicer.notePoll()
        // A client that keeps sending never lets the buffer run empty.
        if (input?.readerIndex ?? 0) > Self.shortMax { input?.discardReadBytes() }
        input.setOrWriteImmutableBuffer(unwrapInboundIn(data))
        advance()
    }

    func read(context: ChannelHandlerContext) {
        isReadDue = inputCount >= Self.shortMax && !isMessageArriving
        if !isReadDue { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        isWritable = context.channel.isWritable
        if isWritable { advance() } else { watchClient() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .inputClosed? = event as? ChannelEvent else { return context.fireUserInboundEventTriggered(event) }
        isInputClosed = true
        cancelAbandonedCommand()
        advance()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    // MARK: Requests

    /// Starts the next command if it has arrived and may start; closes if no other can come.
    private func advance() {
        while context != nil, running == nil, mayStart, !isDraining {
            if let (envelope, request) = successor.take(), !isInputClosed {
                run(.success(request), in: envelope)
                break
            }
            do throws(WireError) {
                guard let bytes = try nextMessage() else { break }
                if largeSize > 0, let coding { start(decoding: bytes, on: coding) } else { try start(bytes.decoded()) }
            } catch {
                disconnect(error)
            }
        }
        guard let context else { return }
        if running == nil, isDraining || (isInputClosed && mayStart) { return finish(context) }
        if isReadDue { read(context: context) }
    }

    private var mayStart: Bool { isWritable && !isInLine && (countedReplySize == 0 || !answerSpace.isFull()) }

    private func disconnect(_ error: WireError) {
        notices.tell("A document client was disconnected: \(error)")
        isDraining = true
    }

    private var inputCount: Int { input?.readableBytes ?? 0 }

    private var isMessageArriving: Bool { running == nil && admitted != nil }

    private func nextMessage() throws(WireError) -> ByteBuffer? {
        if admitted == nil { try admit() }
        guard let size = admitted else { return nil }
        guard let bytes = input?.readSlice(length: size.length) else {
            let missing = size.length - inputCount
            input?.discardReadBytes()
            input?.reserveCapacity(minimumWritableBytes: missing)
            watchClient()
            return nil
        }
        // The channel reuses its buffer only if nobody else holds it.
        if inputCount == 0 { input = nil }
        return bytes
    }

    /// Takes room for the next message once its header has arrived, or gets in line for it.
    private func admit() throws(WireError) {
        let size = try input?.withView { (view) throws(WireError) in try MessageSize(startOfMessage: view) }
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
    }

    private func giveBackRoom() {
        if let size = admitted.take() { registry.requestSpace.giveBack(size.memory) }
        if largeSize > 0 { largeMessages.leave(id, givingBack: exchange(&largeSize, with: 0)) }
    }

    private func goOn(withLarge size: Int) {
        eventLoop.execute { [self] in
            largeSize = size
            if context == nil { giveBackRoom() } else { goOn() }
        }
    }

    func goOn() {
        isInLine = false
        advance()
    }

    /// To decompress and validate 48 MB would hold the shard for a large part of a second.
    private func start(decoding bytes: ByteBuffer, on coding: any Executor) {
        let task = Task(executorPreference: executor) { [self] in
            let message: Result<WireMessage, WireError> = await withTaskExecutorPreference(coding) {
                Result { () throws(WireError) in try bytes.decoded() }
            }
            running = nil
            do throws(WireError) {
                try start(message.get())
                if context == nil { cancelAbandonedCommand() }
            } catch {
                disconnect(error)
                if context == nil { release() } else { advance() }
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
        var wait: EventLoopFuture<Void>?
        if case .success(let request) = content, !envelope.isMoreToCome, case let delay = handler.delay(of: request), delay > 0 {
            delayTimer = eventLoop.scheduleTask(in: .nanoseconds(Int64(clamping: delay))) {}
            wait = delayTimer?.futureResult
        }
        command = (content, envelope, wait)
        running = (executor.commands.start(self), !envelope.isMoreToCome)
        if isInputClosed { cancelAbandonedCommand() }
    }

    @inline(__always)
    func runCommand() async {
        guard let (content, envelope, wait) = command.take() else { return }
        if let wait { try? await wait.get() }
        switch content {
        case .success(let request):
            let reply: Document = await handler.run(request)
            if envelope.isExhaustAllowed, !envelope.isMoreToCome {
                successor = handler.successor(of: request, reply: reply).map { (envelope, $0) }
            }
            guard reply.size > Self.shortMax * 4, !envelope.isMoreToCome, let coding,
                reply.size > LargeMessageSpace.sizeMin || envelope.compressor != nil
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

    func endDelay() { delayTimer.take()?.cancel() }

    // MARK: Replies

    private func complete(_ request: Envelope, reply: Document) {
        eventLoop.assertInEventLoop()
        running?.task = nil
        due = (request, reply)
        // Large replies would add up in memory.
        if reply.size <= Self.shortMax { executor.commands.add(replied: self) } else { sendReply() }
    }

    private func complete(_ request: Envelope, encoding reply: Document, on coding: any Executor) async {
        let envelope: Envelope = envelope(answering: request)
        answerSpace.take(reply.size)
        let output: ByteBuffer = await withTaskExecutorPreference(coding) {
            var output: ByteBuffer = ByteBuffer()
            envelope.encode(CommandRequest(body: reply)) { output.writeBytes($0.buffer) }
            return output
        }
        answerSpace.giveBack(reply.size)
        endCommand { send(output) }
    }

    func sendReply() {
        guard let (request, reply) = due.take() else { return }
        guard !reply.isEmpty else { return endCommand { isDraining = true } }
        let envelope: Envelope = envelope(answering: request)
        endCommand { if !request.isMoreToCome { send(reply, in: envelope) } }
    }

    private func endCommand(_ send: () -> Void) {
        giveBackRoom()
        // Writing may close the channel or change its writability; the handlers of both must still see a running command.
        send()
        running = nil
        if context == nil { release() } else { advance() }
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
        guard context != nil else { return }
        outgoing.clear()
        envelope.encode(CommandRequest(body: reply)) { piece in
            // A few more system calls cost less than a copy of a long reply.
            let isDirect = reply.size > 4 * Self.shortMax && outgoing.readableBytes == 0
            let rest = isDirect ? socket?.send(piece) ?? piece : piece
            reader.sentByteCount += piece.count - rest.count
            outgoing.writeBytes(rest.buffer)
        }
        let output = outgoing
        if output.storageCapacity > Self.shortMax / 4 { outgoing = ByteBuffer() }
        send(output)
    }

    private func send(_ message: ByteBuffer) {
        guard let context else { return }
        var output = message
        reader.sentByteCount += output.readableBytes
        output.readWithUnsafeReadableBytes { $0.count - (socket?.send(ByteView($0)).count ?? $0.count) }
        guard output.readableBytes > 0 else { return }
        // The whole buffer stays until its last byte has left.
        let byteCount = message.readableBytes
        guard byteCount + unreadByteCount >= AnswerSpace.step else {
            return context.writeAndFlush(wrapOutboundOut(output), promise: nil)
        }
        answerSpace.take(byteCount)
        countedReplySize += byteCount
        context.writeAndFlush(wrapOutboundOut(output)).whenComplete { [self] _ in
            answerSpace.giveBack(byteCount)
            countedReplySize -= byteCount
            // In a new turn, since the channel is in the midst of its writes, or is closing.
            if countedReplySize == 0, running == nil { eventLoop.execute { self.advance() } }
        }
        if countedReplySize > 0 { watchClient() }
    }

    /// Closes the connection if the client holds memory and, for a whole timeout, neither sends more nor reads more.
    ///
    /// - Parameter silence: for how long it has done neither.
    private func watchClient(silence: TimeAmount = .zero) {
        guard stallTimer == nil, context != nil else { return }
        let received = (takenCount, inputCount)
        _ = reader.hasTakenMore(unread: unreadByteCount)
        let interval: TimeAmount = min(stallTimeout, .seconds(1))
        stallTimer = eventLoop.scheduleTask(in: interval) { [self] in
            stallTimer = nil
            guard isMessageArriving || unreadByteCount > 0 else { return }
            let isAlive = reader.hasTakenMore(unread: unreadByteCount) || (takenCount, inputCount) != received
            let silence: TimeAmount = isAlive ? .zero : silence + interval
            let isInTheWay: Bool = countedReplySize > 0 && silence >= Self.stallTimeoutWhenFull && answerSpace.isFull()
            if isInTheWay { notices.tell("A document client was disconnected: it reads no replies, and their memory is used up") }
            if silence < stallTimeout, !isInTheWay { watchClient(silence: silence) } else { context?.close(promise: nil) }
        }
    }

    private var unreadByteCount: Int { context?.channel.unsentByteCount ?? 0 }

    // MARK: Closing

    func drain() {
        isDraining = true
        endDelay()
        advance()
    }

    func close() {
        running?.task?.cancel()
        context?.close(promise: nil)
        registry.remove(self)
    }

    /// Closes once the last reply has been sent.
    private func finish(_ context: ChannelHandlerContext) {
        isDraining = true
        guard unreadByteCount > 0 else { return context.close(promise: nil) }
        watchClient()
        let channel = context.channel
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in channel.close(promise: nil) }
    }

    /// Called once the channel is closed and no command runs; a shutdown waits for it.
    private func release() {
        giveBackRoom()
        handler.close()
        executor.commands.removeConnection()
        registry.remove(self)
    }
}

extension ByteBuffer {
    fileprivate func decoded() throws(WireError) -> WireMessage {
        try withView { (view) throws(WireError) in try WireMessage(view) }
    }

    fileprivate func withView<Output>(_ body: (ByteView) throws(WireError) -> Output) throws(WireError) -> Output {
        try withUnsafeReadableBytes { bytes in Result { () throws(WireError) in try body(ByteView(bytes)) } }.get()
    }
}
