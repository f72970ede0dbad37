// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// An in-memory file system in which some paths lead to files that are already open.
///
/// Nothing that is done to it reaches the disk.
final class MountedFileSystem: FileSystem {
    private let memory: MemoryFileSystem = MemoryFileSystem()
    private let mounted: [String: any ReadableFile]

    init(_ mounted: [String: any ReadableFile]) { self.mounted = mounted }

    /// Makes the mounted files appear in their folders.
    func createEntries() throws(FileError) {
        for path in mounted.keys { try memory.setContents(path, []) }
    }

    func open(_ path: String) throws(FileError) -> any ReadableFile {
        if let file = mounted[path] { return file }
        return try memory.open(path)
    }

    func createDirectory(_ path: String) throws(FileError) { try memory.createDirectory(path) }
    func create(_ path: String) throws(FileError) -> any AppendableFile { try memory.create(path) }
    func rename(_ from: String, to: String) throws(FileError) { try memory.rename(from, to: to) }
    func link(_ from: String, to: String) throws(FileError) { try memory.link(from, to: to) }
    func remove(_ path: String) throws(FileError) { try memory.remove(path) }
    func removeDirectory(_ path: String) throws(FileError) { try memory.removeDirectory(path) }
    func list(_ path: String) throws(FileError) -> [String] { try memory.list(path) }
    func kind(_ path: String) throws(FileError) -> FileKind? { try memory.kind(path) }
    func syncDirectory(_ path: String) throws(FileError) { try memory.syncDirectory(path) }
    func lock(_ path: String) throws(FileError) -> any FileLock { try memory.lock(path) }
    func freeSpace(_ path: String) throws(FileError) -> Int { try memory.freeSpace(path) }
}
