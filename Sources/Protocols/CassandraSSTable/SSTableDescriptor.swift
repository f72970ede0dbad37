// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// The name of an SSTable: its files are `VERSION-ID-FORMAT-COMPONENT`, such as `nb-12-big-Data.db`.
package struct SSTableDescriptor: Hashable, Sendable {
    /// Versions with the row format of Cassandra 3.0 to 5.0.
    private static let versions: [String: Set<String>] = [
        "big": ["ma", "mb", "mc", "md", "me", "na", "nb", "oa"], "bti": ["da"],
    ]

    /// The path of the files, without the component.
    private let prefix: String
    package let version: String

    /// Returns nil for a file that is no component of an SSTable.
    ///
    /// - Throws: for an SSTable of an unsupported version.
    init?(path: String) throws(CassandraError) {
        let parts = FilePath.name(of: path).split(separator: "-")
        guard parts.count >= 4, let component = parts.last, ["Data.db", "Statistics.db", "TOC.txt"].contains(component) else {
            return nil
        }
        // Before Cassandra 2.2, names ended in VERSION-ID-COMPONENT.
        let format = String(parts[parts.count - 2])
        version = String(parts[parts.count - (Int(format) == nil ? 4 : 3)])
        guard Self.versions[format]?.contains(version) == true else {
            throw .mismatch(
                "\(path): the SSTable version \(version) is not supported, only ma to me, na, nb, oa and da; "
                    + "rewrite the files with `nodetool upgradesstables` of Cassandra 3.0 to 5.0"
            )
        }
        prefix = String(path.dropLast(component.count))
    }

    func path(_ component: String) -> String { prefix + component }

    package var dataPath: String { path("Data.db") }

    package var folder: String { FilePath.parent(of: prefix) ?? "." }

    /// Cassandra 4.0 added checksums to Statistics.db, and chunks that are stored uncompressed.
    var isBeforeCassandra4: Bool { version.hasPrefix("m") }

    /// Cassandra 5.0 writes one byte for a partition that is not deleted.
    var hasCompactPartitionDeletion: Bool { version == "oa" || version == "da" }
}
