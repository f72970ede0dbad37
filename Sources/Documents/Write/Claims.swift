// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// A term of a unique index, as a row of the index's table of claims.
struct Claim: Hashable, Sendable {
    let index: Collection.Index
    let term: [UInt8]

    static func all(of document: Document, in index: Collection.Index) throws(DocumentError) -> [Claim] {
        try index.definition.terms(of: document).map { Claim(index: index, term: $0.bytes) }
    }

    static func == (a: Claim, b: Claim) -> Bool { a.index === b.index && a.term == b.term }

    func hash(into hasher: inout Hasher) { hasher.combine(term) }

    /// A long term is replaced by its hash, behind a byte that no term starts with.
    fileprivate var row: RowKey? {
        index.claims.map { RowKey($0, DocumentRow.key(term.count <= 256 ? term : [0] + SecureHash.sha256.hash(term))) }
    }

    func isHeld(by document: Document?) -> Bool {
        document.flatMap { try? Self.all(of: $0, in: index) }?.contains(self) ?? false
    }
}

/// Keeps unique indexes unique across the cluster.
///
/// No clock decides.
///
/// A writer claims each term that its document gains, naming the document and the version that it read, and writes only if
/// that version still holds. Who finds another document's claim looks at that document. If it has the term, the term is a
/// duplicate. If its version has moved on, the claim is stale. Otherwise the finder waits briefly and then raises the
/// version, which stops the pending write. A stale claim is taken only if it has not been renewed since it was judged.
struct Claims {
    struct Request: Sendable {
        let claim: Claim
        /// The partition key of the document, and the version on which its write depends.
        let owner: [UInt8]
        let version: Int64
    }

    /// A claim as it is stored.
    private struct Holder: Sendable {
        let owner: [UInt8]
        let version: Int64
        /// The version of the claim's own row.
        let renewed: Int64

        init?(_ row: DocumentRow) {
            guard let stored = row.document, case .binary(_, let owner)? = stored["owner"] else { return nil }
            self.owner = owner
            version = stored["version"]?.asExactInt64 ?? 0
            renewed = row.version
        }
    }

    private enum Judgement: Sendable {
        case duplicate(Document)
        case pending
        case stale
    }

    let collection: Collection
    let operation: Operation

    /// Takes claims of different terms.
    ///
    /// Returns for each nil, or error 11000 if another document has the term.
    func take(_ requests: [Request]) async throws(DocumentError) -> [DocumentError?] {
        var errors = [DocumentError?](repeating: nil, count: requests.count)
        var stale = [Int64?](repeating: nil, count: requests.count)
        var open = operation.service.planted.contains(.skipUniqueClaim) ? [] : Array(requests.indices)
        var waits = 0
        while !open.isEmpty {
            let holders = try await operation.perform(open.compactMap { taking(requests[$0], stale: stale[$0]) })
            let contested: [(index: Int, holder: Holder)] = zip(open, holders).compactMap { index, holder in
                holder.map { (index, $0) }
            }
            if contested.isEmpty { break }
            let judgements = try await operation.perform(contested.map { judging($1, requests[$0].claim, stops: waits >= 2) })
            open = []
            var isWaiting = false
            for ((index, holder), judgement) in zip(contested, judgements) {
                switch judgement {
                case .duplicate(let other):
                    let (definition, term) = (requests[index].claim.index.definition, requests[index].claim.term)
                    errors[index] = .duplicateKey(definition.keyValue(of: other, term: term), definition, collection.namespace)
                    continue
                case .pending: isWaiting = true
                case .stale: stale[index] = holder.renewed
                }
                open.append(index)
            }
            try operation.checkDeadline()
            guard isWaiting else { continue }
            waits += 1
            try await operation.backOff(attempt: waits + 1)
        }
        return errors
    }

    /// Deletes the claims of terms that documents lost when their `version` was replaced.
    ///
    /// Nobody waits for it: a claim that stays is found stale by the next document that wants the term.
    func release(_ requests: [Request]) {
        let updates: [RowUpdate<Void>] = requests.compactMap { request in
            request.claim.row.map { row in
                RowUpdate(row: row, isDeletion: true) { row, _ in
                    let isOwn = Holder(row).map { $0.owner == request.owner && $0.version <= request.version } ?? false
                    return (isOwn ? .delete : .keep, ())
                }
            }
        }
        guard !updates.isEmpty else { return }
        let background = Operation(operation.service, isWrite: true)
        Task(executorPreference: operation.service.node.shards[0].executor) { _ = try? await background.perform(updates) }
    }

    /// Its result is the other document's claim, or nil if the term is now claimed.
    private func taking(_ request: Request, stale: Int64?) -> RowUpdate<Holder?>? {
        request.claim.row.map { row in
            RowUpdate(row: row) { row, _ in
                var version = request.version
                if let holder = Holder(row) {
                    // A slow writer must not make the claim of a later one look stale.
                    if holder.owner == request.owner {
                        version = max(version, holder.version)
                    } else if holder.renewed != stale {
                        return (.keep, holder)
                    }
                }
                return (.put(["owner": .binary(subtype: 0, request.owner), "version": .int64(version)]), nil)
            }
        }
    }

    private func judging(_ holder: Holder, _ claim: Claim, stops: Bool) -> RowUpdate<Judgement> {
        RowUpdate(row: RowKey(collection.table, DocumentRow.key(holder.owner))) { row, _ in
            if let document = row.document, claim.isHeld(by: document) { return (.keep, .duplicate(document)) }
            if row.version > holder.version { return (.keep, .stale) }
            guard stops else { return (.keep, .pending) }
            return (row.document.map(DocumentChange.Effect.put) ?? .delete, .stale)
        }
    }
}

extension DocumentError {
    /// Applications parse this text, so it has MongoDB's form.
    static func duplicateKey(_ keyValue: Document, _ index: IndexDefinition, _ namespace: Namespace) -> DocumentError {
        let values = keyValue.map { "\($0.name): \(ExtendedJSON.excerpt($0.value))" }.joined(separator: ", ")
        return DocumentError(
            .duplicateKey,
            "E11000 duplicate key error collection: \(namespace) index: \(index.name) dup key: { \(values) }",
            details: ["keyPattern": .document(index.keyPattern), "keyValue": .document(keyValue)]
        )
    }
}
