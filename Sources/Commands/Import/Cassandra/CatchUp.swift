// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CassandraSSTable
internal import Environment
internal import Model
internal import TextFormat
internal import ToolSupport

/// Keeps a repeated import from Cassandra from bringing deleted data back, and warns where it cannot.
///
/// A migration loads a snapshot, and then *catches up* with later snapshots or incremental backups. Merging those is exact only
/// while every removal has a tombstone. But `TRUNCATE` and dropped columns write none, and both databases purge tombstones after
/// `gc_grace_seconds`. So the table remembers its imports in a `SourceRecord`, with which this type compares the new folders.
///
/// The importer calls `superseded`, `markLoaded`, `checkAge`, `refuseOutdated` and `note`, in this order, before it writes rows.
/// An import that resumes has passed the last two already, and skips them.
///
/// Invariants, of which `--fresh` waives 1, 2 and 4:
/// 1. The last 2,048 loaded files are remembered, and not loaded again. Only `completed` lists the new files, so a failed import
///    can be repeated. A loaded file that is named again still joins the merge, so that its deletions cover the new files.
/// 2. Backups that were flushed before the snapshot are skipped, because they may have truncated rows.
/// 3. A snapshot that may lack deletions since the last one does not advance the remembered time or positions in the commit log.
///    So the backups in between, which have those deletions, still load.
/// 4. Once the table may have purged loaded tombstones, it refuses a new file that is older than those, unless the import names
///    all remembered files too. A backup also passes if the import's latest timestamp reaches those tombstones. That assumes that no
///    backup in between is missing. A snapshot without a time cannot be judged, and gets only a warning.
///
/// Times are microseconds since 1970. Grace periods, their starts and their horizons are in seconds.
struct CatchUp {
    /// Whether the new snapshot still has the tombstones of all deletions since the table's last one.
    private enum Continuity {
        /// It has, or there are no two snapshots to compare.
        case unbroken
        /// The time between them is unknown, as it is without `created_at` in a manifest.
        case unknown
        /// They are more than a grace period apart. Only the backups in between have all deletions.
        case broken
    }

    /// The year 2000 in microseconds. Smaller timestamps are version numbers or milliseconds, and date nothing.
    static let earliestClockTime: Int64 = 946_684_800_000_000

    /// What the table should remember while the import runs, and once it is complete.
    private(set) var begun: SourceRecord
    private(set) var completed: SourceRecord = SourceRecord()
    private(set) var warnings: [String] = []
    /// The columns that the source has dropped and added again since the table's last snapshot, with the times of the drops.
    private(set) var readdedColumns: [(column: ColumnSchema, dropTime: Int64)] = []
    private var continuity: Continuity = .unbroken
    /// Whether the table has rows, or has loaded files whose rows may all be deleted by now.
    private let hasData: Bool
    private let folders: [SnapshotFolder]

    init(of table: TableSchema, hasRows: Bool, from folders: [SnapshotFolder]) {
        self.folders = folders
        begun = SourceRecord(of: table)
        hasData = hasRows || !begun.files.isEmpty || begun.deletedThrough != nil
        let previousID = begun.tableID
        let ids = Set(folders.map { $0.schema?.tableID ?? SnapshotFolder.tableID(in: $0.path) } + [hasRows ? begun.tableID : nil])
            .compactMap(\.self)
        if ids.count > 1 {
            warnings.append(
                "this mixes the rows of Cassandra's tables with the ids \(ids.sorted().joined(separator: ", ")). "
                    + "If the table was dropped and created again, TRUNCATE it and import one whole snapshot"
            )
        }
        if let id = folders.compactMap({ $0.schema?.tableID }).min() {
            // The drops of one table say nothing about another.
            if begun.tableID ?? id != id { begun = SourceRecord() }
            begun.tableID = id
        }
        let drops = Dictionary(folders.flatMap { $0.dropTimes.map { ($0, $1) } }, uniquingKeysWith: max)
        for (name, time) in drops.sorted(by: <) where time > begun.dropTimes[name] ?? .min {
            begun.dropTimes[name] = time
            guard hasData, let column = table.column(name),
                !table.droppedColumns.contains(where: { $0.name == name && $0.droppedTime >= time })
            else { continue }
            // Without an earlier snapshot of the same table, the values may not be the source's.
            let isCopy = previousID != nil && previousID == begun.tableID && !table.isCounter && !column.isInKey
            if isCopy, folders.contains(where: { $0.readdedColumns.contains(name) }) {
                readdedColumns.append((column, time))
            } else {
                warnings.append(Self.dropWarning(for: column, at: time, in: table))
            }
        }
        // Incremental backups have every flushed tombstone, however old they are.
        let snapshots = folders.filter { !$0.isBackups }
        let times = snapshots.compactMap(\.time)
        if !hasData, !snapshots.isEmpty { begun.snapshotTime = times.min() }
        completed = begun
        let grace = snapshots.compactMap { $0.schema?.graceSeconds }.min() ?? Int(table.options.gcGraceSeconds)
        if hasData, !snapshots.isEmpty { compareTimes(of: snapshots, grace: grace) }
        if let first = times.min(), let last = times.max(), Double(last) - Double(first) > Double(grace) * 1e6 {
            warnings.append(
                "the snapshots of \(Self.text(first)) and \(Self.text(last)) are more than gc_grace_seconds (\(grace.grouped)) "
                    + "apart, so rows that were deleted in between may return; take the snapshots of all nodes together"
            )
        }
    }

    /// Returns the files of `backups` that were flushed before the snapshot, and are not to be loaded.
    ///
    /// The snapshot has all that is left of them. A TRUNCATE writes no tombstones, so they would bring its rows back.
    ///
    /// - Parameter loadsAll: whether only to warn of them.
    mutating func superseded(
        among sstables: [SSTableDescriptor],
        loadsAll: Bool,
        _ fileSystem: any FileSystem
    ) -> Set<SSTableDescriptor> {
        func files(in folder: SnapshotFolder) -> [(sstable: SSTableDescriptor, metadata: SSTableMetadata)] {
            // A file that cannot be dated is checked and loaded like a new one.
            sstables.filter { $0.folder == folder.path }.compactMap { try? ($0, SSTableMetadata($0, fileSystem: fileSystem)) }
        }
        // A node's position in its commit log orders its flushes, whatever the timestamps. It tells how far a snapshot reaches.
        for folder in folders where folder.isWholeSnapshot && !folder.isBackups && continuity != .broken {
            let byHost = Dictionary(grouping: files(in: folder).compactMap(\.metadata.position), by: \.host)
            // A file that was streamed whole keeps the position of its sender.
            let own = byHost.max { ($0.value.count, $0.key) < ($1.value.count, $1.key) }?.value ?? []
            let advancing = own.filter { continuity == .unbroken || begun.logPositions[$0.host] == nil }
            completed.logPositions.merge(advancing.map { ($0.host, $0.digits) }, uniquingKeysWith: max)
        }
        assert(
            continuity != .broken || completed.logPositions == begun.logPositions && completed.snapshotTime == begun.snapshotTime,
            "invariant 3: a snapshot that lacks deletions must not supersede the backups that have them"
        )
        var older: Set<SSTableDescriptor> = []
        var presumed: [String] = []
        for folder in folders where folder.isBackups {
            if let id = SnapshotFolder.tableID(in: folder.path), id != completed.tableID ?? id { continue }
            for (sstable, metadata) in files(in: folder) {
                if let position = metadata.position, let reached = completed.logPositions[position.host] {
                    if position.digits <= reached { older.insert(sstable) }
                } else if metadata.maxTimestamp > Self.earliestClockTime, metadata.maxTimestamp < completed.snapshotTime ?? .min {
                    older.insert(sstable)
                    presumed.append(sstable.dataPath)
                }
            }
        }
        if loadsAll, !older.isEmpty {
            warnings.append(
                "--fresh loads \(Text.count(older.count, "SSTable")) from before the snapshot, so truncated rows may return"
            )
        } else if let first = presumed.first {
            warnings.append(
                "only write times date \(Text.count(presumed.count, "skipped SSTable")), such as \(first), before the snapshot. "
                    + "If clients set older timestamps, or rows were streamed in since, import a new snapshot"
            )
        }
        return loadsAll ? [] : older
    }

    /// Marks the files that the table has loaded before, since it may have purged the tombstones of their rows meanwhile.
    ///
    /// - Parameter forgets: whether to load them again all the same.
    mutating func markLoaded(_ scanners: [SSTableScanner], forgets: Bool) {
        let named = Set(scanners.compactMap(\.fingerprint))
        let others = begun.files.filter { !named.contains($0) }
        if forgets { begun.files = others }
        let loaded = Set(begun.files)
        for scanner in scanners { scanner.isLoaded = scanner.fingerprint.map(loaded.contains) == true }
        completed.files = others + named.sorted()
        assert(loaded.isSubset(of: completed.files), "invariant 1: a loaded file is forgotten")
    }

    mutating func note(_ deletions: DeletionTimes) {
        begun.note(deletions)
        completed.note(deletions)
    }

    /// Refuses new files that are older than tombstones which the table has loaded, and no longer has to keep.
    ///
    /// They pass beside all remembered files, since the merge then applies those tombstones. The files of an unfinished import
    /// are not remembered, so only the warning of `checkAge` covers its deletions.
    /// Backups have every flushed tombstone, so they also pass if `latest`, the files' largest timestamp, reaches those.
    /// `now` is in seconds.
    func refuseOutdated(_ scanners: [SSTableScanner], latest: Int64, for table: TableSchema, now: Int64) throws(ImportError) {
        let horizon = table.purging.graceHorizon(now: now)
        // While the table keeps all loaded tombstones, they hide the rows of any older file.
        guard let deleted = begun.deletedThrough, let graceStart = begun.graceStart, graceStart < horizon else { return }
        let namesAllLoadedFiles = Set(begun.files).isSubset(of: scanners.compactMap(\.fingerprint))
        if namesAllLoadedFiles { return }
        for scanner in scanners where !scanner.isLoaded {
            guard let time = dataTime(of: scanner, backupsReachDeletions: latest >= deleted) else { continue }
            // The file must be old enough both to miss a loaded deletion, and for that deletion to be purged.
            guard time <= deleted, time / 1_000_000 < horizon else { continue }
            throw .failure(
                """
                \(scanner.sstable.dataPath) can bring deleted rows back: its data of \(Self.text(time)) is older than deletions \
                that the table has loaded, whose grace period is over. Name the files of all earlier imports too, or pass --fresh \
                to load it anyway\(CassandraImport.nothingWritten)
                """
            )
        }
    }

    /// The time after which a file may lack deletions; nil if that is unknown, or if the import is assumed to have the deletions.
    private func dataTime(of scanner: SSTableScanner, backupsReachDeletions: Bool) -> Int64? {
        guard let folder = folders.first(where: { $0.path == scanner.sstable.folder }) else { return nil }
        // Old timestamps do not date a snapshot, whose files may come from a recent compaction.
        guard folder.isBackups else { return folder.time }
        return backupsReachDeletions ? nil : scanner.minTimestamp
    }

    /// Warns of files that are new to the table, but older than its tombstones. They may be another node's, so they load.
    mutating func checkAge(of scanners: [SSTableScanner], for table: TableSchema, now: Int64) {
        let times = scanners.filter { !$0.isLoaded }.map { scanner in
            folders.first { $0.path == scanner.sstable.folder }?.time ?? scanner.minTimestamp
        }
        let kept = Int(table.options.gcGraceSeconds)
        guard hasData, let first = times.min(), Double(now) - Double(first) > Double(kept) * 1e6 else { return }
        warnings.append(
            "the data of \(Self.text(first)) is older than the \(kept.grouped) s for which the table keeps tombstones, so rows "
                + "that a catch-up or a client has deleted since may return; TRUNCATE it and import a new snapshot"
        )
    }

    /// Each database gives list elements and increments its own identity, so those that reached both do not merge.
    mutating func warnOfDoubling(in table: TableSchema) {
        let names = table.columns.filter { $0.type == .counter || ($0.type.isList && $0.type.isMultiCell) }.map(\.name)
        guard !names.isEmpty else { return }
        warnings.append(
            "if clients write to both databases, this import doubles the \(table.isCounter ? "increments" : "list elements") of "
                + "\(FieldName.list(names)) that reached both; after the last import, --repair corrects them"
        )
    }

    static func dropWarning(for column: ColumnSchema, at time: Int64, in table: TableSchema) -> String {
        let name = column.name
        let alter = "ALTER TABLE \(TableName(keyspace: table.keyspace, table: table.name).cql)"
        let quoted = CQLIdentifier.quotedIfNeeded(name)
        let type = column.type.description + (column.kind == .static ? " static" : "")
        return
            "Cassandra dropped the column \(name) at \(Self.text(time)), but values that were loaded earlier stay. To remove them, "
            + "run `\(alter) DROP \(quoted) USING TIMESTAMP \(time); \(alter) ADD \(quoted) \(type)`, and import again"
    }

    /// Decides `continuity`, and advances the remembered time if it is unbroken (invariant 3).
    private mutating func compareTimes(of snapshots: [SnapshotFolder], grace: Int) {
        let times = snapshots.compactMap(\.time)
        guard let previous = begun.snapshotTime, let oldest = times.min(), times.count == snapshots.count else {
            continuity = .unknown
            completed.snapshotTime = begun.snapshotTime ?? times.min()
            // The rows of dual writes may be nowhere in these files, so a TRUNCATE would lose them.
            return warnings.append(
                "the table already has data. With dual writes that is expected: keep it, and run --repair after the last import. "
                    + "Without them, it is an earlier copy. If that is more than gc_grace_seconds (\(grace.grouped)) older "
                    + "than these files, rows that were deleted in between may stay; --repair removes them"
            )
        }
        guard oldest != previous else { return }
        guard let late = times.first(where: { abs(Double($0) - Double(previous)) > Double(grace) * 1e6 }) else {
            completed.snapshotTime = max(previous, oldest)
            return
        }
        continuity = .broken
        // The remembered time stays, because no later snapshot has the purged tombstones either.
        warnings.append(
            "this snapshot is of \(Self.text(late)), and the table has one of \(Self.text(previous)). "
                + "They are more than gc_grace_seconds (\(grace.grouped)) apart, so the table may have rows that were deleted in "
                + "between; for an exact copy, TRUNCATE it and import one whole snapshot"
        )
    }

    static func text(_ microseconds: Int64) -> String {
        ValueCoding.timestamp(milliseconds: microseconds / 1000).withView(CQLType.timestamp.literal)
    }
}

extension SnapshotFolder {
    fileprivate var isBackups: Bool { FilePath.name(of: InputStore.resolved(path)) == "backups" }
}
