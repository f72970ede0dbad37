// SPDX-License-Identifier: Apache-2.0

package import Model

/// Tokens of a table whose SSTables move together, and become live in one step.
package struct TransferUnit: Hashable, Sendable {
    /// In order and apart.
    package var ranges: [TokenRange]
    /// About how many bytes its files have.
    package var size: Int

    package init(ranges: [TokenRange], size: Int) {
        self.ranges = ranges
        self.size = size
    }
}

/// Divides what a source has of some tokens into units.
///
/// A unit is the most that a failure costs, so it is a small part of the whole. Units follow the source's shards and the ends of its
/// large files, since a file that lies within one unit is sent as it is.
package enum UnitPlan {
    /// The bytes that a file has in one run of the wanted tokens.
    package struct Extent: Sendable {
        package let range: TokenRange
        package let size: Int

        package init(_ range: TokenRange, size: Int) {
            self.range = range
            self.size = size
        }
    }

    /// What one shard of the source has, or all of them if they are interleaved.
    package struct Share: Sendable {
        /// The wanted tokens of the shard, in order and apart.
        package let ranges: [TokenRange]
        /// For each file, its extents in order.
        package let files: [[Extent]]
        /// How many shards have their files side by side in each of the ranges.
        package let shardCount: Int

        package init(ranges: [TokenRange], files: [[Extent]], shardCount: Int = 1) {
            self.shardCount = shardCount
            self.ranges = ranges
            self.files = files
        }
    }

    private typealias Segment = (range: TokenRange, size: Double, fileCount: Int)

    private static let unitCount: Int = 24
    private static let sizeMax: Int = 1 << 30
    /// About so many files share a token in a table with levels.
    private static let ordinaryOverlap: Int = 12

    /// Tokens that are in no unit have no rows.
    package static func units(of shares: [Share], sizeMin: Int) -> [TransferUnit] {
        let total = shares.reduce(0) { $0 + $1.files.joined().reduce(0) { $0 + $1.size } }
        // Each time window gives a file in each unit, so hundreds of windows need larger units, or their files would be tiny.
        let overlap = shares.flatMap { segments(of: Array($0.files.joined())).map(\.fileCount) }.max() ?? 0
        let scale = max(overlap / ordinaryOverlap, 1)
        let shardCount = shares.map(\.shardCount).max() ?? 1
        let size = max(min(total / unitCount, sizeMax * max(scale, shardCount)), sizeMin * scale, 1)
        var units: [TransferUnit] = []
        for share in shares where !share.files.isEmpty {
            for unit in cut(share, size: size) {
                guard let last = units.last, last.size + unit.size <= size else {
                    units.append(unit)
                    continue
                }
                var ranges: [TokenRange] = []
                for range in (last.ranges + unit.ranges).sorted(by: { $0.first < $1.first }) { ranges.appendMerging(range) }
                units[units.count - 1] = TransferUnit(ranges: ranges, size: last.size + unit.size)
            }
        }
        return units
    }

    private static func cut(_ share: Share, size: Int) -> [TransferUnit] {
        let segments = segments(of: Array(share.files.joined()))
        let whole = share.files.compactMap { spanToKeepWhole($0, of: share, among: segments, unitSize: size) }
        var units: [TransferUnit] = []
        var (start, filled): (Token, Double) = (.min, 0)
        // Set once the unit is full.
        var end: Token?
        for segment in segments {
            var rest: TokenRange? = segment.range
            while let range = rest {
                let bytes = segment.size * range.fraction / segment.range.fraction
                if end == nil, filled + bytes >= Double(size) {
                    let token = range.token(at: (Double(size) - filled) / bytes)
                    end = whole.filter { $0.contains(token) }.map(\.last).max() ?? token
                }
                guard let last = end, last <= range.last else {
                    filled += bytes
                    break
                }
                if last >= range.first { filled += segment.size * TokenRange(range.first, last).fraction / segment.range.fraction }
                units.append(TransferUnit(ranges: share.ranges.common(with: [TokenRange(start, last)]), size: Int(filled)))
                guard last < .max else { return units }
                (start, filled, end) = (Token(last.value + 1), 0, nil)
                rest = last < range.last ? TokenRange(max(start, range.first), range.last) : nil
            }
        }
        let left = share.ranges.common(with: [TokenRange(start, .max)])
        return left.isEmpty ? units : units + [TransferUnit(ranges: left, size: Int(filled))]
    }

    /// The tokens of a file that is about as large as a unit and dense enough to be the most of one.
    ///
    /// Interleaved shards cut their files at the same tokens, so one stands for those of all.
    private static func spanToKeepWhole(_ file: [Extent], of share: Share, among segments: [Segment], unitSize: Int) -> TokenRange?
    {
        guard let first = file.first, let last = file.last, case let size = share.shardCount * file.reduce(0, { $0 + $1.size }),
            size >= unitSize / 2, size <= 2 * unitSize
        else { return nil }
        let span = TokenRange(first.range.first, last.range.last)
        // A flushed file may have that size too, but spans all tokens.
        let total = segments.reduce(0) { $0 + (span.contains($1.range.first) ? $1.size : 0) }
        return total <= 2 * Double(size) ? span : nil
    }

    /// Runs of tokens in which no extent begins or ends, in order, with the bytes of all files there.
    private static func segments(of extents: [Extent]) -> [Segment] {
        var waiting = extents.sorted { $0.range.first > $1.range.first }
        var open: [Extent] = []
        var segments: [Segment] = []
        var first = Token.min
        while !open.isEmpty || !waiting.isEmpty {
            if open.isEmpty, let next = waiting.last { first = next.range.first }
            while let next = waiting.last, next.range.first <= first { open.append(waiting.removeLast()) }
            var last = open.map(\.range.last).min() ?? .max
            if let next = waiting.last { last = min(last, Token(next.range.first.value - 1)) }
            let range = TokenRange(first, last)
            segments.append((range, open.reduce(0) { $0 + Double($1.size) * range.fraction / $1.range.fraction }, open.count))
            guard last < .max else { break }
            open.removeAll { $0.range.last == last }
            first = Token(last.value + 1)
        }
        return segments
    }
}

extension TokenRange {
    /// The token that lies so far into the range, from 0 to 1.
    fileprivate func token(at share: Double) -> Token {
        let width = last.biased - first.biased
        let offset = Double(width) * max(share, 0)
        return offset < Double(width) ? Token(biased: first.biased + Swift.min(UInt64(offset), width)) : last
    }
}
