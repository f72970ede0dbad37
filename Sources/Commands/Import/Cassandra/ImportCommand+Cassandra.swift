// SPDX-License-Identifier: Apache-2.0

internal import Client
internal import ClientOptions
internal import Environment
internal import Model
internal import TextFormat
internal import ToolSupport

extension ImportCommand {
    private static let moveOptions: Set<Substring> = targetOptions.subtracting(["--documents", "--document-port"])
        .union(["--port", "--consistency", "--rate", "--resume", "--fresh", "--exclude", "--in-flight"])

    /// Compares a running Cassandra, undoes a repair or loads keyspaces. Returns the exit code; nil if none is asked for.
    ///
    /// `words` is the command line, which tells the options that were given from their defaults.
    func moveFromCassandra(words: [String], _ output: ImportOutput) async throws(ImportError) -> Int32? {
        let given = words.prefix { $0 != "--" }.filter { $0.hasPrefix("--") }.map { $0.prefix { $0 != "=" } }
        if migration.comparison.undo == nil, migration.from?.hasPrefix(CassandraAddress.scheme) != true,
            let option = given.first(where: ComparisonArguments.names.contains)
        {
            throw .usage("\(option) needs --from cassandra://HOST")
        }
        do {
            if let path = migration.comparison.undo { return try await undo(path, given: given, output) }
            if let from = migration.from {
                return from.hasPrefix(CassandraAddress.scheme) ? try await verify(from, given: given, output) : nil
            }
            guard namesSnapshots else { return nil }
            let own: Set<Substring> = ["--format", "--create", "--replication", "--ignore-unknown", "--dry-run", "--batch-rows"]
            let options = try options(for: "snapshots of Cassandra", given: given, own: own)
            let node = try targetSettings()
            Interruption.catchSignals()
            return try await KeyspaceImport(options: options, environment: .system(), output: output)
                .run(excluding: migration.exclude, embedded: embedded, node: node)
        } catch {
            throw error as? ImportError ?? .failure("\(error)")
        }
    }

    /// Before further arguments, `shop.events` is a table even if a folder has that name.
    var namesSnapshots: Bool {
        let fileSystem = POSIXFileSystem()
        guard !documents, files.isEmpty || TableName(table) == nil, (try? fileSystem.kind(table)) == .directory else {
            return false
        }
        if let format = reading.format { return format == .cassandra }
        return ([table] + files).contains {
            if SnapshotTable.isBackups($0), SnapshotFolder.tableID(in: $0) != nil { return true }
            return (try? SnapshotTable.folders(in: $0, fileSystem))?.contains { $0.hasSSTables || $0.isEmptySnapshot } == true
        }
    }

    private func verify(_ from: String, given: [Substring], _ output: ImportOutput) async throws -> Int32 {
        let repairs = migration.comparison.repair
        guard migration.verify || repairs else {
            throw ImportError.usage(
                "--from cassandra:// only compares, and needs --verify or --repair; to copy, name the folders of a snapshot"
            )
        }
        guard table.isEmpty else {
            throw ImportError.usage("--from takes no table and no files; end its address with /KEYSPACE or /KEYSPACE.TABLE")
        }
        var own = ComparisonArguments.names.union([
            "--from", "--from-password-file", "--verify", "--no-users", "--skip-unsupported",
        ])
        if repairs { own.insert("--dry-run") } else { own.subtract(["--force", "--undo-folder"]) }
        var options = try options(
            for: repairs ? "--from cassandra://" : "--from cassandra:// without --repair",
            given: given,
            own: own
        )
        guard !repairs || options.readsQuorum else {
            throw ImportError.usage(
                "--repair at \(options.writes.consistency) would delete rows that one replica lacks; use a quorum or ALL"
            )
        }
        guard migration.comparison.keys == nil || resume == nil else {
            throw ImportError.usage("--resume does not apply to --keys, which always checks all its keys")
        }
        if let folder = migration.comparison.undoFolder, try POSIXFileSystem().kind(folder) != .directory {
            throw ImportError.usage("--undo-folder: there is no folder \(folder)")
        }
        if !given.contains("--in-flight") { options.batchesInFlight = CassandraVerification.defaultParallelism }
        let job = Migration(self, environment: .system(), output: output)
        let address = try CassandraAddress(from, password: job.sourcePassword())
        return try await CassandraVerification.run(from: address, to: targetSettings(), options, job)
    }

    private func undo(_ path: String, given: [Substring], _ output: ImportOutput) async throws -> Int32 {
        guard table.isEmpty else { throw ImportError.usage("--undo takes one file and no table; --exclude leaves out a table") }
        if let option = given.first(where: { $0 == "--resume" || $0 == "--fresh" }) {
            throw ImportError.usage("\(option) does not apply to --undo")
        }
        var options = try options(for: "--undo", given: given, own: ["--undo", "--force", "--dry-run"])
        guard options.readsQuorum else {
            throw ImportError.usage("--undo at \(options.writes.consistency) could overlook later writes; use a quorum or ALL")
        }
        if !given.contains("--in-flight") { options.batchesInFlight = CassandraVerification.defaultParallelism }
        return try await RepairUndo.run(
            path,
            on: targetSettings(),
            options,
            Migration(self, environment: .system(), output: output)
        )
    }

    /// Where a repair saves what it changes. By default, that is a folder to which the command writes anyway.
    var undoFolder: String {
        migration.comparison.undoFolder ?? (migration.comparison.saveKeys ?? resume).flatMap(FilePath.parent) ?? "."
    }

    /// Lets a repair run in a read-only folder, as that of a container, unless the user has chosen the place.
    var spareUndoFolder: String? {
        guard migration.comparison.undoFolder == nil else { return nil }
        return ProcessVariables.value(of: "TMPDIR").flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
    }

    /// The line with the command that undoes a repair of this target.
    func undoAdvice(for path: String) -> String {
        let place: KeyValuePairs<String, String?> = [
            "--embedded": embedded.map(InputStore.resolved), "--host": host, "--port": port?.description,
            "--consistency": writes.consistency,
        ]
        let words = place.flatMap { option, value in value.map { [option, $0] } ?? [] } + security.words
        return "to undo this run: tholos import \(ShellWords.joined(words + ["--undo", InputStore.resolved(path)]))"
    }

    /// The options, with all arguments as `files` and a placeholder as `table`.
    private func options(for mode: String, given: [Substring], own: Set<Substring>) throws(ImportError) -> ImportOptions {
        if let option = given.first(where: { !own.contains($0) && !Self.moveOptions.contains($0) }) {
            throw .usage("\(option) does not apply to \(mode)")
        }
        guard embedded == nil || port == nil else { throw .usage("--embedded and --port exclude each other") }
        var command = self
        command.files = [table] + files
        command.table = "each.one"
        command.reading.format = .cassandra
        return try command.options()
    }

    private func targetSettings() throws(ImportError) -> ClientSettings {
        guard embedded == nil else { return ClientSettings() }
        let node = try address(forDocuments: false)
        do { return ClientSettings(hosts: [node.host], port: node.port, security: try security.load()) } catch {
            throw .usage(error.message)
        }
    }
}

extension Migration {
    /// Names the values of `--exclude` that leave out none of the tables; nil if there is no such value.
    func unmatchedExclusion(among tables: [TableName], of owner: String) -> String? {
        let unmatched = Set(arguments.exclude).subtracting(tables.flatMap { [$0.keyspace, $0.description] })
        guard !unmatched.isEmpty else { return nil }
        return
            "--exclude \(unmatched.sorted().joined(separator: ", ")) matches nothing in \(owner); write KEYSPACE or KEYSPACE.TABLE"
    }
}

extension ImportOptions {
    fileprivate var readsQuorum: Bool { [.localQuorum, .quorum, .eachQuorum, .all].contains(writes.consistency) }
}
