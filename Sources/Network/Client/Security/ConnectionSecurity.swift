// SPDX-License-Identifier: Apache-2.0

package import Reactor

/// How a client logs in and encrypts, on any of a node's ports.
package struct ConnectionSecurity: Sendable {
    /// What the user calls each choice, for the advice in errors.
    ///
    /// The defaults are the command line's.
    package struct OptionNames: Sendable {
        package var user: String = "--user"
        package var tls: String = "--tls"
        package var authority: String = "--tls-authority"
        package var certificate: String = "--tls-certificate"
        package var key: String = "--tls-key"
        package var serverName: String = "--tls-server-name"
    }

    package var credentials: ClientSettings.Credentials?
    package var names: OptionNames = OptionNames()
    /// Names that a server's certificate may have instead of the one that is dialed.
    var trustedNames: [String] = []
    private var tls: TLSConnector?

    /// No login and no TLS.
    package init() {}

    /// Loads the files, which are in PEM format.
    ///
    /// - Parameters:
    ///   - authority: who signs servers' certificates; nil for the system's authorities.
    ///   - certificate: for servers that ask for one.
    ///   - key: nil if it is in the certificate's file.
    ///   - serverName: the name that servers' certificates must have; nil for the host that is dialed.
    /// - Throws: if a file cannot be used, with the reason.
    package mutating func useTLS(authority: String?, certificate: String?, key: String?, serverName: String?) throws(ClientError) {
        guard key == nil || certificate != nil else { throw .security("\(names.key) needs \(names.certificate)") }
        tls = try TLSConnector(
            authority: authority,
            certificate: certificate,
            key: key ?? certificate,
            serverName: serverName,
            names: names
        )
    }

    /// What is wrong with the files of `useTLS`, although they can be used.
    package var warnings: [String] { tls?.warnings ?? [] }

    /// A dialer that completes the TLS handshake and verifies the server, if TLS is on. The timeouts are in nanoseconds.
    package func dialer(host: String, port: Int, timeout: UInt64, handshakeTimeout: UInt64 = 10_000_000_000) -> Dialer {
        var dialer = Dialer(.host(host, port: port), timeout: timeout, options: Dialer.livenessOptions)
        tls?.secure(&dialer, hosts: [host] + trustedNames.filter { $0 != host }, timeout: handshakeTimeout)
        return dialer
    }

    /// Nil for an error that is not of TLS.
    ///
    /// In TLS 1.3 a server rejects a client's certificate after the client's handshake is complete. So the error that ends an open
    /// connection may be of TLS, too.
    package func tlsFailure(_ error: NetworkError, at place: String) -> ClientError? { tls?.explain(error, at: place) }

    package static func place(_ host: String, _ port: Int) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    package func loginNeeded(at place: String) -> ClientError {
        .security("\(place) requires a login with a user name and a password; pass \(names.user)")
    }

    /// The error for a server's message that refuses a plain connection; nil for other messages.
    package func tlsNeeded(at place: String, by message: String) -> ClientError? {
        guard tls == nil, message.hasPrefix("this port requires TLS") else { return nil }
        return .security("\(place) requires TLS; pass \(names.tls)")
    }
}
