// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import NIOCore
internal import NIOSSL
internal import NIOTLS
internal import TLS

/// The client's side of TLS handshakes.
struct TLSConnector: Sendable {
    private let credentials: TLSCredentials
    private let context: NIOSSLContext
    private let serverName: String?
    private let names: ConnectionSecurity.OptionNames

    init(
        authority: String?,
        certificate: String?,
        key: String?,
        serverName: String?,
        names: ConnectionSecurity.OptionNames
    )
        throws(ClientError)
    {
        self.serverName = serverName
        self.names = names
        let files: TLSFiles = TLSFiles(
            certificate: PEMFile(names.certificate, certificate),
            key: PEMFile(names.key, key),
            authority: PEMFile(names.authority, authority)
        )
        do throws(TLSError) {
            credentials = try TLSCredentials(files, try files.read(from: POSIXFileSystem()), roles: [.client])
            context = try credentials.context(for: .client)
            if let problem = credentials.dateProblem(now: SystemClock().secondsSinceEpoch()) { throw problem }
        } catch {
            throw .security("\(error)")
        }
    }

    /// The server's certificate must be for one of `hosts`, unless a server name was chosen.
    func start(_ session: TLSSession, on channel: any Channel, hosts: [String], timeout: TimeAmount) async throws(ClientError) {
        let hosts: [String] = serverName.map { [$0] } ?? hosts
        let verified: EventLoopPromise<Void> = channel.eventLoop.makePromise()
        let timer: Scheduled<Void> = channel.eventLoop.scheduleTask(in: timeout) {
            verified.fail(session.fail("no handshake within \(Double(timeout.nanoseconds) / 1e9) s", isTransient: true))
        }
        defer { timer.cancel() }
        channel.eventLoop.submit {
            guard channel.isActive else { throw ChannelError.ioOnClosedChannel }
            // An IP address is not allowed as the server name indication.
            let tls: NIOSSLClientHandler =
                try (try? NIOSSLClientHandler(context: context, serverHostname: hosts.first))
                ?? NIOSSLClientHandler(context: context, serverHostname: nil)
            // NIOSSL starts as soon as it is added, so its errors need their handler first.
            try channel.pipeline.syncOperations.addHandler(Verifier(self, session, hosts, verified), position: .first)
            try channel.pipeline.syncOperations.addHandler(tls, position: .first)
        }.cascadeFailure(to: verified)
        do {
            try await verified.futureResult.get()
        } catch {
            channel.close(promise: nil)
            throw session.fail(disconnect, isTransient: true)
        }
    }

    private var disconnect: String {
        "it closed the connection during the handshake: it is at its connection limit, or does not offer TLS (client_encryption)"
    }

    /// Checks the server's name when the handshake completes, and explains TLS errors.
    private final class Verifier: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let connector: TLSConnector
        private let session: TLSSession
        private let hosts: [String]
        private let verified: EventLoopPromise<Void>

        init(_ connector: TLSConnector, _ session: TLSSession, _ hosts: [String], _ verified: EventLoopPromise<Void>) {
            self.connector = connector
            self.session = session
            self.hosts = hosts
            self.verified = verified
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            guard case .handshakeCompleted? = event as? TLSUserEvent else {
                return context.fireUserInboundEventTriggered(event)
            }
            guard let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate() else {
                return verified.fail(session.fail("it presented no certificate"))
            }
            guard let problem = certificate.nameProblem(hosts: hosts) else { return verified.succeed() }
            verified.fail(session.fail("\(problem); connect to such a name, or pass one as \(connector.names.serverName)"))
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            // The end of the connection is reported next.
            if case NIOSSLError.uncleanShutdown = error { return }
            if let failure = HandshakeFailure(error, on: context.channel), !failure.isDisconnect {
                let now: Int64 = SystemClock().secondsSinceEpoch()
                session.fail(
                    failure.isPlainPeer
                        ? "it does not offer TLS; omit \(connector.names.tls), or set the node's client_encryption"
                        : failure.reason(connector.credentials, peerRole: .server, own: "this client", now: now)
                )
            }
            verified.fail(error)
            context.fireErrorCaught(error)
        }

        func handlerRemoved(context: ChannelHandlerContext) { verified.fail(ChannelError.ioOnClosedChannel) }
    }
}
