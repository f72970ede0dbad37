// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Glibc
internal import NIOCore

/// Sends responses straight to the socket of a plain connection, without the channel's pipeline and its copy.
///
/// The channel still sends whatever the socket does not take at once, and reports all errors. Use it on the channel's loop, and
/// only after the client's first bytes have arrived: they decide whether the connection has TLS.
struct SocketWriter {
    private enum State {
        case unknown
        /// The connection has TLS, or its channel has no socket.
        case unavailable
        case direct(CInt)
        /// The channel may hold earlier bytes, which must leave first.
        case behindChannel(CInt)
    }

    private let channel: any Channel
    private var state: State = .unknown

    init(_ channel: any Channel) { self.channel = channel }

    /// Whether the last bytes went straight to the socket.
    var isDirect: Bool { if case .direct = state { true } else { false } }

    /// Sends as much as the socket takes now, and returns the rest, which the caller must write to the channel.
    mutating func send(_ bytes: ByteView) -> ByteView {
        // The descriptor of a closed channel may already belong to another client.
        guard !bytes.isEmpty, channel.isActive, let socket = idleSocket() else { return bytes }
        let count: Int = Glibc.send(socket, bytes.base, bytes.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
        state = count == bytes.count ? .direct(socket) : .behindChannel(socket)
        return bytes.dropFirst(max(count, 0))
    }

    private mutating func idleSocket() -> CInt? {
        switch state {
        case .direct(let socket): return socket
        case .behindChannel(let socket): return channel.unsentByteCount == 0 ? socket : nil
        case .unavailable: return nil
        case .unknown:
            let pipeline: ChannelPipeline.SynchronousOperations = channel.pipeline.syncOperations
            let hasTLS: Bool = (try? pipeline.context(handlerType: TLSAdapter.self)) != nil
            let socket: CInt? = hasTLS ? nil : try? pipeline.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { $0 }
            state = socket.map { .behindChannel($0) } ?? .unavailable
            return idleSocket()
        }
    }
}
