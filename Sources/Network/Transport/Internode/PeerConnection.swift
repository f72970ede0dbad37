// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import NIOCore
internal import NIOPosix
internal import NIOSSL

/// A way to one peer, from one loop. Used on the loop only.
///
///     idle ──send──> connecting ──welcome──> open ──lost──> idle
///                        └── refused or unreachable ──> waiting ──delay, or the peer's greeting──> idle
///
/// Messages wait while it connects, as far as there is room, and are dropped when that fails, which the network reports
/// (`onUnreachable`). What one turn of the loop sends leaves in one write.
///
/// Where TLS is optional, each attempt begins with TLS, and goes on with a plain connection if the peer breaks that off.
final class PeerConnection: @unchecked Sendable {  // Owner: the loop.
    private enum State {
        case idle
        case connecting
        case open(any Channel)
        /// After a failure: nothing is tried until the delay is over.
        case waiting(Scheduled<Void>)
        case closed
    }

    /// A peer that confirms nothing for so long is taken as lost, in milliseconds: else the system goes on with ever longer
    /// pauses, and messages wait for minutes after the way is free again.
    private static let silenceMax: ChannelOptions.Types.SocketOption.Value = 5000
    /// TCP_USER_TIMEOUT of tcp(7).
    private static let silence = ChannelOptions.Types.SocketOption(level: .tcp, name: .init(rawValue: 18))

    /// The most memory that is kept for messages while none wait: there is a connection from each loop to each peer.
    private static let keptCapacity = 1 << 20

    /// What was sent in more bytes than this doesn't leave its memory to what is sent next.
    private static let sentCapacityMax = 64 << 10

    let peer: NodeAddress
    private let loop: any EventLoop
    fileprivate let network: InternodeNetwork
    private var state: State
    private var queue = ByteWriter(capacity: 4096)
    /// What was sent last. Mostly the channel is done with it when there is more to send, which then has the same memory.
    private var outgoing = ByteBuffer()
    /// Nil under TLS.
    private var socket: SocketWriter?
    private var flushIsScheduled = false
    /// How long nothing is tried after the next failure, in nanoseconds.
    private var delay: UInt64
    private var lastRefusal = ""
    /// Why this attempt goes on without TLS; nil if it does not.
    private var tlsFailure: String?
    /// The longest message that the peer takes, as it said last.
    private var payloadMax = InternodeFrame.payloadMax

    init(to peer: NodeAddress, on loop: any EventLoop, _ network: InternodeNetwork, isClosed: Bool) {
        self.peer = peer
        self.loop = loop
        self.network = network
        state = isClosed ? .closed : .idle
        delay = network.settings.reconnectDelays.lowerBound
    }

    /// Whether there is no connection, and none is being made.
    var isIdle: Bool {
        if case .idle = state { true } else { false }
    }

    func send(_ message: ByteView) {
        switch state {
        case .waiting, .closed: return
        case .idle, .connecting, .open: break
        }
        // It would end the connection, and all that waits would be lost with it.
        guard message.count <= payloadMax else {
            return network.tell("Dropped a message to the node at \(peer): it accepts at most \(payloadMax) bytes")
        }
        // A message that is longer than that itself goes, too, as with a large row.
        guard queue.count < network.settings.queueBytesMax else { return }
        InternodeFrame.append(message: message, to: &queue)
        switch state {
        case .idle: connect()
        case .open: scheduleFlush()
        case .connecting, .waiting, .closed: break
        }
    }

    private func scheduleFlush() {
        guard !flushIsScheduled else { return }
        flushIsScheduled = true
        loop.execute { [self] in
            flushIsScheduled = false
            flush()
        }
    }

    private func flush() {
        guard case .open(let channel) = state, queue.count > 0, channel.isWritable else { return }
        let all: ByteView = queue.view
        let rest: ByteView = socket?.send(all) ?? all
        guard !rest.isEmpty else { return queue.removeAll(keepingAtMost: Self.keptCapacity) }
        outgoing.clear(minimumCapacity: rest.count)
        outgoing.writeBytes(rest.buffer)
        queue.removeAll(keepingAtMost: Self.keptCapacity)
        let buffer = outgoing
        if buffer.storageCapacity > Self.sentCapacityMax { outgoing = ByteBuffer() }
        channel.writeAndFlush(buffer, promise: nil)
    }

    /// Nil if the current attempt is plain.
    private var tls: InternodeTLS? { tlsFailure == nil ? network.tls : nil }

    private func connect(after tlsFailure: String? = nil) {
        state = .connecting
        self.tlsFailure = tlsFailure
        let hello = network.hello(from: loop)
        // Many NATs do not route a node to its own outer address.
        let target: NodeAddress = peer == network.address ? network.settings.listenAddress ?? peer : peer
        do {
            ClientBootstrap(group: loop)
                .channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .channelOption(Self.silence, value: Self.silenceMax)
                // That only counts while something is on its way: without a question now and then, the socket to a node that
                // vanished meanwhile, and came back at another address, would stay for ever.
                .channelOption(.socketOption(.so_keepalive), value: 1)
                .connectTimeout(.nanoseconds(Int64(network.settings.connectTimeout)))
                .channelInitializer { [self] channel in
                    channel.eventLoop.makeCompletedFuture {
                        let pipeline = channel.pipeline.syncOperations
                        if let tls {
                            try pipeline.addHandler(NIOSSLClientHandler(context: tls.client, serverHostname: nil))
                        }
                        let timeout = TimeAmount.nanoseconds(Int64(clamping: network.settings.welcomeTimeout))
                        try pipeline.addHandler(PeerHandshake(owner: self, hello: hello, timeout: timeout))
                    }
                }
                .connect(to: try target.socketAddress)
                .whenFailure { [self] _ in failed(nil) }
        } catch {
            failed(nil)
        }
    }

    // MARK: What the channel tells

    func welcomed(_ channel: any Channel, _ welcome: InternodeWelcome) {
        guard case .connecting = state else { return channel.close(promise: nil) }
        payloadMax = min(welcome.payloadMax, InternodeFrame.payloadMax)
        state = .open(channel)
        socket = tls == nil ? SocketWriter(channel) : nil
        network.noteConnection(to: peer, tlsFailure: tlsFailure)
        delay = network.settings.reconnectDelays.lowerBound
        lastRefusal = ""
        flush()
    }

    func becameWritable() { flush() }

    /// The peer has ended the handshake without a welcome or a refusal.
    func brokenOff(_ reason: String?) {
        guard case .connecting = state, network.settings.isTLSOptional, tls != nil else { return failed(reason ?? tlsFailure) }
        connect(after: reason ?? "it closed the connection during the TLS handshake")
    }

    /// The connection couldn't be made, or was lost.
    func failed(_ refusal: String?) {
        switch state {
        case .closed, .waiting, .idle: return
        case .open:
            (state, socket) = (.idle, nil)
            queue.removeAll(keepingAtMost: Self.keptCapacity)
            // Only another attempt tells a lost connection from a lost node, for which requests must not wait.
            if network.isWatched { connect() }
            return
        case .connecting: break
        }
        if let refusal, refusal != lastRefusal {
            lastRefusal = refusal
            network.tell("Cannot connect to the node at \(peer): \(refusal)")
        }
        state = .waiting(loop.scheduleTask(in: .nanoseconds(Int64(clamping: delay))) { [self] in endDelay() })
        queue.removeAll(keepingAtMost: Self.keptCapacity)
        delay = min(delay * 2, network.settings.reconnectDelays.upperBound)
        network.noteUnreachable(peer)
    }

    /// Lets the next message try to connect, if that was put off.
    func endDelay() {
        guard case .waiting(let timer) = state else { return }
        timer.cancel()
        state = .idle
    }

    func close() {
        if case .open(let channel) = state { channel.close(promise: nil) }
        (state, socket) = (.closed, nil)
        queue.removeAll(keepingAtMost: Self.keptCapacity)
    }
}

/// Greets the peer and waits for its welcome; afterwards only notices the end.
private final class PeerHandshake: ChannelInboundHandler, @unchecked Sendable {  // Owner: the loop.
    typealias InboundIn = ByteBuffer

    /// Who answers may be anybody. The longest that a node says is why it refuses another one.
    private static let answerMax = 64 << 10

    private let owner: PeerConnection
    private let hello: InternodeHello
    private let timeout: TimeAmount
    private var decoder = InternodeDecoder(payloadMax: PeerHandshake.answerMax)
    private var isWelcome = false
    /// Whether the peer has neither answered as a node nor let the time pass.
    private var isUndecided = true
    private var refusal: String?
    private var timer: Scheduled<Void>?

    init(owner: PeerConnection, hello: InternodeHello, timeout: TimeAmount) {
        self.owner = owner
        self.hello = hello
        self.timeout = timeout
    }

    func channelActive(context: ChannelHandlerContext) {
        var writer = ByteWriter(capacity: 128)
        hello.bytes.withView { InternodeFrame.append(.hello, $0, to: &writer) }
        let channel = context.channel
        channel.writeAndFlush(channel.allocator.buffer(bytes: writer.view.buffer), promise: nil)
        timer = context.eventLoop.scheduleTask(in: timeout) { [self] in
            isUndecided = false
            channel.close(promise: nil)
        }
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        guard !isWelcome, refusal == nil else { return context.close(promise: nil) }
        buffer.withUnsafeReadableBytes { decoder.append(ByteView($0)) }
        do throws(MalformedBytes) {
            if let frame = try decoder.next() { take(frame, context) }
        } catch {
            refusal = "it is not a Tholos node: \(error)"
            context.close(promise: nil)
        }
    }

    private func take(_ frame: InternodeDecoder.Frame, _ context: ChannelHandlerContext) {
        timer?.cancel()
        isUndecided = false
        switch frame.kind {
        case .welcome:
            isWelcome = true
            owner.welcomed(context.channel, InternodeWelcome(decoding: frame.payload))
        case .refusal:
            refusal = "it refused this node: " + String(decoding: frame.payload.buffer, as: UTF8.self)
            context.close(promise: nil)
        case .message, .compressed, .hello: context.close(promise: nil)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { owner.becameWritable() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        if isUndecided { owner.brokenOff(refusal) } else { owner.failed(refusal) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !isWelcome, refusal == nil { refusal = owner.network.tls?.reason(error, on: context.channel, peerRole: .server) }
        context.close(promise: nil)
    }
}

/// Takes what another node sends.
final class InternodeReceiver: ChannelInboundHandler, @unchecked Sendable {  // Owner: the loop.
    typealias InboundIn = ByteBuffer

    /// Who hasn't greeted may be anybody: little is taken from it, and not for long.
    private static let greetingMax = 4096
    /// TCP_QUICKACK of tcp(7).
    private static let quickAcknowledgement: ChannelOptions.Types.SocketOption = .init(level: .tcp, name: .init(rawValue: 12))

    private let network: InternodeNetwork
    private var decoder = InternodeDecoder(payloadMax: InternodeReceiver.greetingMax)
    private var peer: NodeAddress?
    private var isOver = false
    private var readCount: UInt8 = 0
    private var timer: Scheduled<Void>?

    /// - Parameter peer: who has greeted already, on another loop, and waits for its welcome; nil for a new connection.
    init(network: InternodeNetwork, peer: NodeAddress? = nil) {
        self.network = network
        self.peer = peer
    }

    func channelActive(context: ChannelHandlerContext) {
        let channel = context.channel
        if let peer {
            welcome(peer, channel)
        } else {
            let timeout = TimeAmount.nanoseconds(Int64(clamping: network.settings.greetingTimeout))
            timer = context.eventLoop.scheduleTask(in: timeout) {
                channel.close(promise: nil)
            }
        }
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOver else { return }
        let buffer = unwrapInboundIn(data)
        buffer.withUnsafeReadableBytes { decoder.append(ByteView($0)) }
        if peer != nil { delayAcknowledgements(context) }
        let receiver = network.receiver
        do throws(MalformedBytes) {
            while !isOver, let frame = try decoder.next() { try take(frame, for: receiver, context) }
        } catch {
            let name = peer.map(\.description) ?? context.remoteAddress?.ipAddress ?? "?"
            network.tell("Closed the internode connection from \(name): \(error)")
            isOver = true
            context.close(promise: nil)
        }
    }

    /// No data goes back on this connection, so Linux would acknowledge each packet with one of its own.
    ///
    /// The option lasts only until the connection is idle for a moment.
    private func delayAcknowledgements(_ context: ChannelHandlerContext) {
        readCount &+= 1
        if readCount % 16 == 0 { try? context.channel.syncOptions?.setOption(Self.quickAcknowledgement, value: 0) }
    }

    private func take(
        _ frame: InternodeDecoder.Frame,
        for receiver: InternodeNetwork.Handler?,
        _ context: ChannelHandlerContext
    ) throws(MalformedBytes) {
        guard let peer else {
            guard frame.kind == .hello else {
                throw MalformedBytes(offset: 0, expected: "a greeting")
            }
            return try greet(frame.payload, context)
        }
        guard frame.kind == .message else {
            throw MalformedBytes(offset: 0, expected: "a message")
        }
        receiver?.call(peer, frame.payload)
    }

    private func greet(
        _ payload: ByteView,
        _ context: ChannelHandlerContext
    ) throws(MalformedBytes) {
        let hello = try InternodeHello(decoding: payload)
        let channel = context.channel
        if let refusal = hello.refusal(by: network.settings.cluster) {
            network.tell("The node at \(hello.address) is refused: \(refusal)")
            isOver = true
            var writer = ByteWriter(capacity: 128)
            Array(refusal.utf8).withView { InternodeFrame.append(.refusal, $0, to: &writer) }
            channel.writeAndFlush(channel.allocator.buffer(bytes: writer.view.buffer))
                .whenComplete { _ in channel.close(promise: nil) }
            return
        }
        // Nobody would hear its messages, and the loop that it belongs on may have stopped: the socket would never be closed.
        guard !network.isShutDown else {
            isOver = true
            return channel.close(promise: nil)
        }
        timer?.cancel()
        network.handshakes.remove(channel)
        network.noteGreeting(of: hello.address)
        // The state of TLS is bound to its channel, which cannot change loops.
        guard context.tlsVersion == nil, let loop = network.loop(for: hello), loop !== channel.eventLoop else {
            return welcome(hello.address, channel)
        }
        isOver = true
        if let socket = channel.takeSocket() { goOn(with: socket, of: hello.address, on: loop) }
    }

    /// From here on the peer sends messages.
    private func welcome(_ address: NodeAddress, _ channel: any Channel) {
        peer = address
        let payloadMax = network.settings.payloadMax
        decoder.payloadMax = payloadMax
        var writer = ByteWriter(capacity: 128)
        InternodeWelcome(payloadMax: payloadMax).bytes.withView { InternodeFrame.append(.welcome, $0, to: &writer) }
        channel.writeAndFlush(channel.allocator.buffer(bytes: writer.view.buffer), promise: nil)
    }

    /// Goes on with a connection on another loop. Nothing is lost between the two: who has greeted says no more until it is
    /// welcome.
    private func goOn(with socket: CInt, of peer: NodeAddress, on loop: any EventLoop) {
        ClientBootstrap(group: loop)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { [network] channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(InternodeReceiver(network: network, peer: peer))
                }
            }
            .withConnectedSocket(socket)
            .whenFailure { _ in }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if peer == nil, let reason = network.tls?.reason(error, on: context.channel, peerRole: .client) {
            network.tell("A connection from \(context.remoteAddress?.ipAddress ?? "?") is refused: \(reason)")
        }
        context.close(promise: nil)
    }
}
