// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// What a statement did.
struct WriteResult: Sendable {
    /// The documents that were matched, inserted or deleted.
    var count = 0
    var modified = 0
    var upsertedID: Value?
    /// The document that `findAndModify` returns.
    var image: Document?
}

/// A write of one document that is decided from its current state, atomically.
struct DocumentChange: Sendable {
    enum Effect: Sendable {
        case keep
        case put(Document)
        case delete
    }

    /// The partition key.
    let id: [UInt8]
    /// Nil if the change is never sent twice.
    var attempt: Attempt?
    /// An insert records its attempt in its own row, other changes in a receipt.
    var isInsert = false
    /// Gets the current document.
    ///
    /// It may be called more than once, on any shard.
    let decide: @Sendable (Document?) throws(DocumentError) -> (Effect, WriteResult)
}

/// A change as it was decided for one version of its document.
struct PlannedChange: Sendable {
    let version: Int64
    let effect: DocumentChange.Effect
    let result: WriteResult
    /// The terms of unique indexes that the document gains, and that it loses.
    private(set) var gained: [Claim] = []
    private(set) var lost: [Claim] = []
    /// Whether this node holds the claims for `gained`.
    var isClaimed = false

    init(_ change: DocumentChange, on row: DocumentRow, in collection: Collection) throws(DocumentError) {
        version = row.version
        (effect, result) = try change.decide(row.document)
        var new: Document?
        switch effect {
        case .keep: return
        case .delete: break
        case .put(let document):
            guard change.id.count <= DocumentRow.idSizeMax else {
                throw DocumentError(
                    .keyTooLong,
                    "_id takes \(change.id.count) bytes as a key; the limit is \(DocumentRow.idSizeMax)"
                )
            }
            // Extractors run after the commit log has the write, so what cannot be indexed is refused here.
            for index in collection.indexes where index.definition.mayRefuse(size: document.size) {
                _ = try index.definition.terms(of: document)
            }
            new = document
        }
        for index in collection.uniqueIndexes {
            let before = try row.document.map { (old) throws(DocumentError) in try Claim.all(of: old, in: index) } ?? []
            let after = try new.map { (new) throws(DocumentError) in try Claim.all(of: new, in: index) } ?? []
            let (had, has) = (Set(before), Set(after))
            gained += after.filter { !had.contains($0) }
            lost += before.filter { !has.contains($0) }
        }
    }

    var needsClaims: Bool { !gained.isEmpty && !isClaimed }
}

/// The compare-and-set of a change: reads the document and its receipt, and writes both in one mutation.
struct ChangeUpdate: Sendable {
    enum Verdict: Sendable {
        case decided(PlannedChange)
        /// An earlier attempt was applied.
        case repeated(WriteResult)
        /// Nothing was written: the claims must be taken first.
        case needsClaims(PlannedChange)
        /// Nothing was written, since another attempt has taken over.
        case stopped
        case failed(DocumentError)
    }

    let change: DocumentChange
    let collection: Collection
    /// Used if the document's version is still the same.
    var plan: PlannedChange?
    /// Set if a term of `plan` belongs to another document.
    ///
    /// It is the outcome unless a receipt or a new version says otherwise.
    var duplicate: DocumentError?
    var wasSent = false
    var failures = 0
    var planted: PlantedBugs = []
    let key: [UInt8]
    private let receiptKey: [UInt8]?

    init(_ change: DocumentChange, in collection: Collection) {
        self.change = change
        self.collection = collection
        key = DocumentRow.key(change.id)
        receiptKey = change.attempt?.receiptKey(change.id, isInsert: change.isInsert)
    }

    /// The value of the compare-and-set.
    final class Box: Sendable {
        let verdict: Verdict

        init(_ verdict: Verdict) { self.verdict = verdict }
    }

    var compareAndSet: CompareAndSet<StorageProxy.Boxed> {
        var rows = [RowKey(collection.table, key)]
        if let receiptKey { rows.append(RowKey(collection.receipts, receiptKey)) }
        return CompareAndSet(rows) { fragments, timestamp in
            do throws(DocumentError) {
                let receipt = receiptKey == nil ? nil : try DocumentRow(fragments[1]).document
                let row = try DocumentRow(fragments[0])
                let verdict = try evaluate(row, receipt: receipt.map(Receipt.init))
                guard case .decided(let plan) = verdict, let mutation = mutation(plan, row, timestamp) else {
                    return .keep(Box(verdict))
                }
                return .write(mutation, Box(verdict))
            } catch {
                return .keep(Box(.failed(error)))
            }
        }
    }

    func evaluate(_ row: DocumentRow, receipt: Receipt?) throws(DocumentError) -> Verdict {
        if let attempt = change.attempt, !planted.contains(.skipRetryReceipt) {
            if change.isInsert, row.origin?.attempt == attempt.origin { return .repeated(WriteResult(count: 1)) }
            if let receipt, try attempt.isSame(as: receipt.number) {
                if let result = receipt.result { return .repeated(result) }
                if attempt.generation <= receipt.stoppedGeneration { return .stopped }
            }
        }
        if let plan, plan.version == row.version || planted.contains(.skipDocumentCondition) {
            if let duplicate { throw duplicate }
            return plan.needsClaims ? .needsClaims(plan) : .decided(plan)
        }
        let plan = try PlannedChange(change, on: row, in: collection)
        return plan.needsClaims ? .needsClaims(plan) : .decided(plan)
    }

    private func mutation(_ plan: PlannedChange, _ row: DocumentRow, _ timestamp: Int64) -> [UInt8]? {
        var mutation = RowMutation(timestamp: timestamp)
        switch plan.effect {
        case .keep: return nil
        case .put(let document):
            mutation.put(document, origin: change.isInsert ? change.attempt?.origin : nil, at: key, in: collection.table)
        case .delete:
            mutation.delete(at: key, in: collection.table)
            // The insert may still be retried, and must not bring the document back.
            if let origin = row.origin, let insert = Attempt(origin: origin.attempt),
                timestamp - origin.timestamp < Int64(Attempt.lifetime) * 1_000_000
            {
                let receipt = Receipt(number: insert.id.number, result: WriteResult(count: 1)).document
                let key = insert.receiptKey(change.id, isInsert: true)
                mutation.put(receipt, at: key, in: collection.receipts, lifetime: Attempt.lifetime)
            }
        }
        if let attempt = change.attempt, let receiptKey, !change.isInsert {
            let receipt = Receipt(number: attempt.id.number, result: plan.result).document
            mutation.put(receipt, at: receiptKey, in: collection.receipts, lifetime: Attempt.lifetime)
        }
        return mutation.bytes
    }
}
