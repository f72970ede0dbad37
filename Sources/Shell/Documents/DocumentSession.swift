// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Client
internal import ClientOptions
internal import Environment
internal import MongoProtocol
import ShellLanguage
internal import TextFormat

/// The document half of a shell session: runs `db.…`, `it`, `show dbs` and `show collections`, and shows their results.
final class DocumentSession {
    /// The database of `db`.
    var database = OperationRunner.defaultDatabase
    /// Top-level field names of the results shown so far, for completion.
    private(set) var fieldNames: Set<String> = []

    private unowned let shell: ShellSession
    private let constructors: Constructors
    /// The cursor that `it` continues.
    private var open: DocumentCursor?
    private var transaction: ShellTransaction?

    private static let pageSize = 20
    private static let fieldNamesMax = 1000

    init(_ shell: ShellSession) {
        self.shell = shell
        constructors = Constructors(clock: shell.clock, random: SystemRandom()) { [console = shell.console] in
            console.flush()
            return PasswordPrompt.read(for: nil)
        }
    }

    /// Runs a statement and returns whether it succeeded; nil if it is not a statement about documents.
    func run(_ statement: String, place: ScriptPlace?) async -> Bool? {
        let words = Self.words(of: statement)
        let topic = words.count == 2 && words[0].lowercased() == "show" ? words[1].lowercased() : ""
        let isListing = ["dbs", "databases", "collections", "tables"].contains(topic)
        guard isListing || StatementScanner.begins(in: Array(statement.utf8.prefix(16))) else { return nil }
        let started = shell.clock.monotonicNanoseconds()
        do throws(ShellError) {
            guard shell.settings.format != .csv else { throw .usage("documents have no CSV form; choose the format table or json") }
            if isListing {
                try await topic.hasPrefix("d") ? showDatabases() : showCollections()
            } else if words == ["it"] {
                if let open { try await show(open, pauses: true) } else { shell.console.writeError("no cursor\n") }
            } else if statement.hasPrefix("session") {
                try await perform(ShellTransaction.Action(statement))
            } else {
                try await perform(statement)
            }
        } catch {
            if !statement.hasPrefix("session") { transaction?.hasFailed = true }
            return shell.report(error, of: statement, place: place)
        }
        shell.showTime(since: started)
        return true
    }

    /// The name in mongosh's `use NAME` or `use('NAME')`.
    ///
    /// With the keyword in capitals, or a quoted name, it is CQL's alone.
    static func usedName(in statement: String) -> String? {
        var words = words(of: statement)
        if words.count == 1, ["use('", "use(\""].contains(words[0].prefix(5)),
            words[0].hasSuffix(words[0].prefix(5).suffix(1) + ")")
        {
            words = ["use", words[0].dropFirst(5).dropLast(2)]
        }
        guard words.count == 2, words[0] == "use", !words[1].isEmpty, words[1].utf8.count < 64,
            words[1].utf8.allSatisfy({ $0 > 0x20 && !"/\\.\"'$".utf8.contains($0) }),
            ValueText.escaped(String(words[1])) == words[1]
        else { return nil }
        return String(words[1])
    }

    /// The first few words, up to a comment.
    private static func words(of statement: String) -> [Substring] {
        statement.prefix(200).split(whereSeparator: \.isWhitespace).prefix { !["--", "//", "/*"].contains($0.prefix(2)) }
    }

    // MARK: Commands

    private func send(_ command: Document, to database: String) async throws(ShellError) -> Document {
        guard let endpoint = shell.backend.documents else { throw .usage("this database has no documents") }
        let work = Task { () async -> Result<Document, ClientError> in
            do throws(ClientError) { return .success(try await endpoint.run(command, in: database)) } catch {
                return .failure(error)
            }
        }
        let watch = shell.console.whenInterrupted { work.cancel() }
        defer { watch?.cancel() }
        let reply = try await work.value.mapError { ShellError($0, place: endpoint.place) }.get()
        shell.hasLostConnection = false
        if let failure = ServerFailure(reply) { throw ShellError(failure) }
        return reply
    }

    private var runner: OperationRunner {
        OperationRunner { [self] (command, database) throws(ShellError) in
            let reads = ["find", "count", "distinct", "getMore", "killCursors"]
            if !reads.contains(command.first?.name ?? "") { shell.catalog.isStale = true }
            guard let adopted = transaction?.adopt(command) else { return try await send(command, to: database) }
            // A node adds these to the replies in a session. They are for drivers, and would only clutter the output.
            var reply: DocumentBuilder = DocumentBuilder()
            for field in try await send(adopted, to: database) where !["operationTime", "$clusterTime"].contains(field.name) {
                reply.append(field)
            }
            return reply.finish()
        }
    }

    /// Starts, commits or aborts the transaction.
    private func perform(_ action: ShellTransaction.Action) async throws(ShellError) {
        guard (transaction == nil) == (action == .start) else {
            throw .usage(action == .start ? "a transaction is open; commit or abort it first" : "no transaction is open")
        }
        await runner.discard(open.take())
        guard var ending = transaction.take() else { return transaction = ShellTransaction(random: SystemRandom()) }
        guard action == .commit, !ending.hasFailed else {
            do throws(ShellError) {
                if ending.isStarted { _ = try await send(ending.adopt(["abortTransaction": 1]), to: "admin") }
            } catch {
                // After any other error it is aborted already, or will be at its time limit.
                if error.name == "TransactionCommitted" { throw error }
            }
            if action == .commit { throw .usage("the transaction was aborted, because one of its statements failed") }
            return
        }
        guard ending.isStarted else { return }
        do {
            _ = try await send(ending.adopt(["commitTransaction": 1]), to: "admin")
        } catch {
            // After any other error, a second commit tells the outcome.
            if !["NoSuchTransaction", "WriteConflict"].contains(error.name) { transaction = ending }
            throw error
        }
    }

    /// Aborts the transaction that is open when the shell ends, and returns whether there was one.
    func abortTransaction() async -> Bool { (try? await perform(.abort)) != nil }

    private func perform(_ statement: String) async throws(ShellError) {
        switch try await runner.run(statement, database: database, constructors: constructors) {
        case .help(let text): shell.console.write(text)
        case .login(let role, let password):
            try await shell.logIn(user: role, password: password)
            open = nil
            show(["ok": 1])
        case .value(let value): show(value)
        case .cursor(let cursor, let isPaged): try await show(cursor, pauses: isPaged)
        }
    }

    // MARK: Output

    private var isJSON: Bool { shell.settings.format == .json }
    private var text: DocumentText { DocumentText(colour: shell.paints, width: shell.console.width) }

    private func show(_ value: Value) {
        let values = value.asArray ?? [value]
        note(values.compactMap(\.asDocument))
        if isJSON { return shell.writeResult(values.map { ExtendedJSON.text($0) + "\n" }.joined()) }
        shell.writeResult((value.asString.map { ValueText.escaped($0) } ?? text.render(value)) + "\n")
    }

    /// Shows a page to a person, and everything to a script or a file.
    private func show(_ start: DocumentCursor, pauses: Bool) async throws(ShellError) {
        var cursor = start
        if open?.id != cursor.id { await runner.discard(open) }
        open = nil
        let chosen = shell.settings.pageSize
        let size = chosen == ShellSettings.pageSizeOnScreen ? Self.pageSize : chosen
        var page: [Document] = []
        while page.count < size, try await runner.refill(&cursor) { page += cursor.take(size - page.count) }
        let hasMore = try await runner.refill(&cursor)
        guard hasMore, !(pauses && shell.pausesBetweenPages) else {
            show(.array(page.map(Value.document)))
            guard hasMore else { return }
            open = cursor
            return shell.console.write("Type \"it\" for more\n")
        }
        note(page)
        var separator = "[\n  "
        while !page.isEmpty {
            let text = text
            for document in page.map(Value.document) {
                shell.writeResult(isJSON ? ExtendedJSON.text(document) + "\n" : separator + text.render(document, indent: 2))
                separator = ",\n  "
            }
            if shell.takeInterrupt() {
                await runner.discard(cursor)
                throw ShellError(interrupted: "Ctrl-C stopped the output; the result has more documents")
            }
            page = try await runner.refill(&cursor) ? Array(cursor.take(.max)) : []
        }
        if !isJSON { shell.writeResult("\n]\n") }
    }

    private func note(_ documents: [Document]) {
        guard shell.console.isInteractive else { return }
        for field in documents.joined() where fieldNames.count < Self.fieldNamesMax && DocumentText.isName(field.name) {
            fieldNames.insert(field.name)
        }
    }

    private func showDatabases() async throws(ShellError) {
        let databases = try await send(["listDatabases": 1], to: "admin")["databases"]?.asArray ?? []
        if isJSON { return show(.array(databases)) }
        let rows = databases.compactMap(\.asDocument).map { [$0["name"]?.asString ?? "", Self.size($0["sizeOnDisk"])] }
        for line in Text.table(rows, right: [1]) { shell.writeResult(line + "\n") }
    }

    private static func size(_ value: Value?) -> String {
        let bytes = UInt128(clamping: value?.asClampedInt64 ?? 0)
        guard let power = (1...4).last(where: { bytes >> (10 * $0) > 0 }) else { return "\(bytes) B" }
        let hundredths = (bytes * 100) >> (10 * power)
        return "\(hundredths / 100).\(hundredths / 10 % 10)\(hundredths % 10) \(["KiB", "MiB", "GiB", "TiB"][power - 1])"
    }

    private func showCollections() async throws(ShellError) {
        let plain: OperationRunner = OperationRunner(send: send)
        let found = try await plain.collect(try await send(["listCollections": 1, "nameOnly": true], to: database))
        for collection in found.sorted(by: { ($0["name"] ?? .null).compare($1["name"] ?? .null) < 0 }) {
            let name = ValueText.escaped(collection["name"]?.asString ?? "")
            shell.writeResult((isJSON ? ExtendedJSON.text(.document(collection)) : name) + "\n")
        }
    }
}

extension DocumentSession {
    static let helpTopic = HelpTopics.Topic(
        name: "DOCUMENTS",
        summary: "db.NAME.method(…), in the syntax of MongoDB's shell",
        text: """
            use NAME             choose a database; it is created by the first write
            show dbs             list the databases
            show collections     list the collections of the database
            db.NAME.method(…)    ends with its line, once all brackets are closed
            it                   show the next page of the last result

            session.startTransaction()    the statements that follow are one transaction,
            session.commitTransaction()   until it is committed
            session.abortTransaction()    or aborted

            db.help(), db.NAME.help() and db.NAME.find().help() list the methods.
            Values are JavaScript literals, /regex/, arithmetic on numbers, ObjectId(),
            ISODate(), new Date(), NumberInt(), NumberLong(), NumberDecimal(), Double(),
            UUID(), BinData(), Timestamp() and passwordPrompt(). There are no variables,
            loops or functions.
            """,
        examples: """
            db.orders.insertOne({ customer: 'ada', total: 12.5, at: new Date() })
            db.orders.find({ customer: /^a/ }).sort({ total: -1 }).limit(5)
            db.orders.updateMany({ total: { $gt: 10 } }, { $set: { large: true } })
            db.orders.aggregate([{ $group: { _id: '$customer', n: { $sum: 1 } } }])
            """
    )
}
