// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Reactor

/// The delegate of a connection to a peer. It greets the peer and waits for its welcome, after which the peer sends nothing more.
final class PeerHandshake: ConnectionDelegate {
    /// Anybody may answer. The longest answer of a node is its reason for a refusal.
    private static let answerMax: Int = 64 << 10

    private let owner: PeerConnection
    private var decoder: InternodeDecoder = InternodeDecoder(payloadMax: PeerHandshake.answerMax)
    private var isWelcome: Bool = false
    /// Whether the peer has neither answered as a node nor let the time pass.
    private var isUndecided: Bool = true
    private var refusal: String?
    private var timer: LoopTimer?

    init(owner: PeerConnection, on connection: Connection) {
        self.owner = owner
        connection.write(.hello, owner.network.hello(from: connection.loop).bytes)
        timer = connection.loop.timer(after: owner.network.settings.welcomeTimeout) {
            self.isUndecided = false
            connection.close()
        }
    }

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        guard !isWelcome else { return connection.close() }
        decoder.append(bytes)
        do throws(MalformedBytes) {
            if let frame = try decoder.next() { take(frame, connection) }
        } catch {
            refusal = "it is not a Tholos node: \(error)"
            connection.close()
        }
    }

    private func take(_ frame: InternodeDecoder.Frame, _ connection: Connection) {
        timer?.cancel()
        isUndecided = false
        switch frame.kind {
        case .welcome:
            isWelcome = true
            owner.welcomed(connection, InternodeWelcome(decoding: frame.payload))
        case .refusal:
            refusal = "it refused this node: " + String(decoding: frame.payload.buffer, as: UTF8.self)
            connection.close()
        case .message, .compressed, .hello: connection.close()
        }
    }

    func connectionBecameWritable(_ connection: Connection) { owner.flush() }

    func connectionShouldFlush(_ connection: Connection) { owner.flush() }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        timer?.cancel()
        if !isWelcome, refusal == nil { refusal = owner.network.tls?.reason(error) }
        if isUndecided { owner.brokenOff(refusal) } else { owner.failed(refusal) }
    }
}

extension Connection {
    /// Sends a frame of the handshake between nodes.
    func write(_ kind: InternodeFrame.Kind, _ payload: [UInt8]) {
        var writer = ByteWriter(capacity: 128)
        payload.withView { InternodeFrame.append(kind, $0, to: &writer) }
        write(writer.array)
    }
}
