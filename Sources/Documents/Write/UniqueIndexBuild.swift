// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node

/// Claims the terms of the documents that were there before a unique index.
///
/// Writers claim from the moment it is in the schema.
///
/// It can be run again, also after a crash and on several nodes at once.
struct UniqueIndexBuild {
    let index: Collection.Index
    let collection: Collection
    let operation: Operation

    /// Marks the index as checked, or throws 11000; then the caller removes the index.
    ///
    /// An index with `prepareUnique` tolerates the duplicates that it finds, and stays unchecked.
    func run() async throws(DocumentError) {
        guard let table = index.claims, !index.isUniquenessChecked else { return }
        guard index.definition.isUnique else { return try await claimAll { _ in } }
        try await claimAll { (duplicate) throws(DocumentError) in throw duplicate }
        try await operation.service.catalog.change { schema in
            let complete = schema.table(id: table.id)?.changing(collection: CollectionTables.claimsDefinition(isComplete: true))
            return complete.map { [.putTable($0)] } ?? []
        }
    }

    /// Passes error 11000 to `onDuplicate` for each term that another document has too.
    func claimAll(onDuplicate: (DocumentError) throws(DocumentError) -> Void) async throws(DocumentError) {
        guard !index.isOutdated else { throw .awaitingRebuild(index, collection) }
        try await operation.settleWrites(to: collection.table)
        var request = ScanRequest(collection.table, at: .quorum)
        request.rowsMax = 512
        while true {
            try operation.checkDeadline()
            let page = try await DocumentError.translating { () throws(ProxyError) in try await operation.proxy.scan(request) }
            try await claim(page.rows.map { (row) throws(DocumentError) in try DocumentRow(row.fragment) }, onDuplicate)
            guard let remaining = page.remaining else { break }
            request.bounds = remaining
        }
    }

    private func claim(
        _ rows: [DocumentRow],
        _ onDuplicate: (DocumentError) throws(DocumentError) -> Void
    ) async throws(DocumentError) {
        var open: [Claims.Request] = []
        for row in rows {
            guard let document = row.document else { continue }
            let owner = DocumentRow.id(of: document)
            open += try Claim.all(of: document, in: index).map { Claims.Request(claim: $0, owner: owner, version: row.version) }
        }
        while !open.isEmpty {
            var seen: Set<Claim> = []
            let isFirst = open.map { seen.insert($0.claim).inserted }
            let batch = zip(open, isFirst).filter { $1 }.map(\.0)
            open = zip(open, isFirst).filter { !$1 }.map(\.0)
            let errors = try await Claims(collection: collection, operation: operation).take(batch)
            for case (let request, let error?) in zip(batch, errors) where try await isStillHeld(request) { try onDuplicate(error) }
        }
    }

    /// The document may have given the term up since it was scanned.
    private func isStillHeld(_ request: Claims.Request) async throws(DocumentError) -> Bool {
        try await operation.perform(
            RowUpdate<Bool>(row: RowKey(collection.table, DocumentRow.key(request.owner))) { row, _ in
                (.keep, request.claim.isHeld(by: row.document))
            }
        )
    }
}
