// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Transport

extension ServerTLS {
    /// Loads the certificates for clients and watches their files; nil if `client_encryption` is none.
    static func start(
        _ configuration: Configuration,
        _ environment: Environment,
        notice: @escaping @Sendable (String) -> Void
    ) throws -> ServerTLS? {
        let mode: ClientEncryption = configuration.clientEncryption
        guard mode != .none else {
            if (configuration.clientCertificate ?? configuration.clientAuthority) != nil {
                notice("Warning: client_certificate and client_authority have no effect while client_encryption is none")
            }
            return nil
        }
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
        LogLevel.info.write(
            "TLS for clients is \(mode.rawValue)" + (settings.authority == nil ? "" : ", with client certificates"),
            to: notice
        )
        tls.watch(on: environment.reading)
        tls.rotateTicketKeys(on: environment.reading)
        return tls
    }
}
