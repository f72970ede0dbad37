// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import Client
internal import ClientOptions
internal import Environment
internal import Model
package import ToolSupport

/// What the shell lends to an import that runs at its prompt.
package struct ImportPrompt: Sendable {
    /// Opens the shell's database for rows. Closing the target leaves the shell connected.
    let openTarget: @Sendable () async throws(ImportError) -> any ImportTarget
    /// Nil if the shell does not know the node's document port.
    let documents: (any DocumentEndpoint)?
    /// The keyspace in use, as it is stored.
    let keyspace: String?
    let interruption: Interruption
    /// Whether standard output is reserved for the JSON or CSV of queries.
    let keepsOutputClear: Bool

    package init(
        documents: (any DocumentEndpoint)?,
        keyspace: String?,
        interruption: Interruption,
        keepsOutputClear: Bool,
        openTarget: @escaping @Sendable () async throws(ImportError) -> any ImportTarget
    ) {
        self.documents = documents.map(BorrowedEndpoint.init)
        self.keyspace = keyspace
        self.interruption = interruption
        self.keepsOutputClear = keepsOutputClear
        self.openTarget = openTarget
    }
}

/// The shell's `IMPORT`, which takes the arguments of `tholos import` for files.
extension ImportCommand {
    private static let connectionOptions: Set<Substring> =
        targetOptions.subtracting(["--documents", "--quiet"]).union(["--port", "--password"])
    private static let serverOptions: Set<Substring> = dumpOptions.union(copyOptions).union(ComparisonArguments.names).union([
        "--undo"
    ])

    /// Imports into the shell's database, and returns the exit code that `tholos import` would have.
    package static func run(_ words: [String], at prompt: ImportPrompt) async throws(ImportError) -> Int32 {
        try refuseForeignOptions(in: words)
        var command: ImportCommand
        do { command = try parse(words) } catch {
            let ending: Termination? = error as? Termination
            let text: String = ending?.text ?? "\(error)"
            guard ending?.code == .success else {
                throw .usage(String(text.prefix { $0 != "\n" }.trimmingPrefix("Error: ")))
            }
            output(isQuiet: true, at: prompt).line(text)
            return ImportExit.complete
        }
        command.prompt = prompt
        let background: ThreadPoolExecutor = ThreadPoolExecutor(threads: 2)
        defer { background.stop() }
        let environment: Environment =
            Environment(fileSystem: POSIXFileSystem(), clock: SystemClock(), random: SystemRandom(), background: background)
        command.qualifyTable(environment)
        return try await command.importAtPrompt(environment)
    }

    /// The message names only the option, since its value may be a password.
    private static func refuseForeignOptions(in words: [String]) throws(ImportError) {
        for option in words.map({ word in word.prefix { $0 != "=" } }) {
            if connectionOptions.contains(option) {
                throw .usage(
                    "\(option) does not apply here, since IMPORT uses the shell's database and login; omit it, or run `tholos import`"
                )
            }
            if serverOptions.contains(option) {
                throw .usage("\(option) does not apply here, since IMPORT loads only files; run `tholos import`")
            }
        }
    }

    /// As in a statement, a name without a keyspace is in the current one.
    private mutating func qualifyTable(_ environment: Environment) {
        guard !files.isEmpty, keyspace == nil, TableName("k." + table) != nil, (try? environment.fileSystem.kind(table)) == nil
        else { return }
        let space: String = prompt?.keyspace ?? AutomaticImport.defaultKeyspace
        table = (documents ? space : CQLIdentifier.quotedIfNeeded(space)) + "." + table
    }

    private func importAtPrompt(_ environment: Environment) async throws(ImportError) -> Int32 {
        guard !table.isEmpty else { throw .usage("expected IMPORT 'file'; see HELP IMPORT") }
        guard !([table] + files).contains(where: ["-", "/dev/stdin"].contains) else {
            throw .usage("standard input (-) belongs to the shell; name a file, or use COPY … FROM STDIN")
        }
        guard reading.format != .cassandra else { throw .usage("--format cassandra does not apply here; run `tholos import`") }
        guard !namesSnapshots else { throw .usage("\(table) has SSTables of Cassandra; load them with `tholos import`") }
        guard !documents || prompt?.documents != nil else { throw .usage("--documents needs a shell with --document-port") }
        let output: ImportOutput = Self.output(isQuiet: quiet, at: prompt)
        if let code = try await AutomaticImport(self, environment: environment, output: output)?.run() { return code }
        if let problem = LocalPath.problem(with: table) { throw .usage(problem) }
        guard !files.isEmpty else {
            let exists: Bool = (try? environment.fileSystem.kind(table)) != nil
            throw .usage(
                exists ? "\(table) is a dump or a pipe; load it with `tholos import`" : "there is no file or folder \(table)"
            )
        }
        if documents { try DumpFolder.checkImport(of: files, into: table, fileSystem: POSIXFileSystem(), output: output) }
        return try await importIntoTable(try options(), ConnectionSecurity(), environment)
    }
}
