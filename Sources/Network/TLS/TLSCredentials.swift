// SPDX-License-Identifier: Apache-2.0

package import NIOSSL

/// The parsed and checked contents of `TLSFiles`.
package struct TLSCredentials: Sendable {
    package let contents: TLSFiles.Contents
    let files: TLSFiles
    /// Empty without an authority file.
    let authorities: [NIOSSLCertificate]
    /// Empty for a client without a certificate.
    private let chain: [NIOSSLCertificate]
    private let key: NIOSSLPrivateKey?

    /// BoringSSL's defaults, with P-521 and Ed25519.
    ///
    /// A peer with such a key would otherwise seem to have no certificate.
    private static let peerAlgorithms: [SignatureAlgorithm] = [
        .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384, .rsaPkcs1Sha384,
        .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ecdsaSecp521R1Sha512, .ed25519,
    ]

    /// Refuses files that can never work in `roles`.
    ///
    /// See also `dateProblem` and `issuerProblem`.
    package init(_ files: TLSFiles, _ contents: TLSFiles.Contents, roles: [TLSRole]) throws(TLSError) {
        self.files = files
        self.contents = contents
        chain = try Self.certificates(in: contents.certificate, files.certificate)
        if let own = chain.first.flatMap(Certificate.init),
            let problem = own.keyProblem ?? roles.compactMap(own.purposeProblem).first
        {
            throw files.certificate.error(problem)
        }
        key = try Self.key(in: contents.key, files.key)
        authorities = try Self.certificates(in: contents.authority, files.authority)
    }

    /// A server with an authority demands a certificate of its clients.
    ///
    /// A client without one trusts the system's authorities.
    ///
    /// Names are not compared here; see `NIOSSLCertificate.nameProblem`.
    package func context(for role: TLSRole, minimumVersion: TLSVersion = .tlsv12) throws(TLSError) -> NIOSSLContext {
        var configuration: TLSConfiguration = .makeClientConfiguration()
        configuration.minimumTLSVersion = minimumVersion
        configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
        configuration.certificateChain = chain.map { .certificate($0) }
        configuration.privateKey = key.map { .privateKey($0) }
        configuration.verifySignatureAlgorithms = Self.peerAlgorithms
        configuration.certificateVerification = role == .server && authorities.isEmpty ? .none : .noHostnameVerification
        if role == .server || !authorities.isEmpty { configuration.trustRoots = .certificates(authorities) }
        // Our protocols frame their messages, so a close need not wait for the peer's close_notify.
        configuration.shutdownTimeout = .zero
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch NIOSSLError.failedToLoadPrivateKey {
            throw files.certificate.error(
                "and \(files.key.setting): \(files.key.path ?? "") don't belong together: the key does not match the certificate"
            )
        } catch {
            throw files.certificate.error("cannot be used: \(error)")
        }
    }

    /// An expired or not yet valid certificate, or an authority file without a valid one.
    ///
    /// `now` is in seconds since 1970.
    package func dateProblem(now: Int64) -> TLSError? {
        if let problem = chain.first.flatMap(Certificate.init)?.dateProblem(now: now) { return files.certificate.error(problem) }
        let problems: [String] = authorities.compactMap { Certificate($0)?.dateProblem(now: now) }
        return problems.count == authorities.count ? problems.first.map(files.authority.error) : nil
    }

    /// Why most peers refuse these credentials.
    ///
    /// Those that verify nothing, accept short keys or have a newer copy of an intermediate certificate can still connect.
    package func peerProblem(now: Int64) -> TLSError? {
        if let bits = chain.first.flatMap(Certificate.init)?.rsaBits, bits < 2048 {
            return files.certificate.error("has an RSA key of \(bits) bits; use at least 2048")
        }
        return intermediateProblem(now: now)
    }

    /// Only the direct issuer counts. Further up, a chain may hold an expired cross-signature that peers do not need.
    private func intermediateProblem(now: Int64) -> TLSError? {
        guard let own = chain.first.flatMap(Certificate.init) else { return nil }
        let issuers = (chain + authorities).compactMap(Certificate.init).filter(own.isSigned)
        let problems = issuers.compactMap { $0.dateProblem(now: now) }
        guard let problem = problems.first, problems.count == issuers.count else { return nil }
        return files.certificate.error("is signed by \(own.issuer), which \(problem)")
    }

    /// Those of its own certificate, the intermediate ones and the authorities.
    package var expiries: [CertificateExpiry] {
        [(files.certificate, chain), (files.authority, authorities)].flatMap { file, certificates in
            certificates.map {
                CertificateExpiry(setting: file.setting, subject: Certificate($0)?.subject ?? "", time: Int64($0.notValidAfter))
            }
        }
    }

    /// For peers that share one authority: whether it has not signed this end's own certificate.
    package var issuerProblem: TLSError? {
        let own: [Certificate] = chain.compactMap(Certificate.init)
        let trusted: [Certificate] = authorities.compactMap(Certificate.init)
        guard let last = own.last, !own.contains(where: { trusted.contains(where: $0.isSigned) }) else { return nil }
        return files.certificate.error("is signed by \(last.issuer), which is not in \(files.authority.setting)")
    }

    private static func certificates(in bytes: [UInt8]?, _ file: PEMFile) throws(TLSError) -> [NIOSSLCertificate] {
        guard let bytes else { return [] }
        let lines: [ArraySlice<UInt8>] = bytes.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
        let count: Int = lines.count { $0.contains("-----BEGIN CERTIFICATE".utf8) || $0.contains("-----BEGIN TRUSTED".utf8) }
        guard count > 0 else { throw file.error("has no certificate in PEM format (-----BEGIN CERTIFICATE-----)") }
        // NIOSSL would take the certificates before a cut for the whole file.
        let isCut: Bool = lines.last.map { "-----BEGIN CERTIFICATE".utf8.starts(with: $0) } ?? false
        guard !isCut, let parsed = try? NIOSSLCertificate.fromPEMBytes(bytes), parsed.count >= count else {
            throw file.error("has an incomplete or damaged certificate")
        }
        return parsed
    }

    private static func key(in bytes: [UInt8]?, _ file: PEMFile) throws(TLSError) -> NIOSSLPrivateKey? {
        guard let bytes else { return nil }
        guard bytes.contains("PRIVATE KEY-----".utf8) else { throw file.error("has no private key in PEM format") }
        guard !bytes.contains("ENCRYPTED PRIVATE KEY".utf8), !bytes.contains("4,ENCRYPTED".utf8) else {
            throw file.error("is encrypted with a passphrase; decrypt it with `openssl pkey -in FILE -out NEW`")
        }
        guard let key = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) else {
            throw file.error("has an incomplete, damaged or unsupported private key")
        }
        return key
    }
}

extension NIOSSLCertificate {
    /// Nil if it was issued for one of `hosts`, which are names or IP addresses.
    package func nameProblem(hosts: [String]) -> String? {
        guard let certificate = Certificate(self) else { return "its certificate cannot be parsed" }
        guard !hosts.contains(where: certificate.isValid) else { return nil }
        return "its certificate does not match the name \(hosts.joined(separator: " or ")): it is for \(certificate.names)"
    }
}
