// SPDX-License-Identifier: Apache-2.0

package import BSON
package import MongoProtocol
internal import TextFormat

/// Runs a statement in the syntax of MongoDB's shell, as the commands that it stands for.
package struct OperationRunner {
    /// Sends a command to a database, and throws if its reply is an error.
    package typealias Send = (Document, _ database: String) async throws(ShellError) -> Document

    package enum Outcome {
        case help(String)
        /// The caller logs in, and asks for the password if there is none.
        case login(role: String, password: String?)
        case value(Value)
        /// `isPaged` is false if the statement asks for all documents at once.
        case cursor(DocumentCursor, isPaged: Bool)
    }

    package static let defaultDatabase: String = "test"

    private let send: Send

    package init(send: @escaping Send) { self.send = send }

    /// With `explains`, it returns the statement's plan instead.
    package func run(
        _ statement: String,
        database: String,
        constructors: Constructors,
        explains: Bool = false
    ) async throws(ShellError) -> Outcome {
        var operation: Operation = try MethodChain.operation(statement, database: database, constructors: constructors)
        if explains, operation.commands.first?.first?.name != "explain" { operation = try operation.explained(nil) }
        return try await run(operation)
    }

    /// Runs a call whose arguments a script has computed.
    package func run(_ steps: [MethodChain.Step], database: String, constructors: Constructors) async throws(ShellError) -> Outcome
    {
        try await run(try MethodChain.operation(steps, database: database, constructors: constructors))
    }

    private func run(_ operation: Operation) async throws(ShellError) -> Outcome {
        let replies: [Document] = try await replies(to: operation)
        switch operation.result {
        case .help(let text): return .help(text)
        case .login(let role, let password): return .login(role: role, password: password)
        case .replies(let value): return .value(value(replies))
        case .cursor: return .cursor(DocumentCursor(replies[0]), isPaged: true)
        case .all: return .cursor(DocumentCursor(replies[0]), isPaged: false)
        case .collected(let value): return .value(value(try await collect(replies[0])))
        case .length:
            var (cursor, count) = (DocumentCursor(replies[0]), Int64(0))
            while try await refill(&cursor) { count += Int64(cursor.take(.max).count) }
            return .value(.scriptNumber(count))
        }
    }

    /// Runs the commands in order.
    ///
    /// Write errors are failures, although their replies say `ok: 1`.
    private func replies(to operation: Operation) async throws(ShellError) -> [Document] {
        var replies: [Document] = []
        var failures: [ServerFailure] = []
        var written: Int64 = 0
        for command in operation.commands {
            let reply: Document = try await send(command, operation.database)
            replies.append(reply)
            written &+= reply["n"]?.asExactInt64 ?? 0
            failures += ServerFailure.ofWrites(in: reply)
            if !failures.isEmpty, command["ordered"] != false { break }
        }
        guard let first = failures.first.map({ ShellError($0) }) else { return replies }
        guard written > 0 || failures.count > 1 else { throw first }
        throw ShellError(name: first.name, message: first.message + "\nDocuments written: \(written); errors: \(failures.count)")
    }

    /// Fetches until the cursor has a document to take; false at its end.
    package func refill(_ cursor: inout DocumentCursor) async throws(ShellError) -> Bool {
        while cursor.batch.isEmpty, let getMore = cursor.getMore {
            cursor = DocumentCursor(try await send(getMore, cursor.database))
        }
        return !cursor.batch.isEmpty
    }

    package func collect(_ reply: Document) async throws(ShellError) -> [Document] {
        var (cursor, documents) = (DocumentCursor(reply), [Document]())
        while try await refill(&cursor) { documents += cursor.take(.max) }
        return documents
    }

    package func discard(_ cursor: DocumentCursor?) async {
        // If this fails, the server's timeout closes the cursor.
        if let cursor, let kill = cursor.kill { _ = try? await send(kill, cursor.database) }
    }
}

extension ShellError {
    package init(_ failure: ServerFailure) { self.init(name: failure.name, message: ValueText.escaped(failure.description)) }
}
