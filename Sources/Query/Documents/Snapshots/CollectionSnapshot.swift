// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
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

    private typealias StoredRow = (id: [UInt8], stored: DocumentRow)

    let namespace: Namespace
    let table: TableSchema
    /// Those documents that others have written and that a read has needed, as the snapshot has them.
    let changes: Overlay = Overlay()
    let writes: Overlay = Overlay()
    /// That of the snapshot.
    var time: Int64
    /// Set if its reads may have asked only this node's replica.
    var own: OwnReplica?
    /// For some keys, the time up to which `changes` has all documents that were written with that key. For others it is `time`.
    private var knownTimes: [WriteKey: Int64] = [:]
    /// It does not count as the request's own, since a new snapshot would not need it.
    private lazy var changesMemory: MemoryReservation = MemoryReservation(nodeBudget, .stages)
    private let nodeBudget: MemoryBudget
    private let writesMemory: MemoryReservation
    /// Beyond so many bytes, `changes` keeps only the keys of documents. A transaction fails instead, since a new attempt is cheaper.
    private let heldSizeMax: Int

    init(_ collection: Collection, at time: Int64, isOfTransaction: Bool, _ operation: Operation) {
        heldSizeMax = isOfTransaction ? .max : operation.runtime.workspace.stageMemory / 4
        (namespace, table, self.time) = (collection.namespace, collection.table, time)
        nodeBudget = operation.pool.memory
        writesMemory = MemoryReservation(operation.budget, .stages)
    }

    /// A document as the snapshot has it; nil if that needs the history, or a stored row that is not given.
    func row(_ id: [UInt8], stored: DocumentRow? = nil) -> Row? {
        if let entry = overlaid(id) { return entry.isEvicted ? nil : Row(document: entry.document) }
        guard id.count <= DocumentRow.idSizeMax else { return Row(document: nil, stored: DocumentRow(unversioned: nil)) }
        guard let stored, stored.version <= time else { return nil }
        return Row(document: stored.document, stored: stored)
    }

    /// Reads a document by partition key.
    @inline(__always)
    func read(_ id: [UInt8], _ operation: Operation) async throws(DocumentError) -> Row {
        if let row = row(id) { return row }
        let lookup = DocumentLookup(id, in: table)
        if await lookup.run(operation, from: own), let row = row(id, stored: lookup.stored) { return row }
        return try await read(leading: [id], operation)[0]
    }

    /// Reads leading documents by partition key, one at least.
    func read(leading ids: ArraySlice<[UInt8]>, _ operation: Operation) async throws(DocumentError) -> [Row] {
        let ids: ArraySlice<[UInt8]> = ids.prefix(256)
        let wanted = ids.filter { $0.count <= DocumentRow.idSizeMax && overlaid($0) == nil }
        let stored = wanted.isEmpty ? [] : try await storedRows(leading: wanted[...], from: own, operation)
        if stored.contains(where: { $0.stored.version > time }) {
            try await checkCatalog(operation)
            try await rewind(stored, operation)
        }
        let evicted = changes.entries.isEmpty ? nil : try await rebuildEvicted(among: ids, operation)
        var rows: [Row] = []
        rows.reserveCapacity(ids.count)
        var rest = stored[...]
        for id in ids {
            let found = rest.first?.id == id ? rest.removeFirst().stored : nil
            if let row = row(id) {
                rows.append(row)
            } else if let document = evicted?[id] {
                rows.append(Row(document: document))
            } else if let found, overlaid(id) == nil {
                rows.append(Row(document: found.document, stored: found))
            } else {
                break
            }
        }
        return rows
    }

    private func overlaid(_ id: [UInt8]) -> Overlay.Entry? { writes.entries[id] ?? changes.entries[id] }

    private func storedRows(
        leading ids: ArraySlice<[UInt8]>,
        from own: OwnReplica? = nil,
        _ operation: Operation
    ) async throws(DocumentError) -> [StoredRow] {
        let fragments: [[UInt8]?] = try await operation.read(
            leading: ids.prefix(256).map(DocumentRow.key),
            of: table,
            at: .quorum,
            from: own
        )
        return try zip(ids, fragments).map { (id, fragment) throws(DocumentError) in (id, try DocumentRow(fragment)) }
    }

    /// Rebuilds a page of the evicted documents among some ids. It has the first of them at least.
    func rebuildEvicted(among ids: ArraySlice<[UInt8]>, _ operation: Operation) async throws(DocumentError) -> [[UInt8]: Document] {
        let evicted: [[UInt8]] = ids.filter { changes.entries[$0]?.isEvicted == true }
        guard !evicted.isEmpty else { return [:] }
        var documents: [[UInt8]: Document] = [:]
        for (id, rewound) in zip(evicted, try await rebuild(storedRows(leading: evicted[...], operation), operation)) {
            guard rewound.hasChanged, let document = rewound.document else { throw Snapshot.replaced(namespace) }
            documents[id] = document
        }
        return documents
    }

    /// Passes on those of some entries of `changes` that exist in the snapshot, a page at a time.
    func forEachPage(
        ofChanged ids: [[UInt8]],
        _ operation: Operation,
        _ body: ([Document]) async throws(DocumentError) -> Void
    ) async throws(DocumentError) {
        var rest: ArraySlice<[UInt8]> = ids[...]
        while !rest.isEmpty {
            let evicted: [[UInt8]: Document] = try await rebuildEvicted(among: rest.prefix(256), operation)
            let page: ArraySlice<[UInt8]> = rest.prefix(256).prefix { changes.entries[$0]?.isEvicted != true || evicted[$0] != nil }
            try await body(page.compactMap { changes.entries[$0]?.document ?? evicted[$0] })
            rest = rest.dropFirst(page.count)
        }
    }

    /// Throws if the collection was dropped or renamed since the snapshot.
    func checkCatalog(_ operation: Operation) async throws(DocumentError) { _ = try await catchUp(on: [], asking: [], operation) }

    /// Whether it is known without a message that nobody has written the collection since the snapshot. Ask after a read.
    ///
    /// - Parameter isOwn: whether all its pages have come from this node's replica, so that only the writes to that count.
    func isUnchanged(isOwn: Bool, _ operation: Operation) throws(DocumentError) -> Bool {
        if isOwn, let own { return own.isUnchanged(by: [.anyWrite(to: table.id)], table) }
        let proxy = operation.proxy
        guard let written = proxy.localWriteTime(of: .anyWrite(to: table.id)), written <= time else { return false }
        let history = try History(reachingBackTo: time, for: namespace, operation)
        return proxy.localWriteTime(of: .anyWrite(to: history.table.id)) ?? .max <= time
    }

    /// Adds to `changes` all documents that a scan may have read or missed because of writes since the snapshot.
    ///
    /// As a rule there are none, and finding that out takes no read.
    ///
    /// - Parameters:
    ///   - paths: the fields that decide whether and where the scan finds a document; nil if any may.
    ///   - ids: the documents that it has found.
    ///   - reported: the write times that have come with its last read.
    ///   - isOwn: as for `isUnchanged`.
    func findChanges(
        of paths: [String]?,
        among ids: [[UInt8]],
        reported: [UInt32: Int64] = [:],
        isOwn: Bool = false,
        _ operation: Operation
    ) async throws(DocumentError) {
        let keys: [WriteKey] = paths.map { Self.writeKeys(of: $0, in: table.id) } ?? [.anyChange(in: table.id)]
        let ids = ids.filter { changes.entries[$0] == nil }
        let documentKeys: [WriteKey] = ids.map { id in .document(id.withView { Token(partitionKey: $0) }, of: table.id) }
        if isOwn, let own, own.isUnchanged(by: keys + [.version1Record(of: table.id)], table) {
            try await lookUp(zip(ids, documentKeys).compactMap { own.hasApplied($1) ? $0 : nil }, from: own, operation)
            if own.isUsable { return }
        }
        let isWritten = try await catchUp(on: keys, asking: documentKeys, reported: reported, operation)
        guard isWritten.contains(true) else { return }
        // A quorum may still lack a write that only this node's replica has shown.
        if own != nil { _ = try await History(reachingBackTo: time, for: namespace, operation).closePresent(operation) }
        try await lookUp(zip(ids, isWritten).compactMap { $1 ? $0 : nil }, operation)
    }

    /// All keys but those of documents that `findChanges` may ask about after a scan.
    static func writeKeys(ofScanBy paths: [String], of table: UUID, history: UUID) -> [WriteKey] {
        writeKeys(of: paths, in: table) + [
            .anyChange(in: table), .anyWrite(to: history), .version1Record(of: table), .anyWrite(to: table),
        ]
    }

    /// The keys of the writes that may change some fields.
    private static func writeKeys(of paths: [String], in table: UUID) -> [WriteKey] {
        var hashes = paths.map { path in
            path.withView { Revision.hash(ofField: $0.prefix($0.buffer.firstIndex(of: UInt8(ascii: ".")) ?? $0.count)) }
        }
        hashes.sort()
        var keys: [WriteKey] = []
        keys.reserveCapacity(hashes.count + 1)
        keys.append(.anyField(of: table))
        for hash in hashes where keys.last != .field(hash, of: table) { keys.append(.field(hash, of: table)) }
        return keys
    }

    /// Adds to `changes` the documents that were written with some keys, and tells whether documents may have been written.
    ///
    /// It also looks for a drop, and for records of version 1, which no lookup of a document finds.
    private func catchUp(
        on keys: [WriteKey],
        asking documents: [WriteKey],
        reported: [UInt32: Int64] = [:],
        _ operation: Operation
    ) async throws(DocumentError) -> [Bool] {
        let history = try History(reachingBackTo: time, for: namespace, operation)
        let catalog = WriteKey.anyWrite(to: history.table.id)
        let followed = keys + [catalog, .version1Record(of: table.id)]
        let asked = followed + [.anyWrite(to: table.id)] + documents
        let times: [Int64] =
            try await DocumentError.translating { () throws(ProxyError) in
                try await operation.proxy.writeTimes(of: asked, in: namespace.database, reported: reported)
            }
        // Keys share their slots with those of other tables.
        let tableTime = times[followed.count]
        var stale = Set(
            zip(followed, times).compactMap { $1 > knownTimes[$0] ?? time && ($0 == catalog || tableTime > time) ? $0 : nil }
        )
        if !stale.isEmpty {
            let present = try await history.closePresent(operation)
            if stale.remove(catalog) != nil {
                try await history.requireSame(namespace, after: knownTimes[catalog] ?? time, upTo: present, operation)
                knownTimes[catalog] = present
            }
            if !stale.isEmpty { try await readChanges(with: stale, upTo: present, in: history, operation) }
        }
        return times.suffix(documents.count).map { min($0, tableTime) > time }
    }

    private func readChanges(
        with keys: Set<WriteKey>,
        upTo present: Int64,
        in history: History,
        _ operation: Operation
    ) async throws(DocumentError) {
        let start = keys.map { knownTimes[$0] ?? time }.min() ?? time
        let takesAll = keys.contains(.anyChange(in: table.id))
        try await history.forEachPage(changing: table.id, after: start, upTo: present, for: namespace, operation) {
            (records) async throws(DocumentError) in
            var ids: Set<[UInt8]> = []
            for record in records where changes.entries[record.id] == nil {
                if record.isVersion1 {
                    changes.put(record.before?.detached, at: record.id)
                } else if takesAll || record.changedFields?.contains(where: { keys.contains(.field($0, of: table.id)) }) != false {
                    ids.insert(record.id)
                }
            }
            try checkSize(operation)
            try await lookUp(ids.sorted { $0.lexicographicallyPrecedes($1) }, operation)
        }
        for key in keys { knownTimes[key] = present }
    }

    /// Adds those of some documents to `changes` that have changed.
    private func lookUp(_ ids: [[UInt8]], from own: OwnReplica? = nil, _ operation: Operation) async throws(DocumentError) {
        var rest = ids.filter { changes.entries[$0] == nil }[...]
        while !rest.isEmpty {
            let rows: [StoredRow] = try await storedRows(leading: rest, from: own, operation)
            try await rewind(rows, includesPurged: true, operation)
            rest = rest.dropFirst(rows.count)
        }
    }

    /// Undoes the writes since the snapshot. A later version without a record in the history has the same document.
    ///
    /// - Parameter includesPurged: whether a missing row may be a later deletion whose tombstone was purged.
    private func rewind(_ rows: [StoredRow], includesPurged: Bool = false, _ operation: Operation) async throws(DocumentError) {
        var rest = rows.filter {
            ($0.stored.version > time || includesPurged && $0.stored.version == 0) && changes.entries[$0.id] == nil
        }[...]
        while !rest.isEmpty {
            let found: [History.Rewound] = try await rebuild(Array(rest), operation)
            for (row, rewound) in zip(rest, found) where rewound.hasChanged && changes.entries[row.id] == nil {
                if let size = rewound.document?.size, changes.size + size > heldSizeMax {
                    changes.putEvicted(at: row.id)
                } else {
                    changes.put(rewound.document?.detached, at: row.id)
                }
            }
            try checkSize(operation)
            rest = rest.dropFirst(found.count)
        }
    }

    /// The documents of the leading rows as the snapshot has them, one at least.
    private func rebuild(_ rows: [StoredRow], _ operation: Operation) async throws(DocumentError) -> [History.Rewound] {
        let history = try History(reachingBackTo: time, for: namespace, operation)
        let found: [History.Rewound]
        do throws(DocumentError) {
            found = try await history.documents(rows, of: table.id, at: time, operation)
        } catch {
            _ = try History(reachingBackTo: time, for: namespace, operation)
            throw error.code == 286 ? Snapshot.replaced(namespace) : error
        }
        // It may have been trimmed during the read.
        _ = try History(reachingBackTo: time, for: namespace, operation)
        return found
    }

    private func checkSize(_ operation: Operation) throws(DocumentError) {
        let sizeMax: Int = operation.runtime.workspace.stageMemory
        guard changes.size <= sizeMax else {
            throw DocumentError(
                .snapshotTooOld,
                "the \(changes.entries.count) documents of \(namespace) that have changed since the snapshot take over \(sizeMax) bytes "
                    + "(document_stage_memory); read at a later time, or use 'tholos admin restore --at'"
            )
        }
        try reserve()
    }

    /// Draws on the budget for what the overlays hold now.
    func reserve() throws(DocumentError) {
        if !changes.entries.isEmpty { try changesMemory.hold(changes.size) }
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
