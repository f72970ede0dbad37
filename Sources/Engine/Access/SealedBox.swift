// SPDX-License-Identifier: Apache-2.0

internal import CCrypto

/// Deterministic authenticated encryption with AES-SIV (RFC 5297), for data that a client keeps for the server.
package struct SealedBox: Sendable {
    private static let tagSize: Int = 16
    /// Plain text is padded to a multiple of this, which hides the length of short content.
    private static let paddedSize: Int = 128

    private let key: [UInt8]

    package init(secret: [UInt8]) { key = Crypto.sha256(secret) }

    /// Nil if OpenSSL lacks the cipher.
    package func seal(_ plain: [UInt8]) -> [UInt8]? {
        var tag: [UInt8] = [UInt8](repeating: 0, count: Self.tagSize)
        let zeros: [UInt8] = [UInt8](repeating: 0, count: Self.paddedSize - 1 - plain.count % Self.paddedSize)
        return run(plain + [0x80] + zeros, tag: &tag, encrypts: true).map { tag + $0 }
    }

    /// Nil unless `seal` made the bytes with the same secret.
    package func open(_ sealed: [UInt8]) -> [UInt8]? {
        guard sealed.count > Self.tagSize else { return nil }
        var tag: [UInt8] = Array(sealed.prefix(Self.tagSize))
        guard let padded = run(Array(sealed.dropFirst(Self.tagSize)), tag: &tag, encrypts: false) else { return nil }
        return padded.lastIndex(of: 0x80).map { Array(padded[..<$0]) }
    }

    private func run(_ input: [UInt8], tag: inout [UInt8], encrypts: Bool) -> [UInt8]? {
        let cipher: OpaquePointer? = EVP_CIPHER_fetch(nil, "AES-128-SIV", nil)
        let context: OpaquePointer? = EVP_CIPHER_CTX_new()
        defer {
            EVP_CIPHER_CTX_free(context)
            EVP_CIPHER_free(cipher)
            ERR_clear_error()
        }
        var output: [UInt8] = [UInt8](repeating: 0, count: input.count)
        var rest: [UInt8] = [UInt8](repeating: 0, count: Self.tagSize)
        var count: Int32 = 0
        guard cipher != nil, context != nil, let length = Int32(exactly: input.count),
            EVP_CipherInit_ex(context, cipher, nil, key, nil, encrypts ? 1 : 0) == 1,
            encrypts || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(Self.tagSize), &tag) == 1,
            EVP_CipherUpdate(context, &output, &count, input, length) == 1,
            EVP_CipherFinal_ex(context, &rest, &count) == 1,
            !encrypts || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, Int32(Self.tagSize), &tag) == 1
        else { return nil }
        return output
    }
}
