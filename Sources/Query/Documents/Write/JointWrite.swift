// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Writes documents together with their claims or their pin, as one record: all of them or none.
struct JointWrite {
    /// A batch with more bytes of documents and claims takes its claims first, since a second sync costs it little.
    private static let sizeMax: Int = 2 << 20

    let collection: Collection
    let operation: Operation

    /// Whether `apply` is worth a try.
    var isPromising: Bool {
        operation.proxy.savesSyncs(with: operation.updateOptions) && collection.isWritable && collection.capped == nil
            && !operation.catalog.lacksCollatedID(collection)
    }

    /// Applies the updates of one statement with one log record, if their documents are still as its query found them.
    ///
    /// - Parameter found: the document of each change; nil for the insert of an upsert.
    /// - Returns: nil if nothing was written, not even `pin`.
    func apply(
        _ changes: [DocumentChange],
        found: [Document?],
        pin: GroupPart? = nil
    ) async throws(DocumentError) -> [WriteResult]? {
        try await operation.awaitIntents(on: changes.lazy.map(\.id), in: collection.table)
        try operation.checkDeadline()
        var changes = changes
        if let validator = collection.validator, !operation.bypassesValidation {
            changes = try validator.validating(changes, for: operation)
        }
        let proxy = operation.proxy
        let now = operation.node.wallTime
        var parts: [GroupPart] = pin.map { [$0] } ?? []
        var plans: [PlannedChange] = []
        var size = 0
        for (change, document) in zip(changes, found) {
            var update = ChangeUpdate(change, in: collection, operation)
            guard !proxy.isContended(update.key), let plan = update.appendParts(assuming: document, to: &parts, now: now) else {
                return nil
            }
            size += plan.size
            guard size <= Self.sizeMax, operation.mayHold(size) else { return nil }
            plans.append(plan)
        }
        guard pin != nil || !plans.allSatisfy(\.keepsDocument) else { return nil }
        var options = operation.updateOptions
        options.isOrdered = changes.count > 1 && collection.history != nil
        if try await commit(parts, of: plans, hasAttempt: pin != nil, options) { return plans.map(\.result) }
        for change in changes { proxy.noteContention(at: DocumentRow.key(change.id)) }
        return nil
    }

    /// Writes planned changes and their claims in one step; nil if they must take the claims first.
    @inline(__always)
    func writeWithClaims(
        _ updates: [ChangeUpdate],
        _ options: UpdateOptions
    ) async throws(DocumentError) -> [DocumentWriter.Outcome]? {
        let proxy = operation.proxy
        guard proxy.writesTogether(with: options), updates.contains(where: \.needsClaims),
            !operation.runtime.planted.contains(.skipUniqueClaim)
        else { return nil }
        let now = operation.node.wallTime
        var parts: [GroupPart] = []
        parts.reserveCapacity(2 * updates.count)
        var size = 0
        for update in updates {
            guard let plan = update.plan else { return nil }
            size += plan.size + plan.gained.count * (update.key.count + 256)
            guard size <= Self.sizeMax, update.appendParts(to: &parts, now: now) else { return nil }
        }
        let plans = updates.lazy.compactMap(\.plan)
        guard try await commit(parts, of: plans, hasAttempt: updates[0].change.attempt != nil, options) else { return nil }
        let claims: Claims = Claims(collection: collection, operation: operation)
        return updates.compactMap { update in
            guard let plan = update.plan else { return nil }
            if !plan.lost.isEmpty {
                claims.release(plan.lost.map { Claims.Request(claim: $0, owner: update.change.id, version: plan.version) })
            }
            return .done(plan.result)
        }
    }

    /// Writes parts with one record, and returns false if it has written none.
    @inline(__always)
    private func commit(
        _ parts: [GroupPart],
        of plans: some BidirectionalCollection<PlannedChange>,
        hasAttempt: Bool,
        _ options: UpdateOptions
    ) async throws(DocumentError) -> Bool {
        switch await operation.proxy.writeTogether(parts, options: options) {
        case .aborted: return false
        case .unknown(let error):
            operation.noteWrite(to: collection)
            try operation.checkRepeatable(record: error, hasAttempt: hasAttempt)
            return false
        case .committed(let time):
            if collection.history != nil, let last = plans.lastIndex(where: { !$0.keepsDocument }) {
                // Clients wait for the event at a write's time. An unchanged document has none, but its part takes a timestamp.
                operation.noteTime(options.isOrdered ? time - Int64(plans[last...].count - 1) : time)
            }
            operation.noteWrite(to: collection)
            return true
        }
    }
}
