// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Environment
import Foundation

/// A backup in a local folder.
///
/// It keeps no checkpoints, so an interrupted backup starts over.
final class LocalBackupStore: BackupStore {
    private final class Output: BackupOutput {
        private let file: any AppendableFile
        private let publish: () throws -> Void

        init(_ file: any AppendableFile, publish: @escaping () throws -> Void = {}) {
            self.file = file
            self.publish = publish
        }

        func append(_ bytes: ByteView) throws { try file.append(bytes) }

        func flushIfFull(_ checkpoint: () -> BackupCheckpoint?) {}

        func finish() throws {
            defer { file.close() }
            try file.sync()
            try publish()
        }
    }

    /// The name of a file until it is finished.
    static let unfinishedName: String = "unfinished.new"

    let path: String
    private let fileSystem: any FileSystem
    private var lock: (any FileLock)?

    init(path: String, fileSystem: any FileSystem) { (self.path, self.fileSystem) = (path, fileSystem) }

    deinit { lock?.close() }

    private var url: URL { URL(fileURLWithPath: path).absoluteURL.resolvingSymlinksInPath() }
    var name: String { url.lastPathComponent }
    var parent: any BackupStore { LocalBackupStore(path: url.deletingLastPathComponent().path, fileSystem: fileSystem) }

    var isLink: Bool {
        let named = URL(fileURLWithPath: path).absoluteURL
        return named.deletingLastPathComponent().resolvingSymlinksInPath().appendingPathComponent(named.lastPathComponent).path
            != url.path
    }

    func child(_ name: String) -> any BackupStore { LocalBackupStore(path: path(of: name), fileSystem: fileSystem) }

    func list() throws -> [String]? { try fileSystem.kind(path) == .directory ? fileSystem.list(path) : nil }

    func folders() throws -> [any BackupStore] {
        try fileSystem.list(path).map(path(of:)).filter { try fileSystem.kind($0) == .directory }
            .map { LocalBackupStore(path: $0, fileSystem: fileSystem) }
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

    func create(_ name: String) throws -> any BackupOutput { Output(try fileSystem.create(path(of: name))) }

    func createAtomically(_ name: String) throws -> any BackupOutput {
        guard try fileSystem.kind(path(of: BackupFolder.incomplete)) != nil else { throw BackupError.takenOver(path) }
        return Output(try fileSystem.create(path(of: Self.unfinishedName))) { [self] in
            try rename(Self.unfinishedName, to: name)
            try fileSystem.syncDirectory(path)
        }
    }

    func resume(_ name: String, size: Int) -> (any BackupOutput)? { nil }

    func rename(_ name: String, to newName: String) throws { try fileSystem.rename(path(of: name), to: path(of: newName)) }

    func remove(_ name: String) throws { try fileSystem.remove(path(of: name)) }

    func removeIfPermitted(_ name: String) throws -> Bool {
        if try fileSystem.kind(path(of: name)) != nil { try remove(name) }
        return true
    }

    func removeIfEmpty() { try? fileSystem.removeDirectory(path) }

    func commit() throws {
        try fileSystem.syncDirectory(path)
        try remove(BackupFolder.incomplete)
        try fileSystem.syncDirectory(path)
    }
}
