// SPDX-License-Identifier: Apache-2.0

internal import CTLS

package enum TLSVersion: String, Sendable {
    case tls12 = "TLSv1.2"
    case tls13 = "TLSv1.3"
}

/// The settings that the TLS connections of one client or one port share.
///
/// Each context has its own key for session tickets, so no session is resumed across a reload of the certificates.
package final class TLSContext: @unchecked Sendable {  // OpenSSL locks what changes after `init`.
    private static let ciphersOfTLS12: String = "ECDHE+AESGCM:ECDHE+CHACHA20"
    private static let ciphersOfTLS13: String = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
    private static let signatures: String =
        "ECDSA+SHA256:rsa_pss_rsae_sha256:RSA+SHA256:ECDSA+SHA384:rsa_pss_rsae_sha384:RSA+SHA384:"
        + "rsa_pss_rsae_sha512:RSA+SHA512:ECDSA+SHA512:ed25519"
    /// OpenSSL's default also has finite fields of up to 8,192 bits, with which any client could keep a shard busy.
    private static let groups: String = "X25519:P-256:P-384:P-521"
    /// OpenSSL knows these from 3.5 on. A client sends a key share for each group with a star.
    private static let postQuantumGroups: String = "*X25519MLKEM768/*" + groups
    /// Bounds the memory for clients of TLS 1.2 that resume without tickets.
    private static let cachedSessionsMax: Int = 1024
    /// Java refuses a handshake message of more than 32 KiB.
    private static let authorityNameBytesMax: Int = 30_000

    let handle: OpaquePointer
    let role: TLSRole
    let credentials: TLSCredentials

    /// A server with an authority demands a certificate of its clients. A client without one trusts the system's authorities.
    package init(_ credentials: TLSCredentials, role: TLSRole, minimumVersion: TLSVersion = .tls12) throws(TLSError) {
        ERR_clear_error()
        guard let handle = SSL_CTX_new(TLS_method()) else { throw TLSError("cannot set up TLS: \(OpenSSL.takeErrors().text)") }
        self.handle = handle
        self.role = role
        self.credentials = credentials
        try chooseProtocol(from: minimumVersion)
        try loadIdentity()
        try loadAuthority()
    }

    deinit { SSL_CTX_free(handle) }

    /// Makes a server of TLS 1.3 check the certificate of every connection. Call it before the first one.
    package func disableResumption() { SSL_CTX_set_num_tickets(handle, 0) }

    /// The defaults differ between distributions, so none is relied on.
    private func chooseProtocol(from minimumVersion: TLSVersion) throws(TLSError) {
        // Higher levels refuse short RSA keys and SHA-1 certificates, which must keep working. `ChainVerifier` refuses MD5.
        SSL_CTX_set_security_level(handle, 0)
        // Without renegotiation, a server need not offer its secure form.
        SSL_CTX_set_options(handle, tholos_no_renegotiation() | tholos_legacy_server_connect())
        // An idle connection would otherwise keep 34 KB of buffers.
        tholos_set_mode(handle, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN)
        tholos_set_session_limit(handle, Self.cachedSessionsMax)
        // Without this name, a client with a certificate fails when it resumes a session.
        let sessionName = Array("tholos".utf8)
        guard tholos_set_minimum_version(handle, minimumVersion == .tls13 ? TLS1_3_VERSION : TLS1_2_VERSION) == 1,
            SSL_CTX_set_cipher_list(handle, Self.ciphersOfTLS12) == 1,
            SSL_CTX_set_ciphersuites(handle, Self.ciphersOfTLS13) == 1,
            tholos_set_groups(handle, Self.postQuantumGroups) == 1 || tholos_set_groups(handle, Self.groups) == 1,
            tholos_set_signatures(handle, Self.signatures) == 1,
            SSL_CTX_set_session_id_context(handle, sessionName, UInt32(sessionName.count)) == 1,
            role == .client || Resumption.limitTickets(of: handle)
        else { throw TLSError("cannot set up TLS: \(OpenSSL.takeErrors().text)") }
        ERR_clear_error()
    }

    private func loadIdentity() throws(TLSError) {
        guard let own = credentials.chain.first, let key = credentials.key else { return }
        let files = credentials.files
        guard X509_check_private_key(own.handle, key.handle) == 1 else {
            throw files.certificate.error(
                "and \(files.key.setting): \(files.key.path ?? "") don't belong together: the key does not match the certificate"
            )
        }
        guard SSL_CTX_use_certificate(handle, own.handle) == 1, SSL_CTX_use_PrivateKey(handle, key.handle) == 1,
            credentials.chain.dropFirst().allSatisfy({ tholos_add_to_chain(handle, $0.handle) == 1 })
        else { throw files.certificate.error("cannot be used: \(OpenSSL.takeErrors().text)") }
    }

    private func loadAuthority() throws(TLSError) {
        guard role == .client || !credentials.authority.certificates.isEmpty else { return }
        guard credentials.authority.fill(SSL_CTX_get_cert_store(handle)), role == .client || nameAuthorities() else {
            throw credentials.files.authority.error("cannot be used: \(OpenSSL.takeErrors().text)")
        }
        // OpenSSL verifies nothing by default.
        SSL_CTX_set_verify(handle, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nil)
        SSL_CTX_set_cert_verify_callback(handle, { check, _ in TLSStream.verifyPeer(check) ? 1 : 0 }, nil)
    }

    /// Lets a client with several keys choose the right one. A partial list would make some send none, so a long one is left out.
    private func nameAuthorities() -> Bool {
        let certificates = credentials.authority.certificates
        let size = certificates.reduce(0) { $0 + 2 + Int(i2d_X509_NAME(X509_get_subject_name($1.handle), nil)) }
        return size > Self.authorityNameBytesMax || certificates.allSatisfy { SSL_CTX_add_client_CA(handle, $0.handle) == 1 }
    }
}
