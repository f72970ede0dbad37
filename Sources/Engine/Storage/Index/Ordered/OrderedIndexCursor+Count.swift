// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Counts with the totals that earlier counts have left in `CountedBlocks`.
extension OrderedIndexCursor {
    /// What checking and passing a counted block counts as.
    private static let blockWork: Int = 64
    /// A count of more ranges uses no blocks, since it would open its sources again for each.
    private static let countedRangesMax: Int = 8

    func countsBlocks(of table: TableStore) -> Bool {
        scan.isCount && !scan.isFold && hasOnePosting && termTest == nil && scan.seen == nil && !scan.isReversed
            && !scan.isInterleaved
            && scan.ranges.count <= Self.countedRangesMax && scan.ranges.last?.upper.isEmpty == false
            && table.schema.clustering.isEmpty
            && (secondaryTokens.isEmpty || TokenRange.subtract(tokens, secondaryTokens).isEmpty)
    }

    /// Adds up the `CountedBlocks` in some ranges, and walks only between them. Returns whether the page ends before they do.
    func count(_ ranges: [KeyBounds], _ source: Source) throws(StorageError) -> Bool {
        for range in ranges {
            var lower = range.lower
            while lower.lexicographicallyPrecedes(range.upper) {
                if isFull { return true }
                let rest = KeyBounds(lower: lower, upper: range.upper)
                let blocks = blocks(in: rest, of: source.table)
                if blocks.isEmpty {
                    if try count(gap: rest, isBetweenBlocks: false, source) { return true }
                    break
                }
                for block in blocks {
                    let gap = KeyBounds(lower: lower, upper: block.lower)
                    if gap.lower != gap.upper, try count(gap: gap, isBetweenBlocks: lower != range.lower, source) { return true }
                    pass(block)
                    lower = block.upper
                }
            }
        }
        return false
    }

    private func blocks(in range: KeyBounds, of table: TableStore) -> [CountedBlock] {
        guard let past = table.past else { return table.deadTerms.counted.blocks(in: range, of: scan.index, tokens: tokens) }
        return past.counted.blocks(in: range, of: scan.index, tokens: tokens).filter { $0.snapshotSerial < past.serial }
    }

    private func count(gap: KeyBounds, isBetweenBlocks: Bool, _ source: Source) throws(StorageError) -> Bool {
        var hasMore = true
        newBlocks = extracted.isEmpty && source.table.past == nil ? CountedBlockBuilder(lower: gap.lower) : nil
        defer {
            for block in newBlocks.take()?.finish(at: hasMore ? nil : gap.upper, closesGap: isBetweenBlocks) ?? [] {
                source.table.deadTerms.counted.add(block, of: scan.index, tokens: tokens)
            }
        }
        hasMore = try walk([gap], source)
        return hasMore
    }

    private func pass(_ block: CountedBlock) {
        if secondaryTokens.isEmpty { page.tally.add(block.tally) } else { page.secondaryTally.add(block.tally) }
        page.keysExamined += block.tally.count
        page.keysUnread += block.tally.count
        passedCount += block.tally.count
        work += Self.blockWork
        guard !block.lastTerm.isEmpty else { return }
        position.removeAll()
        position.append(block.lastTerm)
    }
}
