// SPDX-License-Identifier: Apache-2.0

internal import Client
internal import ClientOptions
internal import ToolSupport

/// The value of `--from`: `cassandra://USER:PASSWORD@HOST:PORT/KEYSPACE.TABLE?OPTION=VALUE&…`, where only the host is required.
struct CassandraAddress {
    static let scheme: String = "cassandra://"

    private(set) var settings: ClientSettings
    /// A keyspace or `KEYSPACE.TABLE`; nil for all keyspaces.
    let selection: String?

    /// Errors never repeat the address, which may have a password.
    init(_ text: String, password: String?) throws(ImportError) {
        let pattern = #/(?:([^:@/?]+)(?::([^@/?]*))?@)?([^@/?,]+)(?:/([\w.]+)?)?(?:\?([^@]*))?/#
        guard let (_, user, given, host, path, query) = text.dropFirst(Self.scheme.count).wholeMatch(of: pattern)?.output,
            let address = HostAddress(String(host))
        else {
            throw .usage("--from: expected cassandra://USER@HOST:PORT/KEYSPACE; in a login, write / as %2F, ? as %3F and @ as %40")
        }
        selection = path.map(String.init)
        settings = ClientSettings(hosts: [address.host], port: Int(address.port ?? 9042), security: try Self.security(query ?? ""))
        guard let user = user?.percentDecoded else {
            guard password == nil else { throw .usage("--from-password-file needs a user in --from") }
            return
        }
        guard let password = password ?? given?.percentDecoded ?? PasswordPrompt.read(for: "\(user) at \(address.host)") else {
            throw .usage("no password was given for \(user) in --from; use --from-password-file, or the prompt on a terminal")
        }
        settings.security.credentials = ClientSettings.Credentials(user: user, password: password)
    }

    private static func security(_ query: Substring) throws(ImportError) -> ConnectionSecurity {
        var options: [Substring: String] = [:]
        for option in query.split(separator: "&") where option != "tls=true" {
            guard let match = option.wholeMatch(of: #/tls-(authority|certificate|key|server-name)=(.+)/#) else {
                throw .usage(
                    "--from: cannot use the option \(option.prefix { $0 != "=" }); expected tls=true, tls-authority=FILE, "
                        + "tls-certificate=FILE, tls-key=FILE or tls-server-name=NAME"
                )
            }
            options[match.1] = match.2.percentDecoded
        }
        var security = ConnectionSecurity()
        security.names.user = "USER@ in --from"
        security.names.tls = "?tls=true in --from"
        security.names.authority = "?tls-authority in --from"
        security.names.certificate = "?tls-certificate in --from"
        security.names.key = "?tls-key in --from"
        security.names.serverName = "?tls-server-name in --from"
        guard !query.isEmpty else { return security }
        do {
            try security.useTLS(
                authority: options["authority"],
                certificate: options["certificate"],
                key: options["key"],
                serverName: options["server-name"]
            )
        } catch {
            throw .usage(error.message)
        }
        SecurityArguments.warn(security.warnings)
        return security
    }
}
