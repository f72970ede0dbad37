// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model

/// Sessions exist on sight.
///
/// A node keeps nothing for one but its cursors; receipts of retryable writes expire by themselves.
enum SessionCommands {
    static let timeoutMinutes: Value = 30

    static let all: [Command] = [
        Command("startSession") { invocation in
            let random = invocation.operation.environment.random
            let id = UUID(random: random.next(), random.next())
            return ["id": ["id": .binary(subtype: 4, id.bytes)], "timeoutMinutes": timeoutMinutes]
        },
        Command("refreshSessions", fields: []) { (invocation) throws(DocumentError) in
            _ = try sessions(invocation)
            return Document()
        },
        Command("endSessions", fields: []) { (invocation) throws(DocumentError) in kill(try sessions(invocation), invocation) },
        Command("killSessions") { (invocation) throws(DocumentError) in
            let listed = try sessions(invocation)
            return kill(listed.isEmpty ? nil : listed, invocation)
        },
        Command("killAllSessions") { (invocation) throws(DocumentError) in
            // The list names users, and no session has one.
            try subjects(invocation).isEmpty ? kill(nil, invocation) : Document()
        },
        Command("killAllSessionsByPattern") { (invocation) throws(DocumentError) in
            let patterns = try subjects(invocation)
            guard !patterns.allSatisfy(\.isEmpty) else { return kill(nil, invocation) }
            return kill(Set(try patterns.compactMap { $0["lsid"]?.asDocument }.map(Invocation.sessionID)), invocation)
        },
    ]

    private static func subjects(_ invocation: Invocation) throws(DocumentError) -> [Document] {
        let arguments = invocation.arguments
        return try arguments.require(arguments.owner, arguments.documents(arguments.owner))
    }

    private static func sessions(_ invocation: Invocation) throws(DocumentError) -> Set<UUID> {
        Set(try subjects(invocation).map(Invocation.sessionID))
    }

    /// Closes the cursors that sessions have on this node; those of all sessions for nil.
    private static func kill(_ sessions: Set<UUID>?, _ invocation: Invocation) -> Document {
        invocation.service.cursors.close(sessions: sessions)
        return Document()
    }
}
