// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Storage

/// A read that needs no key of its rows takes whole blocks as columns (`CellScan`).
extension SelectExecution {
    final class BlockRead {
        let scan: CellScan
        /// The slot and the bounds of the first filter that has any.
        let bounded: (slot: Int, bounds: ColumnBounds)?
        /// The rows of the current block that pass the filters.
        var selected: [Int] = []

        init(_ scan: CellScan, bounded: (slot: Int, bounds: ColumnBounds)?) { (self.scan, self.bounded) = (scan, bounded) }
    }

    /// A block cannot be postponed, so it gets only so many filters, selectors and aggregates.
    private static let blockTermsMax: Int = 32
    /// So many rows of a block cost about as much as one entry.
    private static let blockRowsPerEntry: Int = 4

    /// Nil unless the work for a block is small, and depends on nothing but the values of its cells.
    func makeBlockRead() -> BlockRead? {
        let hasSimpleTypes: Bool = plan.slots.allSatisfy { !$0.type.hasDecimal && $0.type != .varint }
        let takesColumns: Bool =
            plan.isAggregate
            ? aggregates.allSatisfy { if case .expression = $0.input { false } else { true } } : projection.isPlain
        guard hasSimpleTypes, takesColumns, !plan.isGrouped, !plan.isMerged, !plan.needsTimes, perPartitionLimit == .max,
            scanEndings == nil, ranked == nil, filters.allSatisfy(\.filter.isComparison),
            filters.count + selectors.count + aggregates.count <= Self.blockTermsMax,
            let scan = CellScan(plan.slots, of: plan.table)
        else { return nil }
        return BlockRead(scan, bounded: filters.lazy.compactMap { slot, filter in filter.bounds.map { (slot, $0) } }.first)
    }

    /// Takes the blocks behind the cursor's row, as far as they suit and the page has room.
    ///
    /// - Parameter isPreempted: gets the number of rows of each block.
    @inline(never)
    func takeBlocks(behind cursor: MergeCursor, isPreempted: (Int) -> Bool) throws(CQLError) {
        guard let read = blockRead else { return }
        var failure: CQLError?
        let hasMoved: Bool = try storage { () throws(StorageError) in
            try read.scan.pass(cursor) { block in
                do throws(CQLError) {
                    guard try Work.unmetered({ () throws(CQLError) in try take(block, read) }) else { return .declined }
                } catch {
                    failure = error
                    return .declined
                }
                stepEntries += block.rowCount / Self.blockRowsPerEntry
                let isOver: Bool = isPreempted(block.rowCount) || stepEntries >= Self.entriesPerStep || cells.count >= stepCellsEnd
                return isOver ? .last : .taken
            }
        }
        if let failure { throw failure }
        guard hasMoved else { return }
        partition.refill(cursor.key.prefix(cursor.partitionLength))
        try malformed { () throws(MalformedBytes) in try decoder.enterPartition(cursor.key.prefix(cursor.partitionLength)) }
        lastKey.removeAll()
        lastKey.append(cursor.key)
        // Only PER PARTITION LIMIT and static columns need the count.
        (inPartition, lastInPartition) = (1, 1)
    }

    /// Takes all rows of a block, or else none.
    private func take(_ block: BlockCells, _ read: BlockRead) throws(CQLError) -> Bool {
        try select(in: block, read)
        guard try plan.isAggregate ? aggregate(read.selected, of: block) : emit(read.selected, of: block) else { return false }
        rowsRead += block.rowCount
        rowsFiltered += block.rowCount - read.selected.count
        return true
    }

    private func select(in block: BlockCells, _ read: BlockRead) throws(CQLError) {
        read.selected.removeAll(keepingCapacity: true)
        guard !filters.isEmpty else { return read.selected.append(contentsOf: 0..<block.rowCount) }
        var row: Int = 0
        while true {
            if let (slot, bounds) = read.bounded { row = bounds.firstCandidate(among: block[slot], from: row) }
            guard row < block.rowCount else { return }
            for slot in decoder.values.indices { decoder.values[slot] = block[slot][row] }
            if try passesFilters() { read.selected.append(row) }
            row += 1
        }
    }

    private func aggregate(_ rows: [Int], of block: BlockCells) throws(CQLError) -> Bool {
        // The other selectors show the first row.
        guard firstRow != nil || rows.isEmpty else { return false }
        for index in aggregates.indices {
            guard case .column(let slot) = aggregates[index].input else {
                aggregates[index].addRows(rows.count)
                continue
            }
            try aggregates[index].add(block[slot], at: rows)
        }
        aggregateBytes = aggregates.indices.reduce(0) { $0 + aggregates[$1].extremeSize }
        try evaluator.checkSize(aggregateBytes)
        try countSpace()
        return true
    }

    private func emit(_ rows: [Int], of block: BlockCells) throws(CQLError) -> Bool {
        guard !isPageFull, rows.count <= pageSize - rowCount, rows.count < remaining else { return false }
        let start: Int = cells.count
        projection.append(rows, of: block, to: &cells)
        // The row at which a page or an answer gets too long is found by itself.
        guard cells.count <= evaluator.answerMax, !hasPages || cells.count < limits.pageBytesMax else {
            cells.truncate(to: start)
            return false
        }
        try countSpace()
        rowCount += rows.count
        remaining -= rows.count
        return true
    }
}

extension RowFilter {
    /// Whether it compares a value with one other.
    fileprivate var isComparison: Bool {
        switch test {
        case .equal, .notEqual, .compare: true
        default: false
        }
    }
}
