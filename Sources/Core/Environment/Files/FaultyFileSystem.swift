// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A file system over another one that lets operations fail. Which do, and what they leave, its `check` and `append` say.
package protocol FaultyFileSystem: FileSystem {
    /// The one that has the files.
    var wrapped: any FileSystem { get }

    /// Called before each operation; throws if it is to fail.
    func check(_ operation: FileError.Operation, _ path: String) throws(FileError)

    /// Appends to a file of `wrapped`, or fails when some of the bytes are written.
    func append(_ bytes: ByteView, to file: any AppendableFile) throws(FileError)
}

/// All but `open`: how reads fail is each one's own.
extension FaultyFileSystem {
    package func createDirectory(_ path: String) throws(FileError) {
        try check(.createDirectory, path)
        try wrapped.createDirectory(path)
    }

    package func create(_ path: String) throws(FileError) -> any AppendableFile {
        try check(.create, path)
        return FaultyAppendableFile(try wrapped.create(path), of: self)
    }

    package func rename(_ from: String, to: String) throws(FileError) {
        try check(.rename, from)
        try wrapped.rename(from, to: to)
    }

    package func link(_ from: String, to: String) throws(FileError) {
        try check(.link, to)
        try wrapped.link(from, to: to)
    }

    package func remove(_ path: String) throws(FileError) {
        try check(.remove, path)
        try wrapped.remove(path)
    }

    package func removeDirectory(_ path: String) throws(FileError) {
        try check(.removeDirectory, path)
        try wrapped.removeDirectory(path)
    }

    package func list(_ path: String) throws(FileError) -> [String] {
        try check(.list, path)
        return try wrapped.list(path)
    }

    package func kind(_ path: String) throws(FileError) -> FileKind? {
        try check(.examine, path)
        return try wrapped.kind(path)
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        try check(.syncDirectory, path)
        try wrapped.syncDirectory(path)
    }

    package func lock(_ path: String) throws(FileError) -> any FileLock {
        try check(.lock, path)
        return try wrapped.lock(path)
    }

    package func freeSpace(_ path: String) throws(FileError) -> Int {
        try check(.examine, path)
        return try wrapped.freeSpace(path)
    }
}

/// A file whose appends and syncs may fail.
private final class FaultyAppendableFile: AppendableFile {
    private let wrapped: any AppendableFile
    private let fileSystem: any FaultyFileSystem

    init(_ wrapped: any AppendableFile, of fileSystem: any FaultyFileSystem) {
        self.wrapped = wrapped
        self.fileSystem = fileSystem
    }

    var path: String { wrapped.path }
    var size: Int { wrapped.size }

    func append(_ bytes: ByteView) throws(FileError) { try fileSystem.append(bytes, to: wrapped) }

    func sync() throws(FileError) {
        try fileSystem.check(.sync, path)
        try wrapped.sync()
    }

    func reserve(_ size: Int, isSyncedAtOnce: Bool) throws(FileError) {
        try fileSystem.check(.append, path)
        try wrapped.reserve(size, isSyncedAtOnce: isSyncedAtOnce)
    }

    func trim() throws(FileError) {
        try fileSystem.check(.append, path)
        try wrapped.trim()
    }

    func close() { wrapped.close() }
}
