// SPDX-License-Identifier: Apache-2.0

/// What peers will make of a node's credentials, and whom those admit. `now` is in seconds since 1970.
extension TLSCredentials {
    /// Why other nodes, which have the same authority, may refuse these credentials.
    package func nodeProblem(now: Int64) -> TLSError? {
        dateProblem(now: now) ?? chainProblem(as: .client, for: authority, now: now)
            ?? chainProblem(as: .server, for: authority, now: now) ?? shortKeyProblem
    }

    /// Why most clients refuse these credentials.
    ///
    /// What they trust is not known, so this takes a client that trusts all CAs in the node's own files.
    package func clientProblem(now: Int64) -> TLSError? {
        if let problem = dateProblem(now: now) ?? shortKeyProblem { return problem }
        guard let own = chain.first, !own.isSelfSigned else { return nil }
        var assumed = authority
        // Above the direct issuer, a chain may hold an expired cross-signature that clients do not need.
        assumed.certificates = knownAuthorities.filter { own.isSigned(by: $0) || $0.dateProblem(now: now) == nil }
        guard assumed.certificates.contains(where: own.isSigned) else {
            guard chain.contains(where: { $0 != own }) else { return nil }
            return files.certificate.error("is signed by \(own.issuer), but continues with the certificates of other CAs")
        }
        assumed.certificates = Array(own.path(through: assumed.certificates).dropFirst())
        return chainProblem(as: .server, for: assumed, now: now)
    }

    /// The name of the highest CA that a peer can reach with the chain alone.
    package var topIssuer: String? { chain.first?.path(through: chain).last?.issuer }

    /// An intermediate CA that is missing in the chain, and that the files of `other` have.
    package func missingIntermediate(in other: TLSCredentials) -> String? {
        Self.intermediates(after: chain, in: other.knownAuthorities).first?.subject
    }

    /// A CA of this authority whose certificates the authority of `other` admits too, and the CA by which it does.
    package func authority(admittedBy other: TLSCredentials) -> (own: String, other: String)? {
        let known = knownAuthorities + other.knownAuthorities
        for own in authority.certificates {
            if let admitting = own.ancestry(among: known).first(where: other.trusts) { return (own.subject, admitting.subject) }
        }
        return nil
    }

    /// A trusted CA above the issuer of the own certificate, which so admits that issuer's siblings.
    package var authorityAboveIssuer: (above: String, issuer: String, isIssuerTrusted: Bool)? {
        guard let own = chain.first, !own.isSelfSigned, let issuer = knownAuthorities.first(where: own.isSigned),
            let above = issuer.ancestry(among: knownAuthorities).last(where: { trusts($0) && !$0.isSameCA(as: issuer) })
        else { return nil }
        return (above.subject, issuer.subject, trusts(issuer))
    }

    /// All CAs in the files, trusted or not.
    private var knownAuthorities: [Certificate] { chain.dropFirst() + authority.certificates }

    private func trusts(_ certificate: Certificate) -> Bool { authority.certificates.contains(where: certificate.isSameCA) }

    private var shortKeyProblem: TLSError? {
        guard let bits = chain.first?.rsaBits, bits < 2048 else { return nil }
        return files.certificate.error("has an RSA key of \(bits) bits; use at least 2048")
    }

    private func chainProblem(as role: TLSRole, for peer: Authority, now: Int64) -> TLSError? {
        guard let rejection = ChainVerifier.rejection(of: chain, as: role, by: peer, now: now) else { return nil }
        let unknown = "is signed by \(rejection.leaf.issuer), which is not in \(files.authority.setting)"
        return files.certificate.error(rejection.problem(authority: files.authority, now: now) ?? unknown)
    }
}
