// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Environment
import Model
internal import Storage

/// Where a backup of files stores its SSTables: in its own folder, or in one that its series shares.
///
/// 1. A file gets its name only when it is whole and verified, so any later run may list it.
/// 2. One run at a time holds the pool, from before it lists the files until after it has deleted some.
///    So none is deleted under a running backup.
final class SSTablePool {
    /// The folder beside the backups that has the pools of their series.
    static let folderName: String = "sstables"

    /// Nil in the backup's own folder.
    let name: String?
    /// The bytes that this run has added.
    private(set) var addedSize: Int = 0
    private let store: any BackupStore
    /// The path of a symbolic link to it. Backups in other folders may use it too.
    private let link: String?
    /// The names of its files, by identity.
    private var stored: [String: String] = [:]

    init(of backup: any BackupStore, named name: String?) throws {
        guard name == nil || !["", Self.folderName].contains(backup.name) else {
            let text = "--files --incremental stores the files in the folder \(Self.folderName) beside the backup"
            throw BackupError.wrongFolder("\(text), which therefore cannot be \(backup.path); name another folder")
        }
        self.name = name
        let store = Self.store(of: backup, named: name)
        self.store = store
        let folders: [any BackupStore] = [backup.parent.child(Self.folderName), store]
        link = folders.first(where: { $0.isLink })?.path
    }

    /// Backups of other keyspaces or clusters get other pools, so that they can run at the same time.
    static func name(cluster: String, keyspaces: [String]) -> String {
        String(Array(([cluster] + keyspaces).joined(separator: "/").utf8).withView { Checksum.xxh3($0) }, radix: 16)
    }

    static func store(of backup: any BackupStore, named name: String?) -> any BackupStore {
        name.map { backup.parent.child(folderName).child($0) } ?? backup
    }

    /// Whether a folder has the place and the name of a series' pool. A date has fewer digits than a hash.
    static func isShared(_ store: any BackupStore) -> Bool {
        store.name.utf8.count > 12 && UInt64(store.name, radix: 16) != nil && store.parent.name == folderName
    }

    /// Call it once the backup's folder is prepared.
    func begin() throws {
        if name != nil { _ = try store.begin() }
        for name in try store.list() ?? [] {
            if let identity = SavedSSTable.identity(in: name) { stored[identity] = name }
        }
    }

    /// Nil if the file has to be copied.
    func find(_ file: BackupFiles.File) throws -> SavedSSTable? {
        guard let name = stored[file.identity], try store.open(name)?.size == file.size else { return nil }
        return SavedSSTable(name: name, bytes: file.size, ranges: file.ranges)
    }

    /// Stores a file whose pieces have `SavedSSTable.pieceSize`. Returns nil if it is damaged.
    func add(_ file: BackupFiles.File, nextPiece: () async throws -> [UInt8]?) async throws -> SavedSSTable? {
        let fileSystem = POSIXFileSystem()
        let path = store.scratchPath()
        let output = try fileSystem.create(path)
        defer {
            output.close()
            try? fileSystem.remove(path)
        }
        _ = try fileSystem.makePrivate(path)
        var checksum: UInt64 = 0
        while let piece = try await nextPiece() {
            try piece.withView { try output.append($0) }
            checksum = SavedSSTable.checksum(of: piece, after: checksum)
        }
        try output.sync()
        do { try SnapshotReader.verify(fileSystem.open(path)) } catch StorageError.corruption { return nil }
        let name = SavedSSTable.name(identity: file.identity, checksum: checksum)
        try store.adopt(path, as: name)
        stored[file.identity] = name
        addedSize += file.size
        return SavedSSTable(name: name, bytes: file.size, ranges: file.ranges)
    }

    /// Call it before and after the backup is marked as complete. In S3, another run may have deleted some.
    func requireFiles(of manifest: BackupManifest) throws {
        if let name = manifest.sstableNames.subtracting(try store.list() ?? []).min() {
            throw AdminFailure(.failed, "\(store.path(of: name)) was deleted during the backup")
        }
        try store.confirmOwnership()
    }

    /// Deletes the files that no backup needs.
    func removeAll(except needed: Set<String>) throws {
        if let link {
            let text = "\(link) is a symbolic link, so backups in other folders may need its files"
            throw BackupError.wrongFolder("\(text); link the folder of the whole series instead")
        }
        for name in try store.list() ?? [] where !needed.contains(name) && SavedSSTable.identity(in: name) != nil {
            if try store.removeIfPermitted(name) { continue }
            throw BackupError.wrongFolder("\(store.path(of: name)) may not be deleted with these credentials")
        }
    }
}
