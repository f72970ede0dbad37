// SPDX-License-Identifier: Apache-2.0

import Access
import CQLProtocol
internal import Node
import Transport

/// SASL PLAIN (RFC 4616) on the CQL ports.
struct PlainAuthenticator: CQLAuthenticator {
    let node: Node

    var className: String { "org.apache.cassandra.auth.PasswordAuthenticator" }

    func logIn(token: [UInt8], client: String, _ done: @escaping @Sendable (Result<Principal, CQLError>) -> Void) {
        guard let (user, password) = Self.credentials(in: token) else {
            let text: String = "Expected a SASL PLAIN token in UTF-8: NUL, the user name, NUL, the password"
            node.audit.record(AuditEvent(.loginFailure, user: nil, client: client, port: .cql, action: "login", error: text))
            return done(.failure(CQLError(.badCredentials, text)))
        }
        node.logins.logIn(user: user, password: password, client: client, port: .cql) { outcome in
            done(outcome.mapError { CQLError($0 == .overloaded ? .overloaded : .badCredentials, $0.description) })
        }
    }

    /// Nil if the token is malformed, or asks to act as another user.
    static func credentials(in token: [UInt8]) -> (user: String, password: String)? {
        let parts: [ArraySlice<UInt8>] = token.split(separator: 0, maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count == 3, parts[0].isEmpty || parts[0] == parts[1],
            let user = String(validating: parts[1], as: UTF8.self), let password = String(validating: parts[2], as: UTF8.self)
        else { return nil }
        return (user, password)
    }

    func isLoggedIn(_ principal: Principal) -> Bool { node.privileges(of: principal).isLoggedIn }

    func noteRefusal(of opcode: Opcode, client: String) {
        node.audit.record(AuditEvent(.refusal, user: nil, client: client, port: .cql, action: opcode.name, error: "not logged in"))
    }
}
