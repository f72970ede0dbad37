// SPDX-License-Identifier: Apache-2.0

internal import CTLS
package import Environment

/// Applies our rules for authority files to the TLS connections that libcurl and libmongoc make.
///
/// By themselves, libmongoc refuses an issuing CA, and both skip the revocation lists in such a file. libmongoc does not show its
/// `SSL_CTX`, but OpenSSL announces each new one to the owners of extra data. With another TLS library, their own rules hold.
package struct LibraryAuthority: Sendable {
    @TaskLocal private static var current: Authority?

    /// Registers the hook, at its first use.
    private static let hook: Int32 = CRYPTO_get_ex_new_index(
        CRYPTO_EX_INDEX_SSL_CTX,
        0,
        nil,
        { context, _, _, _, _, _ in LibraryAuthority.adopt(OpaquePointer(context)) },
        nil,
        nil
    )

    private let authority: Authority?

    /// The library loads the same file, and reports it if it cannot be used. `path` is nil for the system's CAs.
    package init(_ setting: String, _ path: String?, fileSystem: any FileSystem) {
        let file = PEMFile(setting, path)
        authority = path == nil ? nil : try? Authority(file, file.read(fileSystem))
    }

    /// Why revoked servers may still be accepted. `now` is in seconds since 1970.
    package func revocationProblems(now: Int64) -> [TLSError] { authority?.revocationProblems(now: now) ?? [] }

    /// Runs a call of the library, which must set up and make its connections on this thread.
    package func apply<Value>(to call: () -> Value) -> Value {
        guard let authority else { return call() }
        _ = Self.hook
        return Self.$current.withValue(authority, operation: call)
    }

    private static func adopt(_ context: OpaquePointer?) {
        guard current != nil else { return }
        SSL_CTX_set_cert_verify_callback(
            context,
            { check, _ in
                guard let authority = LibraryAuthority.current else { return X509_verify_cert(check) }
                return ChainVerifier(authority, role: .server).verify(check) ? 1 : 0
            },
            nil
        )
    }
}
