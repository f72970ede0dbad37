// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CCrypto
internal import CICU

/// The primitives of SCRAM-SHA-256, from OpenSSL and ICU, and libxcrypt's bcrypt.
package enum Crypto {
    static let digestSize: Int = 32

    static func sha256(_ data: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: digestSize)
        let status = EVP_Digest(data, data.count, &digest, nil, EVP_sha256(), nil)
        invariant(status == 1, "OpenSSL computes SHA-256")
        return digest
    }

    package static func hmac(key: [UInt8], _ data: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: digestSize)
        let result = HMAC(EVP_sha256(), key, Int32(key.count), data, data.count, &digest, nil)
        invariant(result != nil, "OpenSSL computes HMAC-SHA-256")
        return digest
    }

    static func pbkdf2(_ password: [UInt8], salt: [UInt8], iterations: Int) -> [UInt8] {
        var key = [UInt8](repeating: 0, count: digestSize)
        let characters = password.map { CChar(truncatingIfNeeded: $0) }
        let status = PKCS5_PBKDF2_HMAC(
            characters,
            Int32(characters.count),
            salt,
            Int32(salt.count),
            Int32(iterations),
            EVP_sha256(),
            Int32(digestSize),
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
    static func saslPrepared(_ text: String) -> String? {
        if text.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) { return text }
        let source = Array(text.utf16)
        // NFKC expands a character to at most 18.
        var prepared = [UInt16](repeating: 0, count: source.count * 18 + 1)
        let count = sasl_prepare(source, Int32(clamping: source.count), &prepared, Int32(clamping: prepared.count))
        return count < 0 ? nil : String(decoding: prepared.prefix(Int(count)), as: UTF16.self)
    }
}
