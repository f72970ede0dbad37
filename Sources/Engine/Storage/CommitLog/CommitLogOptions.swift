// SPDX-License-Identifier: Apache-2.0

/// How a commit log works.
package struct CommitLogOptions: Sendable, Equatable {
    /// When a write is acknowledged.
    package enum Sync: Sendable, Equatable {
        /// When it is on disk. Writes that wait at the same time share one sync.
        case group
        /// At once; syncs follow each other at this interval. A power loss takes the writes of the
        /// last interval, a kill of the process those of the last moments.
        case periodic(milliseconds: Int)
    }

    package var sync: Sync
    /// Where a segment ends, in bytes; a record may be at most half as large.
    package var segmentSize: Int
    /// The same for the first segment of a run: no space was set aside for it, so that its syncs take longer.
    var firstSegmentSize: Int { min(segmentSize, 8 << 20) }
    /// After so many of those syncs, it ends as soon as the next segment is preallocated.
    package var firstSegmentSyncsMax: Int = .max

    package init(sync: Sync = .group, segmentSize: Int = 32 << 20) {
        self.sync = sync
        self.segmentSize = segmentSize
    }
}
