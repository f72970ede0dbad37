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

        /// Restored increments and list elements combine with later ones, so those that a later repair has mended would double.
        var addsToLaterWrites: Bool {
            table.hasCounters || table.columns.contains { $0.column.hasElements && $0.column.type.isList }
        }

        var place: UndoProgress.Place {
            let substitute = schema.storageID == section.table.storageID ? nil : schema.storageID.description
            return UndoProgress.Place(offset: section.range.lowerBound, substitute: substitute)
        }
    }

    let file: UndoFile
    let target: ComparedCluster
    let options: ImportOptions
    let migration: Migration
    private let path: String
    private var progress: UndoProgress

    var pace: RowPace { RowPace(options, migration.environment) }
    var isForced: Bool { migration.arguments.comparison.force }
    private var folder: String { FilePath.parent(of: path) ?? "." }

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

    func save(_ state: UndoProgress.Table, at place: UndoProgress.Place) throws {
        guard !options.dryRun else { return }
        progress.tables[place] = state
        progress.tables[place]?.time = target.clock.microsecondsSinceEpoch()
        try progress.save()
    }

    /// A table's records in the later repairs that are undone already, as far as their files are in the same folder.
    func laterParts(of table: SavedTable, substitute: String?) throws -> [RowHistories.Part] {
        let fileSystem = migration.environment.fileSystem
        var parts: [(time: Int64, part: RowHistories.Part)] = []
        for (other, undone) in UndoProgress.all(in: folder, fileSystem) where undone.startTime > file.startTime {
            guard try fileSystem.kind(other) != nil else { continue }
            for offset in Set(undone.tables.keys.map(\.offset)) {
                guard let state = undone.state(at: UndoProgress.Place(offset: offset, substitute: substitute)),
                    state.storageID == table.storageID.description, offset < state.reached
                else { continue }
                parts.append((undone.startTime, RowHistories.Part(file: try fileSystem.open(other), range: offset..<state.reached)))
            }
        }
        return parts.sorted { $0.time < $1.time }.map(\.part)
    }

    private func run() async throws -> Int32 {
        let matches = try await matchTables()
        let work = matches.map { (match: $0, state: start(of: $0)) }
        try checkOrder(of: work.filter { $0.state.position < $0.match.section.range.upperBound }.map(\.match))
        if !file.isComplete {
            migration.say("warning: \(path) has no end, so its repair was killed or this copy is cut; undoing the rows that it has")
        }
        var (restoredCount, skippedCount) = (0, 0)
        for (match, state) in work {
            let same = match.section.table.columns.filter { saved in
                match.table.columns.contains { $0.column.name == saved.name && $0.column.definition == saved.definition }
                    && (match.schema.storageID != match.section.table.storageID || match.schema.column(saved.name)?.id == saved.id)
            }
            let undo = TableUndo(match.section, match.table, columns: Set(same.map(\.name)), from: state, at: match.place, self)
            if state.position < match.section.range.upperBound { try await undo.run() }
            restoredCount += undo.restoredCount
            skippedCount += undo.state.skippedCount
        }
        for part in file.damage {
            migration.say("\(path) is damaged: cannot read \(part); those rows stay as the repair left them")
        }
        if restoredCount > 0, !options.dryRun {
            migration.say("warning: saved keys do not cover the restored rows, so run the next --repair or --verify without --keys")
        }
        migration.say(
            "\(options.dryRun ? "would restore" : "restored") \(Migration.count(restoredCount, "row")) in "
                + Migration.count(matches.count, "table")
                + (skippedCount > 0 ? "; not wholly restored: \(Migration.count(skippedCount, "row"))" : "")
        )
        return skippedCount == 0 && file.damage.isEmpty ? ImportExit.complete : ImportExit.someRejected
    }

    /// The undo of a later repair would bring back what this repair has written, so it must come first.
    private func checkOrder(of matches: [Match]) throws {
        let fileSystem = migration.environment.fileSystem
        for name in try fileSystem.list(folder).reversed() where name.hasSuffix(UndoFile.suffix) {
            let other = FilePath.join(folder, name)
            guard other != path, let later = try? UndoFile(other, fileSystem), later.startTime > file.startTime else { continue }
            let undone = try? UndoProgress(ofUndoFile: other, startTime: later.startTime, fileSystem)
            for section in later.sections {
                guard let match = matches.first(where: { $0.section.table.storageID == section.table.storageID }) else { continue }
                let place = UndoProgress.Place(offset: section.range.lowerBound, substitute: match.place.substitute)
                if let state = undone?.state(at: place), state.position >= section.range.upperBound { continue }
                let problem = "a later repair has changed \(section.table.name) too; undo \(other) first"
                let advice = match.addsToLaterWrites ? "leave the table out with --exclude" : "keep that repair with --force"
                guard (isForced && !match.addsToLaterWrites) || options.dryRun else {
                    throw ImportError.usage("\(problem), or \(advice)")
                }
                migration.say("warning: \(problem), unless you \(advice)")
            }
        }
    }

    /// Where a table's undo goes on.
    ///
    /// A finished one starts over if it has skipped rows, since the undo of a later repair may have cleared the way for them.
    /// `--force` starts it over too, but never a table of counters, whose increments cannot be repeated.
    private func start(of match: Match) -> UndoProgress.Table {
        let (range, name) = (match.section.range, match.table.name)
        let storageID = match.section.table.storageID.description
        let fresh = UndoProgress.Table(storageID: storageID, position: range.lowerBound, reached: range.lowerBound)
        var state = (match.table.hasCounters ? progress.state(at: match.place) : progress.tables[match.place]) ?? fresh
        state.name = name.description
        let grace = Int(match.schema.options.gcGraceSeconds)
        let isPastGrace = Double(target.clock.microsecondsSinceEpoch()) - Double(file.startTime) > Double(grace) * 1e6
        if state.position >= range.upperBound {
            guard !match.table.hasCounters, isForced || (state.skippedCount > 0 && !isPastGrace) else {
                let advice = match.table.hasCounters ? "" : "; --force repeats it"
                migration.say("\(name): an earlier undo has finished this table\(advice)")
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
        if let problem = migration.unmatchedExclusion(among: file.sections.map(\.table.name), of: path) {
            throw ImportError.usage(problem)
        }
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
