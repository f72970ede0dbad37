// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import Bytes
internal import CQL
internal import CassandraSSTable
internal import Client
internal import Environment
internal import Model
internal import Storage
internal import TextFormat
internal import ToolSupport

/// One run of `tholos import --format cassandra`.
///
/// It verifies all files before it writes anything, since a table that lacks one file's tombstones shows deleted rows. Then it
/// writes their merge. Every write is idempotent, so the checkpoint only saves time.
struct CassandraImport {
    private static let batchBytes: Int = 256 << 10
    private static let checkpointInterval: UInt64 = 1_000_000_000
    /// Ends the error of a check of the files.
    static let nothingWritten: String = "\nNothing was written."
    static let ringWarning: String =
        "SSTables do not show the ring. Rows are missing unless you name the folders of all nodes, and deleted rows return unless "
        + "`nodetool cleanup` has run since the ring last changed"

    let options: ImportOptions
    let environment: Environment
    let output: ImportOutput
    let interruption: Interruption
    /// If so, the state file stays at the end, so that an import of several tables does not load this one again when it resumes.
    var isOneOfSeveral: Bool = false

    private var now: UInt64 { environment.clock.monotonicNanoseconds() }
    var stateFile: SmallFile { SmallFile(path: options.state, fileSystem: environment.fileSystem) }

    func run(embedded: String?, host: String, port: Int, security: ConnectionSecurity) async throws(ImportError) {
        try refuseOtherOptions()
        let finder = try findSSTables()
        if let embedded, !EmbeddedDatabase.exists(in: embedded) {
            throw .usage(
                "there is no database in \(embedded); create the table first, with "
                    + "`tholos shell --embedded \(ShellWords.joined([embedded]))`"
            )
        }
        let connection = try await BulkConnection(
            to: options.table,
            embedded: embedded,
            node: ClientSettings(hosts: [host], port: port, security: security),
            environment: environment
        )
        do throws(ImportError) {
            try await run(finder, connection)
        } catch {
            try? await connection.close()
            throw error
        }
        try await connection.close()
    }

    /// A shell pattern such as move/* names the manifest instead of its folder.
    private var foldersOfNamedManifests: [String] {
        options.files.filter { FilePath.name(of: $0) == "manifest.json" }.map { FilePath.parent(of: $0) ?? "." }
    }

    func findSSTables() throws(ImportError) -> SSTableFinder {
        let finder = try reading { () throws(CassandraError) in try SSTableFinder(options.files, fileSystem: environment.fileSystem)
        }
        try SnapshotFolder.checkManifests(in: finder.namedFolders + foldersOfNamedManifests, environment.fileSystem)
        return finder
    }

    /// Records a snapshot without SSTables, so that a catch-up skips the backups from before it.
    func noteEmptySnapshot(_ connection: BulkConnection) async throws(ImportError) {
        guard await !connection.hasRows() else {
            return output.warn("the snapshot is empty, but the table has rows; TRUNCATE removes them")
        }
        guard !options.dryRun else { return }
        let folders = try options.files.map { (path) throws(ImportError) in
            try SnapshotFolder(path, among: options.files, environment.fileSystem)
        }
        do {
            let table = try await connection.schema()
            try await connection.remember(CatchUp(of: table, hasRows: false, from: folders).completed, in: table)
        } catch {
            output.warn("cannot record the snapshot in the table's extensions, so import no backups from before it: \(error)")
        }
    }

    /// An option that is silently ignored, such as --ttl, would leave other data than the user expects.
    private func refuseOtherOptions() throws(ImportError) {
        var known = ImportOptions(table: options.table, files: options.files)
        (known.format, known.ignoreUnknown, known.dryRun) = (options.format, options.ignoreUnknown, options.dryRun)
        (known.statePath, known.fresh, known.quiet) = (options.statePath, options.fresh, options.quiet)
        (known.batchRows, known.batchesInFlight) = (options.batchRows, options.batchesInFlight)
        (known.writes.consistency, known.writes.rate) = (options.writes.consistency, options.writes.rate)
        guard known != options else { return }
        throw .usage(
            "--format cassandra loads rows unchanged into an existing table, so --create, --ttl, --timestamp, --documents and the "
                + "options for records and rejects do not apply; it takes --consistency, --rate, --ignore-unknown, --dry-run, "
                + "--resume, --fresh, --batch-rows, --in-flight and --quiet"
        )
    }

    func run(_ finder: SSTableFinder, _ connection: BulkConnection) async throws(ImportError) {
        let start = now
        var destination = LoadDestination(
            table: try await connection.schema(),
            ignoresUnknown: options.ignoreUnknown,
            valueOrder: ValueOrder { $0.sorter }
        )
        // The node refuses too, but only after all files are verified, and not in a dry run.
        guard !destination.table.options.isTracked else {
            throw .failure(
                "an import into \(options.table) would bypass transactional_mode or cdc; "
                    + "load the SSTables first, and set the option afterwards"
            )
        }
        let named = finder.namedFolders + foldersOfNamedManifests
        let folders = try Set(finder.sstables.map(\.folder)).sorted().map { (path) throws(ImportError) in
            try SnapshotFolder(path, among: named, environment.fileSystem)
        }
        let hasRows = await connection.hasRows()
        var catchUp = CatchUp(of: destination.table, hasRows: hasRows, from: folders)
        for (column, time) in catchUp.begun.dropTimes { destination.noteDrop(of: column, at: time) }
        let superseded = catchUp.superseded(among: finder.sstables, loadsAll: options.fresh, environment.fileSystem)
        // The deletions of a loaded file still cover the rows of new ones.
        let sstables = finder.sstables.filter {
            !superseded.contains($0) || (try? scanner($0, destination).fingerprint).map(catchUp.begun.files.contains) == true
        }
        let scanners = try sstables.map { (sstable) throws(ImportError) in try scanner(sstable, destination) }
        catchUp.markLoaded(scanners, forgets: options.fresh)
        if hasRows, !scanners.allSatisfy(\.isLoaded) { catchUp.warnOfDoubling(in: destination.table) }
        catchUp.checkAge(of: scanners, for: destination.table, now: environment.clock.microsecondsSinceEpoch())
        let keyWarnings = try folders.map { (folder) throws(ImportError) in try folder.compareKey(with: destination.table) }
        let size = scanners.reduce(0) { $0 + $1.size }
        describe(finder, reading: scanners, size: size)
        // The storage id is new for each table, even WITH ID, but a copy of a data folder has the same one.
        let target = [connection.name] + destination.table.columns.map { "\($0.id) \($0.name)" }
        var checkpoint = CassandraCheckpoint(
            describing: ["\(destination.table.storageID) \(options.ignoreUnknown) \(destination.dropTimes.sorted(by: <))"]
                + target + scanners.map { "\($0.sstable.dataPath) \($0.identity)" }
        )
        if let saved = try savedCheckpoint(like: checkpoint) {
            checkpoint = saved
            output.line("Resuming after \(Text.count(saved.counts.rows, "row")); --fresh starts over")
        } else {
            let (deletions, latest) = try verify(sstables, destination, size: size)
            let second = environment.clock.secondsSinceEpoch()
            if !options.fresh { try catchUp.refuseOutdated(scanners, latest: latest, for: destination.table, now: second) }
            catchUp.note(deletions)
            checkpoint.warnings = Set(keyWarnings.compactMap(\.self)).sorted() + catchUp.warnings
        }
        checkpoint.warnings.forEach(output.warn)
        if !isOneOfSeveral { output.warn(Self.ringWarning) }
        let merge = try reading { () throws(CassandraError) in
            try SSTableMerge(scanners, table: destination.table, from: checkpoint.offsets, counts: checkpoint.counts)
        }
        merge.now = environment.clock.secondsSinceEpoch()
        guard !options.dryRun else {
            return output.line("Dry run: the SSTables are intact and match \(options.table); nothing was written")
        }
        // This precedes the record of the drops, so that an interrupted import repeats it.
        for (column, time) in catchUp.readdedColumns {
            try await removeValues(of: column, upTo: time, in: destination.table, connection)
        }
        // A failure is reported once, by the second attempt.
        try? await connection.remember(catchUp.begun, in: destination.table)
        let insert = try await connection.prepareInsert(at: options.writes.consistency)
        try await write(merge, to: destination.table, size: size, checkpoint, insert)
        do { try await connection.remember(catchUp.completed, in: destination.table) } catch {
            output.warn(
                "cannot record the snapshot in the table's extensions, so copy its schema.cql into each backups folder that you "
                    + "import, and import no file twice, or dropped values and deleted rows can return: \(error)"
            )
        }
        if isOneOfSeveral { save(merge, in: checkpoint) } else { try? stateFile.remove() }
        let counts = merge.counts
        let seconds = Int((now - start + 999_999_999) / 1_000_000_000)
        output.line(
            "Imported \(Text.count(counts.liveRows, "row")) in \(Text.count(counts.partitions, "partition")) into "
                + "\(options.table), with \(Text.count(counts.deletedRows, "deleted or expired row")), "
                + "\(Text.count(counts.partitionDeletions, "partition deletion")) and "
                + "\(Text.count(counts.rangeDeletions, "range deletion")), in \(Progress.duration(seconds))"
        )
    }

    private func describe(_ finder: SSTableFinder, reading scanners: [SSTableScanner], size: Int) {
        let versions = Set(finder.sstables.map(\.version)).sorted().joined(separator: ", ")
        output.line("Found \(Text.count(finder.sstables.count, "SSTable")) (\(versions)), \(Text.count(size, "byte"))")
        if case let count = finder.sstables.count - scanners.count, count > 0 {
            output.line("Skipping \(Text.count(count, "SSTable")) from before the snapshot")
        }
        if case let count = scanners.count(where: \.isLoaded), count > 0 {
            output.line("Skipping the rows of \(Text.count(count, "SSTable")) that the table has loaded; --fresh loads them again")
        }
        for folder in finder.skippedFolders { output.line("Skipping the subfolder \(folder); name it to load it") }
        for path in finder.unusedPaths where !isOneOfSeveral { output.line("Warning: found no SSTable in \(path)") }
    }

    private func scanner(_ sstable: SSTableDescriptor, _ destination: LoadDestination) throws(ImportError) -> SSTableScanner {
        try reading { () throws(CassandraError) in
            try SSTableScanner(sstable, into: destination, fileSystem: environment.fileSystem)
        }
    }

    private func savedCheckpoint(like current: CassandraCheckpoint) throws(ImportError) -> CassandraCheckpoint? {
        guard !options.fresh, !options.dryRun, let bytes = try? stateFile.read(limit: .max) else { return nil }
        let text = String(decoding: bytes, as: UTF8.self)
        guard text.hasPrefix(CassandraCheckpoint.title) else {
            throw .usage("\(options.state) belongs to another import; finish that one, or pass --fresh or --resume PATH")
        }
        if let saved = CassandraCheckpoint(text: text), saved.fingerprint == current.fingerprint { return saved }
        output.line("Starting over: the files or the table have changed since \(options.state) was written")
        return nil
    }

    private func save(_ merge: SSTableMerge, in start: CassandraCheckpoint) {
        var checkpoint = start
        checkpoint.offsets = merge.checkpoint
        checkpoint.counts = merge.counts
        // An import from a read-only folder still works, without resumption.
        try? stateFile.write(Array(checkpoint.text.utf8))
    }

    private func verify(
        _ sstables: [SSTableDescriptor],
        _ destination: LoadDestination,
        size: Int
    ) throws(ImportError) -> (deletions: DeletionTimes, latestTimestamp: Int64) {
        var latest = Int64.min
        var deletions = DeletionTimes()
        var progress = Progress(output, now: now, totalBytes: size, unit: "rows verified")
        defer { progress.clear() }
        var (rows, bytes) = (0, 0)
        var skipped: [String: Int] = [:]
        var warnings: [String] = []
        var refusedCount = 0
        var (hasMovedRow, hasRangeOfSortedValues) = (false, false)
        for sstable in sstables {
            let scanner = try scanner(sstable, destination)
            let verifier = SSTableVerifier(scanner, table: destination.table)
            verifier.observe = { latest = max(latest, (try? deletions.note(key: $0, value: $1)) ?? .min) }
            func step() throws(CassandraError) -> Bool {
                try verifier.step { refusal in
                    refusedCount += 1
                    progress.clear()
                    output.warn(refusal.description)
                }
            }
            while try reading(Self.nothingWritten, step) {
                guard !interruption.isRequested else { throw .interrupted("interrupted; nothing was written") }
                progress.update(now: now, rows: rows + verifier.rowCount, rejected: 0, bytes: bytes + scanner.bytesRead)
            }
            (rows, bytes) = (rows + verifier.rowCount, bytes + scanner.size)
            skipped.merge(scanner.skippedCellCounts, uniquingKeysWith: +)
            hasMovedRow = hasMovedRow || scanner.hasMovedRow
            hasRangeOfSortedValues = hasRangeOfSortedValues || scanner.hasRangeOfSortedValues
            if !scanner.hasChecksums {
                warnings.append("Warning: \(sstable.dataPath) has no CRC.db or Digest.crc32 to verify it with")
            }
        }
        progress.clear()
        guard refusedCount == 0 else {
            throw .failure(
                "\(Text.count(refusedCount, "partition")) cannot be loaded; correct or delete each in Cassandra, compact, and take a "
                    + "new snapshot\(Self.nothingWritten)"
            )
        }
        guard !(hasMovedRow && hasRangeOfSortedValues) else {
            throw .failure(
                "a clustering column of \(options.table) has unsorted sets or maps, which Tholos sorts, so the range deletions on "
                    + "that column would cover other rows; move this table as CSV\(Self.nothingWritten)"
            )
        }
        warnings.forEach(output.line)
        for (column, count) in skipped.sorted(by: <) {
            let time = destination.dropTimes[column].map(CatchUp.text)
            let reason = time.map { "was dropped at \($0)" } ?? "is not in the table"
            output.line("Skipping \(Text.count(count, "value")) of the column \(column), which \(reason)")
            guard destination.table.column(column) != nil, !destination.droppedInSource.contains(column) else { continue }
            output.line(
                "Warning: the snapshot does not record that drop. To load these values, create the table again instead of "
                    + "dropping and adding \(column)"
            )
        }
        return (deletions, latest)
    }

    private func write(
        _ merge: SSTableMerge,
        to table: TableSchema,
        size: Int,
        _ start: CassandraCheckpoint,
        _ insert: @escaping BulkConnection.Insert
    ) async throws(ImportError) {
        var progress = Progress(output, now: now, totalBytes: size, startBytes: merge.bytesRead, startRows: merge.counts.rows)
        defer { progress.clear() }
        var limiter = RateLimiter(rowsPerSecond: options.writes.rate, environment: environment)
        while !merge.isAtEnd {
            save(merge, in: start)
            let deadline = now + Self.checkpointInterval
            do {
                // The group ends when all its writes are acknowledged, which the next checkpoint needs.
                try await withThrowingTaskGroup(of: Void.self) { writes in
                    var inFlight = 0
                    repeat {
                        guard !interruption.isRequested else { throw ImportError.interrupted("interrupted") }
                        let rowCount = merge.counts.rows
                        for mutation in try nextBatch(merge, table, endsWithPartition: now >= deadline) {
                            if inFlight == options.batchesInFlight { try await writes.next() } else { inFlight += 1 }
                            writes.addTask { try await insert(mutation) }
                        }
                        await limiter.wait(for: merge.counts.rows - rowCount)
                        progress.update(now: now, rows: merge.counts.rows, rejected: 0, bytes: merge.bytesRead)
                    } while !merge.isAtEnd && !(merge.isBetweenPartitions && now >= deadline)
                    try await writes.waitForAll()
                }
            } catch {
                let message = "\(error)\nThe table holds part of the data. Run the same command again to resume."
                throw interruption.isRequested ? .interrupted(message) : .failure(message)
            }
        }
    }

    /// Returns one mutation, or several for a row that is too large for one.
    private func nextBatch(_ merge: SSTableMerge, _ table: TableSchema, endsWithPartition: Bool) throws -> [[UInt8]] {
        var batch = MutationWriter(capacity: 64 << 10)
        batch.begin(table: table.storageID)
        for _ in 0..<options.batchRows where !merge.isAtEnd && batch.bytes.count < Self.batchBytes {
            try merge.step { batch.add(key: $0, value: $1) }
            if endsWithPartition, merge.isBetweenPartitions { break }
        }
        batch.dropEmptyGroup()
        guard batch.bytes.count > 2 * Self.batchBytes else { return batch.isEmpty ? [] : [batch.bytes.array] }
        return try MutationReader.parts(of: batch.bytes.view, sizeMax: 4 * Self.batchBytes)
    }

    private func reading<Value>(_ suffix: String = "", _ body: () throws(CassandraError) -> Value) throws(ImportError) -> Value {
        do { return try body() } catch { throw error.kind == .mismatch ? .usage("\(error)") : .failure("\(error)\(suffix)") }
    }
}
