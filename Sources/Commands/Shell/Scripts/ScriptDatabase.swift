// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Client
internal import ClientOptions
internal import MongoProtocol
import ShellLanguage
internal import ToolSupport

/// Answers a script's requests to the database, and holds its cursors and transactions.
final class ScriptDatabase {
    private unowned let shell: ShellSession
    private var cursors: [Int64: DocumentCursor] = [:]
    /// The open transactions, by the number of their session.
    private var transactions: [Int64: ShellTransaction] = [:]

    init(_ shell: ShellSession) { self.shell = shell }

    private var documents: DocumentSession { shell.documents }

    func answer(_ action: String, _ request: Document) async throws(ShellError) -> Value {
        // A session's transaction takes the place of the shell's own for one request.
        let session: Int64? = request["session"]?.asExactInt64
        if let session { swap(&documents.transaction, &transactions[session]) }
        defer { if let session { swap(&documents.transaction, &transactions[session]) } }
        switch action {
        case "start":
            try await documents.perform(.start)
            documents.transaction?.options = request["options"]?.asDocument ?? Document()
        case "commit": try await documents.perform(.commit)
        // A failed commit may have ended it.
        case "abort": if documents.transaction != nil { try await documents.perform(.abort) }
        case "connect": return .string(try await connect(to: request["text"]?.asString ?? ""))
        case "use": if let name = request["name"]?.asString { documents.use(name) } else { documents.isDatabaseReplaced = true }
        case "more", "close":
            guard let cursor = cursors.removeValue(forKey: request["id"]?.asExactInt64 ?? 0) else {
                throw .usage("the cursor was closed by an earlier error")
            }
            if action == "more" { return try await batch(of: cursor) }
            await documents.runner.discard(cursor)
        default:
            do { return try await call(request, isShown: action == "page") } catch {
                documents.transaction?.hasFailed = true
                throw error
            }
        }
        return .undefined
    }

    /// Aborts the transactions that are open when the shell ends, and returns whether there were any.
    func abortTransactions() async -> Bool {
        let sessions: [Int64] = Array(transactions.keys)
        for session in sessions { _ = try? await answer("abort", ["session": .int64(session)]) }
        return !sessions.isEmpty
    }

    private func call(_ request: Document, isShown: Bool) async throws(ShellError) -> Value {
        let steps: [MethodChain.Step] = (request["steps"]?.asArray ?? []).compactMap(\.asDocument).map {
            MethodChain.Step(name: $0["name"]?.asString ?? "", arguments: $0["values"]?.asArray)
        }
        let runner: OperationRunner = documents.runner
        let database: String = request["database"]?.asString ?? ""
        switch try await runner.run(steps, database: database, constructors: documents.constructors) {
        case .value(let value): return value
        case .help(let text): shell.console.write(text)
        case .login(let role, let password):
            try await shell.logIn(user: role, password: password)
            return ["ok": 1]
        case .cursor(let cursor, isPaged: true):
            guard isShown else { return try await batch(of: cursor) }
            // `it` would continue outside of the session.
            try await documents.show(cursor, pauses: request["session"]?.asExactInt64 == nil)
        case .cursor(var cursor, isPaged: false):
            var all: [Value] = []
            while try await runner.refill(&cursor) { all += cursor.take(.max).map(Value.document) }
            return .array(all)
        }
        return .undefined
    }

    private func batch(of start: DocumentCursor) async throws(ShellError) -> Value {
        var cursor: DocumentCursor = start
        _ = try await documents.runner.refill(&cursor)
        let batch: [Value] = cursor.take(.max).map(Value.document)
        if cursor.id != 0 { cursors[cursor.id] = cursor }
        return ["id": cursor.id == 0 ? .null : .int64(cursor.id), "batch": .array(batch)]
    }

    /// Accepts the address of the shell's own node, logs in if it has a user, and returns its database.
    private func connect(to text: String) async throws(ShellError) -> String {
        let address: DocumentAddress = try DocumentAddress(text)
        let wanted: [String] = address.hosts.map {
            ConnectionSecurity.place($0.host, $0.port.map(Int.init) ?? DocumentClient.defaultPort)
        }
        let (own, reason): (String, String) = (
            shell.backend.documents?.place ?? "", "a script has only the connection of its shell"
        )
        func numeric(_ place: String) -> String { place.replacing("localhost:", with: "127.0.0.1:") }
        guard wanted.map(numeric).contains(numeric(own)) else {
            throw .usage("expected the address \(own), not \(wanted[0]): \(reason)")
        }
        if let name = address.options.effective.filter({ documents.options.effective[$0.key] != $0.value }).keys.min() {
            throw .usage("give the option \(name) in the shell's own address too: \(reason)")
        }
        if let role = address.role { try await shell.logIn(user: role, password: address.password) }
        return address.database ?? OperationRunner.defaultDatabase
    }
}
