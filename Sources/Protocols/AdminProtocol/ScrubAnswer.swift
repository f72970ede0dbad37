// SPDX-License-Identifier: Apache-2.0

/// Of `scrub`: the SSTables that are damaged, what was saved of each and what is lost.
package struct ScrubReport: Codable, Sendable, Equatable {
    /// Rows that can't be read, with their deletions: none below `from`, none above `to`.
    package struct LostRun: Codable, Sendable, Equatable {
        /// Keys as people read them, `id=1, day='2026-01-31'`; nil for the beginning of the file, or its end.
        package var from: String?
        package var to: String?
        /// How many entries; nil when that isn't known.
        package var entries: Int?
        /// The partitions at the ends of the run of which a part is lost, and those of which a part may be.
        package var partitionsHit: [String] = []
        package var partitionsMaybeHit: [String] = []

        package init(from: String?, to: String?) {
            self.from = from
            self.to = to
        }
    }

    package struct File: Codable, Sendable, Equatable {
        package var keyspace: String
        package var table: String
        /// Of the damaged file.
        package var path: String
        package var size = 0
        /// What can be read of it.
        package var partitions = 0
        package var rows = 0
        package var lost: [LostRun] = []
        /// Why nothing of it can be read; nil if something can.
        package var problem: String?
        /// What has taken its place; nil without anything.
        package var newPath: String?

        package init(keyspace: String, table: String, path: String) {
            self.keyspace = keyspace
            self.table = table
            self.path = path
        }
    }

    /// `keyspace.table`, in order: what was read.
    package var tables: [String]
    package var damaged: [File] = []
    /// Whether nothing was changed, since that wasn't wanted.
    package var isDryRun: Bool
    /// The snapshot that keeps the damaged files; nil without any.
    package var snapshot: String?
    /// Whether other nodes have the rows, too.
    package var hasReplicas = false
    /// Why not all damaged files were written anew; nil if they were.
    package var failure: String?
    package var milliseconds = 0

    package init(tables: [String], isDryRun: Bool) {
        self.tables = tables
        self.isDryRun = isDryRun
    }
}
