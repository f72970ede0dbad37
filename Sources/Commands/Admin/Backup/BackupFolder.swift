// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
internal import Bytes
import Foundation
import Model

/// Why a backup cannot be written or read.
enum BackupError: Error, CustomStringConvertible {
    /// The folder is not the right one; the text says what to do.
    case wrongFolder(String)
    /// Another run now writes the backup at this path.
    case takenOver(String)
    /// The backup at this path was taken of another cluster than the node's.
    case otherCluster(String)

    var description: String {
        switch self {
        case .wrongFolder(let text): text
        case .takenOver(let path): "another run has taken over the backup in \(path), or it was deleted"
        case .otherCluster(let path):
            "the backup in \(path) is of another cluster or data folder, or has writes that this one lacks; "
                + "check --host, or name a new folder"
        }
    }
}

/// `manifest.json`.
struct BackupManifest: Codable {
    struct Table: Codable {
        var keyspace: String
        var name: String
        /// The number of live rows or documents. With `sstables` it is an upper bound.
        var rows: Int
        /// Nil in a backup of files.
        var data: BlockFile.Summary?
        /// If the file is a `Delta`, the name of the file in the base that it changes.
        var base: String?
        var sstables: [SavedSSTable]?

        var bytes: Int { (sstables ?? []).reduce(data?.bytes ?? 0) { $0 &+ $1.bytes } }
    }

    /// The backup that an incremental one is based on, in a folder beside it.
    struct Base: Codable {
        var name: String
        var id: String
    }

    /// Closed times of the histories, in microseconds since 1970.
    struct Times: Codable {
        /// Before the schema and the rows were read.
        var start: Int64
        /// As of which the tables with a history are saved.
        var end: Int64
    }

    static let currentFormat: Int = 5
    static let formatOfFiles: Int = 5

    /// The lowest that has what the backup uses, so that older releases restore it if they can.
    var format: Int = 2
    var id: String
    /// When the backup began, in ISO 8601.
    var created: String
    var schema: BlockFile.Summary
    /// The checksum of `schema.cql`.
    var statements: String
    /// By file name.
    var tables: [String: Table] = [:]
    /// What the backup leaves out; nil in format 1.
    var warnings: [String]?
    /// The keyspaces and tables, as `KEYSPACE.TABLE`, that it lacks or may hold in a state that never existed; nil for none.
    var partial: [String]?
    /// The writes made during the backup (`BackupHistory`); nil if there were none.
    var changes: BlockFile.Summary?
    var base: Base?
    /// Those that were named, sorted; empty for all, and nil before release 0.3.0.
    var keyspaces: [String]?
    /// Nil if `--follow` cannot add a history.
    var times: Times?
    /// Nil before release 0.4.0.
    var cluster: ClusterIdentity?
    /// The name of the `SSTablePool`, unless the SSTables are in the backup's own folder.
    var pool: String?

    /// In microseconds since 1970; the beginning if the end is not recorded.
    var endTime: Int64? { times?.end ?? (try? ClusterTime.parse(created)) }
    var isOfFiles: Bool { format == Self.formatOfFiles }
    var sstableNames: Set<String> { Set(tables.values.flatMap { $0.sstables ?? [] }.map(\.name)) }
}

/// The folder of a backup (docs/internals/formats/tools.md).
///
/// `INCOMPLETE` is created first and removed last, so an interrupted backup is never taken for a whole one.
struct BackupFolder {
    static let incomplete: String = "INCOMPLETE"
    /// The content of `INCOMPLETE` that stands for its absence, in a bucket that forbids deletes.
    static let completion: [UInt8] = Array("complete\n".utf8)
    static let manifest: String = "manifest.json"
    private static let checksum: String = "checksum.txt"
    private static let schema: String = "schema.bin"
    private static let statements: String = "schema.cql"
    static let changes: String = "changes.bin"

    let store: any BackupStore

    func refusal(_ text: String) -> AdminFailure { AdminFailure(.failed, "the backup in \(store.path) \(text)") }

    private static func checksum(of bytes: [UInt8]) -> String { String(bytes.withView { Checksum.xxh3($0) }, radix: 16) }

    // MARK: Writing

    /// Creates the folder, or takes over one that holds an interrupted backup, and returns its checkpoint.
    func prepare() throws -> BackupCheckpoint? {
        let names: [String] = try list() ?? []
        guard names.isEmpty || names.contains(Self.incomplete) && names.allSatisfy(Self.isOwn) else {
            throw BackupError.wrongFolder("\(store.path) is not empty; name a new or empty folder")
        }
        // A pool looks like an interrupted backup, whose files the commit would delete.
        if SSTablePool.isShared(store), names.contains(where: { SavedSSTable.identity(in: $0) != nil }) {
            throw BackupError.wrongFolder("\(store.path) has the SSTables of a series; name a new or empty folder")
        }
        return try store.begin()
    }

    private static func isOwn(_ name: String) -> Bool {
        [incomplete, manifest, checksum, schema, statements, changes].contains { name == $0 || name == "\($0).new" }
            || name.hasSuffix(".rows") || name.hasSuffix(HistoryLog.suffix) || name == LocalBackupStore.unfinishedName
            || isOfPool(name)
    }

    private static func isOfPool(_ name: String) -> Bool { SavedSSTable.identity(in: name) != nil || TemporaryName.matches(name) }

    /// Deletes the backup with its history. It is marked as incomplete first, and files of others stay.
    func delete(_ manifest: BackupManifest) throws {
        let history = store.child(HistoryLog.folderName)
        let stores = try history.list()?.isEmpty == false ? [history, store] : [store]
        func remove(_ name: String, from store: any BackupStore) throws {
            if try store.removeIfPermitted(name) { return }
            throw BackupError.wrongFolder("\(store.path) may not be deleted with these credentials")
        }
        for store in stores {
            // Nothing may be harmed in a bucket that forbids deletes, or under a follower.
            try remove(LocalBackupStore.unfinishedName, from: store)
            _ = try store.begin()
        }
        for store in stores {
            for name in try store.list() ?? [] where Self.isOwn(name) && name != Self.incomplete {
                if !name.hasSuffix(".rows") || manifest.tables[name] != nil { try remove(name, from: store) }
            }
            try store.commit()
            store.removeIfEmpty()
        }
    }

    /// Removes the files of an interrupted backup, except its SSTables, running uploads, and the rows of some tables.
    func clear(keeping tables: [TableSchema]) throws {
        let kept: Set<String> = Set(tables.map(\.fileName) + [Self.incomplete])
        for name in try store.list() ?? [] where !kept.contains(name) && !Self.isOfPool(name) {
            _ = try store.removeIfPermitted(name)
        }
    }

    /// Returns the checksum.
    private func write(_ bytes: [UInt8], to name: String) throws -> String {
        let file = try store.create(name)
        try bytes.withView { try file.append($0) }
        try file.finish()
        return Self.checksum(of: bytes)
    }

    /// Writes the schema, and returns a manifest without tables.
    func write(schema: [UInt8], statements: String, id: Model.UUID, created: String) throws -> BackupManifest {
        var writer: BlockFile.Writer = try BlockFile.Writer(file: store.create(Self.schema))
        try writer.append(schema)
        let checksum = try write(Array(statements.utf8), to: Self.statements)
        return BackupManifest(id: id.description, created: created, schema: try writer.finish(), statements: checksum)
    }

    /// Marks the backup as complete, and removes the files of tables that are not in its manifest.
    ///
    /// All other files must be durable.
    func commit(_ manifest: BackupManifest) throws {
        try SSTablePool.endUploads(to: store)
        let listed = manifest.pool != nil ? [] : manifest.isOfFiles ? manifest.sstableNames : Set(manifest.tables.keys)
        for name in try store.list() ?? [] where !listed.contains(name) {
            if name.hasSuffix(".rows") || SavedSSTable.identity(in: name) != nil { _ = try store.removeIfPermitted(name) }
        }
        let checksum = try write(Array(manifest.prettyJSON()) + [10], to: Self.manifest)
        _ = try write(Array("\(checksum)\n".utf8), to: Self.checksum)
        try store.commit()
    }

    // MARK: Reading

    /// Whether these are the files of a backup, which may be incomplete or damaged.
    static func isBackup(_ names: [String]) -> Bool {
        names.contains(incomplete) || names.contains(checksum) || names.contains(manifest) && names.contains(schema)
    }

    /// The names of its files; nil if there is no such folder.
    func list() throws -> [String]? {
        let names = try store.list()
        guard let names, names.contains(Self.incomplete), names.contains(Self.checksum), let mark = try store.open(Self.incomplete),
            mark.size == Self.completion.count, try mark.read(mark.size) == Self.completion
        else { return names }
        return names.filter { $0 != Self.incomplete }
    }

    func isComplete() throws -> Bool { try list().map { Self.isBackup($0) && !$0.contains(Self.incomplete) } ?? false }

    func names() throws -> [String] {
        guard let names = try list() else { throw BackupError.wrongFolder("there is no folder \(store.path)") }
        return names
    }

    /// Reads and verifies the manifest and the schema.
    func open() throws -> (manifest: BackupManifest, schema: Schema) {
        let names: [String] = try names()
        if names.contains(Self.incomplete) {
            throw refusal("is incomplete: it was interrupted or is still running; use another one")
        }
        guard Self.isBackup(names) else {
            throw BackupError.wrongFolder("\(store.path) holds no backup; name the folder that tholos admin backup wrote")
        }
        let checksum = String(decoding: try read(Self.checksum), as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
        let json: Data = Data(try read(Self.manifest, checksum: checksum))
        struct Head: Decodable { let format: Int }
        let newest = BackupManifest.currentFormat
        if let format = try? JSONDecoder().decode(Head.self, from: json).format, !(1...newest).contains(format) {
            throw refusal("has format \(format), not 1 to \(newest); upgrade Tholos")
        }
        guard let manifest = try? JSONDecoder().decode(BackupManifest.self, from: json) else {
            throw DamagedBackup(store.path(of: Self.manifest), "it is not a manifest")
        }
        _ = try read(Self.statements, checksum: manifest.statements)
        var reader: BlockFile.Reader = try BlockFile.Reader(Self.schema, manifest.schema, in: store)
        var encoded: [UInt8] = []
        while let block = try reader.next() { encoded += block }
        return (manifest, try Schema(encoded))
    }

    private func read(_ name: String, checksum: String? = nil) throws -> [UInt8] {
        guard let file = try store.open(name) else { throw DamagedBackup(store.path(of: name), "it is missing") }
        let bytes: [UInt8] = try file.read(min(file.size, 1 << 30))
        if let checksum, checksum != Self.checksum(of: bytes) {
            throw DamagedBackup(store.path(of: name), "it fails its checksum")
        }
        return bytes
    }
}

extension TableSchema {
    var title: String { "\(keyspace).\(name)" }
    /// The name of its file in a backup.
    var fileName: String { "\(FolderName.safe(keyspace)).\(FolderName.safe(name))-\(id.digits).rows" }
}

extension Encodable {
    func prettyJSON() throws -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return try encoder.encode(self)
    }
}

extension AdminError {
    /// Any error of a backup or restore, followed by a line that says what state it has left.
    init(_ error: any Error, state: String?) {
        let kind: AdminFailure.Kind = if case BackupError.wrongFolder = error { .badRequest } else { .failed }
        self = error as? AdminError ?? .refused(error as? AdminFailure ?? AdminFailure(kind, "\(error)"))
        if case BackupError.takenOver = error { return }
        if let state { self = .interrupted(self, state: state) }
    }
}
