// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Bytes
import Environment
import Foundation
import Model

/// Why a backup cannot be written or read.
enum BackupError: Error {
    case file(FileError)
    /// The path of a file, and what is wrong with it.
    case damaged(String, String)
    /// The folder is not the right one; the text says what to do.
    case wrongFolder(String)
}

/// `manifest.json`.
struct BackupManifest: Codable {
    struct Table: Codable {
        var keyspace: String
        var name: String
        /// The number of live rows or documents.
        var rows: Int
        var data: BlockFile.Summary
    }

    static let currentFormat: Int = 3

    /// Only a backup with `changes` has format 3, so that older releases restore the others.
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
    /// The writes made during the backup (`BackupHistory`); nil if there were none.
    var changes: BlockFile.Summary?
}

/// The folder of a backup (docs/formats/backup.md).
///
/// `INCOMPLETE` is created first and removed last, so an interrupted backup is never taken for a whole one.
struct BackupFolder {
    private static let incomplete: String = "INCOMPLETE"
    private static let manifest: String = "manifest.json"
    private static let checksum: String = "checksum.txt"
    private static let schema: String = "schema.bin"
    private static let statements: String = "schema.cql"
    private static let changes: String = "changes.bin"

    let path: String
    let fileSystem: any FileSystem

    static func fileName(of table: TableSchema) -> String {
        "\(FolderName.safe(table.keyspace)).\(FolderName.safe(table.name))-\(table.id.digits).rows"
    }

    private static func checksum(of bytes: [UInt8]) -> String { String(bytes.withView { Checksum.xxh3($0) }, radix: 16) }

    private func file(_ name: String) -> SmallFile { SmallFile(path: "\(path)/\(name)", fileSystem: fileSystem) }

    // MARK: Writing

    /// Creates the folder, or empties one that holds an interrupted backup.
    ///
    /// The lock keeps other backups out until `commit`.
    func prepare() throws -> any FileLock {
        if case .file = try fileSystem.kind(path) { throw BackupError.wrongFolder("\(path) is a file; name a new or empty folder") }
        try fileSystem.createDirectoryDurably(path)
        let names: [String] = try fileSystem.list(path)
        let own: [String] = [Self.incomplete, Self.manifest, Self.checksum, Self.schema, Self.statements, Self.changes].flatMap {
            [$0, "\($0).new"]
        }
        guard names.isEmpty || names.contains(Self.incomplete) && names.allSatisfy({ own.contains($0) || $0.hasSuffix(".rows") })
        else {
            throw BackupError.wrongFolder("\(path) is not empty; name a new or empty folder")
        }
        let lock: any FileLock
        do throws(FileError) {
            lock = try fileSystem.lock(file(Self.incomplete).path)
        } catch {
            throw error.reason == .locked ? BackupError.wrongFolder("another backup is being written to \(path)") : .file(error)
        }
        try fileSystem.syncDirectory(path)
        for name in names where name != Self.incomplete { try fileSystem.remove(file(name).path) }
        return lock
    }

    /// Writes the schema, and returns a manifest without tables.
    func write(schema: [UInt8], statements: String, id: Model.UUID, created: String) throws -> BackupManifest {
        var writer: BlockFile.Writer = try BlockFile.Writer(file(Self.schema).path, fileSystem)
        try writer.append(schema)
        let text: [UInt8] = Array(statements.utf8)
        try file(Self.statements).write(text)
        return BackupManifest(
            id: id.description,
            created: created,
            schema: try writer.finish(),
            statements: Self.checksum(of: text)
        )
    }

    func writer(for table: TableSchema) throws -> BlockFile.Writer {
        try BlockFile.Writer(file(Self.fileName(of: table)).path, fileSystem)
    }

    func changesWriter() throws -> BlockFile.Writer { try BlockFile.Writer(file(Self.changes).path, fileSystem) }

    /// Gives the file of a table the name that it has after a rename.
    func move(_ old: TableSchema, to new: TableSchema) throws {
        try fileSystem.rename(file(Self.fileName(of: old)).path, to: file(Self.fileName(of: new)).path)
    }

    /// Marks the backup as complete, and removes the files of tables that are not in its manifest.
    ///
    /// All other files must be durable.
    func commit(_ manifest: BackupManifest) throws {
        for name in try fileSystem.list(path) where name.hasSuffix(".rows") && manifest.tables[name] == nil {
            try fileSystem.remove(file(name).path)
        }
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        let json: [UInt8] = Array(try encoder.encode(manifest)) + [10]
        try file(Self.manifest).write(json)
        try file(Self.checksum).write(Array("\(Self.checksum(of: json))\n".utf8))
        try file(Self.incomplete).remove()
    }

    // MARK: Reading

    /// Reads and verifies the manifest and the schema.
    func open() throws -> (manifest: BackupManifest, schema: Schema) {
        guard try fileSystem.kind(path) == .directory else { throw BackupError.wrongFolder("there is no folder \(path)") }
        let names: [String] = try fileSystem.list(path)
        guard !names.contains(Self.incomplete) else {
            throw AdminFailure(
                .failed,
                "the backup in \(path) is incomplete: it was interrupted or is still running; use another one"
            )
        }
        guard names.contains(Self.checksum) || names.contains(Self.manifest) && names.contains(Self.schema) else {
            throw BackupError.wrongFolder("\(path) holds no backup; name the folder that tholos admin backup wrote")
        }
        let checksum: String = String(decoding: try read(Self.checksum), as: UTF8.self).trimmingCharacters(
            in: .whitespacesAndNewlines
        )
        let json: Data = Data(try read(Self.manifest, checksum: checksum))
        struct Head: Decodable { let format: Int }
        if let format = try? JSONDecoder().decode(Head.self, from: json).format,
            !(1...BackupManifest.currentFormat).contains(format)
        {
            throw AdminFailure(
                .failed,
                "the backup in \(path) has format \(format), not 1 to \(BackupManifest.currentFormat); upgrade Tholos"
            )
        }
        guard let manifest = try? JSONDecoder().decode(BackupManifest.self, from: json) else {
            throw BackupError.damaged(file(Self.manifest).path, "it is not a manifest")
        }
        _ = try read(Self.statements, checksum: manifest.statements)
        var reader: BlockFile.Reader = try BlockFile.Reader(file(Self.schema).path, manifest.schema, fileSystem)
        var encoded: [UInt8] = []
        while let block = try reader.next() { encoded += block }
        return (manifest, try Schema(encoded))
    }

    func reader(for table: TableSchema, in manifest: BackupManifest) throws(BackupError) -> BlockFile.Reader {
        let name: String = Self.fileName(of: table)
        guard let entry = manifest.tables[name] else { throw .damaged(file(Self.manifest).path, "it lacks \(table.title)") }
        return try BlockFile.Reader(file(name).path, entry.data, fileSystem)
    }

    func changesReader(in manifest: BackupManifest) throws(BackupError) -> BlockFile.Reader? {
        guard let changes = manifest.changes else { return nil }
        return try BlockFile.Reader(file(Self.changes).path, changes, fileSystem)
    }

    private func read(_ name: String, checksum: String? = nil) throws -> [UInt8] {
        guard let bytes = try file(name).read(limit: 1 << 30) else { throw BackupError.damaged(file(name).path, "it is missing") }
        if let checksum, checksum != Self.checksum(of: bytes) {
            throw BackupError.damaged(file(name).path, "it fails its checksum")
        }
        return bytes
    }
}

extension Schema {
    init(_ encoded: [UInt8]) throws(MalformedBytes) {
        var edits: [SchemaEdit] = []
        try encoded.withView { (view) throws(MalformedBytes) in
            var reader: ByteReader = ByteReader(view)
            while !reader.isAtEnd { edits.append(try SchemaEdit(from: &reader)) }
        }
        self.init(edits: edits, epoch: 0, version: Model.UUID(high: 0, low: 0))
    }

    /// The tables and collections, without views, which a restore derives from them.
    var baseTables: [TableSchema] { tables.filter { $0.view == nil } }
}

extension TableSchema {
    var title: String { "\(keyspace).\(name)" }
}

extension AdminRequest.Value {
    /// What `encode` writes, in base64.
    static func encoded(_ encode: (inout ByteWriter) -> Void) -> AdminRequest.Value {
        var writer: ByteWriter = ByteWriter()
        encode(&writer)
        return .text(Data(writer.view.buffer).base64EncodedString())
    }
}

extension AdminError {
    /// Any error of a backup or restore, followed by a line that says what state it has left.
    init(_ error: any Error, state: String?) {
        let cause: AdminError =
            switch error {
            case let error as AdminError: error
            case BackupError.wrongFolder(let text): .refused(AdminFailure(.badRequest, text))
            case BackupError.damaged(let path, let text):
                .refused(AdminFailure(.failed, "\(path) is damaged: \(text); copy the backup again"))
            case BackupError.file(let error): .refused(AdminFailure(.failed, error.description))
            default: .refused(AdminFailure(.failed, "\(error)"))
            }
        self = state.map { .interrupted(cause, state: $0) } ?? cause
    }
}
