// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// Decides whether an authority admits one chain of certificates, in a handshake or outside of one.
///
/// OpenSSL builds and checks the chain. This adds the rules of docs/security.md: a chain ends at the highest CA that the authority
/// file has, whether or not that is a root, and the file's revocation lists apply.
final class ChainVerifier {
    private let authority: Authority
    /// That of the chain's owner.
    private let role: TLSRole

    /// Why the chain was rejected. OpenSSL itself forgets a certificate that it rejects.
    private(set) var rejection: ChainRejection?
    /// The earliest expiry in an accepted chain, in seconds since 1970.
    private(set) var validUntil: Int64 = .max

    init(_ authority: Authority, role: TLSRole) {
        self.authority = authority
        self.role = role
    }

    /// Why a peer with `authority` would reject `chain` at `now`, which is in seconds since 1970.
    static func rejection(of chain: [Certificate], as role: TLSRole, by authority: Authority, now: Int64) -> ChainRejection? {
        guard let leaf = chain.first else { return nil }
        let (store, check, sent) = (X509_STORE_new(), X509_STORE_CTX_new(), OPENSSL_sk_new_null())
        defer {
            X509_STORE_CTX_free(check)
            X509_STORE_free(store)
            OPENSSL_sk_free(sent)
            ERR_clear_error()
        }
        for certificate in chain { OPENSSL_sk_push(sent, UnsafeRawPointer(certificate.handle)) }
        guard authority.fill(store), X509_STORE_CTX_init(check, store, leaf.handle, sent) == 1 else {
            return ChainRejection(leaf: leaf, culprit: leaf, role: role, code: X509_V_ERR_OUT_OF_MEM)
        }
        X509_STORE_CTX_set_default(check, role == .client ? "ssl_client" : "ssl_server")
        X509_STORE_CTX_set_time(check, 0, Int(now))
        let verifier = ChainVerifier(authority, role: role)
        return verifier.verify(check) ? nil : verifier.rejection
    }

    /// Runs an `X509_STORE_CTX` whose store has the authority's certificates.
    func verify(_ check: OpaquePointer?) -> Bool {
        X509_STORE_CTX_set_ex_data(check, 0, Unmanaged.passUnretained(self).toOpaque())
        X509_STORE_CTX_set_verify_cb(check) { isValid, check in
            ChainVerifier.owner(of: check).accepts(check, isValid: isValid == 1) ? 1 : 0
        }
        guard X509_verify_cert(check) == 1 else { return reject(check, X509_STORE_CTX_get_error(check)) }
        let built = X509_STORE_CTX_get0_chain(check)
        let chain = (0..<OPENSSL_sk_num(built)).map { Certificate(retaining: OpaquePointer(OPENSSL_sk_value(built, $0))) }
        // No list revokes a root, whose serial number often repeats among the certificates that it signs.
        for (depth, certificate) in chain.enumerated() where !certificate.isSelfSigned {
            guard authority.revokes(certificate, issuer: chain.dropFirst(depth + 1).first) else { continue }
            X509_STORE_CTX_set_current_cert(check, certificate.handle)
            return reject(check, X509_V_ERR_CERT_REVOKED)
        }
        validUntil = chain.map(\.notValidAfter).min() ?? .max
        return true
    }

    private func reject(_ check: OpaquePointer?, _ code: Int32) -> Bool {
        let leaf = Certificate(retaining: X509_STORE_CTX_get0_cert(check))
        let culprit = X509_STORE_CTX_get_current_cert(check).map(Certificate.init(retaining:)) ?? leaf
        rejection = ChainRejection(leaf: leaf, culprit: culprit, role: role, code: code)
        // Only the alert for an expired certificate tells the peer to look at dates and clocks.
        X509_STORE_CTX_set_error(check, code == X509_V_ERR_CERT_NOT_YET_VALID ? X509_V_ERR_CERT_HAS_EXPIRED : code)
        return false
    }

    /// Decides on one certificate of the chain, after OpenSSL has.
    private func accepts(_ check: OpaquePointer?, isValid: Bool) -> Bool {
        guard let certificate = X509_STORE_CTX_get_current_cert(check).map(Certificate.init(retaining:)) else { return isValid }
        let depth = X509_STORE_CTX_get_error_depth(check)
        let isTop = depth == tholos_chain_length(check) - 1
        var code = isValid ? X509_V_OK : X509_STORE_CTX_get_error(check)
        switch code {
        case X509_V_OK where !isTop && certificate.hasForgeableSignature:
            // The top is trusted for itself, whatever its signature.
            code = X509_V_ERR_CA_MD_TOO_WEAK
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT where isTop && authority.certificates.contains(certificate):
            // The file ends below a root. Set from the start, this flag would stop each chain at the lowest CA in the file, and so
            // skip the constraints and revocations of those above it.
            X509_STORE_CTX_set_flags(check, UInt(X509_V_FLAG_PARTIAL_CHAIN))
            code = certificate.isCA ? X509_V_OK : X509_V_ERR_INVALID_CA
        case X509_V_ERR_INVALID_CA where isTop && !Self.mayEndBelowRoot(check),
            X509_V_ERR_INVALID_PURPOSE where isTop && !Self.mayEndBelowRoot(check):
            // Many private roots lack the CA flag or a purpose. OpenSSL checks these only after it has found the root trusted.
            code = X509_V_OK
        case X509_V_ERR_INVALID_PURPOSE where depth == 0 && certificate.allows(role):
            // Only its `nsCertType` has failed.
            code = X509_V_OK
        default: break
        }
        X509_STORE_CTX_set_error(check, code)
        return code == X509_V_OK
    }

    private static func mayEndBelowRoot(_ check: OpaquePointer?) -> Bool {
        X509_VERIFY_PARAM_get_flags(X509_STORE_CTX_get0_param(check)) & UInt(X509_V_FLAG_PARTIAL_CHAIN) != 0
    }

    /// A new CA often has the name of the old one. For a certificate without a key identifier, OpenSSL would try only the first.
    static func chooseIssuersBySignature(in store: OpaquePointer?) {
        X509_STORE_set_get_issuer(store) { issuer, check, certificate in
            guard let certificate else { return 0 }
            let signers = ChainVerifier.owner(of: check).authority.certificates.filter(Certificate(retaining: certificate).isSigned)
            guard let signer = signers.first(where: \.isCurrent) ?? signers.first else {
                return X509_STORE_CTX_get1_issuer(issuer, check, certificate)
            }
            issuer?.pointee = signer.handle
            return X509_up_ref(signer.handle)
        }
    }

    private static func owner(of check: OpaquePointer?) -> ChainVerifier {
        Unmanaged<ChainVerifier>.fromOpaque(X509_STORE_CTX_get_ex_data(check, 0)).takeUnretainedValue()
    }
}
