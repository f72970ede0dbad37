// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQL
internal import CQLProtocol
internal import Environment
import Glibc
internal import Model
internal import Synchronization
internal import ToolSupport

/// One run of `tholos export`: connects a source to a file and reports on standard error.
struct ExportRun {
    let command: ExportCommand
    let source: ExportSource
    let file: ExportFile

    /// Returns the exit code.
    static func start(_ command: ExportCommand) async -> Int32 {
        Interruption.catchSignals()
        let source = ExportSource(command)
        var (code, consequence): (Int32, String) = (0, "")
        do throws(ExportError) {
            let file = try ExportFile(path: command.path, compression: command.chosenCompression())
            if !command.quiet, let warning = command.nameWarning { say("Warning: \(warning); the option wins.") }
            defer {
                if file.byteCount > 0 { consequence = file.isStream ? "The output is incomplete." : "No file was written." }
            }
            try await ExportRun(command: command, source: source, file: file).run()
        } catch {
            // A position is of use only in a statement that the user wrote.
            let message = command.isStatement ? "\(error)" : "\(error)".replacing(#/^line \d+:\d+ /#, with: "")
            say("tholos export: \(message)" + (consequence.isEmpty ? "" : "\n" + consequence))
            code = error.exitCode
        }
        if let warning = await source.close() { say("Warning: \(warning)") }
        return code
    }

    static func say(_ text: String) { show(TerminalText.escaped(text, keepingLayout: true) + "\n") }
    static func show(_ text: String) { _ = StandardOutput.write(Array(text.utf8), to: STDERR_FILENO) }

    private func run() async throws(ExportError) {
        let name = command.first ?? ""
        if !command.isStatement, command.documents || command.query != nil { return try await exportCollection(name) }
        let table = TableName(name)
        if command.isStatement {
            try Self.requireSelect(command.query ?? "")
        } else if table == nil {
            throw .usage("expected KEYSPACE.TABLE, got \"\(name)\"; a statement needs --query, a collection --documents")
        }
        let fetch = try await source.rows()
        var export = RowExport(style: try command.style(isCollection: false), fetch: fetch)
        (export.parallelism, export.pageSize) = (command.parallel ?? 8, command.pageSize)
        guard !command.isStatement, let table else {
            return try await writing("row") { write throws(ExportError) in
                try await export.run(query: command.query ?? "", write: write)
            }
        }
        let all = try await fetch("SELECT * FROM \(table.cql) LIMIT 1", 1, nil).metadata.columns.columns
        if all.map(\.name) == ["id", "doc"], try await Self.isCollection(table, fetch) {
            return try await exportCollection("\(table)")
        }
        var selection = TableSelection(table: table.cql)
        selection.columns = command.columnNames.map { name in
            let exact = name.count > 1 && name.hasPrefix("\"") && name.hasSuffix("\"") ? String(name.dropFirst().dropLast()) : name
            return CQLIdentifier.quoted(exact != name || all.contains { $0.name == name } ? exact : name.lowercased())
        }
        (selection.includesTTL, selection.includesWriteTime) = (command.ttl, command.writetime)
        // The readers of a file without a header count its fields.
        selection.includesLiveness = !command.noHeader
        let lacksLiveness = Mutex(command.noHeader && command.ttl && !all.contains { $0.type == .counter })
        export.onMissingLiveness = { lacksLiveness.withLock { $0 = true } }
        try await writing("row") { write throws(ExportError) in try await export.run(selection, write: write) }
        guard lacksLiveness.withLock({ $0 }) else { return }
        let cause = command.noHeader ? "--no-header leaves out" : "nodes before 0.3.0 do not give"
        Self.say(
            "Warning: \(cause) the rows' own ttl() and writetime(). An imported row expires with its values, or never if it has none."
        )
    }

    /// CQL shows a collection as a table (id, doc) with a fixed comment.
    private static func isCollection(_ name: TableName, _ fetch: RowExport.Fetch) async throws(ExportError) -> Bool {
        let (keyspace, table) = (CQLIdentifier.stringLiteral(name.keyspace), CQLIdentifier.stringLiteral(name.table))
        let query = "SELECT comment FROM system_schema.tables WHERE keyspace_name = \(keyspace) AND table_name = \(table)"
        return try await fetch(query, 1, nil).arrays == [[Array("document collection, read-only in CQL".utf8)]]
    }

    private static func requireSelect(_ query: String) throws(ExportError) {
        let statement: Statement
        do {
            statement = try CQLParser.parse(query).statement
        } catch {
            throw .usage("--query: \(error)")
        }
        guard case .select = statement else { throw .usage("--query: expected a SELECT statement, got \(statement.title)") }
    }

    static func collectionName(_ name: String) throws(ExportError) -> (database: String, collection: String) {
        let parts = name.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, !parts.contains("") else { throw .usage("expected DATABASE.COLLECTION, got \"\(name)\"") }
        return (parts[0], parts[1])
    }

    private func exportCollection(_ name: String) async throws(ExportError) {
        let (database, collection) = try Self.collectionName(name)
        guard !command.ttl, !command.writetime else { throw .usage("--ttl and --writetime are for tables, not collections") }
        let filter: Value
        do {
            filter = try ExtendedJSON.parse(command.query ?? "{}")
        } catch {
            throw .usage("--query: \(error.message)")
        }
        guard let filter = filter.asDocument else { throw .usage("--query: expected a JSON object such as {\"paid\": true}") }
        let export = CollectionExport(
            endpoint: try await source.documents(),
            database: database,
            collection: collection,
            style: try command.style(isCollection: true),
            filter: filter,
            fields: command.columnNames,
            batchSize: command.pageSize
        )
        try await writing("document") { write throws(ExportError) in try await export.run(write: write) }
    }

    /// Gives `produce` a function that writes to the file, and finishes the file if it returns.
    private func writing(_ unit: String, _ produce: (RowExport.Write) async throws(ExportError) -> Void) async throws(ExportError) {
        let isTerminal = isatty(STDERR_FILENO) == 1
        // Progress would garble rows that go to the same terminal.
        let showsProgress = !command.quiet && !(command.path == nil && isatty(STDOUT_FILENO) == 1)
        var progress = ExportProgress(unit: unit, isTerminal: isTerminal && showsProgress, clock: SystemClock())
        do throws(ExportError) {
            defer { progress.status.erase().map(Self.show) }
            try await produce { chunk throws(ExportError) in
                if Interruption.bySignal.isRequested { throw .interrupted }
                try file.write(chunk.bytes)
                if let line = progress.add(chunk, byteCount: file.byteCount), showsProgress { Self.show(line) }
            }
            try file.finish()
        } catch {
            // A table that is dropped meanwhile is no mistake in the arguments.
            if case .usage(let text) = error, file.byteCount > 0 { throw .failure(text) }
            throw error
        }
        if !command.quiet { Self.say(progress.summary(byteCount: file.byteCount, destination: command.path ?? "standard output")) }
    }
}
