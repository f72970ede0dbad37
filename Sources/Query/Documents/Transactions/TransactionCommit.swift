// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Writes all that a transaction has buffered, or nothing.
///
/// An open transaction has read a snapshot and holds no locks, so others may have written its documents or taken its unique values
/// since. The commit therefore hands `StorageProxy.commit` a *group*. Each *part* of that is a write of one partition with a condition,
/// and the group is applied, with one timestamp, only if all conditions hold.
///
/// A unique index has a *claim* for each value: a row that names the owning document, and the version on which that document's write
/// of the value depends. A plain write takes its claim first and may then fail, so a claim alone does not prove that a value is taken.
///
/// Invariants:
/// 1. Each written document has at most one part, which holds only at the version that the transaction has read. So no update is lost.
/// 2. A document's history records are in its own part, so neither exists without the other.
/// 3. Each gained unique value has one part, which holds only if its claim is unchanged since it was judged, or is free.
/// 4. A claim is taken from another document only if that one lacks the value, and its pending write can no longer be applied.
/// 5. The claims of lost values are released only after the commit, and nothing after the commit throws.
struct TransactionCommit {
    private let transaction: Transaction
    private let operation: Operation
    /// The parts get the commit's timestamp. This one decides only when their receipts and tombstones expire.
    private let now: Int64
    private let groupID: [UInt8]
    /// What each event tells of the transaction.
    private let details: Document

    init(_ transaction: Transaction, _ operation: Operation) {
        self.transaction = transaction
        self.operation = operation
        now = operation.runtime.clock.microsecondsSinceEpoch()
        groupID = transaction.id.groupID
        details = ["lsid": .document(transaction.lsid), "txnNumber": .int64(transaction.id.number)]
    }

    /// Throws only if nothing was or will be written.
    ///
    /// - Parameter homeDatabase: the database that stores the outcome, for a client that has to ask again.
    func run(in homeDatabase: String) async throws(DocumentError) -> GroupOutcome {
        assert(transaction.written.count == transaction.buffers.reduce(0) { $0 + $1.stored.count }, "a document is listed once")
        assert(transaction.claimCount == transaction.buffers.reduce(0) { $0 + $1.gained.count }, "a unique value is gained once")
        // A mutation has the new document, and history rows with at most the old and the new.
        let memory: MemoryReservation = MemoryReservation(transaction.budget, .documents)
        defer { withExtendedLifetime(memory) {} }
        try memory.hold(3 * transaction.size)
        var parts: [GroupPart] = []
        parts.reserveCapacity(transaction.partitionCount)
        // The collections and indexes that it has created exist already, and stay only if its outcome is a commit.
        if let table = transaction.defined.first {
            _ = try await History.start(table.keyspace, operation)
            try await ProvisionalDefinitions.prepare(transaction, homeDatabase: homeDatabase, operation)
            // A group without parts would leave no outcome. No encoded `_id` starts with 0xFF.
            let row = RowKey(operation.node.schema.table(id: table.id) ?? table, DocumentRow.key([0xFF] + groupID))
            parts.append(GroupPart(rows: [row], mutation: []) { _ in true })
        }
        for buffer in transaction.buffers where !buffer.stored.isEmpty {
            try await operation.catalog.markCommits(in: buffer.view.namespace.database)
            // This throws if the collection has changed in a way that the statements have not checked.
            try await buffer.update(to: try? operation.catalog.collection(buffer.view.namespace), operation)
            if !buffer.gained.isEmpty { parts += try await claimParts(of: buffer) }
        }
        try await appendDocumentParts(to: &parts)
        let outcome: GroupOutcome = await operation.proxy.commit(
            parts,
            id: groupID,
            homeKeyspace: homeDatabase,
            age: transaction.startTime,
            isDeletion: transaction.written.allSatisfy { buffer, id in buffer.view.writes.entries[id]?.document == nil },
            options: operation.updateOptions
        )
        if case .committed = outcome { await finish() }
        return outcome
    }

    /// Confirms new definitions, wakes change streams and releases claims. The commit stands even if none of that happens.
    private func finish() async {
        // After a failure, the next command on the collection or `CatalogMaintenance` does it.
        if !transaction.defined.isEmpty {
            try? await ProvisionalDefinitions.confirm(transaction.id, in: transaction.defined, operation)
        }
        // A collection that an aborted transaction has left behind is in use now.
        if transaction.buffers.contains(where: { $0.collection.table.hasLeftoverMark }) {
            let written = transaction.buffers.filter { !$0.stored.isEmpty }.map(\.collection.table)
            await operation.catalog.keep(leftovers: written.filter(\.hasLeftoverMark))
        }
        for buffer in transaction.buffers { operation.service.changeFeeds.noteWrite(in: buffer.collection.namespace.database) }
        for buffer in transaction.buffers where !buffer.lost.isEmpty {
            let lost: [Claims.Request] = buffer.requests(buffer.lost.filter { buffer.gained[$0.key] == nil })
            Claims(collection: buffer.collection, operation: operation).release(lost)
        }
    }

    // MARK: Documents

    private func appendDocumentParts(to parts: inout [GroupPart]) async throws(DocumentError) {
        var mutation = RowMutation(timestamp: now, capacity: 640)
        // `compute` stops long work at a `charge` and calls it again off the shard, so the position is kept outside.
        var position = 0
        try await operation.context.compute {
            while position < transaction.written.count {
                let (buffer, id) = transaction.written[position]
                if let part = try part(of: id, in: buffer, reusing: &mutation) { parts.append(part) }
                position += 1
            }
        }
    }

    /// Nil for a document that gets no record: the transaction has inserted and deleted it, and only its net change is known.
    private func part(
        of id: [UInt8],
        in buffer: WriteBuffer,
        reusing mutation: inout RowMutation
    ) throws(DocumentError) -> GroupPart? {
        assert(buffer.stored[id] != nil && buffer.view.writes.entries[id] != nil, "a written document has an old and a new state")
        guard let row = buffer.stored[id] else { return nil }
        let after = buffer.view.writes.entries[id]?.document
        try charge(64 + ((row.document?.size ?? 0) + (after?.size ?? 0)) / 16)
        let collection = buffer.collection
        let revisions = try buffer.log.revisions(of: id, from: row.document, to: after, in: collection)
        if buffer.log.isMerged(id), collection.history?.keepsDeltas == true { operation.runtime.note(.mergedEvents) }
        guard !revisions.isEmpty else { return nil }
        let key = DocumentRow.key(id)
        mutation.removeAll()
        if let after {
            mutation.put(after, at: key, in: collection.table)
        } else {
            mutation.delete(row, at: key, in: collection)
        }
        let wallTime = operation.node.recordedWallTime
        for (index, revision) in revisions {
            let group = (groupID, index)
            mutation.record(revision, details: details, group: group, wallTime: wallTime, besides: key, in: collection)
        }
        return Self.part(RowKey(collection.table, key), at: row.version, mutation.bytes)
    }

    private static func part(_ row: RowKey, at version: Int64, _ mutation: [UInt8]) -> GroupPart {
        GroupPart(rows: [row], mutation: mutation) { (try? DocumentRow($0[0], knownVersion: version))?.version == version }
    }

    // MARK: Unique values

    /// A claim that was released after it was read is no conflict. Releases follow their writes by a while, also the client's own.
    private static func part(claiming row: RowKey, at version: Int64, _ mutation: [UInt8]) -> GroupPart {
        GroupPart(rows: [row], mutation: mutation) { fragments in
            (try? DocumentRow(fragments[0])).map { $0.version == version || $0.document == nil } ?? false
        }
    }

    /// Judges the claims that others hold, and takes each on the condition that it has not changed since.
    private func claimParts(of buffer: WriteBuffer) async throws(DocumentError) -> [GroupPart] {
        let requests: [Claims.Request] = try await operation.run { () throws(DocumentError) in
            try charge(64 * buffer.gained.count)
            return buffer.requests(buffer.gained)
        }
        let rows: [DocumentRow] = try await buffer.claimRows(of: requests.map(\.claim), operation)
        var contested: [(claim: Claim, holder: Claim.Holder)] = []
        for (request, row) in zip(requests, rows) {
            guard let holder = Claim.Holder(row), holder.owner != request.owner else { continue }
            // The group raises the version of a document that it writes, which stops any pending write of that.
            if let own = buffer.view.writes.entries[holder.owner],
                own.document != nil || buffer.stored[holder.owner]?.document != nil
            {
                if let document = own.document, try await request.claim.isHeld(by: document, operation) { throw taken(in: buffer) }
            } else {
                contested.append((request.claim, holder))
            }
        }
        try await requireStale(contested, in: buffer)
        var parts: [GroupPart] = []
        parts.reserveCapacity(requests.count)
        var mutation = RowMutation(timestamp: now)
        var position: Int = 0
        try await operation.context.compute {
            while position < requests.count {
                try charge(64)
                let request: Claims.Request = requests[position]
                if let row = request.claim.row {
                    mutation.removeAll()
                    mutation.put(Claim.Holder.document(owner: request.owner, version: request.version), at: row.key, in: row.table)
                    parts.append(Self.part(claiming: row, at: rows[position].version, mutation.bytes))
                }
                position += 1
            }
        }
        return parts
    }

    /// Returns once no write on which the claims depend can happen any more (invariant 4).
    ///
    /// Throws a conflict if an owner has its value.
    private func requireStale(
        _ contested: [(claim: Claim, holder: Claim.Holder)],
        in buffer: WriteBuffer
    ) async throws(DocumentError) {
        let claims: Claims = Claims(collection: buffer.collection, operation: operation)
        var (open, waits): ([(claim: Claim, holder: Claim.Holder)], Int) = (contested, 0)
        while !open.isEmpty {
            let findings: [[UInt8]: Claims.Finding] = try await claims.findOwners(of: open)
            if open.contains(where: { findings[$0.holder.owner]?.held[$0.claim] != nil }) { throw taken(in: buffer) }
            // A write that depends on an older version of its document will fail.
            open.removeAll { findings[$0.holder.owner]?.version ?? 0 > $0.holder.version }
            guard !open.isEmpty else { return }
            waits += 1
            try await operation.backOff(attempt: waits + 1)
            guard waits > 2 else { continue }
            // The writer may have crashed. Raising its document's version stops the write for good.
            var seen: Set<[UInt8]> = []
            let owners: [[UInt8]] = open.map(\.holder.owner).filter { seen.insert($0).inserted }
            _ = try await operation.perform(owners.map { claims.stopping($0, at: findings[$0]?.version ?? 0) })
        }
    }

    private func taken(in buffer: WriteBuffer) -> DocumentError {
        .writeConflict("another document of \(buffer.view.namespace) has taken a unique value since the transaction's snapshot")
    }
}
