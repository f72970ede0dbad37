// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The newest release that has opened a data folder, so that an older one refuses it before it changes anything.
///
///     DATA/feature-level: feature level (varint), release (length-prefixed text), as a `CheckedFile`
struct FolderVersion {
    private let path: String
    private let file: CheckedFile

    init(_ fileSystem: any FileSystem, root: String) {
        path = "\(root)/feature-level"
        file = CheckedFile(path, fileSystem)
    }

    /// Returns whether the folder is marked with this binary's level.
    ///
    /// A missing or damaged file stops no start, since every other file names its own format.
    func check() throws(StorageError) -> Bool {
        var (level, release) = (FeatureLevel.tables, "")
        _ = file.read { (reader: inout ByteReader) throws(MalformedBytes) in
            level = FeatureLevel(rawValue: try reader.readVarint())
            release = String(decoding: try reader.readLengthPrefixed().array, as: UTF8.self)
        }
        guard level > .current else { return level == .current }
        let supported = "those of Tholos \(ProductVersion.text) and older"
        throw .unsupported(UnsupportedFormatError(path: path, feature: "the formats of Tholos \(release)", supported: supported))
    }

    /// Marks the folder; after a failure, the next start tries again.
    func write(_ level: FeatureLevel = .current, release: String = ProductVersion.text) {
        var contents = ByteWriter(capacity: 32)
        contents.appendVarint(level.rawValue)
        Array(release.utf8).withView { contents.appendLengthPrefixed($0) }
        _ = file.write(contents.view)
    }
}
