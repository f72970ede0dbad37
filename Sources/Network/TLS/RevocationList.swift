// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// An X.509 certificate revocation list (CRL).
final class RevocationList: @unchecked Sendable {  // It never changes after `init`.
    private let handle: OpaquePointer

    private init(owning handle: OpaquePointer) {
        self.handle = handle
        // The first lookup sorts the entries, which must not happen while other threads read them.
        let serialNumber = ASN1_INTEGER_new()
        X509_CRL_get0_by_serial(handle, nil, serialNumber)
        ASN1_INTEGER_free(serialNumber)
    }

    deinit { X509_CRL_free(handle) }

    /// The undamaged ones among the first `count` lists of a PEM file.
    static func first(_ count: Int, inPEM bytes: [UInt8]) -> [RevocationList] {
        OpenSSL.reading(bytes) { source in
            (0..<count).compactMap { _ in PEM_read_bio_X509_CRL(source, nil, { _, _, _, _ in -1 }, nil).map(RevocationList.init) }
        }
    }

    var issuer: String { Certificate.text(of: X509_CRL_get_issuer(handle)) }

    /// When its issuer has promised a newer list, in seconds since 1970.
    var nextUpdate: Int64 { X509_CRL_get0_nextUpdate(handle).map(Certificate.seconds) ?? .max }

    /// Whether it has an entry with the certificate's issuer name and serial number.
    func contains(_ certificate: Certificate) -> Bool { X509_CRL_get0_by_cert(handle, nil, certificate.handle) == 1 }

    func hasIssuerName(of authority: Certificate) -> Bool {
        X509_NAME_cmp(X509_CRL_get_issuer(handle), X509_get_subject_name(authority.handle)) == 0
    }

    func isSigned(by authority: Certificate) -> Bool {
        hasIssuerName(of: authority)
            && OpenSSL.discardingErrors { X509_CRL_verify(handle, X509_get0_pubkey(authority.handle)) == 1 }
    }
}
