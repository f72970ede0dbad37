// SPDX-License-Identifier: Apache-2.0

private import CMessageDigest

/// Hashes that others compute too, by the names that Java's `MessageDigest` gives them.
package enum SecureHash: String, CaseIterable {
    case md5 = "MD5"
    case sha1 = "SHA-1"
    case sha256 = "SHA-256"
    case sha384 = "SHA-384"
    case sha512 = "SHA-512"

    /// - Parameter name: in any case; `SHA` and `SHA1` are names of SHA-1.
    package init?(name: String) {
        let name = name.uppercased()
        self.init(rawValue: ["SHA", "SHA1"].contains(name) ? "SHA-1" : name)
    }

    package func hash(_ bytes: [UInt8]) -> [UInt8] {
        switch self {
        case .md5: Self.hash(bytes, MD5_CTX(), MD5_DIGEST_LENGTH, MD5Init, MD5Update, MD5Final)
        case .sha1: Self.hash(bytes, SHA1_CTX(), SHA1_DIGEST_LENGTH, SHA1Init, SHA1Update, SHA1Final)
        case .sha256: Self.hash(bytes, SHA2_CTX(), SHA256_DIGEST_LENGTH, SHA256Init, SHA256Update, SHA256Final)
        case .sha384: Self.hash(bytes, SHA2_CTX(), SHA384_DIGEST_LENGTH, SHA384Init, SHA384Update, SHA384Final)
        case .sha512: Self.hash(bytes, SHA2_CTX(), SHA512_DIGEST_LENGTH, SHA512Init, SHA512Update, SHA512Final)
        }
    }

    /// All of them are made in the same three steps, with a state of their own.
    private static func hash<State>(
        _ bytes: [UInt8],
        _ initial: State,
        _ length: Int32,
        _ begin: (UnsafeMutablePointer<State>?) -> Void,
        _ add: (UnsafeMutablePointer<State>?, UnsafePointer<UInt8>?, Int) -> Void,
        _ end: (UnsafeMutablePointer<UInt8>?, UnsafeMutablePointer<State>?) -> Void
    ) -> [UInt8] {
        var state = initial
        begin(&state)
        add(&state, bytes, bytes.count)
        return [UInt8](unsafeUninitializedCapacity: Int(length)) { buffer, count in
            end(buffer.baseAddress, &state)
            count = Int(length)
        }
    }
}
