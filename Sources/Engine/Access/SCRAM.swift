// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

// SCRAM (RFC 5802 and RFC 7677), without channel binding.

package enum SCRAMError: Error, Equatable, Sendable {
    /// A message breaks the protocol. The text quotes nothing of it.
    case malformed(String)
    /// The other side does not know the password.
    case wrongProof
}

/// The server's side of one exchange.
///
/// No step hashes a password, so all are cheap.
package struct SCRAMServer: Sendable {
    /// The name that the client claims.
    package let user: String
    package let mechanism: SCRAMMechanism
    private let header: [UInt8]
    private let clientFirstBare: [UInt8]
    private let clientNonce: [UInt8]
    private var challenged: (verifier: SCRAMCredential, nonce: [UInt8], serverFirst: [UInt8])?

    package init(clientFirst: [UInt8], mechanism: SCRAMMechanism = .sha256) throws(SCRAMError) {
        self.mechanism = mechanism
        let fields = try SCRAMMessage(clientFirst).fields
        guard fields.count >= 4 else { throw .malformed("the first SCRAM message needs a header, a user name and a nonce") }
        guard ["n", "y"].contains(where: { $0.utf8.elementsEqual(fields[0]) }) else {
            throw .malformed("SCRAM channel binding is not supported")
        }
        header = Array(clientFirst.prefix(fields[0].count + fields[1].count + 2))
        clientFirstBare = Array(clientFirst.dropFirst(header.count))
        let bare = try SCRAMMessage(clientFirstBare)
        let name = try bare.value("n", at: 0)
        guard fields[1].isEmpty || fields[1].elementsEqual(Array("a=".utf8) + name) else {
            throw .malformed("the SCRAM authorization identity must be the user name")
        }
        user = try Self.unescaped(name)
        clientNonce = try bare.value("r", at: 1)
    }

    /// Returns the server-first message.
    ///
    /// For an unknown user, pass a decoy.
    package mutating func challenge(_ verifier: SCRAMCredential, random: () -> UInt64) -> [UInt8] {
        let nonce = clientNonce + SCRAMMessage.nonce(random).utf8
        let message = Array("r=".utf8) + nonce + ",s=\(Base64.encode(verifier.salt)),i=\(verifier.iterations)".utf8
        challenged = (verifier, nonce, message)
        return message
    }

    /// Checks the client's proof, and returns the server-final message.
    package func finish(clientFinal: [UInt8]) throws(SCRAMError) -> [UInt8] {
        guard let (verifier, nonce, serverFirst) = challenged else { throw .malformed("the SCRAM exchange has not started") }
        let message = try SCRAMMessage(clientFinal)
        guard Crypto.bytes(base64: try message.value("c", at: 0)) == header, try message.value("r", at: 1) == nonce else {
            throw .malformed("the final SCRAM message belongs to another exchange")
        }
        let encoded = try message.value("p", at: message.fields.count - 1)
        guard let proof = Crypto.bytes(base64: encoded), proof.count == mechanism.digestSize else {
            throw .malformed("the SCRAM proof must be \(mechanism.digestSize) bytes in Base64")
        }
        let signed = SCRAMMessage.signed(clientFirstBare, serverFirst, Array(clientFinal.dropLast(encoded.count + 3)))
        let clientKey = zip(proof, Crypto.hmac(key: verifier.storedKey, signed, mechanism)).map { $0 ^ $1 }
        guard Crypto.areEqual(Crypto.hash(clientKey, mechanism), verifier.storedKey) else { throw .wrongProof }
        return Array("v=\(Base64.encode(Crypto.hmac(key: verifier.serverKey, signed, mechanism)))".utf8)
    }

    private static func unescaped(_ name: [UInt8]) throws(SCRAMError) -> String {
        let parts = name.split(separator: UInt8(ascii: "="), omittingEmptySubsequences: false)
        var bytes = Array(parts[0])
        for part in parts.dropFirst() {
            let isComma = part.starts(with: "2C".utf8)
            guard isComma || part.starts(with: "3D".utf8) else { throw .malformed("the SCRAM user name has an unescaped '='") }
            bytes += [isComma ? UInt8(ascii: ",") : UInt8(ascii: "=")] + part.dropFirst(2)
        }
        guard let user = String(validating: bytes, as: UTF8.self) else { throw .malformed("the SCRAM user name is not UTF-8") }
        return user
    }
}

/// The client's side of one exchange.
package struct SCRAMClient: Sendable {
    private let password: String
    private let nonce: String
    private let clientFirstBare: [UInt8]
    private var serverSignature: [UInt8]?

    package init(user: String, password: String, random: () -> UInt64) {
        self.init(user: user, password: password, nonce: SCRAMMessage.nonce(random))
    }

    package init(user: String, password: String, nonce: String) {
        self.password = password
        self.nonce = nonce
        let name = user.unicodeScalars.map { $0 == "=" ? "=3D" : $0 == "," ? "=2C" : String($0) }.joined()
        clientFirstBare = Array("n=\(name),r=\(nonce)".utf8)
    }

    package var clientFirst: [UInt8] { Array("n,,".utf8) + clientFirstBare }

    /// Hashes the password, and returns the client-final message.
    package mutating func respond(to serverFirst: [UInt8]) throws(SCRAMError) -> [UInt8] {
        let message = try SCRAMMessage(serverFirst)
        let combined = try message.value("r", at: 0)
        guard combined.starts(with: nonce.utf8), combined.count > nonce.utf8.count else {
            throw .malformed("the server's SCRAM nonce does not extend the client's")
        }
        guard let salt = Crypto.bytes(base64: try message.value("s", at: 1)) else {
            throw .malformed("the SCRAM salt is not Base64")
        }
        let range = PasswordVerifier.iterationRange
        guard let iterations = Int(String(decoding: try message.value("i", at: 2), as: UTF8.self)), range.contains(iterations)
        else {
            throw .malformed("the SCRAM iteration count must be from \(range.lowerBound) to \(range.upperBound)")
        }
        let keys = SCRAMKeys(password: password, salt: salt, iterations: iterations)
        let withoutProof = Array("c=biws,r=".utf8) + combined
        let signed = SCRAMMessage.signed(clientFirstBare, serverFirst, withoutProof)
        serverSignature = Crypto.hmac(key: keys.verifier.serverKey, signed)
        let proof = zip(keys.clientKey, Crypto.hmac(key: keys.verifier.storedKey, signed)).map { $0 ^ $1 }
        return withoutProof + ",p=\(Base64.encode(proof))".utf8
    }

    /// Checks that the server knows the verifier.
    package func verify(serverFinal: [UInt8]) throws(SCRAMError) {
        guard let serverSignature, let signature = Crypto.bytes(base64: try SCRAMMessage(serverFinal).value("v", at: 0)),
            Crypto.areEqual(signature, serverSignature)
        else { throw .wrongProof }
    }
}

/// The comma-separated fields of a message.
private struct SCRAMMessage {
    private static let sizeMax: Int = 4096
    let fields: [ArraySlice<UInt8>]

    init(_ bytes: [UInt8]) throws(SCRAMError) {
        guard bytes.count <= Self.sizeMax else {
            throw .malformed("a SCRAM message has \(bytes.count) bytes; the limit is \(Self.sizeMax)")
        }
        fields = bytes.split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false)
    }

    /// The non-empty value of the field `name=value` that must stand at `index`.
    func value(_ name: String, at index: Int) throws(SCRAMError) -> [UInt8] {
        guard fields.indices.contains(index), fields[index].count > 2, fields[index].starts(with: "\(name)=".utf8) else {
            throw .malformed("a SCRAM message lacks its attribute '\(name)'")
        }
        return Array(fields[index].dropFirst(2))
    }

    static func nonce(_ random: () -> UInt64) -> String { Base64.encode((0..<24).map { _ in UInt8(truncatingIfNeeded: random()) }) }

    /// RFC 5802's AuthMessage.
    static func signed(_ messages: [UInt8]...) -> [UInt8] { Array(messages.joined(separator: [UInt8(ascii: ",")])) }
}
