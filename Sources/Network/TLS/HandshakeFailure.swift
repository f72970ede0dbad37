// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import NIOSSL

/// A TLS error of a connection, explained for whoever set it up.
///
/// In the texts, "it" is the peer.
package struct HandshakeFailure {
    /// The peer sent something other than TLS records.
    package var isPlainPeer: Bool { text.contains("WRONG_VERSION_NUMBER") || text.contains("HTTP_REQUEST") }
    /// The peer closed the connection without an alert.
    package var isDisconnect: Bool { text.contains("EOF during") }

    private let text: String
    private let peer: NIOSSLCertificate?

    /// Nil for errors that are not of TLS, or that only report the end of an established connection.
    ///
    /// Call it on the channel's loop.
    package init?(_ error: any Error, on channel: any Channel) {
        switch error {
        case NIOSSLError.handshakeFailed, is BoringSSLError: text = "\(error)"
        default: return nil
        }
        peer = try? channel.pipeline.syncOperations.nioSSL_peerCertificate()
    }

    /// - Parameters:
    ///   - credentials: those of this end.
    ///   - peerRole: the other end's role.
    ///   - own: what this end is called, such as "this node".
    ///   - now: seconds since 1970.
    /// - Returns: the reason, as a clause.
    package func reason(_ credentials: TLSCredentials, peerRole: TLSRole, own: String, now: Int64) -> String {
        if text.contains("CERTIFICATE_VERIFY_FAILED") { return rejection(credentials, peerRole, own, now) }
        if isPlainPeer { return "it does not use TLS" }
        if isDisconnect { return "it closed the connection during the TLS handshake" }
        let hasCertificate: Bool = credentials.files.certificate.path != nil
        let demand: String = "it requires a client certificate; pass \(credentials.files.certificate.setting)"
        let meanings: KeyValuePairs<String, String> = [
            "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it presented no certificate",
            "CERTIFICATE_REQUIRED": hasCertificate ? "it does not support the key type of \(own)'s certificate" : demand,
            "NO_COMMON_SIGNATURE_ALGORITHMS": "it does not support the key type of \(own)'s certificate",
            "NO_SHARED_CIPHER": "it offers no cipher suite with ECDHE and AES-GCM or ChaCha20",
            "UNSUPPORTED_PROTOCOL": "its TLS version is too old",
            "ALERT_PROTOCOL_VERSION": "it supports none of \(own)'s TLS versions",
            "ALERT_UNKNOWN_CA": "it does not trust the issuer of \(own)'s certificate",
            "ALERT_CERTIFICATE_EXPIRED": "\(own)'s certificate has expired, or is not yet valid, by its clock",
            "ALERT_UNSUPPORTED_CERTIFICATE": "it rejected the key usage or key type of \(own)'s certificate",
            "ALERT_BAD_CERTIFICATE": "it rejected \(own)'s certificate, perhaps for the names in it",
            "ALERT_CERTIFICATE_UNKNOWN": "it rejected \(own)'s certificate",
            "ALERT_DECRYPT_ERROR": "it could not verify the signature of \(own)'s certificate; it may trust another authority",
            "ALERT_HANDSHAKE_FAILURE": "it rejected the handshake: it has no usable certificate, or needs another from \(own)",
        ]
        return meanings.first { text.contains($0.key) }?.value ?? text
    }

    /// Why this end rejected the peer's certificate.
    ///
    /// Only the first of its chain is known.
    private func rejection(_ credentials: TLSCredentials, _ role: TLSRole, _ own: String, _ now: Int64) -> String {
        guard let certificate = peer.flatMap(Certificate.init) else { return "its certificate could not be verified" }
        let name: String = "its certificate (\(certificate.subject))"
        if let problem = certificate.dateProblem(now: now) ?? certificate.purposeProblem(as: role) { return "\(name) \(problem)" }
        let setting: String = credentials.files.authority.setting
        guard !credentials.authorities.isEmpty else {
            return
                "\(name) is signed by an unknown authority (\(certificate.issuer)); pass that authority's certificate as \(setting)"
        }
        guard let signer = credentials.authorities.compactMap(Certificate.init).first(where: certificate.isSigned) else {
            return "\(name) isn't signed by \(own)'s \(setting), but by an unknown authority (\(certificate.issuer)), "
                + "or lacks a valid intermediate certificate"
        }
        let problem: String = signer.dateProblem(now: now) ?? "is not a root CA, or may not sign such a certificate"
        return "\(name) is signed by \(signer.subject) in \(setting), which \(problem)"
    }
}
