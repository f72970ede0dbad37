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
final class Certificate: @unchecked Sendable {  // It never changes.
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

    var notValidBefore: time_t { Self.seconds(X509_get0_notBefore(handle)) }
    var notValidAfter: time_t { Self.seconds(X509_get0_notAfter(handle)) }

    /// Whether its issuer signed it with a hash that is weaker than SHA-1.
    var hasForgeableSignature: Bool {
        var hash: Int32 = NID_undef
        X509_get_signature_info(handle, &hash, nil, nil, nil)
        return [NID_md2, NID_md4, NID_md5, NID_mdc2, NID_sha].contains(hash)
    }

    var subject: String { Self.text { X509_NAME_print_ex($0, X509_get_subject_name(handle), 0, Self.nameFormat) } }
    var issuer: String { Self.text { X509_NAME_print_ex($0, X509_get_issuer_name(handle), 0, Self.nameFormat) } }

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
            && X509_verify(handle, X509_get0_pubkey(other.handle)) == 1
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

    private static func text(_ write: (OpaquePointer?) -> Int32) -> String {
        let memory: OpaquePointer? = BIO_new(BIO_s_mem())
        defer { BIO_free(memory) }
        _ = write(memory)
        var bytes: [UInt8] = Array(repeating: 0, count: 400)
        let count: Int32 = BIO_read(memory, &bytes, Int32(bytes.count))
        return String(decoding: bytes.prefix(Int(max(count, 0))), as: UTF8.self)
    }

    private static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> time_t {
        var fields = tm()
        return ASN1_TIME_to_tm(time, &fields) == 1 ? timegm(&fields) : 0
    }

    static func date(_ seconds: time_t) -> String {
        var (seconds, fields): (time_t, tm) = (seconds, tm())
        gmtime_r(&seconds, &fields)
        var text: [UInt8] = Array(repeating: 0, count: 40)
        let count: Int = strftime(&text, text.count, "%Y-%m-%d %H:%M:%S UTC", &fields)
        return String(decoding: text.prefix(count), as: UTF8.self)
    }
}
