// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Environment
internal import Model
internal import Node

/// Sessions exist on sight.
///
/// A node keeps nothing for one but its cursors and its transaction; receipts of retryable writes expire by themselves.
enum SessionCommands {
    static let timeoutMinutes: Value = 30

    static let all: [Command] = [
        Command("startSession", needs: .login) { invocation in
            let random = invocation.operation.environment.random
            let id = UUID(random: random.next(), random.next())
            return ["id": ["id": .binary(subtype: 4, id.bytes)], "timeoutMinutes": timeoutMinutes]
        },
        Command("refreshSessions", needs: .login, fields: []) { (invocation) throws(DocumentError) in
            for session in try sessions(invocation) { invocation.service.cursors.refresh(session) }
            return Document()
        },
        Command("endSessions", needs: .login, fields: []) { (invocation) throws(DocumentError) in
            let listed = try sessions(invocation)
            return kill(invocation) { session, _ in listed.contains(session) }
        },
        Command("killSessions", needs: .login) { (invocation) throws(DocumentError) in
            let listed = try sessions(invocation)
            return kill(invocation) { listed.isEmpty ? $1 == invocation.operation.user : listed.contains($0) }
        },
        Command("killAllSessions", needs: .manageNode) { (invocation) throws(DocumentError) in
            let listed = try subjects(invocation)
            let users = users(listed, invocation)
            invocation.auditAsAdminCommand()
            return kill(invocation) { listed.isEmpty || $1.map(users.contains) == true }
        },
        Command("killAllSessionsByPattern", needs: .manageNode) { (invocation) throws(DocumentError) in
            let patterns = try subjects(invocation)
            for field in patterns.joined() where !["lsid", "users"].contains(field.name) {
                throw DocumentError(
                    .notImplemented,
                    "a pattern with \(field.name) is not supported; choose sessions by lsid or users"
                )
            }
            invocation.auditAsAdminCommand()
            guard !patterns.allSatisfy(\.isEmpty) else { return kill(invocation) { _, _ in true } }
            let ids = patterns.compactMap { $0["lsid"]?.asDocument }
            let users = users(patterns.flatMap { $0["users"]?.asArray ?? [] }.compactMap(\.asDocument), invocation)
            for id in ids { _ = try Invocation.sessionID(id, of: nil) }
            return kill(invocation) { session, user in
                user.map(users.contains) == true || ids.contains { (try? Invocation.sessionID($0, of: user)) == session }
            }
        },
    ]

    /// The ids of the users that exist among `{user, db}` documents.
    private static func users(_ names: [Document], _ invocation: Invocation) -> Set<UUID> {
        let roles = invocation.service.node.schema.roles
        return Set(names.compactMap { roles.account($0["user"]?.asString ?? "", database: $0["db"]?.asString ?? "")?.id })
    }

    private static func subjects(_ invocation: Invocation) throws(DocumentError) -> [Document] {
        let arguments = invocation.arguments
        return try arguments.require(arguments.owner, arguments.documents(arguments.owner))
    }

    private static func sessions(_ invocation: Invocation) throws(DocumentError) -> Set<UUID> {
        let user = invocation.operation.user
        return Set(try subjects(invocation).map { (lsid) throws(DocumentError) in try Invocation.sessionID(lsid, of: user) })
    }

    /// Ends the cursors and transactions that the chosen sessions have on this node.
    private static func kill(_ invocation: Invocation, where isChosen: (_ session: UUID, _ user: UUID?) -> Bool) -> Document {
        invocation.service.cursors.close { cursor in cursor.session.map { isChosen($0, cursor.operation.user) } ?? false }
        invocation.service.transactions.abort(because: "its session was ended", where: isChosen)
        return Document()
    }
}
