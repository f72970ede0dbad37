// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A range of an index whose live postings a scan has counted, in all sources together.
final class CountedBlock {
    let lower: [UInt8]
    fileprivate(set) var upper: [UInt8] = []
    /// The last live term; empty if there is none.
    fileprivate(set) var lastTerm: [UInt8] = []
    fileprivate(set) var tally: TermTally = TermTally()
    /// The `RecentWrites.hash` of each counted row.
    fileprivate(set) var rows: [UInt32] = []
    /// The `RecentWrites.serial` up to which none of them was written.
    var checkedSerial: Int = 0
    /// `CountedBlocks.snapshotSerial` when it was counted.
    var snapshotSerial: Int = 0

    fileprivate init(lower: [UInt8]) { self.lower = lower }

    var byteCount: Int { 256 + lower.count + upper.count + lastTerm.count + 4 * rows.capacity }
}

/// Divides the live postings of a range into blocks, while a count walks through it in one turn.
struct CountedBlockBuilder {
    private static let blockSize: Int = 128
    /// Fewer postings are not worth a block.
    private static let blockSizeMin: Int = 8

    private var full: [CountedBlock] = []
    private var current: CountedBlock

    init(lower: [UInt8]) { current = CountedBlock(lower: lower) }

    mutating func add(term: ByteView, key: ByteView) {
        if current.rows.count == Self.blockSize {
            current.upper = current.lastTerm + [0]
            full.append(current)
            current = CountedBlock(lower: current.upper)
        }
        if current.rows.isEmpty { current.rows.reserveCapacity(Self.blockSize) }
        current.tally.add(term: term)
        current.rows.append(RecentWrites.hash(key))
        current.lastTerm.refill(term)
    }

    /// - Parameters:
    ///   - upper: the end of the range; nil if the count has stopped before it.
    ///   - closesGap: whether the range lies between two blocks, so that even an empty one saves a seek.
    consuming func finish(at upper: [UInt8]?, closesGap: Bool) -> [CountedBlock] {
        guard upper != nil || !current.rows.isEmpty else { return full }
        current.upper = upper ?? current.lastTerm + [0]
        guard let last = full.last else { return closesGap || current.rows.count >= Self.blockSizeMin ? [current] : [] }
        guard current.rows.count < Self.blockSize / 2 else { return full + [current] }
        // Otherwise each insert into a full block would leave a tiny one.
        last.upper = current.upper
        last.lastTerm = current.lastTerm
        last.tally.add(current.tally)
        last.rows += current.rows
        return full
    }
}
