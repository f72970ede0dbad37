// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOSSL

/// The first handler of a connection to a port with TLS.
///
/// By the first bytes it starts TLS, steps aside, or refuses the client. The HTTP server refuses by itself, by path.
final class TLSDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private let tls: ServerTLS
    private let wire: ClientProtocol
    private var start: ByteBuffer?
    private var isRefused: Bool = false
    /// Closes the connection unless its handshake completes.
    ///
    /// `TLSAdapter` takes it over.
    private var timer: Scheduled<Void>?

    init(_ tls: ServerTLS, _ wire: ClientProtocol) {
        self.tls = tls
        self.wire = wire
    }

    /// Whether `bytes` begin with a ClientHello; nil if more are needed to tell.
    ///
    /// The length of a MongoDB message can look like a record's header. So the hello's type is compared too, and its major version,
    /// which stands where a MongoDB request has the zeros of `responseTo`.
    static func isClientHello(_ bytes: some Collection<UInt8>) -> Bool? {
        let pattern: [UInt8?] = [0x16, 3, nil, nil, nil, 1, nil, nil, nil, 3]
        guard zip(pattern, bytes).allSatisfy({ $0 == nil || $0 == $1 }) else { return false }
        return bytes.count >= pattern.count ? true : nil
    }

    func handlerAdded(context: ChannelHandlerContext) {
        // Where TLS is optional, a plain client may stay silent as long as on a port without TLS.
        if tls.settings.isRequired { startTimer(context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { timer?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isRefused else { return }
        start.setOrWriteImmutableBuffer(unwrapInboundIn(data))
        guard let start else { return }
        startTimer(context)
        guard let isTLS = Self.isClientHello(start.readableBytesView) else { return }
        let pipeline: ChannelPipeline.SynchronousOperations = context.pipeline.syncOperations
        if isTLS {
            let loaded: ServerTLS.Loaded = tls.current
            let adapter: TLSAdapter = TLSAdapter(tls, loaded.credentials, wire, handshakeTimer: timer.take())
            do {
                try pipeline.addHandlers([NIOSSLServerHandler(context: loaded.context), adapter], position: .after(self))
            } catch {
                return context.close(promise: nil)
            }
        } else if tls.settings.isRequired, wire != .http {
            return refuse(start, context)
        }
        context.fireChannelRead(NIOAny(start))
        pipeline.removeHandler(context: context, promise: nil)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .inputClosed? = event as? ChannelEvent else { return context.fireUserInboundEventTriggered(event) }
        context.close(promise: nil)
    }

    /// Reading goes on until the client closes or the timer fires: unread input would turn the close into a reset, and lose the reply.
    private func refuse(_ request: ByteBuffer, _ context: ChannelHandlerContext) {
        guard let refusal = wire.plainRefusal(to: request) else { return }
        (isRefused, start) = (true, nil)
        tls.logPlainClient(context, speaking: wire)
        context.writeAndFlush(NIOAny(refusal)).assumeIsolated().whenComplete { _ in context.close(mode: .output, promise: nil) }
    }

    private func startTimer(_ context: ChannelHandlerContext) {
        guard timer == nil else { return }
        let channel: any Channel = context.channel
        timer = context.eventLoop.scheduleTask(in: .nanoseconds(Int64(clamping: tls.settings.handshakeTimeout))) {
            channel.close(promise: nil)
        }
    }
}

extension ServerTLS {
    func logPlainClient(_ context: ChannelHandlerContext, speaking wire: ClientProtocol) {
        notices.tell(
            "Refused \(context.clientHost) on the \(wire.rawValue) port: it does not use TLS (client_encryption: required)"
        )
    }
}

extension ChannelHandlerContext {
    var clientHost: String { remoteAddress?.ipAddress ?? "a client" }

    /// Nil for a plain connection.
    var tlsVersion: String? { (try? pipeline.syncOperations.nioSSL_tlsVersion()).map { $0 == .tlsv13 ? "TLSv1.3" : "TLSv1.2" } }
}
