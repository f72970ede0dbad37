// SPDX-License-Identifier: Apache-2.0

package import Environment
package import Model

/// What a manifest says, for tools that work on a data folder without opening it as a node.
package struct ManifestContents {
    /// Lowest number first.
    package let liveFiles: [LiveFile]
    /// See `Manifest.retiredFiles`.
    package let retiredFiles: [UInt64: UUID]
    package let nextFile: UInt64
    /// The edits that produce the same state in an empty manifest.
    package let edits: [ManifestEdit]

    /// Reads the manifest in `directory` without changing it.
    package init(_ fileSystem: any FileSystem, directory: String) throws(StorageError) {
        let loaded = try ManifestStore(directory: directory, fileSystem: fileSystem).load()
        liveFiles = loaded.state.files.values.sorted { $0.number < $1.number }
        retiredFiles = loaded.retiredFiles
        nextFile = loaded.state.nextFile
        edits = loaded.state.snapshot
    }

    /// Replaces whatever `directory` holds with a manifest of `edits`, atomically and durably.
    package static func replace(with edits: [ManifestEdit], directory: String, _ environment: Environment) throws(FileError) {
        let store = ManifestStore(directory: directory, fileSystem: environment.fileSystem)
        try environment.fileSystem.createDirectoryDurably(directory)
        var state = ManifestState()
        _ = state.apply(edits)
        // Whoever replaces a manifest may have lost or renumbered files.
        state.marks = [:]
        let number = (try store.numbers().max() ?? 0) + 1
        let header = RecordLogFormat.Header(kind: .manifest, segment: number, salt: environment.random.next(), startsRun: true)
        try store.writeSnapshot(state, header).close()
        store.removeOthers(than: number)
    }
}
