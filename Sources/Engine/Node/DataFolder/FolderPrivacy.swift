// SPDX-License-Identifier: Apache-2.0

package import Environment

/// Takes other users' permissions from a data folder that was made by hand or by an earlier release.
package enum FolderPrivacy {
    private static let ownNames: Set<String> = [
        "audit", "cluster", "commitlog", "data", "hints", "lock", "manifest", "metadata", "proofs", "repairs", "segments",
        "stopped", "timestamps", "transfer", "views", "feature-level", "clock", "last-backup", "backup-ids", "predecessors",
        "expiry-clock", "spill", "restores", "shard-rule", "compaction-reserve",
    ]
    /// Ends a cycle of symbolic links.
    private static let depthMax: Int = 8

    /// The folder itself is left alone if it holds anything else: it may be somebody's home, or `/tmp`.
    ///
    /// - Returns: a warning if data stays readable by others.
    package static func enforce(_ fileSystem: any FileSystem, root: String) -> String? {
        // A simulated disk has no permissions, and each operation on it would change the course of a simulation.
        guard fileSystem is POSIXFileSystem else { return nil }
        do throws(FileError) {
            let names: [String] = try fileSystem.list(root)
            let own: [String] = names.filter(ownNames.contains)
            for name in own { try restrict(fileSystem, "\(root)/\(name)", depth: 0) }
            // It may belong to another user, as a mounted volume does. Its contents are private by now.
            if own.count == names.count { _ = try? fileSystem.makePrivate(root) }
            return nil
        } catch {
            return "other users of this machine may be able to read the data folder \(root): \(error)"
        }
    }

    private static func restrict(_ fileSystem: any FileSystem, _ path: String, depth: Int) throws(FileError) {
        guard let kind = try fileSystem.kind(path), try fileSystem.makePrivate(path), kind == .directory, depth < depthMax else {
            return
        }
        for name in try fileSystem.list(path) { try restrict(fileSystem, "\(path)/\(name)", depth: depth + 1) }
    }
}
