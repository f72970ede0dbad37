// SPDX-License-Identifier: Apache-2.0

internal import Arguments
internal import ClientOptions
internal import Environment
internal import ToolSupport

/// The arguments for a dump or a running server.
struct MigrationArguments: ParsableArguments {
    static let title: String = "Moving from MongoDB or Cassandra"

    @Option(
        help: ArgumentHelp(
            "Copy the running MongoDB at this address, or only the database that it names. With --verify also "
                + "cassandra://USER@HOST:PORT/KEYSPACE.",
            valueName: "uri"
        )
    )
    var from: String?

    @Option(
        help: ArgumentHelp("A file whose first line is the password for --from.", valueName: "file"),
        transform: LocalPath.parse
    )
    var fromPasswordFile: String?

    @Flag(help: "After the copy, apply the source's changes. Ctrl-C applies the last ones and ends.")
    var follow: Bool = false

    @Flag(help: "Compare both sides instead of copying, or with --follow at its end. Exits with 1 if they differ.")
    var verify: Bool = false

    @Option(help: ArgumentHelp("Leave out a DATABASE, DATABASE.COLLECTION or KEYSPACE.TABLE; may be repeated.", valueName: "name"))
    var exclude: [String] = []

    @Flag(help: "Leave out users and roles.")
    var noUsers: Bool = false

    @Flag(help: "Leave out the collections, indexes and users that Tholos cannot hold, instead of stopping.")
    var skipUnsupported: Bool = false

    @OptionGroup var comparison: ComparisonArguments
}

extension ImportCommand {
    static let dumpOptions: Set<Substring> = ["--exclude", "--no-users", "--skip-unsupported"]
    static let copyOptions: Set<Substring> = ["--from", "--from-password-file", "--follow", "--verify"]
    static let targetOptions: Set<Substring> = [
        "--embedded", "--host", "--document-port", "--documents", "--quiet", "--user", "--username", "--password-file", "--tls",
        "--ssl", "--tls-authority", "--tls-certificate", "--tls-key", "--tls-server-name",
    ]

    /// Imports files under their own names, a dump or a server, and returns the exit code; nil if the arguments name a table.
    ///
    /// - Parameter words: the command line, which tells the options that were given from their defaults.
    func migrate(words: [String], output: ImportOutput) async throws(ImportError) -> Int32? {
        if let code = try await AutomaticImport(self, environment: .system(), output: output)?.run() { return code }
        let given: [Substring] = words.prefix { $0 != "--" }.filter { $0.hasPrefix("--") }.map { $0.prefix { $0 != "=" } }
        guard LocalPath.problem(with: table) == nil else { throw .usage("to copy a server, pass its address as --from") }
        guard migration.from != nil || files.isEmpty else {
            try refuseMigrationOptions(words: words)
            if documents { try DumpFolder.checkImport(of: files, into: table, fileSystem: POSIXFileSystem(), output: output) }
            return nil
        }
        let job: Migration = Migration(self, environment: .system(), output: output)
        Interruption.catchSignals()
        do {
            let source: (any Dump)? = migration.from == nil ? try DumpRestore.open(table, job.environment) : nil
            try checkMigration(given)
            let code: Int32 = if let source { try await DumpRestore(source, job).run() } else { try await LiveSource.migrate(job) }
            try await job.close()
            return code
        } catch {
            try? await job.close()
            throw error as? ImportError ?? .failure("\(error)")
        }
    }

    func refuseMigrationOptions(words: [String]) throws(ImportError) {
        let given = words.prefix { $0 != "--" }.map { $0.prefix { $0 != "=" } }
        guard let option = given.first(where: Self.dumpOptions.union(Self.copyOptions).contains) else { return }
        throw .usage("\(option) is not for an import of files into one table or collection")
    }

    private func checkMigration(_ given: [Substring]) throws(ImportError) {
        guard keyspace == nil else { throw .usage("--keyspace is only for files that are named without a table") }
        let (mode, own): (String, Set<Substring>) =
            if migration.from == nil {
                ("a dump", ["--drop", "--dry-run"])
            } else if dryRun {
                ("--from with --dry-run", ["--from", "--from-password-file", "--drop", "--dry-run"])
            } else if migration.verify, !migration.follow {
                ("--verify without --follow", Self.copyOptions)
            } else {
                ("--from", Self.copyOptions.union(["--drop", "--resume", "--fresh", "--max-rejects"]))
            }
        let allowed: Set<Substring> = own.union(Self.targetOptions).union(Self.dumpOptions)
        if let option = given.first(where: { !allowed.contains($0) }) {
            throw .usage("\(option) does not apply to \(mode)" + (option == "--port" ? "; pass --document-port" : ""))
        }
        guard migration.from == nil || table.isEmpty else {
            throw .usage("--from takes no collection and no files; name a database in its address, or pass --exclude")
        }
        guard embedded == nil || (host == nil && documentPort == nil) else {
            throw .usage("--embedded excludes --host and --document-port")
        }
    }
}
