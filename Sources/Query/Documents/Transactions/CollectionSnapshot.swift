// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// One collection in a `Snapshot`: the stored documents, under those that have changed since, under the transaction's own.
final class CollectionSnapshot {
    /// A document as the snapshot has it.
    struct Row {
        let document: Document?
        /// What is stored now; nil if the transaction has written the document, or another writer has since the snapshot.
        var stored: DocumentRow?
    }

    let namespace: Namespace
    let table: TableSchema
    /// The documents that others have written, as the snapshot has them.
    let changes: Overlay = Overlay()
    let writes: Overlay = Overlay()
    /// The time up to which `changes` is complete.
    private var knownTime: Int64
    /// It does not count as the request's own, since a new snapshot would not need it.
    private let changesMemory: MemoryReservation
    private let writesMemory: MemoryReservation

    init(_ collection: Collection, at time: Int64, _ operation: Operation) {
        (namespace, table, knownTime) = (collection.namespace, collection.table, time)
        changesMemory = MemoryReservation(operation.pool.memory, .stages)
        writesMemory = MemoryReservation(operation.budget, .stages)
    }

    /// Reads leading documents by partition key, one at least.
    func read(leading ids: ArraySlice<[UInt8]>, _ operation: Operation) async throws(DocumentError) -> [Row] {
        let ids: ArraySlice<[UInt8]> = ids.prefix(256)
        func needsRead(_ id: [UInt8]) -> Bool { id.count <= DocumentRow.idSizeMax && overlaid(id) == nil }
        let wanted: [[UInt8]] = ids.filter(needsRead)
        var stored: [[UInt8]: DocumentRow] = [:]
        if !wanted.isEmpty {
            let fragments: [[UInt8]?] = try await operation.read(leading: wanted.map(DocumentRow.key), of: table, at: .quorum)
            var latest: Int64 = 0
            for (id, fragment) in zip(wanted, fragments) {
                let row: DocumentRow = try DocumentRow(fragment)
                (stored[id], latest) = (row, max(latest, row.version))
            }
            // A later version without a row in the history has the same document.
            if latest > knownTime { try await catchUp(atLeastTo: latest, operation) }
        }
        return ids.prefix { stored[$0] != nil || !needsRead($0) }.map { id in
            if let entry = overlaid(id) { return Row(document: entry.document) }
            return Row(document: stored[id]?.document, stored: stored[id] ?? DocumentRow(unversioned: nil))
        }
    }

    private func overlaid(_ id: [UInt8]) -> Overlay.Entry? { writes.entries[id] ?? changes.entries[id] }

    /// Completes `changes`, so that it has every write that a read may have seen so far.
    func catchUp(atLeastTo version: Int64 = 0, _ operation: Operation) async throws(DocumentError) {
        operation.service.node.clock.raise(to: version)
        let sizeMax: Int = operation.service.workspace.stageMemory
        knownTime = try await History.read(namespace, after: knownTime, operation) { (records) throws(DocumentError) in
            for record in records {
                if record.replaces(namespace) { throw Snapshot.replaced(namespace) }
                guard record.kind != .other, record.table == table.id, changes.entries[record.id] == nil else { continue }
                changes.put(record.before?.detached, at: record.id)
            }
            guard changes.size <= sizeMax else {
                throw DocumentError(
                    .snapshotTooOld,
                    "the documents of \(namespace) that have changed since the snapshot take over \(sizeMax) bytes "
                        + "(document_stage_memory); read at a later time"
                )
            }
            try reserve()
        }
    }

    /// Draws on the budget for what the overlays hold now.
    func reserve() throws(DocumentError) {
        try changesMemory.hold(changes.size)
        try writesMemory.hold(writes.size + 1024)
    }
}

extension MemoryReservation {
    /// Resizes it at once, since a transaction that waited would keep what it has from the others.
    func hold(_ size: Int) throws(DocumentError) {
        guard !resize(to: size) else { return }
        let error: DocumentError = DocumentError(shortage(of: size))
        throw DocumentError(error.code, "a snapshot or transaction is out of memory: \(error.message)")
    }
}
