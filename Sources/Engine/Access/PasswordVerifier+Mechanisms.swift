// SPDX-License-Identifier: Apache-2.0

package import Model

extension PasswordVerifier {
    /// Nil if there is no credential. Without one for SHA-256, its keys are zeros, which no password matches.
    package init?(credentials: [SCRAMMechanism: SCRAMCredential]) {
        guard let salt = credentials.values.first?.salt else { return nil }
        self.init(credentials[.sha256] ?? .unusable(.sha256, seed: salt))
        sha1 = credentials[.sha1]
    }

    package var credentials: [SCRAMMechanism: SCRAMCredential] {
        var all: [SCRAMMechanism: SCRAMCredential] = storedKey.contains { $0 != 0 } ? [.sha256: sha256] : [:]
        all[.sha1] = sha1
        return all
    }

    /// The mechanisms with which the password can be proved.
    package var mechanisms: [SCRAMMechanism] { SCRAMMechanism.allCases.filter { credentials[$0] != nil } }
}

extension SCRAMCredential {
    /// MongoDB's default.
    private static let sha1Iterations: Int = 10_000

    /// Hashes a password for MongoDB's form of SCRAM-SHA-1, which takes milliseconds. Nil if OpenSSL forbids MD5.
    package static func sha1(user: String, password: String, random: () -> UInt64) -> SCRAMCredential? {
        guard let digest = Crypto.md5(Array("\(user):mongo:\(password)".utf8)) else { return nil }
        let salt: [UInt8] = (0..<SCRAMMechanism.sha1.saltSize).map { _ in UInt8(truncatingIfNeeded: random()) }
        return SCRAMKeys(password: TextDigits.hexadecimal(digest), salt: salt, iterations: sha1Iterations, .sha1).credential
    }

    /// One that no proof matches, but whose challenge looks like any other.
    package static func unusable(_ mechanism: SCRAMMechanism, seed: [UInt8]) -> SCRAMCredential {
        let key: [UInt8] = Array(repeating: 0, count: mechanism.digestSize)
        return SCRAMCredential(
            iterations: mechanism == .sha1 ? sha1Iterations : PasswordVerifier.defaultIterations,
            salt: Array(Crypto.sha256(seed).prefix(mechanism.saltSize)),
            storedKey: key,
            serverKey: key
        )
    }

    /// Parses the salt, the stored key and the server key. Nil if one is malformed, or `iterations` is out of range.
    package init?(_ mechanism: SCRAMMechanism, iterations: Int, base64 texts: [String]) {
        let parts: [[UInt8]] = texts.map { Crypto.bytes(base64: $0.utf8) ?? [] }
        guard PasswordVerifier.iterationRange.contains(iterations), parts.count == 3, (8...64).contains(parts[0].count),
            parts[1].count == mechanism.digestSize, parts[2].count == mechanism.digestSize
        else { return nil }
        self.init(iterations: iterations, salt: parts[0], storedKey: parts[1], serverKey: parts[2])
    }
}
