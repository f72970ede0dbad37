// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// A TLS error of a connection, explained for whoever set it up.
///
/// In the texts, "it" is the peer.
package struct TLSFailure: Error {
    enum Cause {
        case disconnect
        /// This end rejected the peer's chain.
        case rejected(ChainRejection)
        case wrongName(expected: [String], found: String)
        /// The reasons are of `SSL_R_…`.
        case library(reasons: [Int32], text: String)
    }

    let cause: Cause
    let context: TLSContext

    /// The peer sent something other than TLS records.
    package var isPlainPeer: Bool {
        guard case .library(let reasons, _) = cause else { return false }
        // OpenSSL takes a first byte above 127, as in a CQL response, for SSL 2. Some versions check the length before the version.
        let signs = [SSL_R_WRONG_VERSION_NUMBER, SSL_R_HTTP_REQUEST, SSL_R_UNKNOWN_PROTOCOL, SSL_R_PACKET_LENGTH_TOO_LONG]
        return reasons.contains(where: signs.contains)
    }

    /// The peer closed the connection during the handshake, without an alert.
    package var isDisconnect: Bool { if case .disconnect = cause { true } else { false } }

    /// The server's certificate is valid, but for another host.
    package var isWrongName: Bool { if case .wrongName = cause { true } else { false } }

    /// - Parameters:
    ///   - own: what this end is called, such as "this node".
    ///   - now: seconds since 1970.
    /// - Returns: the reason, as a clause.
    package func reason(own: String, now: Int64) -> String {
        switch cause {
        case .disconnect: "it closed the connection during the TLS handshake"
        case .rejected(let rejection): reason(for: rejection, own: own, now: now)
        case .wrongName(let expected, let found):
            "its certificate does not match the name \(expected.joined(separator: " or ")): it is for \(found)"
        case .library(let reasons, let text):
            isPlainPeer ? "it does not use TLS" : reasons.compactMap { meaning(of: $0, own: own) }.first ?? text
        }
    }

    private func meaning(of reason: Int32, own: String) -> String? {
        let file = context.credentials.files.certificate
        return switch reason {
        case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: "it presented no certificate"
        case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED where file.path == nil:
            "it requires a client certificate; pass \(file.setting)"
        case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED, SSL_R_NO_SHARED_SIGNATURE_ALGORITHMS, SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM:
            "it does not support the key type of \(own)'s certificate"
        case SSL_R_NO_SHARED_CIPHER: "it offers no cipher suite with ECDHE and AES-GCM or ChaCha20"
        case SSL_R_UNSUPPORTED_PROTOCOL, SSL_R_VERSION_TOO_LOW: "its TLS version is too old"
        case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION: "it supports none of \(own)'s TLS versions"
        case SSL_R_TLSV1_ALERT_UNKNOWN_CA: "it does not trust the issuer of \(own)'s certificate"
        case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED: "\(own)'s certificate has expired, or is not yet valid, by its clock"
        case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED: "\(own)'s certificate, or its CA, is revoked by a list that it has"
        case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE: "it rejected the key usage or key type of \(own)'s certificate"
        case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE: "it rejected \(own)'s certificate, perhaps for the names in it"
        case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN: "it rejected \(own)'s certificate"
        case SSL_R_TLSV1_ALERT_DECRYPT_ERROR:
            "it could not verify the signature of \(own)'s certificate; it may trust another authority"
        case SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE:
            "it rejected the handshake: it has no usable certificate, or needs another from \(own)"
        default: nil
        }
    }

    private func reason(for rejection: ChainRejection, own: String, now: Int64) -> String {
        let name = "its certificate (\(rejection.leaf.subject))"
        let file = context.credentials.files.authority
        if let problem = rejection.problem(authority: file, now: now) { return "\(name) \(problem)" }
        let unknown = "an unknown authority (\(rejection.leaf.issuer))"
        guard file.path != nil else {
            return "\(name) is signed by \(unknown); pass that authority's certificate as \(file.setting)"
        }
        return "\(name) isn't signed by \(own)'s \(file.setting), but by \(unknown), or lacks a valid intermediate certificate"
    }
}
