// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node

/// Answers an equality on a unique index with two reads by key: the term's claim, and the document that it names.
///
/// A claim is only a hint. If its document has the term, no other one does. A missing or stale claim proves nothing, since a
/// restore or a transaction may write a document before its claim, so the index is read then.
struct ClaimLookup {
    let plan: QueryPlan
    private let claim: RowKey

    /// Nil unless one of the plans is such an equality, and a scan of the index would ask more than one replica set.
    init?(among plans: [QueryPlan], of query: borrowing Query, in collection: Collection, _ operation: Operation) {
        guard !collection.uniqueIndexes.isEmpty, operation.snapshot == nil, query.min == nil, query.max == nil,
            operation.proxy.hasSeveralReplicaSets(in: collection.table.keyspace)
        else { return nil }
        for plan in plans {
            guard let index = collection.uniqueIndexes.first(where: { $0.definition === plan.indexScan?.index }),
                let term = plan.onlyKey, index.definition.isUnique, !index.awaitsRebuild, index.isUniquenessChecked,
                let row = Claim(index: index, term: term).row
            else { continue }
            (self.plan, claim) = (plan, row)
            return
        }
        return nil
    }

    /// The match, or none if the document fails the rest of the filter; nil if only the index can tell.
    func matches(_ scan: ScanContext) async throws(DocumentError) -> [Document]? {
        let operation: Operation = scan.operation
        func read(_ key: [UInt8], of table: TableSchema) async throws(DocumentError) -> DocumentRow {
            try DocumentRow(await operation.read(leading: [key], of: table, at: scan.level, durable: operation.isDurable)[0])
        }
        // The table of claims goes with its index, which may have been dropped since the planning.
        guard let row = try? await read(claim.key, of: claim.table), let holder = Claims.Holder(row),
            let document = try await read(DocumentRow.key(holder.owner), of: scan.table).document,
            try await operation.run({ () throws(DocumentError) in try plan.reaches(document) })
        else { return nil }
        let matches: [Document] = try await scan.matches(among: [document])
        try scan.note(keys: 1, documents: 1, matches: matches.count)
        return matches
    }
}
