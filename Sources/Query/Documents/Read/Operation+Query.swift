// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

extension Operation {
    /// Notes a source whose permissions each batch of its cursor checks again.
    func noteRead(of source: Catalog.Source?, omitting columns: Set<UInt32>) {
        guard permissions != nil else { return }
        let table: TableSchema? =
            switch source {
            case .collection(let collection): collection.table
            case .table(let table): table
            case .view(let view): view.table
            case nil: nil
            }
        guard let table else { return }
        clientReads.withLock { reads in
            if !reads.tables.contains(where: { $0.schema === table && $0.omitted == columns }) {
                reads.tables.append((table, columns))
            }
        }
    }

    /// Notes if MongoDB would give a client's query another order.
    func noteOrder(of query: Query, on collection: Collection) {
        guard connection != nil, query.needsOrder, !collection.hasRecordIDs else { return }
        if collection.capped != nil {
            if query.sort == nil, snapshot != nil || collection.indexes.count > 1 { runtime.note(.cappedOrder) }
        } else if query.naturalDirection != nil {
            runtime.note(.naturalOrder)
        } else if query.sort == nil, query.hint == nil, !isWrite, !query.filter.needsIndex, query.filter.source.field("_id") == nil
        {
            runtime.note(.unsortedOrder)
        }
    }
}

extension Collection {
    /// As in MongoDB, a capped collection refuses the read concern `snapshot`: an overlay does not keep the order.
    func checkReadable(by operation: Operation) throws(DocumentError) {
        guard capped != nil, operation.snapshot?.isOfTransaction == false else { return }
        throw DocumentError(.snapshotUnavailable, "\(namespace) is capped, and cannot be read with the read concern snapshot")
    }
}
