// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// The compare-and-set of a change: reads the document and its receipt, and writes both in one mutation.
///
/// A change, such as `$inc`, must be decided on the document's current state, and applied once although it may be sent again. Its
/// *plan* is its result for one version of the document. Mostly the compare-and-set makes the plan itself. But it can neither run for
/// long, nor take the *claims* that reserve the values of unique indexes in other partitions. In those cases it writes nothing, and
/// its `Verdict` tells `DocumentWriter` what to prepare for the next round.
///
/// Invariants:
/// 1. A plan is applied only to the version for which it was made, and a prediction only to the same document.
/// 2. A plan that gains unique values is applied only with their claims. They name its version, so a new plan needs new ones.
/// 3. The *receipt*, which records how an attempt has ended, is read before all else. So an attempt never ends in two ways.
/// 4. The document, its history record and its receipt share a partition and a mutation. So none is written without the others.
struct ChangeUpdate: Sendable {
    enum Verdict: Sendable {
        /// The plan is valid for the current document.
        case decided(PlannedChange)
        /// An earlier attempt has ended the statement.
        indirect case repeated(Result<WriteResult, DocumentError>)
        /// Nothing was written: the claims must be taken first.
        case needsClaims(PlannedChange)
        /// Nothing was written: deciding takes too long for a shard, so the change must come with a plan.
        case needsPlan
        /// Nothing was written, since another attempt has taken over.
        case stopped
        indirect case failed(DocumentError)
    }

    /// How far this node has come with the claims of the unique values that `plan` gains.
    enum ClaimState: Sendable {
        case notTaken
        case taken
        /// A value belongs to another document. That is the outcome, unless a receipt or a new version says otherwise.
        indirect case refused(DocumentError)
    }

    /// For an insert into a capped collection: its position, and if its own group evicts it, the place of that event in the group.
    typealias Placement = (position: Int64, evictionIndex: Int?)

    /// The value of the compare-and-set.
    private final class Box: Sendable {
        let verdict: Verdict
        /// The timestamp that its event was planned with; nil if it has none.
        let eventTime: Int64?

        init(_ verdict: Verdict, eventTime: Int64? = nil) {
            self.verdict = verdict
            self.eventTime = eventTime
        }
    }

    /// What stays the same from round to round, in an object so that copying an update counts few references.
    private final class Target: LargeRowGate {
        let change: DocumentChange
        let collection: Collection
        let operation: Operation
        /// The document's row, then that of its receipt if it has an attempt.
        let rows: [RowKey]

        init(_ change: consuming DocumentChange, in collection: Collection, _ operation: Operation) {
            let row: RowKey = RowKey(collection.table, DocumentRow.key(change.id))
            if let attempt = change.attempt {
                rows = [row, RowKey(collection.receipts, attempt.receiptKey(besides: row.key, isInsert: change.isInsert))]
            } else {
                rows = [row]
            }
            change.reserveRecordID(in: collection, operation)
            self.change = change
            self.collection = collection
            self.operation = operation
        }

        var planted: PlantedBugs { operation.runtime.planted }

        /// The gate of an update without a plan.
        func admits(rowsOf size: Int) -> Bool { size <= ChangeUpdate.decidedSizeMax && operation.admits(rowsOf: size) }
    }

    /// A larger document is never decided on its shard, so an update without a plan does not even copy it.
    static let decidedSizeMax: Int = 2 << 20

    private let target: Target
    /// Used if the document's version is still the same.
    var plan: PlannedChange? {
        didSet { claimState = .notTaken }
    }
    var claimState: ClaimState = .notTaken {
        didSet { assert(plan != nil || !hasTriedClaims, "claims belong to a plan") }
    }
    var wasSent: Bool = false
    /// The bytes of the row on which it was planned.
    var storedSize: Int = 0
    /// How many of its compare-and-sets have failed, as by a timeout.
    var failures: Int = 0

    /// Whether `plan` must be made off the shard before the update is sent.
    var needsPlan: Bool = false
    /// Set instead of `plan` if the change fails on that version of the document.
    var failure: (version: Int64, error: DocumentError)?

    /// Whether an earlier change of its batch has the same document.
    var isRepeat: Bool
    /// For such a change: the document that the earlier ones will probably leave, and a plan for it that has no claims.
    ///
    /// Deciding again could exceed the request's time on the shard, and later changes of an ordered batch would then overtake it.
    var prediction: (document: Document?, plan: PlannedChange)?

    init(_ change: DocumentChange, in collection: Collection, _ operation: Operation, isRepeat: Bool = false) {
        target = Target(change, in: collection, operation)
        self.isRepeat = isRepeat
    }

    var change: DocumentChange { target.change }
    var rows: [RowKey] { target.rows }
    var key: [UInt8] { target.rows[0].key }
    /// About the bytes that it reads and writes.
    var size: Int { storedSize + ((plan ?? prediction?.plan)?.size ?? 0) + 2 * key.count + 128 }
    var needsClaims: Bool { !hasTriedClaims && plan?.gained.isEmpty == false }
    var duplicate: DocumentError? { if case .refused(let error) = claimState { error } else { nil } }
    /// Whether it changes nothing on the row that was read at a quorum, and so may take effect at that read.
    var isUnchanged: Bool { plan?.keepsDocument == true && !isRepeat }
    private var hasTriedClaims: Bool { if case .notTaken = claimState { false } else { true } }

    /// The version whose document need not be copied.
    private var knownVersion: Int64? { plan?.version }

    var compareAndSet: CompareAndSet<StorageProxy.Boxed> {
        var update = CompareAndSet<StorageProxy.Boxed>(target.rows, isDeletion: target.change.isDeletion) { fragments, timestamp in
            do throws(DocumentError) {
                let receipt: Document? = fragments.count == 1 ? nil : try DocumentRow(fragments[1]).document
                return decide(try DocumentRow(fragments[0], knownVersion: knownVersion), receipt: receipt, timestamp)
            } catch {
                return .keep(Box(.failed(error)))
            }
        }
        update.gate = plan == nil && failure == nil ? target : target.operation
        update.knownTimestamp = knownVersion
        return update
    }

    /// Plans a small insert without a read, as if its `_id` had never been used. The compare-and-set checks that.
    mutating func planAsNew() -> PlannedChange? {
        switch try? evaluate(DocumentRow(unversioned: nil), receipt: nil) {
        case .decided(let new), .needsClaims(let new):
            if case .put(let document) = new.effect, document.size <= StorageProxy.smallRowSizeMax, new.gained.count <= 16 {
                plan = new
            }
        default: break
        }
        return plan
    }

    /// The planned change as a part of a group, which holds if a compare-and-set would apply that plan; nil if it cannot be one.
    ///
    /// - Parameters:
    ///   - row: what it was planned on.
    ///   - group: the group's id, and the change's place in it.
    ///   - now: decides only when receipts and tombstones expire.
    ///   - placement: in a capped collection.
    ///   - whenStale: called if the part is found not to hold.
    func part(
        on row: DocumentRow,
        of group: (id: [UInt8], index: Int),
        now: Int64,
        _ placement: Placement? = nil,
        whenStale: (@Sendable () -> Void)? = nil
    ) -> GroupPart? {
        guard let plan, plan.version == row.version, !needsClaims, duplicate == nil else { return nil }
        return part(of: plan, writing: mutation(plan, row, now, group: group, placement), whenStale: whenStale)
    }

    /// Appends the parts of the claims that it needs, and then its own. Returns false if it needs a compare-and-set.
    func appendParts(to parts: inout [GroupPart], now: Int64) -> Bool {
        guard let plan, !hasTriedClaims, !isRepeat else { return false }
        // A deletion writes a receipt with an earlier timestamp, which a part cannot.
        if case .delete = plan.effect { return false }
        for claim in plan.gained {
            let request = Claims.Request(claim: claim, owner: target.change.id, version: plan.version)
            guard let part = Claims.part(taking: request, now: now) else { return false }
            parts.append(part)
        }
        var claimed = self
        claimed.claimState = .taken
        parts.append(claimed.part(of: plan, writing: mutation(plan, DocumentRow(unversioned: nil), now), whenStale: nil))
        return true
    }

    /// Plans the change without a read, and appends parts that hold if the document is still as a query found it.
    ///
    /// - Parameter found: nil for the insert of an upsert.
    /// - Returns: nil if it needs a compare-and-set.
    mutating func appendParts(assuming found: Document?, to parts: inout [GroupPart], now: Int64) -> PlannedChange? {
        guard let found else { return planAsNew() != nil && appendParts(to: &parts, now: now) ? plan : nil }
        let row = DocumentRow(unversioned: found)
        // Claims name the document's version, which a query does not tell.
        guard case .decided(let new)? = try? evaluate(row, receipt: nil, seed: now + Int64(parts.count)), new.lost.isEmpty,
            new.result.count > 0, new.document(after: found) != nil
        else { return nil }
        prediction = (found, new)
        let part = GroupPart(rows: target.rows, mutation: mutation(new, row, now) ?? []) { [self] fragments in
            guard let current = try? DocumentRow(fragments[0]), current.document == found,
                current.document?.recordID == found.recordID,
                let receipt = try? DocumentRow(fragments.count == 1 ? nil : fragments[1]),
                case .decided? = try? evaluate(current, receipt: receipt.document)
            else { return false }
            return true
        }
        parts.append(part)
        return new
    }

    private func part(of plan: PlannedChange, writing mutation: [UInt8]?, whenStale: (@Sendable () -> Void)?) -> GroupPart {
        GroupPart(rows: target.rows, mutation: mutation ?? []) { fragments in
            guard let current = try? DocumentRow(fragments[0], knownVersion: plan.version), current.version == plan.version,
                let receipt = try? DocumentRow(fragments.count == 1 ? nil : fragments[1]),
                case .decided? = try? evaluate(current, receipt: receipt.document)
            else {
                whenStale?()
                return false
            }
            return true
        }
    }

    private func decide(_ row: DocumentRow, receipt: Document?, _ timestamp: Int64) -> UpdateDecision<StorageProxy.Boxed> {
        do throws(DocumentError) {
            let verdict: Verdict = try evaluate(row, receipt: receipt)
            // The documents of a capped collection change only in groups with its head.
            if target.collection.capped != nil, case .decided(let plan) = verdict, !plan.keepsDocument {
                return .keep(Box(.needsPlan))
            }
            guard case .decided(let plan) = verdict, let mutation = mutation(plan, row, timestamp) else {
                var decision: UpdateDecision<StorageProxy.Boxed> = .keep(Box(verdict))
                switch verdict {
                case .needsClaims, .needsPlan, .stopped: decision.isPending = true
                case .decided, .repeated, .failed: break
                }
                return decision
            }
            return .write(mutation, Box(verdict, eventTime: plan.revision == nil ? nil : timestamp))
        } catch {
            guard let mutation = receiptAlone(.failure(error), timestamp) else { return .keep(Box(.failed(error))) }
            return .write(mutation, Box(.failed(error)))
        }
    }

    static func verdict(of result: UpdateResult<StorageProxy.Boxed>) -> Verdict {
        unsafeDowncast(result.value as AnyObject, to: Box.self).verdict
    }

    /// The time of the event that an update has added to the history; nil if it has added none.
    static func eventTime(of result: UpdateResult<StorageProxy.Boxed>) -> Int64? {
        unsafeDowncast(result.value as AnyObject, to: Box.self).eventTime.map { $0 + result.shift }
    }

    /// What another attempt has made of the statement; nil if it is still to be applied.
    private func earlierVerdict(on row: DocumentRow, receipt: Document?) throws(DocumentError) -> Verdict? {
        guard let attempt = target.change.attempt, !target.planted.contains(.skipRetryReceipt) else { return nil }
        if let result = target.change.commandReceipt?.result(of: attempt.statement) { return .repeated(.success(result)) }
        // An insert also leaves its attempt in the document's own row.
        if target.change.isInsert, let insert = row.origin?.attempt,
            insert.id.session == attempt.id.session, insert.statement == attempt.statement,
            try attempt.isSame(as: insert.id.number)
        {
            return .repeated(.success(WriteResult(count: 1)))
        }
        if let receipt, try attempt.isSame(as: Receipt.number(in: receipt)) {
            let receipt: Receipt = Receipt(receipt, images: target.operation.images)
            if let result = receipt.result { return .repeated(result) }
            if attempt.generation <= receipt.stoppedGeneration { return .stopped }
        }
        return nil
    }

    /// Judges the change on a row and its receipt, and writes nothing. Throws the error of a change that fails.
    ///
    /// - Parameter seed: as for `PlannedChange`.
    func evaluate(_ row: DocumentRow, receipt: Document?, seed: Int64? = nil) throws(DocumentError) -> Verdict {
        if let verdict = try earlierVerdict(on: row, receipt: receipt) { return verdict }
        // The guard of an upsert covers only the table that it has queried, and only for a while (`UpsertGuard`).
        if let table = target.change.lockedTable, table != target.collection.table.id { return .stopped }
        if let expiry = target.change.expiry, target.operation.node.wallTime >= expiry {
            throw DocumentError(.exceededTimeLimit, "the upsert's query began over two hours ago; send it again")
        }
        if let plan, plan.version == row.version || target.planted.contains(.skipDocumentCondition) {
            if let duplicate { throw duplicate }
            return needsClaims ? .needsClaims(plan) : .decided(plan)
        }
        if let failure, failure.version == row.version { throw failure.error }
        if let prediction, prediction.document == row.document, prediction.document?.recordID == row.document?.recordID, plan == nil
        {
            invariant(prediction.plan.gained.isEmpty, "a prediction needs no claims")
            return .decided(prediction.plan)
        }
        var plan: PlannedChange?
        let isDone: Bool = try target.operation.finishes { () throws(DocumentError) in
            try charge((row.document?.size ?? 0) / 16)
            plan = try PlannedChange(target.change, on: row, in: target.collection, seed: seed)
        }
        guard isDone, let plan else { return .needsPlan }
        return plan.gained.isEmpty ? .decided(plan) : .needsClaims(plan)
    }

    func mutation(
        _ plan: PlannedChange,
        _ row: DocumentRow,
        _ timestamp: Int64,
        group: (id: [UInt8], index: Int)? = nil,
        _ placement: Placement? = nil
    ) -> [UInt8]? {
        let (attempt, isInsert, collection) = (target.change.attempt, target.change.isInsert, target.collection)
        var size: Int = plan.result.image?.size ?? 0
        switch plan.effect {
        case .keep: return receiptAlone(.success(plan.result), timestamp)
        case .put(let document): size += document.size
        case .delete: break
        }
        var mutation: RowMutation = RowMutation(timestamp: timestamp, capacity: size)
        let evictionIndex: Int? = placement?.evictionIndex
        var (new, revision): (Document?, Revision?) = (nil, plan.revision)
        if case .put(let document) = plan.effect { new = document }
        if let placement, collection.hasRecordIDs, let numbered = new?.with(recordID: placement.position) {
            new = numbered
            // Only the older form of a record has the inserted document.
            if revision != nil, collection.history?.keepsDeltas != true { revision = Revision(inserting: numbered, in: collection) }
        }
        if let document = new, evictionIndex == nil {
            mutation.put(document, origin: isInsert ? attempt : nil, position: placement?.position, at: key, in: collection.table)
        } else {
            mutation.delete(row, at: key, in: collection)
        }
        if let revision {
            let now: Int64 = target.operation.node.recordedWallTime
            mutation.record(revision, position: placement?.position, group: group, wallTime: now, besides: key, in: collection)
            if let evictionIndex, let group, let document = new {
                let eviction = Revision(deleting: document, in: collection)
                mutation.record(eviction, group: (group.id, evictionIndex), wallTime: now, besides: key, in: collection)
            }
            target.operation.noteTime(timestamp)
        }
        if let attempt, !isInsert || evictionIndex != nil || target.operation.leavesInsertReceipts {
            let receipt: Document =
                Receipt(number: attempt.id.number, result: .success(plan.result)).document(for: target.operation)
            mutation.put(receipt, at: target.rows[1].key, in: collection.receipts, lifetime: Attempt.lifetime)
        }
        return mutation.bytes
    }

    /// The receipt of a client's statement that ends without a write, so that no other attempt makes one; nil if none is needed.
    private func receiptAlone(_ result: Result<WriteResult, DocumentError>, _ timestamp: Int64) -> [UInt8]? {
        guard let attempt = change.attempt, attempt.id.number != Attempt.internalNumber, change.id.count <= DocumentRow.idSizeMax,
            !target.planted.contains(.allowLateAttempt)
        else { return nil }
        switch result {
        case .success(let result): if change.isTentative, result.count == 0 { return nil }
        case .failure(let error): if change.isTentative || error.endsCommand { return nil }
        }
        let receipt: Document = Receipt(number: attempt.id.number, result: result).document
        var mutation: RowMutation = RowMutation(timestamp: timestamp, capacity: receipt.size)
        mutation.put(receipt, at: target.rows[1].key, in: target.collection.receipts, lifetime: Attempt.lifetime)
        return mutation.bytes
    }
}

extension RowMutation {
    /// Deletes a document. Its insert may still be retried, and gets a receipt so that it does not bring the document back.
    mutating func delete(_ row: DocumentRow, at key: [UInt8], in collection: Collection) {
        delete(at: key, in: collection.table)
        guard let origin = row.origin, timestamp - origin.timestamp < Int64(Attempt.lifetime) * 1_000_000 else { return }
        // With the insert's timestamp, it does not replace the receipt of a later insert of that session that failed.
        let own: Int64 = exchange(&timestamp, with: origin.timestamp)
        putReceipt(ofInsert: origin.attempt, besides: key, in: collection)
        timestamp = own
    }

    mutating func putReceipt(ofInsert insert: Attempt, besides key: [UInt8], in collection: Collection) {
        let receipt: Document = Receipt(number: insert.id.number, result: .success(WriteResult(count: 1))).document
        put(receipt, at: insert.receiptKey(besides: key, isInsert: true), in: collection.receipts, lifetime: Attempt.lifetime)
    }
}
