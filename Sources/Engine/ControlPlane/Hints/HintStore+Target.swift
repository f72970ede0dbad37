// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Storage

extension HintStore {
    /// A file of hints for one node.
    struct File {
        let number: UInt64
        /// The smallest write timestamp in it, or when its oldest hint was kept if that was before; nil if that isn't known, as
        /// after a restart.
        var oldest: Int64?
        /// How many bytes it has.
        var size = 0
        /// The places of the hints that it still has to deliver; nil if that is all.
        var left: Set<Int>?
        /// Why it couldn't be read when it was tried last, which was told; nil if it could.
        var damage: String?
    }

    /// What is kept for a node.
    struct Target {
        /// Ascending by number; the last may be open.
        var files: [File] = []
        var writer: RecordLogWriter?
        /// Since when the node has been away (`monotonicNanoseconds`): a clock that is set must not end the window. Nil if that
        /// isn't known, as after a restart.
        var since: UInt64?
        /// The file that is on its way.
        var delivering: UInt64?
        /// Whether what is on its way is done with, whatever becomes of it.
        var isGivenUp = false
        /// The numbers of the files of which all is delivered but what the node can't take for now; the one that was tried last
        /// is the last.
        var passed: [UInt64] = []
        /// How often the next hint has failed.
        var failureCount = 0
        /// Why a delivery has failed last, unless a whole file has been delivered since.
        var failure: String?
        /// Of `bytes`, while the node is up.
        var trend = BacklogTrend()

        var bytes: Int { files.reduce(0) { $0 + $1.size } }
    }
}
