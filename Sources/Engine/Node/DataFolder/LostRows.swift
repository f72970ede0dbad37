// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment
internal import Model
internal import Storage

/// Remembers that an offline tool or a gap in the commit log may have cost a member rows.
///
/// The note stays until repairs have made up for that (docs/internals/formats/node.md).
package struct LostRows {
    private let fileSystem: any FileSystem
    private let folder: String

    package init(_ fileSystem: any FileSystem, root: String) {
        self.fileSystem = fileSystem
        folder = "\(root)/cluster"
    }

    private var mark: SmallFile { SmallFile(path: "\(folder)/lost-rows", fileSystem: fileSystem) }

    package var arePending: Bool { (try? fileSystem.kind(mark.path)) != nil }

    func note() throws(FileError) { try mark.write([]) }

    package func noteRepaired() throws(FileError) { try mark.remove() }

    /// Notes a loss if a start meets the output of `tholos sstable salvage` for the first time.
    func noteIfSalvaged(_ file: LiveFile, _ statistics: SSTableStatistics, in manifest: Manifest) throws(StorageError) {
        guard statistics.createdBy == SSTableStatistics.salvageTool else { return }
        let seen = SmallFile(path: "\(folder)/salvaged-\(statistics.identity)", fileSystem: fileSystem)
        guard (try? fileSystem.kind(seen.path)) == nil else { return }
        // The node's own counter cells may be among the lost rows.
        try manifest.append([.beginEra(manifest.takeFileNumber(), table: file.table, range: .all)])
        do throws(FileError) {
            try note()
            try seen.write([])
        } catch {
            throw .file(error)
        }
    }
}
