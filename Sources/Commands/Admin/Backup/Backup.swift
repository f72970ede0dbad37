// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Model

/// A complete backup, with the chain of those that it is based on.
final class Backup: RestoreSource {
    /// Longer chains are taken for a loop.
    static let chainLengthMax: Int = 100

    let folder: BackupFolder
    let manifest: BackupManifest
    let schema: Schema
    /// Nil for a full backup.
    let base: Backup?
    let problems: [RestoreProblem] = []
    private let changes: RowOverlay = RowOverlay(.forward)

    /// Reads and verifies the manifests and schemas of the chain.
    init(_ folder: BackupFolder, depth: Int = 1) throws {
        self.folder = folder
        (manifest, schema) = try folder.open()
        base = try manifest.base.map { link in
            let store = folder.store.parent.child(link.name)
            guard try store.list()?.isEmpty == false, depth < Self.chainLengthMax else {
                throw folder.refusal("is based on \(store.path), which is missing")
            }
            let base = try Backup(BackupFolder(store: store), depth: depth + 1)
            guard base.manifest.id == link.id else {
                throw AdminFailure(.failed, "\(store.path) is another backup than the one that \(folder.store.path) is based on")
            }
            return base
        }
    }

    /// It and its bases, the full backup last.
    var chain: [Backup] { [self] + (base?.chain ?? []) }

    /// Lists what `--follow` has added; nil if the backup cannot have a history.
    func history() throws -> HistoryLog? { try HistoryLog(folder, manifest) }

    /// For each table whose writes a round lacks, a sentence with the time that it can return to.
    func uncovered(by seal: HistoryLog.Seal?) -> [String] {
        let saved = Set(schema.tables.map(\.title))
        let ended = Set((seal?.tables ?? [:]).values.map(\.title))
        return (seal?.unfollowed ?? schema.unfollowed.map(\.title)).map { title in
            let time = ended.contains(title) ? "the time when it had cdc" : saved.contains(title) ? manifest.created : nil
            return "\(title) is not followed, since it lacks cdc = true; "
                + (time.map { "it can return only to \($0)" } ?? "it is newer than the backup, and cannot be restored")
        }
    }

    func prepare(_ tables: [TableSchema]) throws { try addChanges(of: tables, to: changes) }

    func rows(of table: TableSchema) throws -> Blocks {
        let name = table.fileName
        guard changes.hasRows(of: table) || manifest.tables[name]?.base != nil else { return try blocks(in: name) }
        return changes.applied(to: try entries(in: name), of: table).blocks(of: table)
    }

    func size(of table: TableSchema) -> Int { schema.table(id: table.id).map { size(ofFile: $0.fileName) } ?? 0 }

    private func size(ofFile name: String) -> Int {
        guard let entry = manifest.tables[name] else { return 0 }
        return entry.bytes &+ (entry.base.flatMap { base?.size(ofFile: $0) } ?? 0)
    }

    /// Adds the writes that some of its tables got during the backup.
    func addChanges(of tables: [TableSchema], to overlay: RowOverlay) throws {
        let wanted = Dictionary(tables.map { ($0.storageID, $0) }) { $1 }
        var reader = try manifest.changes.map { try BlockFile.Reader(BackupFolder.changes, $0, in: folder.store) }
        var previous: (table: Model.UUID, entry: Entry)?
        while let block = try reader?.next() {
            // The others are of tables that are not restored, or of collections that were dropped during the backup.
            guard let table = Array(block.prefix(16)).withView({ Model.UUID($0) }).flatMap({ wanted[$0] }) else { continue }
            for var entry in try Entry.all(in: Array(block.dropFirst(16))) {
                // A document that is larger than a block comes in parts.
                if table.collection != nil, let previous, previous.table == table.id, try previous.entry.precedes(part: entry) {
                    entry = try previous.entry.merging(entry)
                }
                try overlay.add(entry, to: table)
                previous = (table.id, entry)
            }
        }
    }

    /// The entries of a table's file as its scan gave them, without the writes during the backup.
    func entries(in name: String) throws -> EntryReader {
        guard let baseName = manifest.tables[name]?.base, let base else { return EntryReader(blocks: try blocks(in: name)) }
        return Delta.applying(try blocks(in: name), to: try base.entries(in: baseName), path: folder.store.path(of: name))
    }

    /// Verifies the checksums of some tables in a backup of files, which costs much less than merging their rows.
    func verifySSTables(of tables: [TableSchema], _ progress: ProgressText) throws {
        let saved = tables.compactMap { schema.table(id: $0.id) }
        var pass = PassProgress("Verifying", saved.map { ($0.title, size(of: $0)) })
        for (index, table) in saved.enumerated() {
            guard let files = manifest.tables[table.fileName]?.sstables else {
                throw BackupError.damaged(folder.store.path(of: BackupFolder.manifest), "it lacks \(table.fileName)")
            }
            let total = Double(max(size(of: table), 1))
            var done = 0
            for file in files {
                try file.verify(in: pool) { count in
                    done += count
                    let token = PassProgress.token(atShare: Double(done) / total)
                    progress.value = pass.line(
                        table: index,
                        token: token,
                        amount: AnswerText.size(done),
                        milliseconds: progress.milliseconds
                    )
                }
            }
        }
    }

    private var pool: any BackupStore { SSTablePool.store(of: folder.store, named: manifest.pool) }

    private func blocks(in name: String) throws -> Blocks {
        if let entry = manifest.tables[name], let files = entry.sstables, let table = schema.table(entry.keyspace, entry.name) {
            let merged = MergedSSTables(files, in: pool, storageID: table.storageID)
            return { try merged.next() }
        }
        guard let data = manifest.tables[name]?.data else {
            throw BackupError.damaged(folder.store.path(of: BackupFolder.manifest), "it lacks \(name)")
        }
        var reader = try BlockFile.Reader(name, data, in: folder.store)
        return { try reader.next() }
    }
}
