// SPDX-License-Identifier: Apache-2.0

package import Environment

/// Finds the SSTables that the arguments of an import name.
///
/// Subfolders are never loaded: an old snapshot can hold rows that were truncated since, or whose tombstones are purged.
package struct SSTableFinder {
    package private(set) var sstables: [SSTableDescriptor] = []
    /// Subfolders that hold SSTables too, other than those of secondary indexes.
    package private(set) var skippedFolders: [String] = []
    /// The arguments that are folders.
    package private(set) var namedFolders: [String] = []
    /// The arguments that add nothing, such as an empty folder or an archive.
    package private(set) var unusedPaths: [String] = []
    private let fileSystem: any FileSystem

    /// - Parameter paths: folders, or files of single SSTables.
    package init(_ paths: [String], fileSystem: any FileSystem) throws(CassandraError) {
        self.fileSystem = fileSystem
        var found: Set<SSTableDescriptor> = []
        var otherFiles: [String] = []
        for path in paths {
            switch try kind(path) {
            case nil: throw .mismatch("\(path) does not exist")
            case .file?:
                // A shell pattern also names the other components.
                if let sstable = try SSTableDescriptor(path: path) { found.insert(sstable) } else { otherFiles.append(path) }
            case .directory?:
                let own = try list(path).map { (file) throws(CassandraError) in try SSTableDescriptor(path: file) }.compactMap {
                    $0
                }
                let below = try foldersWithSSTables(below: path, depth: 4)
                guard !own.isEmpty || below.isEmpty else {
                    let more = below.count > 20 ? ["and \(below.count - 20) more"] : []
                    let lines =
                        ["\(path) has no SSTables itself; name the folder of one table or snapshot:"] + below.prefix(20) + more
                    throw .mismatch(lines.joined(separator: "\n  "))
                }
                namedFolders.append(path)
                if own.isEmpty { unusedPaths.append(path) }
                found.formUnion(own)
                skippedFolders += below
            }
        }
        guard !found.isEmpty else {
            throw .mismatch(
                "no SSTables (such as nb-1-big-Data.db) in \(paths.joined(separator: ", ")); `nodetool snapshot` writes them"
            )
        }
        sstables = found.sorted { $0.dataPath < $1.dataPath }
        let loaded = Set(sstables.map(\.folder))
        skippedFolders.removeAll { loaded.contains($0) }
        unusedPaths += otherFiles.filter { !loaded.contains(FilePath.parent(of: $0) ?? ".") }
    }

    private func foldersWithSSTables(below folder: String, depth: Int) throws(CassandraError) -> [String] {
        var folders: [String] = []
        // The folders of secondary indexes begin with a dot.
        for path in try list(folder) where depth > 0 && !FilePath.name(of: path).hasPrefix(".") {
            guard (try? kind(path)) == .directory, let files = try? list(path) else { continue }
            if files.contains(where: { $0.hasSuffix("-Data.db") }) { folders.append(path) }
            folders += try foldersWithSSTables(below: path, depth: depth - 1)
        }
        return folders
    }

    /// Leaves out the `._` files that archives made on macOS have beside each file.
    private func list(_ folder: String) throws(CassandraError) -> [String] {
        do {
            return try fileSystem.list(folder).filter { !$0.hasPrefix("._") }.map { FilePath.join(folder, $0) }
        } catch {
            throw .unreadable(error)
        }
    }

    private func kind(_ path: String) throws(CassandraError) -> FileKind? {
        do { return try fileSystem.kind(path) } catch { throw .unreadable(error) }
    }
}
