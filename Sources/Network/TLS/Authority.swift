// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// The contents of an authority file: the CAs that one end trusts, and their revocation lists.
struct Authority: Sendable {
    /// Debian's and Red Hat's. A bundled OpenSSL knows only the paths of the system that built it.
    private static let systemBundles: [String] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]

    let file: PEMFile
    /// Empty without a file.
    var certificates: [Certificate]
    let revocationLists: [RevocationList]
    /// Whether a part of the file may be a revocation list, but cannot be read.
    let hasDamagedList: Bool

    /// `bytes` is nil if the setting has no value.
    init(_ file: PEMFile, _ bytes: [UInt8]?) throws(TLSError) {
        self.file = file
        certificates = try file.certificates(in: bytes)
        let bytes = bytes ?? []
        let blocks = PEMFile.blocks(labeled: ["X509 CRL"], in: bytes)
        revocationLists = RevocationList.first(blocks.count, inPEM: bytes)
        // CAs publish their lists in DER, and OpenSSL skips all that is not PEM. Each DER list has the tag of an object identifier.
        hasDamagedList = blocks.isCut || revocationLists.count < blocks.count || bytes.contains(UInt8(V_ASN1_OBJECT))
    }

    /// Makes `store` trust the certificates, or the system's if there are none.
    func fill(_ store: OpaquePointer?) -> Bool {
        if certificates.isEmpty {
            _ = Self.systemBundles.first { X509_STORE_load_file(store, $0) == 1 }
            X509_STORE_load_path(store, "/etc/ssl/certs")
        }
        if Set(certificates.map(\.subject)).count < certificates.count { ChainVerifier.chooseIssuersBySignature(in: store) }
        return certificates.allSatisfy { X509_STORE_add_cert(store, $0.handle) == 1 }
    }

    /// Whether one of the lists revokes a certificate. `issuer` is nil if its issuer's certificate is not at hand.
    ///
    /// OpenSSL's own check would refuse every peer whose CA has no list, or an outdated one. A list is trusted because it is in the
    /// file, so its signature only tells apart CAs of one name.
    func revokes(_ certificate: Certificate, issuer: Certificate?) -> Bool {
        revocationLists.contains { list in
            guard list.contains(certificate) else { return false }
            guard let issuer, list.hasIssuerName(of: issuer) else { return true }
            return list.isSigned(by: issuer)
        }
    }

    var damagedListProblem: TLSError? {
        guard hasDamagedList else { return nil }
        return file.error("has a revocation list that is incomplete, damaged or not in PEM format, and so revokes nothing")
    }

    /// Why revoked peers may still be accepted. `now` is in seconds since 1970.
    func revocationProblems(now: Int64) -> [TLSError] {
        var problems: [TLSError] = damagedListProblem.map { [$0] } ?? []
        for (issuer, lists) in Dictionary(grouping: revocationLists, by: \.issuer).sorted(by: { $0.key < $1.key }) {
            let namesakes = certificates.filter(lists[0].hasIssuerName)
            if !namesakes.isEmpty, lists.contains(where: { !namesakes.contains(where: $0.isSigned) }) {
                problems.append(file.error("has a revocation list of \(issuer) that another key has signed, so it does not apply"))
            } else if let due = lists.map(\.nextUpdate).max(), due < now {
                let date = Certificate.date(due)
                problems.append(file.error("has a revocation list of \(issuer) that is outdated since \(date), but still applies"))
            }
        }
        return problems
    }
}
