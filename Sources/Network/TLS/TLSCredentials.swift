// SPDX-License-Identifier: Apache-2.0

/// The parsed and checked contents of `TLSFiles`.
package struct TLSCredentials: Sendable {
    package let contents: TLSFiles.Contents
    let files: TLSFiles
    /// Empty without an authority file.
    let authorities: [Certificate]
    /// Empty for a client without a certificate.
    let chain: [Certificate]
    let key: PrivateKey?

    /// Refuses files that can never work in `roles`.
    ///
    /// See also `dateProblem` and `issuerProblem`.
    package init(_ files: TLSFiles, _ contents: TLSFiles.Contents, roles: [TLSRole]) throws(TLSError) {
        OpenSSL.disableCleanupAtExit()
        self.files = files
        self.contents = contents
        chain = try Self.certificates(in: contents.certificate, files.certificate)
        if let own = chain.first,
            let problem = own.keyProblem ?? roles.compactMap(own.purposeProblem).first
        {
            throw files.certificate.error(problem)
        }
        key = try Self.key(in: contents.key, files.key)
        authorities = try Self.certificates(in: contents.authority, files.authority)
    }

    /// An expired or not yet valid certificate, or an authority file without a valid one.
    ///
    /// `now` is in seconds since 1970.
    package func dateProblem(now: Int64) -> TLSError? {
        if let problem = chain.first?.dateProblem(now: now) { return files.certificate.error(problem) }
        let problems: [String] = authorities.compactMap { $0.dateProblem(now: now) }
        return problems.count == authorities.count ? problems.first.map(files.authority.error) : nil
    }

    /// Why most peers refuse these credentials.
    ///
    /// Those that verify nothing, accept short keys or have a newer copy of an intermediate certificate can still connect.
    package func peerProblem(now: Int64) -> TLSError? {
        if let bits = chain.first?.rsaBits, bits < 2048 {
            return files.certificate.error("has an RSA key of \(bits) bits; use at least 2048")
        }
        return intermediateProblem(now: now)
    }

    /// Only the direct issuer counts. Further up, a chain may hold an expired cross-signature that peers do not need.
    private func intermediateProblem(now: Int64) -> TLSError? {
        guard let own = chain.first else { return nil }
        let issuers = (chain + authorities).filter(own.isSigned)
        let problems = issuers.compactMap { $0.dateProblem(now: now) }
        guard let problem = problems.first, problems.count == issuers.count else { return nil }
        return files.certificate.error("is signed by \(own.issuer), which \(problem)")
    }

    /// Those of its own certificate, the intermediate ones and the authorities.
    package var expiries: [CertificateExpiry] {
        [(files.certificate, chain), (files.authority, authorities)].flatMap { file, certificates in
            certificates.map {
                CertificateExpiry(setting: file.setting, subject: $0.subject, time: Int64($0.notValidAfter))
            }
        }
    }

    /// For peers that share one authority: whether it has not signed this end's own certificate.
    package var issuerProblem: TLSError? {
        guard let last = chain.last, !chain.contains(where: { authorities.contains(where: $0.isSigned) }) else { return nil }
        return files.certificate.error("is signed by \(last.issuer), which is not in \(files.authority.setting)")
    }

    private static func certificates(in bytes: [UInt8]?, _ file: PEMFile) throws(TLSError) -> [Certificate] {
        guard let bytes else { return [] }
        let lines: [ArraySlice<UInt8>] = bytes.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
        let count: Int = lines.count { $0.contains("-----BEGIN CERTIFICATE".utf8) || $0.contains("-----BEGIN TRUSTED".utf8) }
        guard count > 0 else { throw file.error("has no certificate in PEM format (-----BEGIN CERTIFICATE-----)") }
        // OpenSSL would take the certificates before a cut for the whole file.
        let isCut: Bool = lines.last.map { "-----BEGIN CERTIFICATE".utf8.starts(with: $0) } ?? false
        let parsed = Certificate.all(inPEM: bytes)
        guard !isCut, parsed.count >= count else {
            throw file.error("has an incomplete or damaged certificate")
        }
        return parsed
    }

    private static func key(in bytes: [UInt8]?, _ file: PEMFile) throws(TLSError) -> PrivateKey? {
        guard let bytes else { return nil }
        guard bytes.contains("PRIVATE KEY-----".utf8) else { throw file.error("has no private key in PEM format") }
        guard !bytes.contains("ENCRYPTED PRIVATE KEY".utf8), !bytes.contains("4,ENCRYPTED".utf8) else {
            throw file.error("is encrypted with a passphrase; decrypt it with `openssl pkey -in FILE -out NEW`")
        }
        guard let key = PrivateKey(pem: bytes) else {
            throw file.error("has an incomplete, damaged or unsupported private key")
        }
        return key
    }
}
