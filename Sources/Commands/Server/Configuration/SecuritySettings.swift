// SPDX-License-Identifier: Apache-2.0

/// Whether clients must log in, by Cassandra's class names.
package enum Authenticator: String, Sendable, CaseIterable {
    case allowAll = "AllowAllAuthenticator"
    case password = "PasswordAuthenticator"
}

/// Whether permissions are checked, by Cassandra's class names.
package enum Authorizer: String, Sendable, CaseIterable {
    case allowAll = "AllowAllAuthorizer"
    case cassandra = "CassandraAuthorizer"
}

/// Whether clients use TLS.
package enum ClientEncryption: String, Sendable, CaseIterable {
    case none, optional, required
}

extension Setting {
    static let security: Section = Section(
        title: "Security",
        settings: [
            .className("authenticator", \.authenticator, "Whether clients must log in, on the CQL, document and admin ports."),
            .className(
                "authorizer",
                \.authorizer,
                "Whether a role may do only what it was granted. CassandraAuthorizer needs PasswordAuthenticator."
            ),
            .text("initial_superuser", \.initialSuperuser, "The role that is created when logins are on and no superuser exists."),
            .path(
                "initial_superuser_password_file",
                \.initialSuperuserPasswordFile,
                "A file with the password of initial_superuser. There is no default password."
            ),
            .choice(
                "client_encryption",
                \.clientEncryption,
                "Whether clients of the CQL, document and admin ports use TLS. optional serves TLS and plain connections on the"
                    + " same ports."
            ),
            .path(
                "client_certificate",
                \.clientCertificate,
                "A PEM file with the certificate shown to clients, and any intermediate certificates. It is reloaded when it changes."
            ),
            .path("client_key", \.clientKey, "A PEM file with the unencrypted private key of client_certificate."),
            .path(
                "client_authority",
                \.clientAuthority,
                "A PEM file with CA certificates and any revocation lists. If set, TLS clients must present a certificate that one of"
                    + " those CAs signed."
            ),
            .flag(
                "audit_log",
                \.keepsAuditLog,
                "Whether logins, refusals, schema and role changes and admin commands are recorded."
            ),
            .path("audit_log_directory", \.auditLogDirectory, "The folder of the audit log; none for audit in data_directory."),
            .size(
                "audit_log_max_size",
                \.auditLogSizeMax,
                (1 << 20)...(1 << 40),
                absent: "auto",
                "The size of all audit files, beyond which the oldest is deleted. auto is 1/64 of the disk, up to 1GiB."
            ),
        ]
    )

    /// One of Cassandra's classes, with or without its package.
    private static func className<Choice>(_ name: String, _ path: Path<Choice>, _ sentence: String) -> Setting
    where Choice: RawRepresentable & CaseIterable & Sendable, Choice.RawValue == String {
        var setting = Setting(
            name: name,
            sentence: sentence,
            allowed: Choice.allCases.map(\.rawValue).joined(separator: " or "),
            text: { $0[keyPath: path].rawValue },
            change: { (configuration, text) throws(Refusal) in
                let choice: Choice? = Choice.allCases.first { choice in
                    ["", "org.apache.cassandra.auth."].contains { ($0 + choice.rawValue).lowercased() == text.lowercased() }
                }
                guard let choice else { throw Refusal() }
                configuration[keyPath: path] = choice
            }
        )
        setting.isClassName = true
        return setting
    }
}

extension Configuration {
    /// Whether clients must log in while nodes need not prove who they are, which matters on loopback too.
    var isStoragePortOpen: Bool { authenticator == .password && seeds != nil && internodeEncryption != .all }

    /// What is unprotected on the port between nodes, and on the addresses that other machines can reach.
    var exposureWarnings: [String] {
        let listeners: [(name: String, host: String, isOpen: Bool)] = [
            ("CQL", rpcAddress, true), ("documents", documentHost, documentPort.number > 0), ("admin", adminHost, adminPort > 0),
        ]
        let exposed: String = listeners.filter { $0.isOpen && !HostName.isLoopback($0.host) }.map { "\($0.name) on \($0.host)" }
            .joined(separator: ", ")
        var warnings: [String] = []
        if isStoragePortOpen {
            warnings.append(
                "Warning: anyone who can reach storage_port can act as a node, without a login; set internode_encryption: all"
            )
        }
        guard !exposed.isEmpty else { return warnings }
        guard authenticator == .password else {
            return [
                "Warning: listening beyond loopback without authentication (\(exposed)): anyone who can connect can read and change"
                    + " all data; set authenticator: PasswordAuthenticator and authorizer: CassandraAuthorizer"
            ]
        }
        if authorizer == .allowAll {
            warnings.append(
                "Warning: listening beyond loopback without authorization (\(exposed)): every role can read and change all data;"
                    + " set authorizer: CassandraAuthorizer"
            )
        }
        if clientEncryption == .none {
            warnings.append("Warning: passwords and data cross the network unencrypted (\(exposed)); set client_encryption")
        }
        return warnings
    }
}
