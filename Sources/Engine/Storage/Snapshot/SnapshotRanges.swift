// SPDX-License-Identifier: Apache-2.0

package import Environment
package import Model

/// Reads a snapshot's manifest for tools that have no node.
package enum SnapshotRanges {
    /// The tokens for which each file of a snapshot is live, by file name; nil if `folder` has no readable snapshot manifest.
    package static func read(in folder: String, _ fileSystem: any FileSystem) -> [String: [TokenRange]]? {
        let file: SmallFile = SmallFile(path: FilePath.join(folder, SnapshotManifest.fileName), fileSystem: fileSystem)
        guard let bytes = try? file.read(limit: 64 << 20), let manifest = SnapshotManifest(String(decoding: bytes, as: UTF8.self))
        else { return nil }
        return Dictionary(manifest.files.map { ($0.name, $0.ranges) }) { first, _ in first }
    }
}
