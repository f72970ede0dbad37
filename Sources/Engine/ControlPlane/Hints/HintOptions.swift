// SPDX-License-Identifier: Apache-2.0

package import Model
internal import Node

/// How much is kept for nodes that can't be reached.
package struct HintOptions: Sendable {
    /// Whether anything more is kept.
    package var isEnabled = true
    /// Whether what is kept stays where it is, also when its node is back.
    package var isPaused = false
    /// After a node has been away for so long, nothing more is kept for it: it needs a repair. In seconds.
    package var window: Int64 = 3 * 3600
    /// The most that is kept for one node, in bytes.
    package var sizeMax = 1 << 30
    /// The most bytes a second that are delivered, if all other nodes are back at once; 0 for no bound.
    package var throughput = 4 << 20
    /// The size at which the next file is begun.
    package var segmentSize = 16 << 20
    /// The most that waits in memory to be written, in bytes: further hints are refused.
    package var queueSizeMax = 64 << 20
    /// The most hints that are on their way to a node at once. Mostly their `BulkWindow` is the limit.
    package var inFlightMax = 8192

    package init() {}
}

/// What became of hints.
package struct HintCounts: Sendable {
    package var kept = 0
    package var refused = 0
    package var delivered = 0
    /// The files that are being delivered, and those that were.
    package var filesInWork = 0
    package var deliveredFiles = 0
    /// The bytes that wait for each node, and in how many files.
    package var waiting: [(node: NodeID, bytes: Int, files: Int)] = []
    /// The live nodes whose hints do not shrink, with the last failure of their delivery.
    package var stuck: [(node: NodeID, failure: String?)] = []
    package var isPaused: Bool = false
}
