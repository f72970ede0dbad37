// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Applies changes to the documents of one collection, as many together as do not depend on each other.
///
/// A batch is read and decided (`ChangePlanner`), then claimed and written (`ChangeBatch`), each step for all its changes at once.
/// A single write is a batch of one. The statements of an ordered command are *strict*: they are written in atomic runs, by
/// `OrderedCommit`, or else one at a time.
///
/// Invariants:
/// 1. Outcomes have the order of their changes, and each batch ends one change at least.
/// 2. A strict change is written only together with the earlier ones, or after they have succeeded. So whatever fails, and even if an
///    outcome stays unknown, the applied changes are a prefix.
final class DocumentWriter {
    enum Outcome: Sendable {
        case done(WriteResult)
        case failed(DocumentError)
        /// Another attempt of the same statement has ended it.
        case repeated(Result<WriteResult, DocumentError>)
        /// Another attempt of the same statement has taken over.
        case stopped

        var isDone: Bool { if case .done = self { true } else { false } }

        var isStopped: Bool { if case .stopped = self { true } else { false } }

        /// Whether the statement of a change goes on with another choice, and so may still fail.
        func leavesOpen(_ change: DocumentChange) -> Bool {
            if case .done(let result) = self { change.isTentative && result.count == 0 } else { isStopped }
        }

        var error: DocumentError? {
            switch self {
            case .failed(let error), .repeated(.failure(let error)): error
            default: nil
            }
        }
    }

    private(set) var collection: Collection
    private let operation: Operation
    private let load: UUID?
    /// The `_id`s that unordered inserts have found taken.
    private var takenIDs: Set<[UInt8]> = []
    /// Whether the present changes are written by `writeLeading`.
    private var isStrict: Bool = false
    /// How many of them are tried at once. It follows their success, since those behind a conflict are tested in vain.
    private var leadingCount: Int = DocumentWriter.batchMax

    static let batchMax = 1024
    /// The bytes of old and new documents at which a batch ends.
    private static let batchSizeMax = 32 << 20
    /// What the receipts of `skip` say, with MongoDB's code CallbackCanceled.
    static let skipped: DocumentError = DocumentError(90, "an earlier statement of the ordered batch failed")

    /// - Parameter load: the bulk load whose lock the caller has.
    init(_ collection: Collection, _ operation: Operation, holding load: UUID? = nil) {
        self.load = load
        self.collection = collection
        self.operation = operation
    }

    var joint: JointWrite { JointWrite(collection: collection, operation: operation) }
    private var planner: ChangePlanner { ChangePlanner(collection: collection, operation: operation) }

    /// Returns the outcomes in order.
    ///
    /// If `isOrdered`, they end with the batch in which a change fails or is stopped.
    ///
    /// Throws if the node or the cluster fails, and then any of the changes may have been applied.
    ///
    /// - Parameter areStatements: whether the client has given their order. None is then applied behind one that has not ended.
    func apply(_ changes: [DocumentChange], isOrdered: Bool, areStatements: Bool = false) async throws(DocumentError) -> [Outcome] {
        isStrict = isOrdered && areStatements && !operation.runtime.planted.contains(.overtakeFailedStatement)
        try await operation.awaitIntents(on: changes.lazy.map(\.id), in: collection.table)
        var changes = identified(changes)
        if let validator = collection.validator, !operation.bypassesValidation {
            changes = try validator.validating(changes, for: operation)
        }
        var outcomes: [Outcome] = []
        var size = Self.batchMax
        let hadTurn: Bool = changes.count > 1 && operation.hasTurn
        while outcomes.count < changes.count {
            try operation.checkDeadline()
            let batch = try await applyBatch(changes[outcomes.count...].prefix(size), isOrdered: isOrdered)
            invariant(!batch.isEmpty, "invariant 1: a batch ends a change")
            if isOrdered, let failed = batch.firstIndex(where: { $0.error != nil }) {
                if batch[failed].error?.endsCommand == false, !changes[outcomes.count + failed].isTentative {
                    try await skip(changes[(outcomes.count + batch.count)...])
                }
                return outcomes + batch[...failed] + batch[(failed + 1)...].prefix { $0.error?.code != Self.skipped.code }
            }
            if batch.count == changes.count { return batch }
            // A stopped change may still fail, in this attempt or the other, so the later ones must wait for its outcome.
            if isOrdered, batch.contains(where: \.isStopped) { return outcomes + batch }
            if isStrict, let last = batch.last, last.leavesOpen(changes[outcomes.count + batch.count - 1]) {
                return outcomes + batch
            }
            for (change, outcome) in zip(changes[outcomes.count...], batch)
            where change.isInsert && outcome.error?.details["keyPattern"]?.asDocument == IndexDefinition.id.keyPattern {
                takenIDs.insert(change.id)
            }
            outcomes += batch
            // Others get their turn between two batches, unless the caller holds large documents.
            if !hadTurn, operation.hasTurn { operation.releaseMemory() }
            // What is cut off a batch is planned again, so short batches are followed by short ones.
            size = min(Self.batchMax, batch.count * 2 + 8)
        }
        return outcomes
    }

    /// Stops other attempts of the changes that follow a failure in an ordered command.
    ///
    /// Such an attempt ends at the failure's receipt, but it may have sent one batch of later changes together with that one.
    func skip(_ changes: some Sequence<DocumentChange>) async throws(DocumentError) {
        guard operation.retry != nil else { return }
        let failing: [DocumentChange] = changes.prefix(Self.batchMax).map { change in
            var change: DocumentChange = change
            change.decide = { (_) throws(DocumentError) in throw Self.skipped }
            return change
        }
        _ = try await apply(failing, isOrdered: false)
    }

    /// A cluster may leave an outcome open.
    ///
    /// A receipt settles it, so in a cluster every change gets an attempt.
    private func identified(_ changes: [DocumentChange]) -> [DocumentChange] {
        guard changes.contains(where: { $0.attempt == nil }), let id = operation.newInternalRetry() else { return changes }
        return changes.enumerated().map { position, change in
            var change = change
            change.attempt = change.attempt ?? Attempt(id, statement: position)
            return change
        }
    }

    /// Applies at least the first change, and returns the outcomes of those that it took.
    private func applyBatch(_ changes: ArraySlice<DocumentChange>, isOrdered: Bool) async throws(DocumentError) -> [Outcome] {
        if !collection.isWritable || operation.catalog.lacksCollatedID(collection) && !changes.allSatisfy(\.isDeletion) {
            try await makeWritable()
        }
        if collection.capped != nil { return try await applyCapped(changes, isOrdered: isOrdered) }
        var options: UpdateOptions = operation.updateOptions
        options.isOrdered = isOrdered && collection.history != nil
        let sizeMax: Int = options.isOrdered ? StorageProxy.orderedSizeMax : Self.batchSizeMax
        let countMax: Int = options.isOrdered ? operation.proxy.orderedCountMax : changes.count
        var updates: [ChangeUpdate] = planner.updates(of: changes.prefix(countMax), takenIDs: takenIDs)
        let (isUnique, isInsert) = (!collection.uniqueIndexes.isEmpty, changes[changes.startIndex].isInsert)
        let planted = operation.runtime.planted
        let needsPlan = updates.count > 1 ? isOrdered || isUnique || !isInsert : isUnique && isInsert
        let guess: PlannedChange? = needsPlan && updates.count == 1 ? updates[0].planAsNew() : nil
        if needsPlan && guess == nil || planted.contains(.skipDocumentCondition) {
            try await planner.plan(&updates, isOrdered: isOrdered, sizeMax: sizeMax)
        }
        let endsByRead: [Bool] = needsPlan && options.commit != .all ? try await endUnchanged(among: updates) : []
        guard endsByRead.contains(true) else {
            return try await commit(consume updates, options, isOrdered: isOrdered, sizeMax: sizeMax, guess: guess)
        }
        let open: [ChangeUpdate] = zip(updates, endsByRead).compactMap { $1 ? nil : $0 }
        var written: ArraySlice<Outcome> =
            open.isEmpty ? [] : try await commit(open, options, isOrdered: isOrdered, sizeMax: sizeMax, guess: nil)[...]
        var outcomes: [Outcome] = []
        for (update, isEnded) in zip(updates, endsByRead) {
            guard let outcome = isEnded ? update.plan.map({ .done($0.result) }) : written.popFirst() else { break }
            outcomes.append(outcome)
            if isStrict, !isEnded, outcome.error != nil || outcome.leavesOpen(update.change) { break }
        }
        return outcomes
    }

    /// Ends the planned changes that need no compare-and-set, since they change nothing. Returns which they are; empty if none.
    private func endUnchanged(among updates: [ChangeUpdate]) async throws(DocumentError) -> [Bool] {
        // They take effect at their read, which a strict one may only if all before it do.
        let end: Int = isStrict ? updates.prefixCount { $0.isUnchanged && !$0.change.isTentative } : updates.count
        // A statement for all matches is never retried.
        func needsNoReceipt(_ index: Int) -> Bool {
            let change: DocumentChange = updates[index].change
            return change.statement?.isMulti == true || operation.retry == nil && !change.isTentative && index < end
        }
        func sharesReceipt(_ index: Int) -> Bool {
            updates[index].change.commandReceipt != nil && index < end && !needsNoReceipt(index)
        }
        guard updates.indices.contains(where: { updates[$0].isUnchanged && (needsNoReceipt($0) || sharesReceipt($0)) }) else {
            return []
        }
        try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.makeReadsDurable() }
        let sharing: [ChangeUpdate] = updates.indices.filter { updates[$0].isUnchanged && sharesReceipt($0) }.map { updates[$0] }
        let statements: [(number: UInt32, isMatched: Bool)] = sharing.compactMap { update in
            update.change.attempt.map { ($0.statement, update.plan?.result.count == 1) }
        }
        let isShared: Bool = try await sharing.first?.change.commandReceipt?.end(statements, in: collection) == true
        return updates.indices.map { updates[$0].isUnchanged && (needsNoReceipt($0) || isShared && sharesReceipt($0)) }
    }

    /// Claims and writes a batch in rounds, and returns the outcomes of its first changes: at least one.
    ///
    /// - Parameter guess: the plan of a single insert that was made without a read.
    @inline(__always)
    private func commit(
        _ updates: consuming [ChangeUpdate],
        _ options: UpdateOptions,
        isOrdered: Bool,
        sizeMax: Int,
        guess: PlannedChange?
    ) async throws(DocumentError) -> [Outcome] {
        var batch: ChangeBatch = ChangeBatch(consume updates, in: collection, operation)
        var rounds = 0
        while let first = batch.firstOpen {
            if rounds > 2 { try await operation.backOff(attempt: rounds - 2) }
            rounds += 1
            do throws(DocumentError) {
                try await batch.planOffShard()
                if !collection.uniqueIndexes.isEmpty {
                    if batch.isAllOpen, let all = try await joint.writeWithClaims(batch.updates, options) { return all }
                    try await batch.claim(isOrdered: isOrdered)
                }
                if isStrict {
                    try await writeLeading(&batch, from: first, options)
                    if batch.firstOpen != first { rounds = 0 }
                } else {
                    try await batch.write(options)
                }
            } catch {
                // The collection has gained an index, or a table of it was dropped.
                guard error.code == .queryPlanKilled, rounds < 50 else { throw error }
                if try await restart(&batch, isOrdered: isOrdered, sizeMax: sizeMax) { break }
            }
        }
        if let guess, batch.outcomes[0]?.isDone == false {
            await Claims(collection: collection, operation: operation).releaseUnused(guess.gained, of: batch.updates[0].change.id)
        }
        return batch.leadingOutcomes
    }

    /// Goes on with the collection's current definition. Returns true if a failure has ended the batch.
    private func restart(_ batch: inout ChangeBatch, isOrdered: Bool, sizeMax: Int) async throws(DocumentError) -> Bool {
        try await refresh()
        // A capped collection has taken the name.
        for index in batch.updates.indices where batch.outcomes[index] == nil && collection.capped != nil {
            batch.end(index, with: try await applyCapped([batch.updates[index].change], isOrdered: true)[0])
            if isOrdered, batch.outcomes[index]?.error != nil { return true }
        }
        batch.restart(in: collection)
        if batch.updates.count > 1, batch.isAllOpen {
            var updates: [ChangeUpdate] = batch.updates
            try await planner.plan(&updates, isOrdered: isOrdered, sizeMax: sizeMax)
            batch = ChangeBatch(updates, in: collection, operation)
        } else if isStrict, let first = batch.firstOpen {
            // The next batch plans the others.
            batch.cut(at: first + 1)
        }
        return false
    }

    /// Applies the first open changes, and cuts the batch behind one that has not simply succeeded (invariant 2).
    private func writeLeading(_ batch: inout ChangeBatch, from first: Int, _ options: UpdateOptions) async throws(DocumentError) {
        assert(
            batch.outcomes[..<first].allSatisfy { $0 != nil && $0?.error == nil },
            "invariant 2: the earlier changes have succeeded"
        )
        try operation.checkDeadline()
        let verdicts: [ChangeUpdate.Verdict] =
            try await OrderedCommit(collection: collection, operation: operation).run(batch.updates[first...].prefix(leadingCount))
        leadingCount = max(2 * verdicts.count + 8, leadingCount / 2)
        guard verdicts.isEmpty else { return batch.take(verdicts, from: first) }
        // A compare-and-set finds out what is the matter with the first.
        try await batch.write(options, only: first)
        guard let outcome = batch.outcomes[first] else { return }
        if outcome.error != nil || outcome.leavesOpen(batch.updates[first].change) { batch.cut(at: first + 1) }
    }

    /// `applyBatch` for a capped collection, whose documents always change in order.
    private func applyCapped(_ changes: ArraySlice<DocumentChange>, isOrdered: Bool) async throws(DocumentError) -> [Outcome] {
        for round in 0... {
            guard let capped = collection.capped else { break }
            do throws(DocumentError) {
                // After a conflict one change goes alone, which shows whether it has a receipt.
                let batch: ArraySlice<DocumentChange> = round == 0 ? changes : changes.prefix(1)
                let outcomes: [Outcome] = try await CappedWrite(collection: collection, capped: capped, operation: operation)
                    .attempt(batch, isOrdered: isOrdered, looksForReceipt: round > 0)
                if !outcomes.isEmpty { return outcomes }
            } catch {
                guard error.code == .queryPlanKilled, round < 50 else { throw error }
            }
            try await operation.backOff(attempt: round)
            try await refresh()
        }
        return try await applyBatch(changes, isOrdered: isOrdered)
    }

    /// Takes the collection's current definition.
    ///
    /// Other nodes may have a newer one for a moment.
    private func refresh() async throws(DocumentError) {
        guard let current = try operation.catalog.collection(collection.namespace) else {
            throw DocumentError(.queryPlanKilled, "\(collection.namespace) was dropped or renamed during the write")
        }
        collection = current
        try await makeWritable()
    }

    private func makeWritable() async throws(DocumentError) {
        // Whoever has changed the collection during a bulk load waits for this writer.
        guard load == nil || collection.table.load != load else { return }
        collection = try await operation.catalog.makeWritable(collection, for: operation)
        try operation.catalog.requireBinding(of: operation)
    }
}
