// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import NIOCore
internal import NIOSSL
internal import NIOTLS
internal import TLS

/// Stands between NIOSSL and a protocol's handler, so that the handler sees the connection as a plain one.
///
/// Logs failed handshakes.
final class TLSAdapter: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// NIOSSL keeps a buffer as large as the largest flush for the life of the connection.
    ///
    /// This keeps it at 64 KiB.
    private static let chunkSize: Int = 60 << 10

    private let tls: ServerTLS
    private let credentials: TLSCredentials
    private let wire: ClientProtocol
    /// Nil once the handshake is complete.
    private var handshakeTimer: Scheduled<Void>?
    /// The write that is being cut into chunks, and those that its flushes caused meanwhile.
    private var pending: CircularBuffer<(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)> = CircularBuffer(initialCapacity: 1)
    private var isChunking: Bool = false

    init(_ tls: ServerTLS, _ credentials: TLSCredentials, _ wire: ClientProtocol, handshakeTimer: Scheduled<Void>?) {
        self.tls = tls
        self.credentials = credentials
        self.wire = wire
        self.handshakeTimer = handshakeTimer
    }

    func handlerRemoved(context: ChannelHandlerContext) { handshakeTimer?.cancel() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent { handshakeTimer.take()?.cancel() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Most drivers close without close_notify. What they sent before, such as unacknowledged writes, still has to run.
        if case NIOSSLError.uncleanShutdown = error { return }
        if handshakeTimer != nil, let failure = HandshakeFailure(error, on: context.channel), !failure.isDisconnect {
            let reason: String = failure.reason(
                credentials,
                peerRole: .client,
                own: "this node",
                now: tls.clock.secondsSinceEpoch()
            )
            tls.notices.tell("The TLS handshake with \(context.clientHost) on the \(wire.rawValue) port failed: \(reason)")
        }
        context.fireErrorCaught(error)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes: ByteBuffer = unwrapOutboundIn(data)
        guard isChunking || bytes.readableBytes > Self.chunkSize else { return context.write(data, promise: promise) }
        pending.append((bytes, promise))
        guard !isChunking else { return }
        isChunking = true
        defer { isChunking = false }
        while var next = pending.popFirst() {
            while next.bytes.readableBytes > Self.chunkSize, let chunk = next.bytes.readSlice(length: Self.chunkSize) {
                context.writeAndFlush(wrapOutboundOut(chunk), promise: nil)
            }
            context.writeAndFlush(wrapOutboundOut(next.bytes), promise: next.promise)
        }
    }
}
