// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Making and checking verifiers. `init(password:…)` and `matches` take milliseconds: never call them on a shard's thread.
extension PasswordVerifier {
    /// MongoDB's default.
    package static let defaultIterations: Int = 15_000
    /// From RFC 7677's minimum up to about a second of hashing.
    package static let iterationRange: ClosedRange<Int> = 4096...2_000_000
    /// In UTF-8 bytes.
    package static let passwordLengthMax: Int = 1024
    private static let saltSize: Int = SCRAMMechanism.sha256.saltSize
    private static let scheme: String = "SCRAM-SHA-256"
    /// Up to about a second of hashing; Cassandra's default is 10.
    private static let bcryptCosts: ClosedRange<Int> = 4...14
    /// What `init(text:)` accepts, for error messages.
    package static let textForms: String =
        "a salted_hash of system_auth.roles: \(scheme)$…, or Cassandra's $2a$… with a cost of at most \(bcryptCosts.upperBound)"

    /// Hashes a password with a new salt.
    package init(password: String, iterations: Int = defaultIterations, random: () -> UInt64) {
        let salt = (0..<Self.saltSize).map { _ in UInt8(truncatingIfNeeded: random()) }
        self = SCRAMKeys(password: password, salt: salt, iterations: iterations).verifier
    }

    package func matches(_ password: String) -> Bool {
        guard password.utf8.count <= Self.passwordLengthMax, Self.iterationRange.contains(iterations) else { return false }
        if let bcrypt {
            guard !password.utf8.contains(0), let hash = Crypto.bcrypt(password, like: bcrypt) else { return false }
            return Crypto.areEqual(hash, Array(bcrypt.utf8))
        }
        return Crypto.areEqual(SCRAMKeys(password: password, salt: salt, iterations: iterations).verifier.storedKey, storedKey)
    }

    /// A verifier that no password matches, so that a login as an unknown user looks like one with a wrong password.
    ///
    /// - Parameter secret: random bytes that stay the same between logins.
    package static func decoy(for user: String, secret: [UInt8]) -> PasswordVerifier {
        let digest = Crypto.hmac(key: secret, Array(user.utf8))
        let key = Crypto.hmac(key: secret, digest)
        return PasswordVerifier(iterations: defaultIterations, salt: Array(digest.prefix(saltSize)), storedKey: key, serverKey: key)
    }

    /// A keyed digest of a password and this verifier, for remembering a successful check without keeping the password.
    package func fingerprint(of password: String, secret: [UInt8]) -> [UInt8] {
        Crypto.hmac(key: secret, salt + storedKey + password.utf8)
    }

    /// Why a password cannot be set; nil if it can.
    ///
    /// The text never quotes the password.
    package static func problem(withPassword password: String) -> String? {
        if password.utf8.count > passwordLengthMax { return "The password is longer than the limit of \(passwordLengthMax) bytes" }
        if password.utf8.contains(0) { return "The password can't contain a NUL character" }
        return (Crypto.saslPrepared(password) ?? password).isEmpty ? "The password can't be empty" : Crypto.problem
    }

    /// Whether MongoDB's drivers can send the password: they refuse what SASLprep prohibits.
    package static func passesSASLprep(_ password: String) -> Bool { Crypto.saslPrepared(password, isStored: true) != nil }

    /// The form of RFC 5803, which PostgreSQL also uses: `SCRAM-SHA-256$iterations:salt$storedKey:serverKey`.
    ///
    /// An imported bcrypt hash is returned as it came.
    package var text: String {
        bcrypt ?? "\(Self.scheme)$\(iterations):\(Base64.encode(salt))$\(Base64.encode(storedKey)):\(Base64.encode(serverKey))"
    }

    /// Parses `text`.
    package init?(text: String) {
        let parts = text.split(separator: "$", omittingEmptySubsequences: false).map {
            $0.split(separator: ":", omittingEmptySubsequences: false)
        }
        if parts.map(\.count) == [1, 1, 1, 1], parts[0][0].isEmpty, ["2a", "2b", "2y"].contains(parts[1][0]) {
            let isDigit = { (byte: UInt8) in (0x2E...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20) }
            guard parts[2][0].utf8.count == 2, Self.bcryptCosts.contains(Int(parts[2][0]) ?? 0), parts[3][0].utf8.count == 53,
                parts[3][0].utf8.allSatisfy(isDigit)
            else { return nil }
            let salt = Array(Crypto.sha256(Array(text.utf8)).prefix(Self.saltSize))
            let noKey = [UInt8](repeating: 0, count: Crypto.digestSize)
            self.init(iterations: Self.defaultIterations, salt: salt, storedKey: noKey, serverKey: noKey)
            bcrypt = text
            return
        }
        guard parts.map(\.count) == [1, 2, 2], parts[0][0] == Self.scheme,
            let iterations = Int(parts[1][0]),
            let keys = SCRAMCredential(.sha256, iterations: iterations, base64: ([parts[1][1]] + parts[2]).map { String($0) })
        else { return nil }
        self.init(keys)
    }
}

/// The keys that RFC 5802 derives from a password.
struct SCRAMKeys {
    let clientKey: [UInt8]
    let credential: SCRAMCredential

    var verifier: PasswordVerifier { PasswordVerifier(credential) }

    /// A password that SASLprep prohibits is hashed as it is, as in PostgreSQL, because CQL allows any text.
    init(password: String, salt: [UInt8], iterations: Int, _ mechanism: SCRAMMechanism = .sha256) {
        let prepared: [UInt8] = Array((Crypto.saslPrepared(password) ?? password).utf8)
        let salted = Crypto.pbkdf2(prepared, salt: salt, iterations: iterations, mechanism)
        clientKey = Crypto.hmac(key: salted, Array("Client Key".utf8), mechanism)
        let (storedKey, serverKey) = (
            Crypto.hash(clientKey, mechanism), Crypto.hmac(key: salted, Array("Server Key".utf8), mechanism)
        )
        credential = SCRAMCredential(iterations: iterations, salt: salt, storedKey: storedKey, serverKey: serverKey)
    }
}
