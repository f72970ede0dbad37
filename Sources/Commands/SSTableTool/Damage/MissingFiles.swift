// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Node
internal import Storage

/// Compares folders with the manifests of their data folders and snapshots.
struct MissingFiles {
    /// By path: the SSTables that a manifest names and that are not there, and the folders whose manifests cannot be read.
    private(set) var problems: [String: StorageError] = [:]
    private let fileSystem: any FileSystem
    private let dataFolders: DataFolders

    init(below paths: [String], _ fileSystem: any FileSystem) throws {
        self.fileSystem = fileSystem
        dataFolders = DataFolders(fileSystem, errors: ReportOutput())
        for path in paths where try fileSystem.kind(path) == .directory {
            if let owner = dataFolders.owner(of: path) {
                try check(root: owner.root, within: TableFiles.folder(owner.table, in: owner.root))
            } else {
                // It may be ROOT/data, ROOT/data/KEYSPACE, or a table's folder below an unreadable manifest.
                let folder = DataFolders.resolved(path)
                for root in sequence(first: folder, next: FilePath.parent).dropFirst().prefix(3)
                where "\(folder)/".hasPrefix("\(root)/data/") {
                    try check(root: root, within: folder)
                }
            }
            try visit(path)
        }
    }

    private mutating func visit(_ folder: String) throws {
        let root = DataFolders.resolved(folder)
        try check(root: root, within: root)
        try check(snapshot: folder)
        // A snapshot has that ending while a node makes or deletes it.
        for name in (try? fileSystem.list(folder)) ?? [] where !name.hasSuffix(".tmp") {
            let path = FilePath.join(folder, name)
            if try fileSystem.kind(path) == .directory { try visit(path) }
        }
    }

    private mutating func check(root: String, within folder: String) throws {
        // A data folder may have lost one of its logs.
        let logs = ["manifest", "metadata", "commitlog"].filter { (try? fileSystem.kind("\(root)/\($0)")) == .directory }
        guard logs.count >= 2 else { return }
        guard let contents = dataFolders[root] else {
            return add(root, expected: "a readable manifest and metadata log", advice: "run 'tholos sstable recover'")
        }
        let absent = try Self.paths(in: contents).filter { try $0.hasPrefix(folder + "/") && fileSystem.kind($0) == nil }
        guard !absent.isEmpty else { return }
        // A running node deletes a file only after its manifest has dropped it.
        for path in absent.intersection(Self.paths(in: dataFolders.reload(root) ?? contents)) {
            add(
                path,
                expected: "the SSTable that the manifest names",
                advice: "put the missing file back from a snapshot or a backup"
            )
        }
    }

    private static func paths(in folder: FolderContents) -> Set<String> {
        Set(
            folder.liveFiles.compactMap { file in
                folder.schema.table(storageID: file.table).map {
                    TableFiles.path(file.number, in: TableFiles.folder($0, in: folder.root))
                }
            }
        )
    }

    private mutating func check(snapshot folder: String) throws {
        guard !SavedFiles.isBackup(folder, fileSystem) else {
            for path in SavedFiles(in: folder, fileSystem)?.ranges.keys.sorted() ?? [] where try fileSystem.kind(path) == nil {
                let advice = "if the backup is a copy, copy the folder sstables beside it too; otherwise use another backup"
                add(path, expected: "the SSTable that the backup's manifest names", advice: advice)
            }
            return
        }
        let named = SnapshotRanges.read(in: folder, fileSystem) ?? [:]
        let absent = try named.keys.map { FilePath.join(folder, $0) }.filter { try fileSystem.kind($0) == nil }
        let schema = Result { try SnapshotRanges.table(in: folder, fileSystem) }
        // It may have been deleted meanwhile.
        guard try fileSystem.kind(folder) != nil else { return }
        let advice = "this snapshot cannot be restored while a file is missing or damaged"
        for path in absent { add(path, expected: "the SSTable that the snapshot's manifest names", advice: advice) }
        if try SnapshotRanges.isIncomplete(folder, fileSystem) {
            add(
                folder,
                expected: "SSTables that the table had lost before, or an intact origin.bin",
                advice: "use another snapshot"
            )
        }
        if case .failure = schema { add(folder, expected: "an intact manifest.txt and schema.bin", advice: advice) }
    }

    private mutating func add(_ path: String, expected: String, advice: String) {
        problems[path] = .corruption(CorruptionError(path: path, offset: 0, expected: expected, found: "none", advice: advice))
    }
}
