// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
internal import Storage

/// The page as it is answered.
extension SelectExecution {
    func finish(hasMore: Bool) {
        guard isClosed || !(plan.isAggregate || groupIsOpen || plan.isMerged) else {
            return compute({ [self] () throws(CQLError) in try close() }, then: { [self] in finish(hasMore: hasMore) })
        }
        do throws(CQLError) {
            if countedBytes == 0 { try requireRoom(for: cells.count) }
        } catch {
            return complete(StatementOutcome(.failure(error)))
        }
        // As in Cassandra, a page that is full may be followed by an empty one: clients go on
        // until a page isn't full.
        let isFull = !plan.isAggregate && !plan.isMerged && rowCount == pageSize && remaining > 0
        var state: [UInt8]?
        if hasMore || isFull {
            state = PagingState(
                lastKey: lastKey.array,
                remaining: remaining,
                inPartition: lastInPartition
            ).encode(seed: seed)
        }
        let metadata = ResultMetadata(
            columns: plan.columns,
            omitsColumns: skipMetadata,
            pagingState: state
        )
        let warning = hasMore && rowCount < pageSize ? shortPageWarning : nil
        let bytes = plan.isMerged ? mergedCells() : cells.array
        cells = ByteWriter(capacity: 0)
        let rows = RowsResult(metadata: metadata, rowCount: rowCount, cells: bytes)
        cost.postings = indexScan?.walkedCount ?? 0
        var outcome = StatementOutcome(
            .success(.rows(rows)),
            warnings: cost.warnings(rowCount, plan.table, limits)
        )
        if let notice = plan.notice { outcome.warnings.append(notice) }
        if let warning { outcome.warnings.append(warning) }
        for index in wrappedSums { outcome.warnings.append(aggregatePlans[index].wrapWarning(slots: plan.slots)) }
        outcome.cost = cost
        complete(outcome)
    }

    /// Writes the last aggregates and sorts merged rows. If `Work` stops it, it may be called again.
    private func close() throws(CQLError) {
        if plan.isAggregate, rowCount == 0 { try writeAggregates() }
        if groupIsOpen { _ = try closeGroup() }
        mergedOrder = try merged.indices.meteredSorted { (a, b) throws(CQLError) in
            try charge(merged[a].ending.count / 16)
            return merged[a].ending != merged[b].ending && merged[a].ending.lexicographicallyPrecedes(merged[b].ending) != plan.isReversed
        }
        isClosed = true
    }

    /// The cells with the rows of all partitions in the clustering order, as many as the limit allows.
    private func mergedCells() -> [UInt8] {
        let order = mergedOrder
        var sorted = ByteWriter(capacity: cells.count)
        rowCount = min(order.count, mergedLimit)
        for index in order.prefix(rowCount) {
            let end = index + 1 < merged.count ? merged[index + 1].start : cells.count
            sorted.append(cells.view[merged[index].start..<end])
        }
        cells = ByteWriter(capacity: 0)
        return sorted.array
    }
}
