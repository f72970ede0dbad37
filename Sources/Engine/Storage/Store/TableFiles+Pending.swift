// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Marks the SSTables that have their final name but are not in the manifest yet.
///
/// Without the marker, a start cannot tell an interrupted flush from a manifest that was cut short, and must keep the file.
/// That is all that a missing marker costs, so failures are ignored.
extension TableFiles {
    /// Every release deletes files that end in `.tmp` at its start.
    package static let pendingSuffix: String = ".pending.tmp"

    /// Call it before the file gets its name. The sync of that name covers the marker.
    func markPending(_ path: String) { try? environment.fileSystem.create(path + Self.pendingSuffix).close() }

    /// Call it when the manifest has the files, and before any other copy of their rows is deleted.
    ///
    /// Without a volume, they must be of one table.
    func clearPending(_ paths: [String], on volume: (any Volume)?) {
        for path in paths { try? environment.fileSystem.remove(path + Self.pendingSuffix) }
        if let volume {
            try? volume.sync()
        } else if let first = paths.first {
            try? environment.fileSystem.syncDirectory(FilePath.parent(of: first) ?? ".")
        }
    }

    /// Completes an SSTable, which is pending until `append` names it.
    func finish(_ output: Output) throws(StorageError) -> SSTableSummary {
        markPending(output.path)
        do throws(StorageError) {
            return try output.writer.finish()
        } catch {
            removeWithMarker(output.path)
            throw error
        }
    }

    /// If the file cannot be removed, its marker stays for the next start.
    func removeWithMarker(_ path: String) {
        let fileSystem = environment.fileSystem
        do throws(FileError) {
            try fileSystem.remove(path)
        } catch {
            guard error.reason == .notFound else { return }
        }
        if (try? fileSystem.kind(path + Self.pendingSuffix)) != nil { try? fileSystem.remove(path + Self.pendingSuffix) }
    }
}
