// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOSSL

/// Starts TLS on a connection from another node if its first byte asks for it, and then steps aside.
final class OptionalTLSDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// The type of a TLS handshake record. A plain greeting begins with 0, the high byte of its length.
    private static let handshakeRecord: UInt8 = 0x16

    private let tls: InternodeTLS

    init(_ tls: InternodeTLS) { self.tls = tls }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let first = unwrapInboundIn(data).readableBytesView.first else { return }
        let pipeline = context.pipeline.syncOperations
        do {
            if first == Self.handshakeRecord {
                try pipeline.addHandler(NIOSSLServerHandler(context: tls.server), position: .after(self))
            }
        } catch {
            return context.close(promise: nil)
        }
        context.fireChannelRead(data)
        pipeline.removeHandler(self, promise: nil)
    }
}
