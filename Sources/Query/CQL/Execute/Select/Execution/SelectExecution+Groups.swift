// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment

/// Aggregates and GROUP BY.
extension SelectExecution {
    /// Adds the decoder's row to its group, after giving out the group before if it is another.
    func emitGrouped(_ key: ByteView) throws(CQLError) -> Outcome? {
        nextGroupKey.removeAll()
        nextGroupKey.append(partition)
        for part in grouping { try evaluator.append(part, to: &nextGroupKey) }
        if groupIsOpen, !groupKey.view.equals(nextGroupKey.view) {
            if let outcome = try closeGroup() { return outcome }
        }
        if !groupIsOpen {
            if inPartition >= perPartitionLimit {
                partitionIsFull = true
                return nil
            }
            if isPageFull { return .pageFull }
            if plan.isMerged { groupOrder = try orderedPart(of: key) }
            groupIsOpen = true
            inPartition += 1
            swap(&groupKey, &nextGroupKey)
            aggregates = aggregatePlans.map { AggregateState($0) }
            firstRow = nil
        }
        lastKey.removeAll()
        lastKey.append(key)
        lastInPartition = inPartition
        try aggregate()
        // Of a partition, DISTINCT takes one row.
        partitionIsFull = plan.isDistinct
        return nil
    }

    func closeGroup() throws(CQLError) -> Outcome? {
        let start = cells.count
        try writeAggregates()
        groupIsOpen = false
        if plan.isMerged { try addMerged(groupOrder, at: start) }
        (aggregateBytes, firstRowBytes) = (0, 0)
        try countSpace()
        remaining -= 1
        return remaining == 0 ? .limitReached : nil
    }

    /// Adds the decoder's row. If `Work` stops it, the next call goes on with the same row.
    func aggregate() throws(CQLError) {
        var size = 0
        if aggregates.count > 8 { try charge(2 * aggregates.count) }
        var index = aggregatedCount
        defer { aggregatedCount = index }
        while index < aggregates.count {
            switch aggregates[index].input {
            case .row: aggregates[index].addRow()
            case .column(let slot): try aggregates[index].add(decoder.values[slot])
            case .expression: try addEvaluated(to: index)
            }
            size += aggregates[index].extremeSize
            try evaluator.checkSize(size)
            index += 1
        }
        if firstRow == nil {
            var row: [Selector] = []
            for selector in selectors {
                row.append(try selector.fixed { (part) throws(CQLError) in try evaluator.evaluate(part) })
            }
            firstRow = row
            firstRowBytes = evaluator.takenBytes
        }
        if folds != nil { try aggregateFolded() }
        index = 0
        aggregateBytes = size
        if size + firstRowBytes >= AnswerSpace.step { try countSpace() }
    }

    @inline(never)
    private func addEvaluated(to index: Int) throws(CQLError) {
        guard let argument = aggregatePlans[index].argument else { return }
        try evaluator.evaluate(argument)?.withView { (value) throws(CQLError) in try aggregates[index].add(value) }
    }

    /// The row of an aggregation or of a group; other selectors beside aggregates show the first row's values.
    func writeAggregates() throws(CQLError) {
        var results: [[UInt8]?] = []
        for state in aggregates { results.append(try state.result()) }
        evaluator.aggregates = results
        let start = cells.count
        do throws(CQLError) {
            for (index, selector) in selectors.enumerated() {
                try evaluator.append(firstRow?[index] ?? selector.withoutRow, to: &cells)
            }
        } catch {
            cells.truncate(to: start)
            throw error
        }
        noteWrappedSums()
        rowCount += 1
    }
}
