// SPDX-License-Identifier: Apache-2.0

package import Environment

/// Empty files that say which segments a commit log must have, because a missing first or last one leaves no other trace.
///
/// A marker is created after its segment is durable, and durably removed before it, so no power cut leaves one alone.
package struct SegmentMarkers {
    private static let prefix: String = "segment-"
    /// Earlier releases delete files with this suffix at their start, so they leave no stale marker.
    private static let suffix: String = ".next"

    private let fileSystem: any FileSystem
    private let directory: String

    package init(_ fileSystem: any FileSystem, directory: String) {
        self.fileSystem = fileSystem
        self.directory = directory
    }

    /// The marked segments.
    package func all() throws(FileError) -> [UInt64] {
        guard try fileSystem.kind(directory) == .directory else { return [] }
        return try fileSystem.list(directory).compactMap { name in
            UInt64(name.dropFirst(Self.prefix.count).dropLast(Self.suffix.count)).flatMap { Self.name($0) == name ? $0 : nil }
        }
    }

    /// A failure is ignored: the log works without the marker, and a full disk must still take deletions.
    func add(_ segment: UInt64) {
        try? fileSystem.create(FilePath.join(directory, Self.name(segment))).close()
        try? fileSystem.syncDirectory(directory)
    }

    /// Durable on return.
    package func remove(_ segments: [UInt64]) throws(FileError) {
        guard !segments.isEmpty else { return }
        for segment in segments {
            let path = FilePath.join(directory, Self.name(segment))
            if try fileSystem.kind(path) != nil { try fileSystem.remove(path) }
        }
        try fileSystem.syncDirectory(directory)
    }

    private static func name(_ segment: UInt64) -> String { "\(prefix)\(segment)\(suffix)" }
}
