// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Reactor
internal import TLS

/// The first delegate of a connection to a client port with TLS. It steps aside once the client may speak its protocol.
///
/// By the first bytes it starts TLS, lets a plain client pass, or refuses it. The HTTP server refuses by itself, by path.
final class TLSDetector: ConnectionDelegate {
    private let tls: ServerTLS
    private let wire: ClientProtocol
    /// The protocol's delegate.
    private let next: (any ConnectionDelegate)?
    private var start: [UInt8] = []
    /// Closes the connection unless its handshake completes.
    private var timer: LoopTimer?

    init(_ tls: ServerTLS, _ wire: ClientProtocol, for connection: Connection) {
        self.tls = tls
        self.wire = wire
        next = connection.delegate
        // Where TLS is optional, a plain client may stay silent as long as on a port without TLS.
        if tls.settings.isRequired { startTimer(connection) }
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

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        start.append(contentsOf: bytes.buffer)
        startTimer(connection)
        guard let isTLS = Self.isClientHello(start) else { return }
        if isTLS {
            connection.startTLS(TLSStream(tls.current.context, serverNames: []))
        } else if tls.settings.isRequired, wire != .http {
            return refuse(connection)
        } else {
            stepAside(connection)
        }
        exchange(&start, with: []).withView { connection.receive($0) }
    }

    func connectionDidOpen(_ connection: Connection) { stepAside(connection) }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        timer?.cancel()
        if case .tls(let failure) = error, !failure.isDisconnect {
            let reason = failure.reason(own: "this node", now: tls.clock.secondsSinceEpoch())
            tls.notices.tell("The TLS handshake with \(connection.clientHost) on the \(wire.rawValue) port failed: \(reason)")
        }
        next?.connection(connection, didCloseWith: error)
    }

    private func stepAside(_ connection: Connection) {
        timer?.cancel()
        connection.delegate = next
    }

    private func refuse(_ connection: Connection) {
        guard let refusal = start.withView({ wire.plainRefusal(to: $0) }) else { return }
        tls.logPlainClient(connection, speaking: wire)
        connection.write(refusal)
        connection.finish(linger: tls.settings.handshakeTimeout)
    }

    private func startTimer(_ connection: Connection) {
        guard timer == nil else { return }
        timer = connection.loop.timer(after: tls.settings.handshakeTimeout) { connection.close() }
    }
}

extension ServerTLS {
    /// Offers TLS on an accepted connection. Call it on the connection's loop, after the protocol's delegate is set.
    func protect(_ connection: Connection, speaking wire: ClientProtocol) {
        connection.delegate = TLSDetector(self, wire, for: connection)
    }

    func logPlainClient(_ connection: Connection, speaking wire: ClientProtocol) {
        notices.tell(
            "Refused \(connection.clientHost) on the \(wire.rawValue) port: it does not use TLS (client_encryption: required)"
        )
    }
}
