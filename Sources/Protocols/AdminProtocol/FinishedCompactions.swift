// SPDX-License-Identifier: Apache-2.0

/// Of `compactionhistory`.
package struct FinishedCompactions: Codable, Sendable, Equatable {
    package struct Compaction: Codable, Sendable, Equatable {
        /// As in `CompactionStatistics.Task`.
        package var id: String
        package var kind: String
        package var keyspace: String
        package var table: String
        package var shard: Int
        /// ISO 8601, UTC.
        package var compactedAt: String
        package var bytesIn: Int
        package var bytesOut: Int
        /// How many rows and deletions came from one SSTable (1), were merged of two (2) …
        package var rowsMerged: [Int: Int]

        package init(
            id: String,
            kind: String,
            keyspace: String,
            table: String,
            shard: Int,
            compactedAt: String,
            bytesIn: Int,
            bytesOut: Int,
            rowsMerged: [Int: Int]
        ) {
            self.id = id
            self.kind = kind
            self.keyspace = keyspace
            self.table = table
            self.shard = shard
            self.compactedAt = compactedAt
            self.bytesIn = bytesIn
            self.bytesOut = bytesOut
            self.rowsMerged = rowsMerged
        }
    }

    /// The last one first.
    package var compactions: [Compaction]

    package init(compactions: [Compaction]) { self.compactions = compactions }
}
