// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Node
internal import Storage

/// Groups the SSTables below some paths by table, and opens them as a node would.
///
/// In a data folder, the manifest says which files are live and the metadata log has the current schema. A snapshot has its
/// own of both, and a backup a manifest. Elsewhere each file counts, with the newest schema among the files.
final class TableLocator {
    /// The files of one table in one folder.
    private struct Source {
        let folder: String
        /// The data folder around it, and the table's storage id there.
        let owner: (root: String, storageID: UUID)?
        /// The files that were named or found.
        var paths: [String] = []
        /// Whether the whole folder is meant.
        var isWhole: Bool = false
    }

    private struct Table {
        var schema: TableSchema
        /// Orders the versions of the schema.
        ///
        /// One from a data folder comes last.
        var revision: [Int64]
        var sources: [Source] = []
    }

    /// How often a table is opened again while compactions keep replacing its files.
    private static let attemptsMax: Int = 20

    let dataFolders: DataFolders
    /// False once a file could not be read.
    private(set) var isSound: Bool = true
    private let fileSystem: any FileSystem
    private let opening: SSTableOpening
    private var byID: [UUID: Table] = [:]
    /// The schemas of the folders that are snapshots.
    private var snapshots: [String: TableSchema] = [:]
    /// The live tokens of the files of backups, by path.
    private var savedRanges: [String: [TokenRange]] = [:]
    /// Unreadable files outside of data folders; their table is unknown.
    private var unidentified: [String] = []

    /// Lists the files, and reports those that cannot be read to `opening`.
    init(_ paths: [String], opening: SSTableOpening, errors: ReportOutput) throws {
        fileSystem = opening.fileSystem
        self.opening = opening
        dataFolders = DataFolders(fileSystem, errors: errors)
        var owners: [String: (root: String, table: TableSchema)?] = [:]
        var backups: [String] = []
        for path in paths {
            let saved: SavedFiles? = SavedFiles(in: path, fileSystem)
            if saved != nil { backups.append(path) }
            if saved != nil, backups.count == 2 {
                errors.note(
                    "warning: the backups \(backups[0]) and \(path) are merged, so deleted rows may reappear; name only one"
                )
            }
            savedRanges.merge(saved?.ranges ?? [:]) { first, _ in first }
            if saved != nil {
                for (file, error) in try MissingFiles(below: [path], fileSystem).problems.sorted(by: { $0.key < $1.key }) {
                    isSound = false
                    opening.report(file, error)
                }
            }
            if saved?.hasLaterWrites == true {
                errors.note("warning: the backup \(path) also has writes outside its SSTables, which only a restore applies")
            }
            for file in try SSTableLocator.files([path], fileSystem: fileSystem, withSnapshots: false) {
                let folder: String = FilePath.parent(of: file) ?? "."
                let owner: (root: String, table: TableSchema)? = owners[folder] ?? dataFolders.owner(of: folder)
                let isNew: Bool = owners.updateValue(owner, forKey: folder) == nil
                if isNew, SavedFiles.isBackup(folder, fileSystem) {
                    if saved == nil {
                        errors.note(
                            "warning: \(folder) is read without a manifest, so deleted rows may reappear; name one backup's folder"
                        )
                    }
                } else if isNew {
                    do { snapshots[folder] = try SnapshotRanges.table(in: folder, fileSystem) } catch {
                        errors.note("warning: \(error). Its files are read with their own schemas: dropped values may reappear")
                    }
                    if (try? SnapshotRanges.isIncomplete(folder, fileSystem)) == true {
                        errors.note("warning: the snapshot \(folder) may lack rows; 'tholos sstable verify' says why")
                    }
                }
                add(file, in: folder, owner: owner, isNamed: file == path)
            }
        }
        addLostTables(below: paths)
    }

    /// Adds the tables that have lost all their files, so that opening them reports the loss.
    private func addLostTables(below paths: [String]) {
        guard let missing = try? MissingFiles(below: paths, fileSystem) else { return }
        for path in missing.problems.keys.sorted() {
            guard let folder = FilePath.parent(of: path), let owner = dataFolders.owner(of: folder) else { continue }
            let sources = byID[owner.table.id]?.sources ?? []
            if !sources.contains(where: { $0.owner?.root == owner.root }) { add(path, in: folder, owner: owner, isNamed: false) }
        }
    }

    /// The tables, ordered by name.
    var tables: [TableSchema] { byID.values.map(\.schema).sorted { ($0.keyspace, $0.name, $0.id) < ($1.keyspace, $1.name, $1.id) } }

    func title(of table: TableSchema) -> String { table.title(among: dataFolders.all.flatMap(\.schema.tables) + tables) }

    /// The newest schema sorts last: the counters only grow with ALTER TABLE and CREATE INDEX.
    static func revision(of table: TableSchema, in reader: SSTableReader) -> [Int64] {
        [Int64(table.nextColumnID), Int64(table.droppedColumns.count), Int64(table.nextIndexID), reader.statistics.createdAt]
    }

    private func add(_ path: String, in folder: String, owner: (root: String, table: TableSchema)?, isNamed: Bool) {
        guard var table = owner.map({ Table(schema: $0.table, revision: [.max]) }) ?? identify(path) else { return }
        let known: Table = byID.removeValue(forKey: table.schema.id) ?? table
        if !known.revision.lexicographicallyPrecedes(table.revision) { table = known }
        table.sources = known.sources
        let index: Int = table.sources.firstIndex { $0.folder == folder } ?? table.sources.count
        if index == table.sources.count {
            table.sources.append(Source(folder: folder, owner: owner.map { ($0.root, $0.table.storageID) }))
        }
        table.sources[index].paths.append(path)
        if !isNamed { table.sources[index].isWhole = true }
        byID[table.schema.id] = table
    }

    private func identify(_ path: String) -> Table? {
        var isReadable: Bool = true
        if let reader = opening.open(path, isSound: &isReadable) {
            if let schema = snapshots[FilePath.parent(of: path) ?? "."] {
                // It is at least as new as those of its files, also after a change that no counter shows.
                return Table(schema: schema, revision: Self.revision(of: schema, in: reader).dropLast() + [.max])
            }
            if let schema = KeyText(reader).table { return Table(schema: schema, revision: Self.revision(of: schema, in: reader)) }
            let advice: String = "run 'tholos sstable salvage --schema-from'"
            let error: CorruptionError = CorruptionError(path: path, offset: 0, expected: "a schema", found: "none", advice: advice)
            opening.report(path, .corruption(error))
            isReadable = false
        }
        if !isReadable {
            isSound = false
            unidentified.append(path)
        }
        return nil
    }

    /// Opens a table's files, and reports those that cannot be read.
    ///
    /// With `withSiblings`, the other live files of a data folder are opened beside those that were named.
    func open(_ schema: TableSchema, withSiblings: Bool = false) -> OpenTable {
        var table: OpenTable = OpenTable(schema: schema, title: title(of: schema))
        // A table that was never flushed has no file that leads to its folder.
        if byID[schema.id] == nil { table.folders = dataFolders.all.filter { $0.schema.tables.contains { $0.id == schema.id } } }
        var seen: [UInt64: [TokenRange]] = [:]
        for source in byID[schema.id]?.sources ?? [] {
            var opened: [(path: String, result: Result<OpenFile, StorageError>)] = open(source, withSiblings)
            for _ in 1..<Self.attemptsMax where opened.contains(where: { Self.isMissing($0.result) }) {
                guard let root = source.owner?.root, dataFolders[root]?.liveFiles != dataFolders.reload(root)?.liveFiles else {
                    break
                }
                opened = open(source, withSiblings)
            }
            for (path, result) in opened {
                switch result {
                // A snapshot's hard link, or a path that was given twice, is the same file.
                case .success(let file):
                    if seen.updateValue(file.liveRanges, forKey: file.statistics.identity) != file.liveRanges {
                        table.files.append(file)
                    }
                case .failure(let error):
                    isSound = false
                    opening.report(path, error)
                    table.unreadable.append(path)
                }
            }
            if let folder = source.owner.flatMap({ dataFolders[$0.root] }) {
                table.folders.append(folder)
            } else {
                table.unreadable += unidentified
            }
        }
        return table
    }

    private func open(_ source: Source, _ withSiblings: Bool) -> [(path: String, result: Result<OpenFile, StorageError>)] {
        var names: Set<String> = Set(source.paths.map(FilePath.name))
        let named: Set<String> = names
        var ranges: [String: [TokenRange]] = SnapshotRanges.read(in: source.folder, fileSystem) ?? [:]
        if let owner = source.owner, let folder = dataFolders[owner.root] {
            for file in folder.liveFiles where file.table == owner.storageID {
                ranges[FilePath.name(of: TableFiles.path(file.number, in: ""))] = file.ranges
            }
            if source.isWhole { names = [] }
        }
        if source.isWhole || withSiblings { names.formUnion(ranges.keys) }
        return names.sorted().map { name in
            let path: String = source.folder == "." ? name : FilePath.join(source.folder, name)
            let result: Result<OpenFile, StorageError> = Result { () throws(StorageError) in
                var file: OpenFile = try OpenFile(path, ranges: ranges[name] ?? savedRanges[path] ?? [.all], fileSystem)
                file.isSelected = source.isWhole || named.contains(name)
                return file
            }
            return (path, result)
        }
    }

    private static func isMissing(_ result: Result<OpenFile, StorageError>) -> Bool {
        if case .failure(.file(let error)) = result { error.reason == .notFound } else { false }
    }
}
