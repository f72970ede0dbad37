// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// The first 16 bytes of a partition key as a row's key has it, without its token. A greater key never has a lower rank.
package struct PartitionRank: Comparable, Sendable {
    let high: UInt64
    let low: UInt64

    package static var max: PartitionRank { PartitionRank(high: .max, low: .max) }

    init(high: UInt64, low: UInt64) { (self.high, self.low) = (high, low) }

    /// - Parameter partition: the partition part of a key.
    package init(_ partition: ByteView) { (high, low) = (partition.leadingWord(from: 8), partition.leadingWord(from: 16)) }

    /// - Parameter partitionKey: without a token or escapes.
    package init(partitionKey: ByteView) {
        var partition: ByteWriter = ByteWriter(capacity: 48)
        Key.appendPartition(token: .min, partitionKey: partitionKey.prefix(Swift.min(partitionKey.count, 16)), to: &partition)
        self.init(partition.view)
    }

    package static func < (a: PartitionRank, b: PartitionRank) -> Bool { (a.high, a.low) < (b.high, b.low) }

    /// No key that begins with one of this rank has a higher rank than this.
    var extended: PartitionRank {
        func filled(_ word: UInt64) -> UInt64 { word | ((1 << UInt64(word.trailingZeroBitCount & ~7)) &- 1) }
        return PartitionRank(high: low == 0 ? filled(high) : high, low: filled(low))
    }
}

/// The ranks of a collection's `_id`s, from the lowest to the highest.
///
/// Most `_id`s ascend, so the files of a collection have ranges apart, and a lookup needs the filter of at most one. Different keys
/// can have equal ranks, so only ranges without a common rank prove anything.
package struct IDRange: Equatable, Sendable {
    package private(set) var lowest: PartitionRank
    package private(set) var highest: PartitionRank

    /// That of a file which states none.
    package static var all: IDRange { IDRange(PartitionRank(high: 0, low: 0), .max) }

    package init(_ lowest: PartitionRank, _ highest: PartitionRank) { (self.lowest, self.highest) = (lowest, highest) }

    package func contains(_ rank: PartitionRank) -> Bool { lowest <= rank && rank <= highest }

    package func overlaps(_ other: IDRange) -> Bool { lowest <= other.highest && other.lowest <= highest }

    mutating func add(_ rank: PartitionRank) { (lowest, highest) = (min(lowest, rank), max(highest, rank)) }

    /// Without its highest rank, for a planted bug.
    var narrowed: IDRange {
        guard lowest < highest else { return self }
        return IDRange(lowest, PartitionRank(high: highest.high - (highest.low == 0 ? 1 : 0), low: highest.low &- 1))
    }

    func append(to writer: inout ByteWriter) {
        for word in [lowest.high, lowest.low, highest.high, highest.low] { writer.appendBigEndian(word) }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        lowest = PartitionRank(high: try reader.readBigEndian(), low: try reader.readBigEndian())
        highest = PartitionRank(high: try reader.readBigEndian(), low: try reader.readBigEndian())
        guard lowest <= highest else {
            throw MalformedBytes(offset: reader.offset, expected: "a range of ids whose ends are in order")
        }
    }
}
