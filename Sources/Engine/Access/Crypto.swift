// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CCrypto
internal import CICU

/// The raw values are the names in SASL.
package enum SCRAMMechanism: String, Sendable, CaseIterable {
    case sha1 = "SCRAM-SHA-1"
    case sha256 = "SCRAM-SHA-256"

    var digestSize: Int { self == .sha1 ? 20 : 32 }
    /// libmongoc accepts no other length.
    var saltSize: Int { digestSize - 4 }
    fileprivate var algorithm: OpaquePointer? { self == .sha1 ? EVP_sha1() : EVP_sha256() }
}

/// The primitives of SCRAM, from OpenSSL and ICU, and libxcrypt's bcrypt.
package enum Crypto {
    static let digestSize: Int = 32

    /// Set if OpenSSL is configured so that it computes nothing. The other functions must not be called then.
    package static let problem: String? =
        digest([], by: EVP_sha256()) != nil
        ? nil
        : "OpenSSL cannot compute SHA-256; install the provider that openssl.cnf asks for, or set OPENSSL_CONF to another file"

    private static func digest(_ data: [UInt8], by algorithm: OpaquePointer?) -> [UInt8]? {
        var (digest, size): ([UInt8], UInt32) = (Array(repeating: 0, count: digestSize), 0)
        return EVP_Digest(data, data.count, &digest, &size, algorithm, nil) == 1 ? Array(digest.prefix(Int(size))) : nil
    }

    /// Nil if OpenSSL forbids MD5, as it does in FIPS mode.
    static func md5(_ data: [UInt8]) -> [UInt8]? { digest(data, by: EVP_md5()) }

    static func sha256(_ data: [UInt8]) -> [UInt8] { hash(data, .sha256) }

    static func hash(_ data: [UInt8], _ mechanism: SCRAMMechanism) -> [UInt8] {
        let result: [UInt8] = digest(data, by: mechanism.algorithm) ?? []
        invariant(!result.isEmpty, "OpenSSL computes SHA-1 and SHA-256")
        return result
    }

    package static func hmac(key: [UInt8], _ data: [UInt8], _ mechanism: SCRAMMechanism = .sha256) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: mechanism.digestSize)
        let result = HMAC(mechanism.algorithm, key, Int32(key.count), data, data.count, &digest, nil)
        invariant(result != nil, "OpenSSL computes HMAC")
        return digest
    }

    static func pbkdf2(_ password: [UInt8], salt: [UInt8], iterations: Int, _ mechanism: SCRAMMechanism = .sha256) -> [UInt8] {
        var key = [UInt8](repeating: 0, count: mechanism.digestSize)
        let characters = password.map { CChar(truncatingIfNeeded: $0) }
        let status = PKCS5_PBKDF2_HMAC(
            characters,
            Int32(characters.count),
            salt,
            Int32(salt.count),
            Int32(iterations),
            mechanism.algorithm,
            Int32(mechanism.digestSize),
            &key
        )
        invariant(status == 1, "OpenSSL computes PBKDF2")
        return key
    }

    /// Hashes a password with the cost and salt of a bcrypt `hash`; nil if that is malformed.
    static func bcrypt(_ password: String, like hash: String) -> [UInt8]? {
        var scratch = [UInt8](repeating: 0, count: MemoryLayout<crypt_data>.size)
        return scratch.withUnsafeMutableBytes { scratch in
            crypt_rn(password, hash, scratch.baseAddress, Int32(scratch.count)).map { Array(String(cString: $0).utf8) }
        }
    }

    /// Compares in a time that does not depend on the contents.
    static func areEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool { a.count == b.count && CRYPTO_memcmp(a, b, a.count) == 0 }

    /// Nil unless `text` is canonical Base64.
    static func bytes(base64 text: some Collection<UInt8>) -> [UInt8]? {
        Base64.decode(String(decoding: text, as: UTF8.self)).flatMap { Base64.encode($0).utf8.elementsEqual(text) ? $0 : nil }
    }

    /// The text after SASLprep (RFC 4013); nil if it has a prohibited character.
    ///
    /// - Parameter isStored: also prohibits the characters that Unicode 3.2 lacks.
    static func saslPrepared(_ text: String, isStored: Bool = false) -> String? {
        if text.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) { return text }
        let source = Array(text.utf16)
        // NFKC expands a character to at most 18.
        var prepared = [UInt16](repeating: 0, count: source.count * 18 + 1)
        let count = sasl_prepare(
            source,
            Int32(clamping: source.count),
            &prepared,
            Int32(clamping: prepared.count),
            isStored ? 1 : 0
        )
        return count < 0 ? nil : String(decoding: prepared.prefix(Int(count)), as: UTF16.self)
    }
}
