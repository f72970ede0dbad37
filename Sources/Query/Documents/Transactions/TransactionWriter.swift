// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Applies the statements of a transaction to its snapshot of one collection, and buffers what they write.
struct TransactionWriter {
    /// The failure of one change among several.
    struct Failure {
        let position: Int
        let error: DocumentError
    }

    private let transaction: Transaction
    private let buffer: WriteBuffer
    private let operation: Operation

    /// Nil if the collection does not exist and is not to be created.
    init?(_ namespace: Namespace, creates: Bool, _ transaction: Transaction, _ operation: Operation) async throws(DocumentError) {
        let (catalog, snapshot): (Catalog, Snapshot) = (operation.service.catalog, transaction.snapshot)
        // This brings the node's catalog up to the snapshot's time.
        try await snapshot.begin(in: namespace.database, operation)
        let exists: Bool = try catalog.collection(namespace) != nil
        if !exists {
            guard creates else {
                try await snapshot.noteMissing(namespace, operation)
                return nil
            }
            // Starting the history creates the database, so what forbids the collection must be found before.
            try operation.permissions?.require(.create, on: namespace)
            let schema: Schema = operation.service.node.schema
            if Catalog.table(namespace, in: schema) == nil { _ = try catalog.creating(namespace, in: schema) }
            transaction.created.insert(namespace)
        }
        // This may change the collection's definition.
        try await snapshot.include(namespace.database, operation)
        guard var collection = exists ? try catalog.collection(namespace) : try await catalog.ensure(namespace, for: operation)
        else {
            throw Snapshot.replaced(namespace)
        }
        guard collection.capped == nil else {
            throw DocumentError(.notSupportedInTransaction, "a transaction cannot write to the capped collection \(namespace)")
        }
        if !collection.isWritable { collection = try await catalog.makeWritable(collection) }
        (self.transaction, self.operation) = (transaction, operation)
        buffer = try await transaction.buffer(for: collection, operation)
    }

    private var namespace: Namespace { buffer.view.namespace }

    /// Runs an update or a delete that needs a query.
    func run(_ statement: WriteStatement) async throws(DocumentError) -> WriteResult {
        let matches: QueryStream = QueryStream(statement.selection, on: .collection(buffer.collection), operation)
        var total: WriteResult = WriteResult()
        // An update may move a document into a later ring of a search by distance.
        var moved: Set<[UInt8]> = []
        while let documents = try await matches.next(wanted: statement.isMulti ? .max : 1) {
            let ids: [[UInt8]] = documents.map(DocumentRow.id).filter { !moved.contains($0) }
            let (results, failure) = try await apply(ids.map { statement.change($0, in: namespace) })
            if matches.plan?.nearest != nil { moved.formUnion(ids.filter { buffer.stored[$0] != nil }) }
            if let failure { throw failure.error }
            if !statement.isMulti, let result = results.first { return result }
            for result in results { total.add(result) }
        }
        guard total.count == 0, let update = statement.upsert else { return total }
        let new: Document = try await operation.run { () throws(DocumentError) in
            try update.upserted(from: statement.query.filter) { operation.service.newObjectID() }
        }
        return try await apply(statement.change(DocumentRow.id(of: new), in: namespace) { new })
    }

    func apply(_ change: DocumentChange) async throws(DocumentError) -> WriteResult {
        let (results, failure) = try await apply([change])
        if let failure { throw failure.error }
        return results[0]
    }

    /// Applies changes in order, up to the first that fails. The transaction cannot go on after that.
    func apply(_ changes: [DocumentChange]) async throws(DocumentError) -> (results: [WriteResult], failure: Failure?) {
        var changes: [DocumentChange] = changes
        if let validator = buffer.collection.validator, !operation.bypassesValidation {
            changes = try validator.validating(changes, for: operation)
        }
        let ids: [[UInt8]] = changes.map(\.id)
        var results: [WriteResult] = []
        while results.count < changes.count {
            try operation.checkDeadline()
            var gains: [(position: Int, claim: Claim)] = []
            var failure: Failure?
            for row in try await buffer.view.read(leading: ids[results.count...], operation) where failure == nil {
                do throws(DocumentError) {
                    let (result, gained): (WriteResult, [Claim]) = try await apply(changes[results.count], to: row)
                    gains += gained.map { (results.count, $0) }
                    results.append(result)
                } catch {
                    failure = Failure(position: results.count, error: error)
                }
            }
            if let failure = try await firstDuplicate(among: gains) ?? failure {
                return (Array(results.prefix(failure.position)), failure)
            }
        }
        return (results, nil)
    }

    /// Returns with the result the unique values that must be checked against the stored documents.
    private func apply(
        _ change: DocumentChange,
        to row: CollectionSnapshot.Row
    ) async throws(DocumentError) -> (WriteResult, [Claim]) {
        let (id, view, collection): ([UInt8], CollectionSnapshot, Collection) = (change.id, buffer.view, buffer.collection)
        // An earlier change of the same page may have written it.
        let own: Overlay.Entry? = view.writes.entries[id]
        let current: Document? = if let own { own.document } else { row.document }
        let plan: PlannedChange = try await operation.run { () throws(DocumentError) in
            try charge(64 + (current?.size ?? 0) / 16)
            return try PlannedChange(change, on: DocumentRow(unversioned: current), in: collection)
        }
        let new: Document?
        switch plan.effect {
        case .keep: return (plan.result, [])
        case .put(let document): new = document.detached
        case .delete: new = nil
        }
        if own == nil {
            guard let stored = row.stored, view.changes.entries[id] == nil else {
                throw .writeConflict("a document of \(namespace) has changed since the transaction's snapshot")
            }
            try lock(id, in: collection.table)
            buffer.stored[id] = stored
            transaction.written.append((buffer, id))
            transaction.heldSize += (stored.document?.size ?? 0) + 2 * id.count
        }
        let storedSize: Int = buffer.stored[id]?.document?.size ?? 0
        transaction.size += max(storedSize, new?.size ?? 0) - (own == nil ? 0 : max(storedSize, current?.size ?? 0))
        if change.isReplacement || current == nil { buffer.replaced.insert(id) }
        view.writes.put(new, at: id)
        transaction.claimCount -= buffer.gained.count
        let gained: [Claim] = try await record(plan, of: id)
        transaction.claimCount += buffer.gained.count
        try transaction.reserve()
        try view.reserve()
        return (plan.result, gained)
    }

    private func lock(_ key: [UInt8], in table: TableSchema) throws(DocumentError) {
        guard !operation.service.transactions.claim(key, in: table, for: transaction) else { return }
        throw .writeConflict("another open transaction has written the same document or unique value of \(namespace)")
    }

    /// Notes the unique values that a document gains and loses, and returns those that its stored row has not.
    private func record(_ plan: PlannedChange, of id: [UInt8]) async throws(DocumentError) -> [Claim] {
        var new: [Claim] = []
        guard !plan.lost.isEmpty || !plan.gained.isEmpty else { return new }
        let lost: [WriteBuffer.Term] = try await operation.run { () throws(DocumentError) in
            try charge(16 * plan.lost.count)
            return plan.lost.map(WriteBuffer.Term.init)
        }
        var rest: ArraySlice<WriteBuffer.Term> = lost[...]
        try await operation.context.compute {
            while let term = rest.first {
                try charge(32)
                if buffer.gained[term] == id { buffer.gained[term] = nil } else { buffer.lost[term] = id }
                transaction.heldSize += term.bytes.count + 128
                rest.removeFirst()
            }
        }
        for claim in plan.gained {
            let term: WriteBuffer.Term = WriteBuffer.Term(claim)
            if let other = buffer.gained[term] { throw duplicate(claim, in: buffer.view.writes.entries[other]?.document) }
            guard buffer.lost[term] != id else {
                buffer.lost[term] = nil
                continue
            }
            if let row = claim.row { try lock(row.key, in: row.table) }
            buffer.gained[term] = id
            transaction.heldSize += term.bytes.count
            new.append(claim)
            // The caller reports the limit.
            if buffer.gained.count > Transaction.partitionCountMax { break }
        }
        return new
    }

    /// Looks for unique values in the documents that their claims name, as the transaction sees those.
    ///
    /// A value that another writer takes later is found by the commit.
    private func firstDuplicate(among gains: [(position: Int, claim: Claim)]) async throws(DocumentError) -> Failure? {
        guard !gains.isEmpty else { return nil }
        for index in buffer.collection.uniqueIndexes
        where index.awaitsRebuild && gains.contains(where: { $0.claim.index === index }) {
            try await operation.waitForRebuild(of: index, in: buffer.collection)
        }
        let rows: [DocumentRow] = try await Claims(collection: buffer.collection, operation: operation).read(gains.map(\.claim))
        for ((position, claim), row) in zip(gains, rows) {
            guard let holder = Claims.Holder(row), let owner = buffer.gained[WriteBuffer.Term(claim)], holder.owner != owner,
                let document = try await buffer.view.read(leading: [holder.owner], operation).first?.document,
                try await claim.isHeld(by: document, operation)
            else { continue }
            return Failure(position: position, error: duplicate(claim, in: document))
        }
        // A newer claim does not name the document that had the value in the snapshot. That one would be among the changed.
        guard let latest = rows.map(\.version).max(), latest > transaction.snapshot.time ?? .max else { return nil }
        try await buffer.view.catchUp(atLeastTo: latest, operation)
        guard !buffer.view.changes.entries.isEmpty else { return nil }
        throw .writeConflict("a unique value of \(namespace) has been taken or given up since the transaction's snapshot")
    }

    private func duplicate(_ claim: Claim, in document: Document?) -> DocumentError {
        let definition: IndexDefinition = claim.index.definition
        let shown: Document? = operation.mayRead(namespace) ? document.map { definition.keyValue(of: $0, term: claim.term) } : nil
        return .duplicateKey(shown, definition, namespace)
    }
}

extension Claim {
    func isHeld(by document: Document, _ operation: Operation) async throws(DocumentError) -> Bool {
        try await operation.run { () throws(DocumentError) in try !index.definition.keyValues(of: document, terms: [term]).isEmpty }
    }
}

extension Claims {
    /// The stored rows of some claims, in the same order.
    func read(_ claims: [Claim]) async throws(DocumentError) -> [DocumentRow] {
        var rows: [DocumentRow] = Array(repeating: DocumentRow(unversioned: nil), count: claims.count)
        for index in collection.uniqueIndexes {
            var positions: ArraySlice<Int> = claims.indices.filter { claims[$0].index.schema.id == index.schema.id }[...]
            while !positions.isEmpty, let table = index.claims {
                let keys: [[UInt8]] = positions.prefix(256).compactMap { claims[$0].row?.key }
                for fragment in try await operation.read(leading: keys, of: table, at: .quorum) {
                    rows[positions.removeFirst()] = try DocumentRow(fragment)
                }
            }
        }
        return rows
    }
}

extension StatementRunner {
    /// Inserts documents in a transaction. The outcomes end with the first failure.
    func insert(_ documents: [Document], now: Int64?, in transaction: Transaction) async throws(DocumentError) -> [Outcome] {
        var outcomes: [Outcome] = []
        do throws(DocumentError) {
            guard let writer = try await TransactionWriter(namespace, creates: true, transaction, operation) else { return [] }
            while outcomes.count < documents.count {
                let part: [Document] = Array(documents[outcomes.count...].prefix(DocumentWriter.batchMax))
                var invalid: DocumentError?
                let changes: [DocumentChange] = try await operation.context.compactMap(part) { document in
                    guard invalid == nil else { return nil }
                    do throws(DocumentError) {
                        let stored: Document = try StoredDocument.prepare(document, now: now) { operation.service.newObjectID() }
                        return DocumentChange(inserting: stored, in: namespace, attempt: nil)
                    } catch {
                        try charge(0)
                        invalid = error
                        return nil
                    }
                }
                let (results, failure) = try await writer.apply(changes)
                outcomes += results.map(Outcome.success)
                if let error = failure?.error ?? invalid { throw error }
            }
        } catch {
            outcomes.append(try failing(transaction, with: error))
        }
        return outcomes
    }

    /// Runs updates and deletes in a transaction. The outcomes end with the first failure.
    func run(
        _ statements: [Result<WriteStatement, DocumentError>],
        in transaction: Transaction
    ) async throws(DocumentError) -> [Outcome] {
        var outcomes: [Outcome] = []
        for parsed in statements {
            do throws(DocumentError) {
                let statement: WriteStatement = try parsed.get()
                let writer = try await TransactionWriter(namespace, creates: statement.upsert != nil, transaction, operation)
                let result: WriteResult? =
                    if let change = direct(statement) { try await writer?.apply(change) } else { try await writer?.run(statement) }
                outcomes.append(.success(result ?? WriteResult()))
            } catch {
                let outcome: Outcome = try failing(transaction, with: error)
                return outcomes + [parsed.isFailure ? outcome : withholdingValues(outcome)]
            }
        }
        return outcomes
    }

    /// Throws what is no fault of the statement, since drivers look for labels only in the errors of commands.
    private func failing(_ transaction: Transaction, with error: DocumentError) throws(DocumentError) -> Outcome {
        let limits: [ErrorCode] = [.transactionTooLarge, .exceededMemoryLimit, .unauthorized]
        guard !error.endsCommand, !error.allowsNewTransaction, !limits.contains(error.code) else { throw error }
        transaction.failure = error
        return .failure(error)
    }
}
