// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Keeps other imports away from a reject file as long as one runs: each would take the other's records away.
struct ImportLock {
    private let path: String
    private let fileSystem: any FileSystem
    private let lock: any FileLock

    /// Takes the lock, a file beside the reject file; nil where the file system gives none.
    ///
    /// - Throws: `ImportError.usage` when another import has it.
    init?(of rejects: String, fileSystem: any FileSystem) throws(ImportError) {
        path = rejects + ".lock"
        self.fileSystem = fileSystem
        do throws(FileError) {
            lock = try fileSystem.lock(path)
        } catch {
            guard error.reason == .locked else { return nil }
            throw .usage(
                "another import is using the reject file \(rejects); wait until it ends, or give this one its own files with "
                    + "--rejects and --resume"
            )
        }
    }

    /// Gives it back.
    func release() {
        try? fileSystem.remove(path)
        lock.close()
    }
}
