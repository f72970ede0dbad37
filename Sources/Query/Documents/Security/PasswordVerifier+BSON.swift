// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Bytes
internal import Model

/// The field `credentials` of MongoDB's user documents.
extension PasswordVerifier {
    private static let keyNames: [String] = ["salt", "storedKey", "serverKey"]

    static func parse(_ document: Document) throws(DocumentError) -> PasswordVerifier {
        var found: [SCRAMMechanism: SCRAMCredential] = [:]
        for mechanism in SCRAMMechanism.allCases {
            guard let fields = document[mechanism.rawValue]?.asDocument else { continue }
            let iterations: Int = Int(fields["iterationCount"]?.asExactInt64 ?? 0)
            found[mechanism] = SCRAMCredential(
                mechanism,
                iterations: iterations,
                base64: keyNames.compactMap { fields[$0]?.asString }
            )
            guard found[mechanism] == nil else { continue }
            let range: String = "\(iterationRange.lowerBound) to \(iterationRange.upperBound)"
            throw DocumentError(.badValue, "its \(mechanism.rawValue) keys are malformed, or do not have \(range) iterations")
        }
        guard let verifier = PasswordVerifier(credentials: found) else {
            throw DocumentError(.badValue, "it has no SCRAM password, and X.509, LDAP and Kerberos logins are not supported")
        }
        return verifier
    }

    var document: Document {
        var result: DocumentBuilder = DocumentBuilder()
        for mechanism in SCRAMMechanism.allCases {
            guard let keys = credentials[mechanism] else { continue }
            let texts: [Value] = [keys.salt, keys.storedKey, keys.serverKey].map { .string(Base64.encode($0)) }
            let fields: [(String, Value)] = [("iterationCount", .integer(keys.iterations))] + Array(zip(Self.keyNames, texts))
            result.append(mechanism.rawValue, .document(Document(fields)))
        }
        return result.finish()
    }
}
