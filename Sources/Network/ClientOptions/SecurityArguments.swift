// SPDX-License-Identifier: Apache-2.0

package import Arguments
package import Client
internal import Glibc

/// The options for logins and TLS, which all commands that connect to a node share.
package struct SecurityArguments: ParsableArguments {
    package static let title: String = "Login and TLS options"
    private static let passwordSources: String = "use --password-file, THOLOS_PASSWORD or the prompt on a terminal"

    @Option(
        name: [.long, .customLong("username")],
        help: ArgumentHelp("The role to log in as; DATABASE.USER for a MongoDB user. (default: THOLOS_USER)", valueName: "name")
    )
    package var user: String?

    @Option(
        help: ArgumentHelp(
            "A file whose first line is the password. (default: THOLOS_PASSWORD, THOLOS_PASSWORD_FILE, or else a prompt)",
            valueName: "file"
        ),
        transform: LocalPath.parse
    )
    var passwordFile: String?

    /// Only to refuse it with advice, and without an echo of its value.
    @Option(parsing: .unconditional, help: .private)
    package var password: String?

    @Flag(name: [.long, .customLong("ssl")], help: "Connect with TLS and verify the node's name. The options below imply it.")
    package var tls: Bool = false

    @Option(
        help: ArgumentHelp("The CA certificates to trust, as PEM. (default: the system's)", valueName: "file"),
        transform: LocalPath.parse
    )
    package var tlsAuthority: String?

    @Option(help: ArgumentHelp("A client certificate, as PEM.", valueName: "file"), transform: LocalPath.parse)
    package var tlsCertificate: String?

    @Option(
        help: ArgumentHelp("Its private key. (default: in the certificate's file)", valueName: "file"),
        transform: LocalPath.parse
    )
    var tlsKey: String?

    @Option(help: ArgumentHelp("The name that nodes' certificates must have. (default: the host)", valueName: "name"))
    var tlsServerName: String?

    package init() {}

    package var usesTLS: Bool { tls || (tlsAuthority ?? tlsCertificate ?? tlsKey ?? tlsServerName) != nil }

    /// The same arguments, for another command.
    package var words: [String] {
        let files: KeyValuePairs<String, String?> = [
            "--tls-authority": tlsAuthority, "--tls-certificate": tlsCertificate, "--tls-key": tlsKey,
            "--tls-server-name": tlsServerName, "--password-file": passwordFile,
        ]
        let login: [String] = user.map { ["--user", $0] } ?? []
        return login + (usesTLS ? ["--tls"] : []) + files.flatMap { option, value in value.map { [option, $0] } ?? [] }
    }

    /// Refuses what cannot work, before anything is read or asked.
    ///
    /// - Parameters:
    ///   - host: as the user typed it.
    ///   - isEmbedded: whether the command opens a folder instead.
    /// - Throws: `ValidationError`.
    package func check(host: String?, isEmbedded: Bool = false) throws {
        guard password == nil else {
            throw ValidationError("A password in the arguments is visible to other users; \(Self.passwordSources).")
        }
        // Later errors would repeat a URI with its password.
        guard host?.contains("@") != true else {
            throw ValidationError("Give the host without a URI or a login; pass --user, and \(Self.passwordSources).")
        }
        guard !isEmbedded || (user == nil && passwordFile == nil && !usesTLS) else {
            throw ValidationError("--embedded has no logins and no TLS; omit those options.")
        }
    }

    /// Reads the files, and asks for the password if it has no other source.
    ///
    /// - Parameters:
    ///   - given: a password from elsewhere.
    ///   - needsPassword: if false, a user without a password connects anonymously.
    /// - Returns: the login and TLS for all connections of the command.
    /// - Throws: if a file cannot be used, or the password is missing.
    package func load(password given: String? = nil, needsPassword: Bool = true) throws(ClientError) -> ConnectionSecurity {
        var security: ConnectionSecurity = ConnectionSecurity()
        let authority: String? = tlsAuthority ?? Self.variable("THOLOS_TLS_AUTHORITY")
        let certificate: String? = tlsCertificate ?? Self.variable("THOLOS_TLS_CERTIFICATE")
        let key: String? = tlsKey ?? (tlsCertificate == nil ? Self.variable("THOLOS_TLS_KEY") : nil)
        if usesTLS || (authority ?? certificate ?? key) != nil {
            try security.useTLS(authority: authority, certificate: certificate, key: key, serverName: tlsServerName)
            Self.warn(security.warnings)
        }
        guard let user = user ?? Self.variable("THOLOS_USER") else {
            guard passwordFile == nil || !needsPassword else { throw .security("--password-file needs --user") }
            return security
        }
        let stored: String? = given == nil ? try filePassword() : given
        if let password = stored ?? Self.variable("THOLOS_PASSWORD") ?? PasswordPrompt.read(for: user) {
            security.credentials = ClientSettings.Credentials(user: user, password: password)
        } else if needsPassword {
            throw .security("no password was given for \(user); \(Self.passwordSources)")
        }
        return security
    }

    /// Writes warnings about files for TLS to standard error.
    package static func warn(_ warnings: [String]) {
        for line in warnings.map({ "warning: \($0)\n" }) { _ = write(STDERR_FILENO, line, line.utf8.count) }
    }

    /// Reads no further than the first line, since the file may be a pipe.
    private func filePassword() throws(ClientError) -> String? {
        let inherited: String? = Self.variable("THOLOS_PASSWORD") == nil ? Self.variable("THOLOS_PASSWORD_FILE") : nil
        guard let path = passwordFile ?? inherited else { return nil }
        let source: String = passwordFile == nil ? "THOLOS_PASSWORD_FILE" : "--password-file"
        func failure(_ reason: String) -> ClientError { .security("\(source): \(path): \(reason)") }
        let file: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw failure(String(cString: strerror(errno))) }
        defer { close(file) }
        var (line, byte): ([UInt8], UInt8) = ([], 0)
        while case let count = read(file, &byte, 1), count != 0, byte != UInt8(ascii: "\n") {
            guard count == 1 else { throw failure(String(cString: strerror(errno))) }
            guard line.count < 4096 else { throw failure("the first line is longer than 4096 bytes") }
            line.append(byte)
        }
        if line.last == UInt8(ascii: "\r") { line.removeLast() }
        if line.starts(with: "\u{FEFF}".utf8) { line.removeFirst(3) }
        guard !line.isEmpty else { throw failure("the first line is empty") }
        guard !line.contains(0), let password = String(validating: line, as: UTF8.self) else {
            throw failure("it is not UTF-8 text")
        }
        return password
    }

    private static func variable(_ name: String) -> String? {
        guard let value = getenv(name), value.pointee != 0 else { return nil }
        return String(cString: value)
    }
}
