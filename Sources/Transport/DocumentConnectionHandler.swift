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

    let id: UInt64
    let eventLoop: any EventLoop
    private(set) var takenCount = 0
    private let executor: EventLoopExecutor
    private let handler: any DocumentRequestHandler
    private let registry: ConnectionRegistry<DocumentConnectionHandler>
    private let notices: RareNotices
    private let answerSpace: AnswerSpace
    private let stallTimeout: TimeAmount

    /// Nil once the connection is closed.
    private var context: ChannelHandlerContext?
    private var socket: SocketWriter?
    /// Received bytes that have not been decoded yet.
    private var input: ByteBuffer?
    /// The size of the message that is arriving or running, for which room has been taken.
    private var admitted: MessageSize?
    private var running: (task: Task<Void, Never>, expectsReply: Bool)?
    /// The reply of the running command, while it waits for the shard's `ConnectionBatch`.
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
        settings: DocumentServerSettings
    ) {
        id = client.id
        executor = listener.loops.executors[client.shard]
        eventLoop = executor.eventLoop
        self.handler = handler
        registry = listener.registry(client.shard)
        notices = listener.notices
        answerSpace = settings.answerSpace
        stallTimeout = .nanoseconds(Int64(clamping: settings.stallTimeout))
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        socket = SocketWriter(context.channel)
        registry.add(self)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        socket = nil
        stallTimer?.cancel()
        if isInLine { registry.requestSpace.leave(self) }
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
        while context != nil, running == nil, isWritable, !isInLine, !isDraining {
            if let (envelope, request) = successor.take(), !isInputClosed {
                run(.success(request), in: envelope)
                break
            }
            do throws(WireError) {
                guard let message = try nextMessage() else { break }
                try start(message)
            } catch {
                notices.tell("A document client was disconnected: \(error)")
                isDraining = true
            }
        }
        guard let context else { return }
        if running == nil, isDraining || (isInputClosed && isWritable && !isInLine) { return finish(context) }
        if isReadDue { read(context: context) }
    }

    private var inputCount: Int { input?.readableBytes ?? 0 }

    private var isMessageArriving: Bool { running == nil && admitted != nil }

    private func nextMessage() throws(WireError) -> WireMessage? {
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
        return try bytes.withView { (view) throws(WireError) in try WireMessage(view) }
    }

    /// Takes room for the next message once its header has arrived, or gets in line for it.
    private func admit() throws(WireError) {
        let size = try input?.withView { (view) throws(WireError) in try MessageSize(startOfMessage: view) }
        guard let size else { return }
        guard size.memory <= Self.shortMax || !handler.isAnonymous else {
            throw WireError("it sent \(size.memory) bytes in one message before logging in; the limit is \(Self.shortMax)")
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
    }

    func goOn() {
        isInLine = false
        advance()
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
        let task = Task(executorPreference: executor) { [self, wait] in
            if let wait { try? await wait.get() }
            switch content {
            case .success(let request):
                let reply: Document = await handler.run(request)
                if envelope.isExhaustAllowed, !envelope.isMoreToCome {
                    successor = handler.successor(of: request, reply: reply).map { (envelope, $0) }
                }
                complete(envelope, reply: reply)
            case .failure(let error): complete(envelope, reply: handler.reply(to: error))
            }
        }
        running = (task, !envelope.isMoreToCome)
        if isInputClosed { cancelAbandonedCommand() }
    }

    /// Unacknowledged writes run to their end, since their client may leave as soon as it has sent them.
    private func cancelAbandonedCommand() {
        if let running, running.expectsReply { running.task.cancel() }
        endDelay()
    }

    func endDelay() { delayTimer.take()?.cancel() }

    // MARK: Replies

    private func complete(_ request: Envelope, reply: Document) {
        eventLoop.assertInEventLoop()
        due = (request, reply)
        // Large replies would add up in memory.
        if reply.size <= Self.shortMax { executor.batch.add(replied: self) } else { sendReply() }
    }

    func sendReply() {
        guard let (request, reply) = due.take() else { return }
        giveBackRoom()
        // Writing may close the channel or change its writability; the handlers of both must still see a running command.
        var envelope: Envelope = request.reply(id: Int32(truncatingIfNeeded: takenCount))
        envelope.isMoreToCome = successor != nil
        // Each reply of a stream answers the one before it.
        successor?.envelope.requestID = envelope.requestID
        if !request.isMoreToCome { send(reply, in: envelope) }
        running = nil
        if context == nil { release() } else { advance() }
    }

    private func send(_ reply: Document, in envelope: Envelope) {
        guard let context else { return }
        outgoing.clear()
        envelope.encode(CommandRequest(body: reply)) { outgoing.writeBytes($0.buffer) }
        var output = outgoing
        if output.storageCapacity > Self.shortMax / 4 { outgoing = ByteBuffer() }
        reader.sentByteCount += output.readableBytes
        output.readWithUnsafeReadableBytes { $0.count - (socket?.send(ByteView($0)).count ?? $0.count) }
        let byteCount = output.readableBytes
        guard byteCount > 0 else { return }
        guard byteCount >= AnswerSpace.step else { return context.writeAndFlush(wrapOutboundOut(output), promise: nil) }
        answerSpace.take(byteCount)
        context.writeAndFlush(wrapOutboundOut(output)).whenComplete { [answerSpace] _ in answerSpace.giveBack(byteCount) }
    }

    /// Closes the connection if the client holds memory and, for a whole timeout, neither sends more nor reads more.
    private func watchClient() {
        guard stallTimer == nil, context != nil else { return }
        let received = (takenCount, inputCount)
        _ = reader.hasTakenMore(unread: unreadByteCount)
        stallTimer = eventLoop.scheduleTask(in: stallTimeout) { [self] in
            stallTimer = nil
            guard isMessageArriving || unreadByteCount > 0 else { return }
            let isAlive = reader.hasTakenMore(unread: unreadByteCount) || (takenCount, inputCount) != received
            if isAlive { watchClient() } else { context?.close(promise: nil) }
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
        running?.task.cancel()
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
        registry.remove(self)
    }
}

extension ByteBuffer {
    fileprivate func withView<Output>(_ body: (ByteView) throws(WireError) -> Output) throws(WireError) -> Output {
        try withUnsafeReadableBytes { bytes in Result { () throws(WireError) in try body(ByteView(bytes)) } }.get()
    }
}
