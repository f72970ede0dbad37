// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Storage

/// The commit logs that earlier runs have left.
struct OldCommitLogs: Sendable {
    /// One for each shard that there was.
    let directories: [String]
    /// The paths of segments with writes to unknown tables, which are set aside instead of deleted.
    let orphans: Set<String>
    let sweep: FolderSweep

    /// Removes all segments.
    ///
    /// Their writes must be in SSTables, and no new commit log may have begun.
    func removeSegments(_ report: inout RecoveryReport) throws(FileError) {
        let fileSystem: any FileSystem = sweep.fileSystem
        for directory in directories where try fileSystem.kind(directory) == .directory {
            for segment in try CommitLog.segments(fileSystem, directory: directory) {
                let path: String = CommitLog.path(directory: directory, segment: segment)
                if orphans.contains(path) {
                    try sweep.setAside(path, &report)
                } else {
                    try CommitLog.remove([segment], fileSystem: fileSystem, directory: directory)
                }
            }
        }
    }

    /// Removes the files that were preallocated for next segments, also by shards that are gone.
    func removeSpares() throws(FileError) {
        for directory in directories {
            for name in try sweep.fileSystem.names(in: directory) where name.hasSuffix(".next") {
                try sweep.fileSystem.remove("\(directory)/\(name)")
            }
        }
    }
}
