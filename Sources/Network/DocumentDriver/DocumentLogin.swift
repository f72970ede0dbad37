// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Client
internal import Environment
internal import MongoProtocol

/// Logs a connection to the document port in, with SCRAM-SHA-256.
struct DocumentLogin {
    let credentials: ClientSettings.Credentials
    /// The node's address, for errors.
    let place: String
    /// Runs a command on that connection.
    let send: (Document) async throws(ClientError) -> Document

    func run() async throws(ClientError) {
        if let problem = Crypto.problem { throw .loginFailed(credentials, at: place, problem) }
        var exchange: SCRAMClient = SCRAMClient(user: credentials.user, password: credentials.password, random: SystemRandom().next)
        // The database admin knows every role by its full name.
        let first: Document = try await step([
            "saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": .binary(subtype: 0, exchange.clientFirst),
            "options": ["skipEmptyExchange": true], "$db": "admin",
        ])
        let proof: [UInt8]
        do { proof = try exchange.respond(to: Self.payload(of: first)) } catch { throw failure(error) }
        let last: Document = try await step([
            "saslContinue": 1, "conversationId": first["conversationId"] ?? .null, "payload": .binary(subtype: 0, proof),
            "$db": "admin",
        ])
        do { try exchange.verify(serverFinal: Self.payload(of: last)) } catch { throw failure(error) }
    }

    private func step(_ command: Document) async throws(ClientError) -> Document {
        let reply: Document = try await send(command)
        if let refusal = ServerFailure(reply) { throw .loginFailed(credentials, at: place, refusal.description) }
        return reply
    }

    private static func payload(of reply: Document) -> [UInt8] {
        guard case .binary(_, let bytes)? = reply["payload"] else { return [] }
        return bytes
    }

    private func failure(_ error: SCRAMError) -> ClientError {
        switch error {
        case .malformed(let reason): .loginFailed(credentials, at: place, reason)
        case .wrongProof: .loginFailed(credentials, at: place, "the server could not prove that it knows the password")
        }
    }
}
