// SPDX-License-Identifier: Apache-2.0

/// The parsed and checked contents of `TLSFiles`.
package struct TLSCredentials: Sendable {
    package let contents: TLSFiles.Contents
    let files: TLSFiles
    let authority: Authority
    /// What it shows to peers. Empty for a client without a certificate.
    let chain: [Certificate]
    let key: PrivateKey?
    /// Those of its own certificate, the intermediate ones and the authorities.
    package let expiries: [CertificateExpiry]

    /// Refuses files that can never work in `roles`.
    ///
    /// See also `dateProblem`, `clientProblem` and `nodeProblem`.
    package init(_ files: TLSFiles, _ contents: TLSFiles.Contents, roles: [TLSRole]) throws(TLSError) {
        OpenSSL.disableCleanupAtExit()
        self.files = files
        self.contents = contents
        let given = try files.certificate.certificates(in: contents.certificate)
        if let own = given.first, let problem = own.keyProblem ?? roles.compactMap(own.purposeProblem).first {
            throw files.certificate.error(problem)
        }
        key = try files.key.privateKey(in: contents.key)
        authority = try Authority(files.authority, contents.authority)
        let missing = Self.intermediates(after: given, in: authority.certificates)
        // Some peers need each certificate right after the one that it has signed.
        let position = given.firstIndex { missing.first.map($0.isSigned) == true }.map { $0 + 1 } ?? given.count
        chain = given[..<position] + missing + given[position...]
        expiries = [(files.certificate, given), (files.authority, authority.certificates)].flatMap { file, certificates in
            certificates.map { CertificateExpiry(of: $0, in: file, isRoot: $0.isSelfSigned && $0 != given.first) }
        }
    }

    /// The certificates among `others` that lead from the top of a chain towards its root, without that root.
    ///
    /// MongoDB completes its chain from its CA file, so its users' certificate files often have no intermediate certificates.
    static func intermediates(after chain: [Certificate], in others: [Certificate]) -> [Certificate] {
        var path = chain.first?.path(through: chain) ?? []
        let givenCount = path.count
        while let top = path.last, !top.isSelfSigned {
            let signers = others.filter { top.isSigned(by: $0) && $0.isCurrent && !path.contains($0) }
            guard let signer = signers.first(where: \.isCA), !signers.contains(where: \.isSelfSigned) else { break }
            path.append(signer)
        }
        return path.dropFirst(givenCount).filter { !chain.contains($0) }
    }

    /// An expired or not yet valid certificate, or an authority file without a valid one.
    ///
    /// `now` is in seconds since 1970.
    package func dateProblem(now: Int64) -> TLSError? {
        if let problem = chain.first?.dateProblem(now: now) { return files.certificate.error(problem) }
        let problems: [String] = authority.certificates.compactMap { $0.dateProblem(now: now) }
        return problems.count == authority.certificates.count ? problems.first.map(files.authority.error) : nil
    }

    /// Why a running node had better keep the `previous` credentials. A list that is still being written would readmit its peers.
    package func problem(replacing previous: TLSCredentials, now: Int64) -> TLSError? {
        let losesList = authority.revocationLists.count < previous.authority.revocationLists.count
        return dateProblem(now: now) ?? (losesList ? authority.damagedListProblem : nil)
    }

    /// Why revoked peers may still be accepted.
    package func revocationProblems(now: Int64) -> [TLSError] { authority.revocationProblems(now: now) }
}
