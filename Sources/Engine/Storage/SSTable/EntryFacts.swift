// SPDX-License-Identifier: Apache-2.0

/// What statistics and index need to know of one entry.
struct EntryFacts {
    /// The kinds of entries, which key and value tell.
    enum Kind {
        case row, staticRow, marker, partitionDeletion
    }

    var kind: Kind
    /// Deletions of cells, collections, the row, a range or the partition in it.
    var tombstoneCount = 0
    /// When the last value or liveness in it ends, in seconds since 1970: `Int64.min` without any, `Int64.max` if one has no TTL.
    var endsAt = Int64.min
    /// The latest write timestamp; `Int64.min` without any.
    var maxTimestamp = Int64.min

    /// Whether there is nothing in it but deletions.
    var isDead: Bool { endsAt == .min }
}
