// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import TLS
import Transport

extension ServerTLS {
    /// Loads the certificates for clients and watches their files; nil if `client_encryption` is none.
    static func start(
        _ configuration: Configuration,
        _ environment: Environment,
        notice: @escaping @Sendable (String) -> Void
    ) throws -> ServerTLS? {
        let mode: ClientEncryption = configuration.clientEncryption
        guard mode != .none else { return nil }
        guard let certificate = configuration.clientCertificate, let key = configuration.clientKey else {
            throw ConfigurationProblem("client_encryption: \(mode.rawValue) needs client_certificate and client_key")
        }
        let settings: Settings = Settings(
            isRequired: mode == .required,
            certificate: certificate,
            key: key,
            authority: configuration.clientAuthority
        )
        let tls: ServerTLS = try ServerTLS(settings, fileSystem: environment.fileSystem, clock: environment.clock, notice: notice)
        // The node cannot tell whether that is a root, or an intermediate CA whose certificate is missing.
        let issuer: String = tls.status.credentials.topIssuer ?? ""
        LogLevel.info.write(
            "TLS for clients is \(mode.rawValue)" + (settings.authority == nil ? "" : ", with client certificates")
                + "; the chain in client_certificate leads to \(issuer), which clients must trust",
            to: notice
        )
        tls.watch(on: environment.reading)
        tls.rotateTicketKeys(on: environment.reading)
        return tls
    }
}
