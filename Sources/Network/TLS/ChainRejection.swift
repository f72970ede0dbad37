// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// Why a chain of certificates is not trusted.
struct ChainRejection: Sendable {
    let leaf: Certificate
    /// The certificate of the chain that has failed.
    let culprit: Certificate
    /// That of the chain's owner.
    let role: TLSRole
    /// One of `X509_V_ERR_…`.
    let code: Int32

    /// A phrase that follows "the certificate"; nil if its only fault is that it leads to no trusted CA.
    func problem(authority: PEMFile, now: Int64) -> String? {
        if let problem = leaf.dateProblem(now: now) ?? leaf.purposeProblem(as: role) { return problem }
        let problem: String
        switch code {
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
            X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN,
            X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_CERT_SIGNATURE_FAILURE:
            return nil
        case X509_V_ERR_CA_MD_TOO_WEAK: return "relies on a signature with MD5 or older; reissue it with SHA-256"
        case X509_V_ERR_CERT_REVOKED: problem = "is revoked by a list in \(authority.setting)"
        case X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CERT_NOT_YET_VALID: problem = "has expired"
        case X509_V_ERR_INVALID_CA, X509_V_ERR_KEYUSAGE_NO_CERTSIGN, X509_V_ERR_INVALID_PURPOSE:
            problem = "is not a CA, or may not sign the certificate of a TLS \(role)"
        default: problem = "fails verification: \(String(cString: X509_verify_cert_error_string(Int(code))))"
        }
        guard culprit != leaf else { return problem }
        let relation = leaf.isSigned(by: culprit) ? "is signed by" : "relies on"
        return "\(relation) \(culprit.subject), which \(culprit.dateProblem(now: now) ?? problem)"
    }
}
