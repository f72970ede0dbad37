// SPDX-License-Identifier: Apache-2.0

internal import CTLS
internal import Glibc

/// Which end of a TLS connection a certificate is for.
package enum TLSRole: Sendable {
    case client
    case server

    var peer: TLSRole { self == .client ? .server : .client }
}

/// An X.509 certificate.
///
/// Each problem is a phrase that follows "the certificate".
final class Certificate: Equatable, @unchecked Sendable {  // It never changes.
    let handle: OpaquePointer

    init(retaining handle: OpaquePointer) {
        X509_up_ref(handle)
        self.handle = handle
    }

    deinit { X509_free(handle) }

    /// The certificates of a PEM file, up to the first that is damaged.
    static func all(inPEM bytes: [UInt8]) -> [Certificate] {
        OpenSSL.reading(bytes) { source in
            var certificates: [Certificate] = []
            while let parsed = PEM_read_bio_X509_AUX(source, nil, { _, _, _, _ in -1 }, nil) {
                certificates.append(Certificate(retaining: parsed))
                X509_free(parsed)
            }
            return certificates
        }
    }

    static func == (left: Certificate, right: Certificate) -> Bool { X509_cmp(left.handle, right.handle) == 0 }

    var notValidBefore: Int64 { Self.seconds(X509_get0_notBefore(handle)) }
    var notValidAfter: Int64 { Self.seconds(X509_get0_notAfter(handle)) }

    /// Whether it is valid by the system's clock, which OpenSSL goes by.
    var isCurrent: Bool { X509_cmp_timeframe(nil, X509_get0_notBefore(handle), X509_get0_notAfter(handle)) == 0 }

    /// Whether it names itself as its issuer, as a root does.
    var isSelfSigned: Bool { X509_self_signed(handle, 0) == 1 }

    /// Whether its basic constraints and key usage allow it to sign certificates.
    var isCA: Bool { X509_check_ca(handle) == 1 }

    /// Whether its issuer signed it with a hash that is weaker than SHA-1.
    var hasForgeableSignature: Bool {
        var hash: Int32 = NID_undef
        X509_get_signature_info(handle, &hash, nil, nil, nil)
        return [NID_md2, NID_md4, NID_md5, NID_mdc2, NID_sha].contains(hash)
    }

    var subject: String { Self.text(of: X509_get_subject_name(handle)) }
    var issuer: String { Self.text(of: X509_get_issuer_name(handle)) }

    /// The subject alternative names, or else the subject.
    var names: String {
        guard let names = X509_get_ext(handle, X509_get_ext_by_NID(handle, NID_subject_alt_name, -1)) else { return subject }
        return Self.text { X509V3_EXT_print($0, names, 0, 0) }
    }

    /// Whether it was issued for a host name or an IP address.
    func isValid(forHost host: String) -> Bool {
        let isAddressMatch: Int32 = X509_check_ip_asc(handle, host, 0)
        // -2 says that `host` is not an address.
        guard isAddressMatch == -2 else { return isAddressMatch == 1 }
        let name: String = host.hasSuffix(".") ? String(host.dropLast()) : host
        // To OpenSSL, a leading dot would mean any subdomain.
        guard !name.hasPrefix(".") else { return false }
        return X509_check_host(handle, name, name.utf8.count, UInt32(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS), nil) == 1
    }

    func isSigned(by other: Certificate) -> Bool {
        X509_NAME_cmp(X509_get_issuer_name(handle), X509_get_subject_name(other.handle)) == 0
            && OpenSSL.discardingErrors { X509_verify(handle, X509_get0_pubkey(other.handle)) == 1 }
    }

    /// Whether both have one name and key, as after a renewal or a cross-signature. Each then verifies what the other has signed.
    func isSameCA(as other: Certificate) -> Bool {
        X509_NAME_cmp(X509_get_subject_name(handle), X509_get_subject_name(other.handle)) == 0
            && OpenSSL.discardingErrors { EVP_PKEY_eq(X509_get0_pubkey(handle), X509_get0_pubkey(other.handle)) == 1 }
    }

    /// Itself, its issuer, that one's issuer and so on, as far as `others` has them. Current ones are preferred.
    func path(through others: [Certificate]) -> [Certificate] {
        var path = [self]
        while let top = path.last, !top.isSelfSigned {
            let signers = others.filter { top.isSigned(by: $0) && !path.contains($0) }
            guard let signer = signers.first(where: \.isCurrent) ?? signers.first else { break }
            path.append(signer)
        }
        return path
    }

    /// Itself, and the certificates of all paths through `others`, the nearest first.
    func ancestry(among others: [Certificate]) -> [Certificate] {
        var (found, index) = ([self], 0)
        while index < found.count {
            for other in others where !found.contains(other) && found[index].isSigned(by: other) { found.append(other) }
            index += 1
        }
        return found
    }

    /// `now` is in seconds since 1970.
    func dateProblem(now: Int64) -> String? {
        if now > notValidAfter { return "has expired: it was valid until \(Self.date(notValidAfter))" }
        return now < notValidBefore ? "is not yet valid: it is valid from \(Self.date(notValidBefore))" : nil
    }

    /// Whether its key usage and its extended key usage allow the role.
    ///
    /// Old CA templates also add Netscape's obsolete `nsCertType` with a single role. Clusters use such certificates in both roles,
    /// which OpenSSL would refuse, so it checks a copy without that extension.
    func allows(_ role: TLSRole) -> Bool {
        guard let copy = X509_dup(handle) else { return false }
        defer { X509_free(copy) }
        let position = X509_get_ext_by_NID(copy, NID_netscape_cert_type, -1)
        if position >= 0 { X509_EXTENSION_free(X509_delete_ext(copy, position)) }
        return X509_check_purpose(copy, role == .client ? X509_PURPOSE_SSL_CLIENT : X509_PURPOSE_SSL_SERVER, 0) == 1
    }

    func purposeProblem(as role: TLSRole) -> String? {
        guard !allows(role) else { return nil }
        let (usage, name): (Int32, String) = role == .client ? (XKU_SSL_CLIENT, "clientAuth") : (XKU_SSL_SERVER, "serverAuth")
        let usages: UInt32 = X509_get_extended_key_usage(handle)
        guard usages & UInt32(usage) == 0 else { return "cannot be used by a TLS \(role): its key usage does not allow it" }
        let has: String = usages == XKU_SSL_SERVER ? "is serverAuth only and " : ""
        return "cannot be used by a TLS \(role): its extended key usage \(has)lacks \(name)"
    }

    /// Nil for another type of key.
    var rsaBits: Int32? {
        guard let key = X509_get0_pubkey(handle), EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA else { return nil }
        return EVP_PKEY_get_bits(key)
    }

    var keyProblem: String? {
        let advice: String = "use an ECDSA P-256, P-384 or RSA key"
        guard let key = X509_get0_pubkey(handle) else { return "has a key of an unknown type; \(advice)" }
        guard EVP_PKEY_get_base_id(key) != EVP_PKEY_RSA else { return nil }
        var name: String = EVP_PKEY_get0_type_name(key).map { String(cString: $0) } ?? "unknown"
        var group: [CChar] = Array(repeating: 0, count: 80)
        if EVP_PKEY_get_group_name(key, &group, group.count, nil) == 1 {
            let curve: Int32 = OBJ_txt2nid(group)
            if curve == NID_X9_62_prime256v1 || curve == NID_secp384r1 { return nil }
            name = curve == NID_secp521r1 ? "P-521 (secp521r1)" : OBJ_nid2sn(curve).map { String(cString: $0) } ?? name
        }
        return "has a key of type \(name), which is not supported; \(advice)"
    }

    /// Escapes control characters, so that a peer's name stays on its line of the log.
    private static let nameFormat: UInt = UInt(XN_FLAG_SEP_CPLUS_SPC | ASN1_STRFLGS_ESC_CTRL | ASN1_STRFLGS_ESC_MSB)

    /// Prints an `X509_NAME`.
    static func text(of name: OpaquePointer?) -> String { text { X509_NAME_print_ex($0, name, 0, nameFormat) } }

    private static func text(_ write: (OpaquePointer?) -> Int32) -> String {
        let memory: OpaquePointer? = BIO_new(BIO_s_mem())
        defer { BIO_free(memory) }
        _ = write(memory)
        var bytes: [UInt8] = Array(repeating: 0, count: 400)
        let count: Int32 = BIO_read(memory, &bytes, Int32(bytes.count))
        return String(decoding: bytes.prefix(Int(max(count, 0))), as: UTF8.self)
    }

    static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> Int64 {
        var fields = tm()
        return ASN1_TIME_to_tm(time, &fields) == 1 ? Int64(timegm(&fields)) : 0
    }

    static func date(_ seconds: Int64) -> String {
        var (seconds, fields): (time_t, tm) = (time_t(seconds), tm())
        gmtime_r(&seconds, &fields)
        var text: [UInt8] = Array(repeating: 0, count: 40)
        let count: Int = strftime(&text, text.count, "%Y-%m-%d %H:%M:%S UTC", &fields)
        return String(decoding: text.prefix(count), as: UTF8.self)
    }
}
