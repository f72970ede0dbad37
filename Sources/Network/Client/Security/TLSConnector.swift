// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Reactor
internal import TLS

/// The client's side of TLS handshakes.
struct TLSConnector: Sendable {
    /// Why revoked servers may still be accepted.
    let warnings: [String]
    private let context: TLSContext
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
            let credentials = try TLSCredentials(files, try files.read(from: POSIXFileSystem()), roles: [.client])
            context = try TLSContext(credentials, role: .client)
            let now = SystemClock().secondsSinceEpoch()
            if let problem = credentials.dateProblem(now: now) { throw problem }
            warnings = credentials.revocationProblems(now: now).map(\.description)
        } catch {
            throw .security("\(error)")
        }
    }

    /// The server's certificate must be for one of `hosts`, unless a server name was chosen.
    func secure(_ dialer: inout Dialer, hosts: [String], timeout: UInt64) {
        dialer.tls = (context, serverName.map { [$0] } ?? hosts, timeout)
    }

    /// Nil for an error that is not of TLS. Where another attempt may succeed, the result is an error of the connection.
    func explain(_ error: NetworkError, at place: String) -> ClientError? {
        let start = "TLS with \(place) failed: "
        if case .handshakeTimeout = error { return ClientError(.connection, start + error.description) }
        guard case .tls(let failure) = error else { return nil }
        if failure.isDisconnect {
            let causes = "it is at its connection limit, or does not offer TLS (client_encryption)"
            return ClientError(.connection, start + "it closed the connection during the handshake: " + causes)
        }
        if failure.isPlainPeer {
            return .security(start + "it does not offer TLS; omit \(names.tls), or set the node's client_encryption")
        }
        let advice = failure.isWrongName ? "; connect to such a name, or pass one as \(names.serverName)" : ""
        return .security(start + failure.reason(own: "this client", now: SystemClock().secondsSinceEpoch()) + advice)
    }
}
