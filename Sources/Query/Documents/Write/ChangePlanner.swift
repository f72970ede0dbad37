// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Chooses the changes that form a batch, and decides them ahead of their writes.
struct ChangePlanner {
    let collection: Collection
    let operation: Operation

    /// The updates of the leading changes, up to one that repeats a document and cannot share a round with the earlier.
    ///
    /// - Parameter takenIDs: those that inserts have found taken. Further inserts of them fail in any order, so they can share a round.
    func updates(of changes: ArraySlice<DocumentChange>, takenIDs: Set<[UInt8]>) -> [ChangeUpdate] {
        guard changes.count > 1 else { return [ChangeUpdate(changes[changes.startIndex], in: collection, operation)] }
        var tokens = TokenSet(capacity: changes.count)
        var updates: [ChangeUpdate] = []
        updates.reserveCapacity(changes.count)
        for change in changes {
            var update = ChangeUpdate(change, in: collection, operation)
            let token = update.key.withView { Key.token(of: $0) }
            update.isRepeat = tokens.contains(token)
            if update.isRepeat, change.isInsert && !takenIDs.contains(change.id) || collection.capped != nil { break }
            tokens.insert(token)
            updates.append(update)
        }
        return updates
    }

    /// Decides the changes on a plain read, and cuts the batch where it grows large or later changes depend on earlier ones.
    ///
    /// It only predicts: each outcome comes from the compare-and-set.
    func plan(
        _ updates: inout [ChangeUpdate],
        isOrdered: Bool,
        sizeMax: Int,
        noteRow: ([UInt8]?) -> Void = { _ in }
    ) async throws(DocumentError) {
        defer { assert(!updates.isEmpty, "a batch keeps its first change") }
        var terms: Set<Claim> = []
        var fragments: ArraySlice<[UInt8]?> = []
        var size = 0
        // What the changes so far will leave of their documents.
        var predicted: [[UInt8]: Document?]? = updates.contains(where: \.isRepeat) ? [:] : nil
        for index in updates.indices {
            guard size < sizeMax, operation.mayHold(size) else { return updates.removeSubrange(index...) }
            if updates[index].isRepeat {
                if updates[index].change.isInsert { continue }
                guard let known = predicted?[updates[index].key] else { return updates.removeSubrange(index...) }
                let seed: Int64 = operation.node.wallTime + Int64(index)
                guard let verdict = try? updates[index].evaluate(DocumentRow(unversioned: known), receipt: nil, seed: seed) else {
                    guard isOrdered else { continue }
                    return updates.removeSubrange((index + 1)...)
                }
                // Its plan would be for a version that does not exist yet, so it must need no claims.
                guard case .decided(let plan) = verdict, plan.lost.isEmpty else { return updates.removeSubrange(index...) }
                predicted?[updates[index].key] = plan.document(after: known)
                updates[index].prediction = (known, plan)
                size += (plan.document(after: known)?.size ?? 0) + (plan.revision?.size ?? 0) + 256
                continue
            }
            if fragments.isEmpty {
                // Pages grow only while the documents are small.
                let page: ArraySlice<ChangeUpdate> = updates[index...].prefix(size < index << 16 ? min(index * 4, 256) : 8)
                let keys: [[UInt8]] = page.filter { !$0.isRepeat }.map(\.key)
                // A change would fail on a latched document only after the later ones are applied.
                let waits = isOrdered && updates.count > 1
                fragments = try await operation.read(leading: keys, of: collection.table, at: .quorum, awaitsLatches: waits)[...]
            }
            let fragment = fragments.removeFirst()
            noteRow(fragment)
            updates[index].storedSize = fragment?.count ?? 0
            size += fragment?.count ?? 0
            let isLarge: Bool = fragment?.count ?? 0 > ChangeUpdate.decidedSizeMax
            var verdict: ChangeUpdate.Verdict? =
                isLarge ? .needsPlan : try? updates[index].evaluate(DocumentRow(fragment), receipt: nil)
            if case .needsPlan = verdict {
                verdict = try await planOffShard(&updates[index], on: decode(fragment)).map { .decided($0) }
            }
            switch verdict {
            case .decided(let plan), .needsClaims(let plan):
                if updates.count > 1, !plan.gained.isEmpty || !plan.lost.isEmpty {
                    guard terms.isDisjoint(with: plan.gained) else { return updates.removeSubrange(index...) }
                    terms.formUnion(plan.gained + plan.lost)
                }
                updates[index].plan = plan
                if predicted != nil, !isLarge {
                    predicted?[updates[index].key] = plan.document(after: try DocumentRow(fragment).document)
                }
                if case .put(let document) = plan.effect { size += document.size }
            case nil where isOrdered: return updates.removeSubrange((index + 1)...)
            default: break
            }
        }
    }

    /// Decides a change that takes too long for a shard; nil if it fails.
    ///
    /// - Parameter known: the document, if it has just been read.
    @discardableResult
    func planOffShard(
        _ update: inout ChangeUpdate,
        on known: DocumentRow? = nil
    ) async throws(DocumentError) -> PlannedChange? {
        let change: DocumentChange = update.change
        let row: DocumentRow =
            if let known { known } else {
                try await decode(operation.read(leading: [update.key], of: collection.table, at: .quorum)[0])
            }
        (update.needsPlan, update.plan) = (false, nil)
        do throws(DocumentError) {
            update.plan = try await operation.context.computeOffShard { try PlannedChange(change, on: row, in: collection) }
        } catch {
            guard !error.endsCommand else { throw error }
            update.failure = (row.version, error)
        }
        // An update can make a small document large.
        let size: Int = if case .put(let new) = update.plan?.effect, !change.isInsert { new.size } else { 0 }
        if size > StorageProxy.smallRowSizeMax, !operation.admits(rowsOf: size) {
            update.plan = nil
            try await operation.waitForTurn(size: size)
            return try await planOffShard(&update)
        }
        return update.plan
    }

    /// Copies a large document off the shard.
    func decode(_ fragment: [UInt8]?) async throws(DocumentError) -> DocumentRow {
        try await operation.run { () throws(DocumentError) in
            try charge((fragment?.count ?? 0) / 32)
            return try DocumentRow(fragment)
        }
    }
}
