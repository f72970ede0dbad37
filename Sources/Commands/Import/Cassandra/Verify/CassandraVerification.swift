// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import Bytes
internal import CQLProtocol
internal import Client
internal import Environment
internal import Model
internal import ToolSupport

/// `--from cassandra://HOST --verify`: compares the schemas, roles and rows of two running clusters.
///
/// Only `--repair` writes, and only to the target.
struct CassandraVerification {
    static let defaultParallelism: Int = 4

    let source: ComparedCluster
    let target: ComparedCluster
    let options: ImportOptions
    let migration: Migration
    let report: DifferenceReport
    var savedKeys: KeyFileWriter?
    let undo: UndoWriter
    let pastUndos: PastUndos

    var arguments: ComparisonArguments { migration.arguments.comparison }
    var pace: RowPace { RowPace(options, migration.environment) }

    /// A dry run may preview the last run while clients still write, so it must keep the keys that the real one needs.
    var expectsWrites: Bool { !arguments.writesStopped || options.dryRun }

    /// By default, `system_auth` has one replica in the whole cluster, which may be in another data center.
    private var roleConsistency: Consistency { migration.command.writes.consistency == nil ? .quorum : source.consistency }

    /// Returns the exit code.
    static func run(
        from address: CassandraAddress,
        to node: ClientSettings,
        _ options: ImportOptions,
        _ migration: Migration
    ) async throws -> Int32 {
        var opened: [DatabaseConnection] = []
        let (consistency, clock) = (options.writes.consistency, migration.environment.clock)
        let folder = migration.command.embedded
        if let folder, !EmbeddedDatabase.exists(in: folder) { throw ImportError.usage("there is no database in \(folder)") }
        Interruption.catchSignals()
        let result: Result<Int32, any Error>
        do {
            let source = try await ComparedCluster("the source", address.settings, consistency: consistency, clock: clock)
            opened.append(source.connection)
            let target = try await ComparedCluster("the target", node, embedded: folder, consistency: consistency, clock: clock)
            opened.append(target.connection)
            var verification = Self(
                source: source,
                target: target,
                options: options,
                migration: migration,
                report: DifferenceReport(migration),
                savedKeys: try migration.arguments.comparison.saveKeys.map {
                    try KeyFileWriter($0, source: source.nodeIDs, target: target.nodeIDs, migration.environment.fileSystem)
                },
                undo: UndoWriter(in: migration.command.undoFolder, or: migration.command.spareUndoFolder, migration.environment),
                pastUndos: PastUndos(migration)
            )
            result = .success(try await verification.compare(address.selection))
        } catch {
            result = .failure(error)
        }
        for connection in opened { try? await connection.close() }
        try await migration.close()
        return try result.get()
    }

    private mutating func compare(_ selection: String?) async throws -> Int32 {
        // Both have the same default port, and a cluster always equals itself.
        guard source.nodeIDs.isDisjoint(with: target.nodeIDs) else {
            throw ImportError.usage("the source and the target are the same cluster; name a node of Tholos with --host")
        }
        if arguments.repair { try await requireTholos() }
        let keys = try readKeys()
        let deleted = try DeletedKeys(
            in: [arguments.keys, arguments.saveKeys].compactMap(\.self),
            migration.environment.fileSystem
        )
        let (original, copy) = try await catalogs(selection)
        var perhapsMasked: Set<String> = []
        for (cluster, catalog) in [(source, original), (target, copy)] {
            let tables = try await catalog.requireUnmask()
            if arguments.repair, cluster.user != nil, let table = tables.min() {
                throw ImportError.usage(
                    "--repair could copy the masks of \(table); log in to \(cluster.name) as a superuser, or --exclude it"
                )
            }
            perhapsMasked.formUnion(tables)
        }
        let rules = migration.arguments.noUsers ? [] : try await original.loginRules(at: roleConsistency)
        let skipsRules = migration.arguments.skipUnsupported
        var state = VerificationState(
            file: SmallFile(path: options.statePath ?? "cassandra.verify-state", fileSystem: migration.environment.fileSystem),
            fingerprint: fingerprint(of: [original, copy], rules: skipsRules ? [] : rules.map { "\($0.role) \($0.rule)" }),
            startTime: source.clock.microsecondsSinceEpoch()
        )
        if try keys != nil || !state.resume(report, migration, keys: savedKeys) {
            try savedKeys?.begin(runOf: state.startTime, after: pastUndos, keeping: deleted)
            report.compare(original.schema, copy.schema)
            compareIndexClasses(original, copy)
            report.compare(original.roles, copy.roles.filter { original.roles[$0.key] != nil })
            for (role, rule) in rules where !skipsRules {
                report.note(role, "\(rule) is missing in the target, which does not support it; --skip-unsupported accepts that")
            }
        }
        if skipsRules { warn("not in force in the target", rules.map { "\($0.rule) of \($0.role)" }) }
        let names = original.tables.keys.filter { copy.tables[$0] != nil }.sorted { $0.description < $1.description }
        let tables = names.compactMap { ComparedTable($0, original, copy, comparesWriteTimes: !arguments.ignoreWriteTimes) }
        warn("only in the target, and not compared", copy.roles.keys.filter { original.roles[$0] == nil })
        warn("rows are not compared where the primary keys differ", Set(names).subtracting(tables.map(\.name)).map(\.description))
        warn("a mask hides differences unless both logins have UNMASK", Array(perhapsMasked))
        let keysOnly = names.filter { original.tables[$0]?.contains { $0.kind == .regular } == false }
        warn("CQL does not tell the write times and expiry of rows that have only a key", keysOnly.map(\.description))
        warn(
            "before 5.0, Cassandra does not tell the write times and expiry of these columns",
            tables.flatMap { table in table.untimedColumns.map { "\(table.name).\($0)" } }
        )
        let failed: [String]
        do { failed = try await compareRows(of: tables, original, copy, keys: keys, deleted, &state) } catch {
            try? await finishUndoFile()
            throw error
        }
        try await finishUndoFile()
        try await awaitBuilds(of: copy)
        if let savedKeys {
            try savedKeys.finish(keepsDeleted: expectsWrites || !arguments.repair)
            let deletions =
                savedKeys.deletedCount > 0 ? " and the keys of \(Migration.count(savedKeys.deletedCount, "deletion"))" : ""
            migration.say(
                "saved \(Migration.count(savedKeys.keyCount, "key"))\(deletions) in \(savedKeys.path), which --keys checks again"
            )
        }
        // After a failure, the state or the saved keys tell the next run where to go on.
        if keys == nil, savedKeys != nil || failed.isEmpty { try? state.file.remove() }
        let roles = migration.arguments.noUsers ? "" : ", \(Migration.count(original.roles.count, "role"))"
        let tableCount = tables.count { !failed.contains($0.name.description) }
        let code = report.finish(
            compared: "\(Migration.count(tableCount, "table")), \(Migration.count(state.rowCount, "row"))\(roles)"
        )
        guard failed.isEmpty else { throw ImportError.failure("could not compare \(failed.joined(separator: ", "))") }
        return code
    }

    /// Returns the names of the tables that failed.
    private func compareRows(
        of tables: [ComparedTable],
        _ original: ClusterCatalog,
        _ copy: ClusterCatalog,
        keys: KeyFile?,
        _ deleted: DeletedKeys,
        _ state: inout VerificationState
    ) async throws -> [String] {
        let unreadable = original.unreadable.merging(copy.unreadable) { first, _ in first }
        unreadable.values.sorted().forEach(migration.say)
        var failed: [TableName] = []
        for table in tables.dropFirst(state.finishedTableCount) {
            let name = table.name
            let fingerprint = Self.hash(
                [original, copy].map { [name.description, $0.tableIDs[name] ?? ""] + $0.layout(of: name) }
            )
            var verification = TableVerification(table, fingerprint: fingerprint, from: state, self)
            verification.savesState = keys == nil && failed.isEmpty
            if arguments.repair, original.layout(of: name) == copy.layout(of: name) {
                verification.repair = TableRepair(table, keepsEmptyRows: !copy.tablesWithoutEmptyRows.contains(name), self)
            } else if arguments.repair {
                migration.say("warning: \(name) is not repaired while its columns or types differ")
            }
            let listed = savedTable(name, fingerprint: fingerprint, in: keys).map {
                ListedKeys($0, deleted: deleted.cursors(of: table))
            }
            do { state = try await verification.run(only: listed) } catch ImportError.failure(let message) {
                migration.say(message)
                failed.append(name)
                state.token = .min
            }
        }
        return (failed + unreadable.keys).map(\.description).sorted()
    }

    /// Returns nil if all rows of the table must be compared.
    private func savedTable(_ name: TableName, fingerprint: Int64, in keys: KeyFile?) -> KeyFile.Table? {
        guard let keys, let path = arguments.keys else { return nil }
        guard let table = keys.tables[fingerprint] else {
            migration.say("\(name): comparing all rows, since \(path) has no complete keys of the table as it is defined now")
            return nil
        }
        guard pastUndos.haveChanged(name, since: keys) else { return table }
        migration.say("\(name): comparing all rows, since an undo has changed the table after \(path) was saved")
        return nil
    }

    /// Reads the file of `--keys`. The keys of other clusters say nothing about these two, so it then has none.
    private mutating func readKeys() throws -> KeyFile? {
        guard let path = arguments.keys else { return nil }
        var file = try KeyFile(path, migration.environment.fileSystem)
        // Nodes may be replaced during a move, so one in common suffices.
        let sides = [(file.sourceIDs, source), (file.targetIDs, target)]
        let others = sides.filter { !$0.isEmpty && !$1.nodeIDs.isEmpty && $0.isDisjoint(with: $1.nodeIDs) }.map(\.1.name)
        if others.contains(source.name), arguments.repair, !arguments.force, !options.dryRun {
            throw ImportError.usage(
                "\(path) has the keys of another source, so --from may name the wrong cluster; nothing was changed. "
                    + "If the address is right, --force repairs all rows from it"
            )
        }
        for name in others { migration.say("warning: \(path) was saved with another cluster as \(name)") }
        // Otherwise the file would name the wrong source, and the next run would take that for the right one.
        if others.contains(source.name), options.dryRun, arguments.saveKeys.map(InputStore.resolved) == InputStore.resolved(path) {
            migration.say("warning: this dry run leaves \(path) as it is")
            savedKeys = nil
        }
        if others.isEmpty { try warnOfUnlistedRows(in: path) } else { file.tables = [:] }
        return file
    }

    /// Repeats the command that undoes the run, since the plan has probably pushed it off the screen.
    private func finishUndoFile() async throws {
        guard let path = await undo.path else { return }
        migration.say(migration.command.undoAdvice(for: path))
        try await undo.finish()
    }

    /// Names the differences that a file of keys may lack although the manual's steps were followed.
    private func warnOfUnlistedRows(in path: String) throws {
        if try migration.environment.fileSystem.kind(KeyFileWriter.partialPath(of: path)) != nil {
            migration.say("warning: a run that was to replace \(path) has not finished; if it scanned all rows, repeat it")
        }
        guard arguments.ignoreWriteTimes else { return }
        migration.say(
            "warning: --keys misses rows for which clients have raced since the scan, with conditions or list appends. "
                + "Each database orders those by itself, so repair such tables without --keys once the writes have stopped"
        )
    }

    /// With the two addresses swapped, a repair would overwrite Cassandra.
    private func requireTholos() async throws {
        do throws(ClientError) { _ = try await target.connection.query("BULK DESCRIBE system.local") } catch {
            guard ![.invalid, .unauthorized].contains(error.serverError?.kind) else { return }
            throw ImportError.usage(
                "--repair writes only to Tholos; name one of its nodes with --host. The target said: \(error.message)"
            )
        }
    }

    private func catalogs(_ selection: String?) async throws -> (ClusterCatalog, ClusterCatalog) {
        let excluded = SnapshotTable.systemKeyspaces.union(migration.arguments.exclude)
        let keyspaces = Set(try await source.records(of: "system_schema.keyspaces").map { $0["keyspace_name"] }).subtracting(
            excluded
        )
        let views = try await source.records(of: "system_schema.views").map { view in
            ["view_name", "base_table_name"].map { TableName(keyspace: view["keyspace_name"], table: view[$0]) }
        }
        let tables = try await source.records(of: "system_schema.tables").map {
            TableName(keyspace: $0["keyspace_name"], table: $0["table_name"])
        }
        if let problem = migration.unmatchedExclusion(among: tables + views.map { $0[0] }, of: source.name) {
            migration.say("warning: \(problem)")
        }
        let baseTables = Dictionary(views.map { ($0[0], $0[1]) }) { $1 }
        func includes(_ own: TableName) -> Bool {
            // A view is selected and excluded with its table.
            let name = baseTables[own] ?? own
            guard keyspaces.contains(name.keyspace), excluded.isDisjoint(with: [own.description, name.description]) else {
                return false
            }
            guard let selection, selection != name.keyspace else { return true }
            return name.table.isEmpty ? selection.hasPrefix(name.description) : selection == name.description
        }
        var original = try await ClusterCatalog(of: source, includes: includes)
        guard !original.tables.isEmpty || !original.unreadable.isEmpty else {
            throw ImportError.usage(
                "the source has no table to compare\(selection.map { " in \($0); names are case-sensitive" } ?? "")"
            )
        }
        var copy = try await ClusterCatalog(of: target, includes: includes)
        for table in original.unreadable.keys { copy.remove(table) }
        for table in copy.unreadable.keys { original.remove(table) }
        let unrelated = try await original.typesOfOtherTables().union(copy.typesOfOtherTables())
        let isOneTable = selection?.contains(".") == true
        original.removeUnusedTypes { isOneTable || unrelated.contains($0) }
        copy.removeUnusedTypes { isOneTable || unrelated.contains($0) }
        if !migration.arguments.skipUnsupported { try await original.readUnsupported() }
        if !migration.arguments.noUsers {
            try await original.readRoles(at: roleConsistency, sourceVersion: original.majorVersion)
            try await copy.readRoles(at: roleConsistency, sourceVersion: original.majorVersion)
        }
        return (original, copy)
    }

    private func fingerprint(of catalogs: [ClusterCatalog], rules: [String]) -> Int64 {
        var parts = [["\(source.consistency)", migration.command.embedded ?? ""], rules]
        parts += [source, target].map { $0.nodeIDs.map { "\($0)" } }
        for catalog in catalogs {
            parts.append(Array(catalog.tableIDs.values))
            parts += [catalog.schema, catalog.roles].map { $0.map { "\($0) \($1.sorted(by: <))" } }
        }
        let modes = [arguments.repair, arguments.ignoreWriteTimes, arguments.writesStopped, options.dryRun, savedKeys != nil]
        if modes.contains(true) { parts.append(["\(modes)"]) }
        if !pastUndos.lines.isEmpty { parts.append(pastUndos.lines) }
        return Self.hash(parts)
    }

    static func hash(_ parts: [[String]]) -> Int64 {
        Int64(bitPattern: Array("\(parts.map { $0.sorted() })".utf8).withView { Checksum.xxh3($0) })
    }

    private func warn(_ text: String, _ subjects: [String]) {
        if !subjects.isEmpty { migration.say("warning: \(text): \(subjects.sorted().joined(separator: ", "))") }
    }
}
