// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The first 16 bytes of a partition key, without its token.
///
/// Most `_id`s ascend, so a new one is above all that a file has, and its lookup needs neither the filter nor a block.
struct PartitionRank: Comparable, Sendable {
    private let high: UInt64
    private let low: UInt64

    /// - Parameter partition: the partition part of a key.
    init(_ partition: ByteView) { (high, low) = (partition.leadingWord(from: 8), partition.leadingWord(from: 16)) }

    static func < (a: PartitionRank, b: PartitionRank) -> Bool { (a.high, a.low) < (b.high, b.low) }
}
