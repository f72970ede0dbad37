// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node

/// One attempt to write leading changes of a capped collection, whose documents change only through its `CappedQueue`.
struct CappedWrite {
    let collection: Collection
    let capped: CappedCollection
    let operation: Operation

    /// Returns the outcomes of some leading changes; none if the first must be planned again.
    func attempt(
        _ changes: ArraySlice<DocumentChange>,
        isOrdered: Bool,
        looksForReceipt: Bool
    ) async throws(DocumentError) -> [DocumentWriter.Outcome] {
        let planner: ChangePlanner = ChangePlanner(collection: collection, operation: operation)
        var updates: [ChangeUpdate] = planner.updates(of: changes, takenIDs: [])
        var fragments: [[UInt8]?] = []
        try await planner.plan(&updates, isOrdered: isOrdered, sizeMax: CappedQueue.sizeMax) { fragments.append($0) }
        var batch: ChangeBatch = ChangeBatch(updates, in: collection, operation)
        if looksForReceipt {
            var probe: ChangeBatch = batch
            try await probe.write(operation.updateOptions, only: 0)
            if let outcome = probe.outcomes[0] { return [outcome] }
        }
        if !collection.uniqueIndexes.isEmpty { try await batch.claim(isOrdered: isOrdered) }
        // Changes that write no document need no group.
        if case let count = batch.updates.prefixCount(where: { $0.plan?.keepsDocument != false || $0.duplicate != nil }), count > 0
        {
            batch.cut(at: count)
            try await batch.write(operation.updateOptions)
            return batch.leadingOutcomes
        }
        var items: [CappedQueue.Item] = []
        for (update, fragment) in zip(batch.updates, fragments) {
            let row: DocumentRow = try await planner.decode(fragment)
            guard let plan = update.plan, plan.version == row.version, !update.needsClaims, update.duplicate == nil else { break }
            let item: CappedQueue.Item = CappedQueue.Item(update: update, plan: plan, row: row)
            guard item.isInsert == items.first?.isInsert ?? item.isInsert else { break }
            items.append(item)
        }
        let queue: CappedQueue = operation.writeState.cappedQueues.queue(of: capped, on: operation.node)
        guard !items.isEmpty, try await queue.commit(items, to: collection, operation) else { return [] }
        operation.noteWrite()
        return items.map { .done($0.plan.result) }
    }
}
