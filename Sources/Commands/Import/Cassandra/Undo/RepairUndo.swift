// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import Client
internal import Environment
internal import Model
internal import ToolSupport

/// `--undo FILE`: takes back one run of `--repair`, and keeps what clients have written since. It needs only the target.
final class RepairUndo {
    /// A table of the file as the target has it now.
    private struct Match {
        let section: UndoFile.Section
        let table: ComparedTable
        let schema: TableSchema
    }

    let file: UndoFile
    let target: ComparedCluster
    let options: ImportOptions
    let migration: Migration
    private let path: String
    private var progress: UndoProgress

    var pace: RowPace { RowPace(options, migration.environment) }
    private var isForced: Bool { migration.arguments.comparison.force }

    /// Returns the exit code.
    static func run(
        _ named: String,
        on node: ClientSettings,
        _ options: ImportOptions,
        _ migration: Migration
    ) async throws -> Int32 {
        let fileSystem = migration.environment.fileSystem
        guard case .file? = try fileSystem.kind(named) else { throw ImportError.usage("--undo: there is no file \(named)") }
        // A link must lead to the same progress file.
        let path = InputStore.resolved(named)
        var lock: (any FileLock)?
        defer { lock?.close() }
        do throws(FileError) { lock = try fileSystem.lock(path) } catch {
            if error.reason == .locked { throw ImportError.usage("a repair or another undo is using \(named); wait until it ends") }
        }
        let file = try UndoFile(path, fileSystem)
        let progress = try UndoProgress(ofUndoFile: path, startTime: file.startTime, fileSystem)
        let folder = migration.command.embedded
        if let folder, !EmbeddedDatabase.exists(in: folder) { throw ImportError.usage("there is no database in \(folder)") }
        Interruption.catchSignals()
        let (consistency, clock) = (options.writes.consistency, migration.environment.clock)
        let target = try await ComparedCluster("the target", node, embedded: folder, consistency: consistency, clock: clock)
        let result: Result<Int32, any Error>
        do { result = .success(try await RepairUndo(path, file, progress, target, options, migration).run()) } catch {
            result = .failure(error)
        }
        try? await target.connection.close()
        try await migration.close()
        return try result.get()
    }

    private init(
        _ path: String,
        _ file: UndoFile,
        _ progress: UndoProgress,
        _ target: ComparedCluster,
        _ options: ImportOptions,
        _ migration: Migration
    ) {
        (self.path, self.file, self.progress) = (path, file, progress)
        (self.target, self.options, self.migration) = (target, options, migration)
    }

    func save(_ state: UndoProgress.Table, of section: UndoFile.Section) throws {
        guard !options.dryRun else { return }
        progress.tables[section.range.lowerBound] = state
        try progress.save()
    }

    /// A table's records in the later repairs that are undone already, as far as their files are in the same folder.
    func laterParts(of table: SavedTable) throws -> [RowHistories.Part] {
        let fileSystem = migration.environment.fileSystem
        let folder = FilePath.parent(of: path) ?? "."
        var parts: [(time: Int64, part: RowHistories.Part)] = []
        for name in try fileSystem.list(folder) where name.hasSuffix(UndoFile.suffix) {
            let other = FilePath.join(folder, name)
            guard let undone = try? UndoProgress(ofUndoFile: other, startTime: nil, fileSystem), undone.startTime > file.startTime
            else { continue }
            for (offset, state) in undone.tables where state.storageID == table.storageID.description && offset < state.reached {
                parts.append((undone.startTime, RowHistories.Part(file: try fileSystem.open(other), range: offset..<state.reached)))
            }
        }
        return parts.sorted { $0.time < $1.time }.map(\.part)
    }

    private func run() async throws -> Int32 {
        let matches = try await matchTables()
        if !file.isComplete {
            migration.say("warning: \(path) has no end, so its repair was killed or this copy is cut; undoing the rows that it has")
        }
        var (restoredCount, skippedCount) = (0, 0)
        for match in matches {
            let same = match.section.table.columns.filter { saved in
                match.table.columns.contains { $0.column.name == saved.name && $0.column.definition == saved.definition }
                    && (match.schema.storageID != match.section.table.storageID || match.schema.column(saved.name)?.id == saved.id)
            }
            let undo = TableUndo(match.section, match.table, columns: Set(same.map(\.name)), from: start(of: match), self)
            try await undo.run()
            restoredCount += undo.restoredCount
            skippedCount += undo.state.skippedCount
        }
        for part in file.damage {
            migration.say("\(path) is damaged: cannot read \(part); those rows stay as the repair left them")
        }
        migration.say(
            "\(options.dryRun ? "would restore" : "restored") \(Migration.count(restoredCount, "row")) in "
                + Migration.count(matches.count, "table")
                + (skippedCount > 0 ? "; not wholly restored: \(Migration.count(skippedCount, "row"))" : "")
        )
        return skippedCount == 0 && file.damage.isEmpty ? ImportExit.complete : ImportExit.someRejected
    }

    /// Where a table's undo goes on.
    ///
    /// A finished one starts over if it has skipped rows, since the undo of a later repair may have cleared the way for them.
    private func start(of match: Match) -> UndoProgress.Table {
        let (range, name) = (match.section.range, match.table.name)
        let storageID = match.section.table.storageID.description
        let fresh = UndoProgress.Table(storageID: storageID, position: range.lowerBound, reached: range.lowerBound)
        var state = progress.tables[range.lowerBound] ?? fresh
        let grace = Int(match.schema.options.gcGraceSeconds)
        let isPastGrace = Double(target.clock.microsecondsSinceEpoch()) - Double(file.startTime) > Double(grace) * 1e6
        if state.position >= range.upperBound {
            guard state.skippedCount > 0, !match.table.hasCounters, !isPastGrace || isForced else {
                migration.say("\(name): an earlier undo has finished this table")
                return state
            }
            (state.position, state.skippedCount) = (range.lowerBound, 0)
        }
        if isPastGrace {
            migration.say(
                "warning: \(name): the repair is older than gc_grace_seconds, so values that clients have deleted since may return"
            )
        }
        return state
    }

    /// Checks all tables before anything is written.
    private func matchTables() async throws -> [Match] {
        let excluded = Set(migration.arguments.exclude)
        let sections = file.sections.filter { excluded.isDisjoint(with: [$0.table.name.keyspace, $0.table.name.description]) }
        let names = Set(sections.map(\.table.name))
        let catalog = try await ClusterCatalog(of: target, includes: names.contains)
        _ = try await catalog.requireUnmask()
        var matches: [Match] = []
        for section in sections {
            let name = section.table.name
            if let message = catalog.unreadable[name] { throw ImportError.failure(message) }
            guard let table = ComparedTable(name, catalog, catalog, comparesWriteTimes: false),
                table.keys.map(\.definition) == section.table.keyDefinitions, table.hasCounters == section.table.hasCounters
            else {
                throw ImportError.usage(
                    "the target has no table \(name) like the repaired one; check --host, or leave the table out with --exclude"
                )
            }
            let schema = try await BulkConnection.schema(of: name, target.connection)
            guard schema.storageID == section.table.storageID || isForced else {
                throw ImportError.usage(
                    "\(name) is not the repaired table: this is another cluster, or the table was truncated, restored or created "
                        + "again. --force writes the saved values into it, and --exclude leaves it out"
                )
            }
            matches.append(Match(section: section, table: table, schema: schema))
        }
        return matches
    }
}
