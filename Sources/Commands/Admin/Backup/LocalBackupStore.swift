// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Environment
import Foundation

/// A backup in a local folder.
///
/// It keeps no checkpoints, so an interrupted backup starts over.
final class LocalBackupStore: BackupStore {
    /// The name of a file until it is finished.
    static let unfinishedName: String = "unfinished.new"

    let path: String
    private let fileSystem: POSIXFileSystem = POSIXFileSystem()
    private var lock: (any FileLock)?

    init(path: String) { self.path = path }

    deinit { lock?.close() }

    private var url: URL { URL(fileURLWithPath: path).absoluteURL.resolvingSymlinksInPath() }
    var name: String { url.lastPathComponent }
    var parent: any BackupStore { LocalBackupStore(path: url.deletingLastPathComponent().path) }

    var isLink: Bool {
        let named = URL(fileURLWithPath: path).absoluteURL
        return named.deletingLastPathComponent().resolvingSymlinksInPath().appendingPathComponent(named.lastPathComponent).path
            != url.path
    }

    func child(_ name: String) -> any BackupStore { LocalBackupStore(path: path(of: name)) }

    func list() throws -> [String]? { try fileSystem.kind(path) == .directory ? fileSystem.list(path) : nil }

    func folders() throws -> [any BackupStore] {
        try fileSystem.list(path).map(child).filter { try fileSystem.kind($0.path) == .directory }
    }

    func open(_ name: String) throws -> BackupInput? {
        guard case .file = try fileSystem.kind(path(of: name)) else { return nil }
        let file: any ReadableFile = try fileSystem.open(path(of: name))
        var offset: Int = 0
        return BackupInput(size: file.size) { wanted in
            try [UInt8](unsafeUninitializedCapacity: wanted) { buffer, count in
                count = try file.read(at: offset, into: UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: wanted))
                offset += count
            }
        }
    }

    func begin() throws -> BackupCheckpoint? {
        if case .file = try fileSystem.kind(path) { throw BackupError.wrongFolder("\(path) is a file; name a new or empty folder") }
        try fileSystem.createDirectoryDurably(path)
        do {
            lock = try fileSystem.lock(path(of: BackupFolder.incomplete))
        } catch {
            guard error.reason == .locked else { throw error }
            throw BackupError.wrongFolder("another backup is being written to \(path)")
        }
        try fileSystem.syncDirectory(path)
        return nil
    }

    func save(_ checkpoint: BackupCheckpoint) {}

    func create(_ name: String) throws -> BackupOutput {
        let file = try fileSystem.create(path(of: name))
        return BackupOutput(append: { try file.append($0) }) {
            defer { file.close() }
            try file.sync()
        }
    }

    func createAtomically(_ name: String) throws -> BackupOutput {
        guard try fileSystem.kind(path(of: BackupFolder.incomplete)) != nil else { throw BackupError.takenOver(path) }
        let file = try create(Self.unfinishedName)
        return BackupOutput(append: file.append) { [self] in
            try file.finish()
            try rename(Self.unfinishedName, to: name)
            try fileSystem.syncDirectory(path)
        }
    }

    func resume(_ name: String, size: Int) -> BackupOutput? { nil }

    func rename(_ name: String, to newName: String) throws { try fileSystem.rename(path(of: name), to: path(of: newName)) }

    func removeIfPermitted(_ name: String) throws -> Bool {
        if try fileSystem.kind(path(of: name)) != nil { try fileSystem.remove(path(of: name)) }
        return true
    }

    func removeIfEmpty() { try? fileSystem.removeDirectory(path) }

    func commit() throws {
        try fileSystem.syncDirectory(path)
        try fileSystem.remove(path(of: BackupFolder.incomplete))
        try fileSystem.syncDirectory(path)
    }
}
