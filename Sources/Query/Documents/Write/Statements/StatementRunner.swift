// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node

/// Runs the statements of one write command on one collection.
///
/// Results come in the order of the statements. Those of an ordered command end at the first failure.
/// A failure of the node or the cluster is thrown, since the command as a whole can be retried.
struct StatementRunner {
    typealias Outcome = Result<WriteResult, DocumentError>

    let namespace: Namespace
    let operation: Operation
    var isOrdered = true
    /// The position of the first statement in its command.
    var firstPosition = 0
    var commandReceipt: CommandReceipt?

    private var catalog: Catalog { operation.catalog }

    func insert(_ documents: [Document], keepsEmptyTimestamps: Bool = false) async throws(DocumentError) -> [Outcome] {
        if let transaction = operation.transaction {
            return try await insert(documents, clock: keepsEmptyTimestamps ? nil : operation.runtime.serverTime, in: transaction)
        }
        try catalog.requireReceipts(of: namespace.database, for: operation)
        var collection: Collection
        do throws(DocumentError) {
            collection = if let placeholder = try formerReceipts() { placeholder } else { try await ensure() }
        } catch {
            return try refusing(documents.count, statementsWith: error)
        }
        // An id takes two readings of the clock, which cost less than to search a batch.
        let mayNeedIDs = documents.count > 1 || documents.first?.field("_id") == nil
        var first = mayNeedIDs ? operation.runtime.newObjectID(count: documents.count) : ObjectID(seconds: 0, rest: 0)
        // A retry must give its documents the same ids.
        if let attempt = attempt(0), documents.contains(where: { $0.field("_id") == nil }) {
            first = try await Pins(attempt, operation).firstID(proposing: first, in: collection)
        }
        let clock = keepsEmptyTimestamps ? nil : operation.runtime.serverTime
        let metaField = collection.timeSeries?.metaField
        func stored(_ position: Int) throws(DocumentError) -> Document {
            let document = try StoredDocument.prepare(documents[position], clock: clock) {
                ObjectID(seconds: first.seconds, rest: first.rest &+ UInt64(position))
            }
            return metaField == nil ? document : document.sortingMetadata(in: metaField)
        }
        let retry: RetryID? = operation.retry ?? operation.newInternalRetry()
        // Documents that a bulk insert leaves out are written later, and must keep their places.
        let needsRecordIDs = collection.isPlaceholder ? catalog.keepsInsertionOrder : collection.keepsInsertionOrder
        let firstRecordID = needsRecordIDs ? operation.writeState.recordIDs.reserve(documents.count, in: collection) : nil
        func change(_ position: Int) throws(DocumentError) -> DocumentChange {
            var change = DocumentChange(
                inserting: try stored(position),
                in: namespace,
                attempt: retry.map { Attempt($0, statement: firstPosition + position) }
            )
            change.recordID = firstRecordID.map { $0 + Int64(position) }
            return change
        }
        if collection.isPlaceholder {
            if let outcomes = try await answers(to: documents.indices.lazy.map { try? change($0) }, in: collection.receipts) {
                return outcomes
            }
            collection = try await ensure()
        }
        let writer: DocumentWriter = DocumentWriter(collection, operation)
        if documents.count == 1, let change = try? change(0) {
            return [try await writer.apply([change], isOrdered: false)[0].checkedResult()]
        }
        var outcomes: [Outcome] = []
        // Only the command that fills a temporary collection knows its name, and it drops it after an error.
        let isTemporary: Bool = CollectionTables.isTemporary(collection.table)
        // Without records, replicas cannot stop at a failure on other replicas, so ordered inserts are not written side by side.
        let needsOrder: Bool = isOrdered && !operation.proxy.writesTogether
        while !needsOrder, documents.count - outcomes.count >= InsertBatch.countMin {
            try operation.checkDeadline()
            let start: Int = outcomes.count
            let rest = (start..<documents.count).lazy.map { try? stored($0) }
            let bulk: BulkInsert? = BulkInsert(
                rest,
                firstStatement: firstPosition + start,
                firstRecordID: firstRecordID.map { $0 + Int64(start) },
                retry: retry,
                isOrdered: isOrdered,
                into: writer.collection,
                operation
            )
            guard let isInserted = try await bulk?.run(), !isInserted.isEmpty else { break }
            outcomes += repeatElement(.success(WriteResult(count: 1)), count: isInserted.count)
            let others: [Int] = (start..<outcomes.count).filter { !isInserted[$0 - start] }
            for (position, outcome) in zip(others, try await writer.apply(others.map(change), isOrdered: false)) {
                outcomes[position] = try outcome.checkedResult()
            }
            guard isOrdered, others.contains(where: { outcomes[$0].isFailure }) else { continue }
            try await writer.skip((outcomes.count..<documents.count).lazy.compactMap { try? change($0) })
            return outcomes
        }
        var changes: [DocumentChange] = []
        var refusals: [(position: Int, error: DocumentError)] = []
        for position in outcomes.count..<documents.count where !isOrdered || refusals.isEmpty {
            do throws(DocumentError) { changes.append(try change(position)) } catch { refusals.append((position, error)) }
        }
        var applied: ArraySlice<Outcome> = try await apply(changes, with: writer, areStatements: !isTemporary)[...]
        for (position, error) in refusals where !isOrdered || !applied.contains(where: \.isFailure) {
            while outcomes.count < position, let outcome = applied.popFirst() { outcomes.append(outcome) }
            outcomes.append(.failure(error))
        }
        return outcomes.isEmpty ? Array(applied) : outcomes + applied
    }

    private func apply(
        _ changes: [DocumentChange],
        with writer: DocumentWriter,
        areStatements: Bool = true
    ) async throws(DocumentError) -> [Outcome] {
        try await writer.apply(changes, isOrdered: isOrdered, areStatements: areStatements)
            .map { (outcome) throws(DocumentError) in try outcome.checkedResult() }
    }

    private func ensure() async throws(DocumentError) -> Collection { try await catalog.ensure(namespace, for: operation) }

    /// A placeholder, if the collection is missing and another attempt of this insert may have left receipts before it went.
    private func formerReceipts() throws(DocumentError) -> Collection? {
        guard operation.leavesInsertReceipts, try catalog.collection(namespace) == nil else { return nil }
        let schema: Schema = operation.node.schema
        guard let receipts = schema.table(namespace.database, CollectionTables.receiptsName) else { return nil }
        return try Collection(receipts, in: schema)
    }

    /// The outcomes of inserts, if their receipts have them all. A late attempt then need not create the collection again.
    private func answers(
        to inserts: some Sequence<DocumentChange?>,
        in receipts: TableSchema
    ) async throws(DocumentError) -> [Outcome]? {
        var outcomes: [Outcome] = []
        for insert in inserts {
            try operation.checkDeadline()
            guard let insert, let attempt = insert.attempt, insert.id.count <= DocumentRow.idSizeMax else { return nil }
            let key: [UInt8] = attempt.receiptKey(besides: DocumentRow.key(insert.id), isInsert: true)
            guard let stored = try await DocumentRow(operation.read(leading: [key], of: receipts, at: .quorum)[0]).document,
                try attempt.isSame(as: Receipt.number(in: stored)), let outcome = Receipt(stored).result
            else { return nil }
            outcomes.append(outcome)
            if isOrdered, outcome.isFailure { break }
        }
        return outcomes
    }

    /// Runs the only statement of a command.
    @inline(__always)
    func run(_ parsed: Result<WriteStatement, DocumentError>) async throws(DocumentError) -> Outcome {
        if case .success(let statement) = parsed {
            if let transaction = operation.transaction { return try await run(statement, in: transaction) }
            if var change = direct(statement), let collection = try? catalog.collection(namespace) {
                try catalog.requireReceipts(of: namespace.database, for: operation)
                change.attempt = attempt(0)
                let outcomes = try await DocumentWriter(collection, operation).apply([change], isOrdered: false)
                return withholdingValues(try outcomes[0].checkedResult())
            }
        }
        return try await run([parsed])[0]
    }

    /// - Parameter statements: each with its error if it could not be parsed.
    func run(_ statements: [Result<WriteStatement, DocumentError>]) async throws(DocumentError) -> [Outcome] {
        if let transaction = operation.transaction { return try await run(statements, in: transaction) }
        try catalog.requireReceipts(of: namespace.database, for: operation)
        var outcomes: [Outcome] = []
        while outcomes.count < statements.count {
            let next = try await run(statements[outcomes.count...])
            // What could not be parsed has not seen a document.
            outcomes += statements[outcomes.count].isFailure ? next : next.map(withholdingValues)
            if isOrdered, next.contains(where: \.isFailure) { break }
        }
        return outcomes
    }

    func withholdingValues(_ outcome: Outcome) -> Outcome {
        guard case .failure(let error) = outcome else { return outcome }
        return .failure(operation.withholdingValues(error, of: namespace))
    }

    /// Runs the leading statements that name their `_id` together, or else those that need a query.
    private func run(_ statements: ArraySlice<Result<WriteStatement, DocumentError>>) async throws(DocumentError) -> [Outcome] {
        let first: WriteStatement
        switch statements[statements.startIndex] {
        case .success(let statement): first = statement
        case .failure(let error): return [.failure(error)]
        }
        let found: Collection?
        do {
            found = first.upsert == nil ? try catalog.collection(namespace) : try await ensure()
        } catch {
            return try refusing(1, statementsWith: error)
        }
        if let found { return try await run(statements, on: found) }
        // Another attempt may arrive when the collection exists.
        guard operation.retry != nil, let placeholder = try await catalog.placeholder(for: namespace, operation) else {
            return [.success(WriteResult())]
        }
        let outcomes: [Outcome] = try await run(statements, on: placeholder)
        // If it exists by now, only its own Paxos rounds settle an attempt that is under way.
        guard let created = try catalog.collection(namespace) else { return outcomes }
        return try await run(statements, on: created)
    }

    private func run(
        _ statements: ArraySlice<Result<WriteStatement, DocumentError>>,
        on collection: Collection
    ) async throws(DocumentError) -> [Outcome] {
        try await commandReceipt?.register(in: collection)
        var changes: [DocumentChange] = []
        for (position, parsed) in zip(statements.indices, statements) {
            guard let statement = try? parsed.get(), var change = direct(statement) else { break }
            if collection.isPlaceholder, statement.upsert != nil { break }
            change.attempt = attempt(position)
            change.commandReceipt = commandReceipt
            changes.append(change)
        }
        let outcomes: [Outcome]
        if changes.isEmpty {
            let queried = StatementBatch(pending(statements, on: collection), isOrdered: isOrdered, on: collection, operation)
            outcomes = try await queried.run()
            if queried.hasUnrecordedFailure { return outcomes }
        } else {
            outcomes = try await apply(changes, with: DocumentWriter(collection, operation))
        }
        if isOrdered, operation.retry != nil, let failed = outcomes.firstIndex(where: \.isFailure) {
            try await skip(pending(statements.dropFirst(failed + 1), on: collection), on: collection)
        }
        return outcomes
    }

    /// The leading statements that fit a `StatementBatch`, up to the last that needs a query.
    private func pending(
        _ statements: ArraySlice<Result<WriteStatement, DocumentError>>,
        on collection: Collection
    ) -> [PendingStatement] {
        var pending: [PendingStatement] = []
        for (position, parsed) in zip(statements.indices, statements.prefix(StatementBatch.countMax)) {
            guard let statement = try? parsed.get(), !collection.isPlaceholder || statement.upsert == nil else { break }
            var change: DocumentChange? = direct(statement)
            change?.attempt = attempt(position)
            change?.commandReceipt = commandReceipt
            let pins: Pins? = change == nil ? attempt(position).map { Pins($0, operation, isDeletion: statement.isDeletion) } : nil
            pending.append(PendingStatement(statement, direct: change, pins: pins))
        }
        while pending.last?.direct != nil { pending.removeLast() }
        return pending
    }

    /// Stops other attempts of the statements behind a failure, which may have run them in one round with the one that failed.
    private func skip(_ statements: [PendingStatement], on collection: Collection) async throws(DocumentError) {
        guard !statements.isEmpty else { return }
        try await DocumentWriter(collection, operation).skip(statements.compactMap(\.direct))
        let pinned: [PendingStatement] = statements.filter { $0.direct == nil }
        for each in pinned { each.failure = DocumentWriter.skipped }
        _ = try await StatementBatch(pinned, isOrdered: false, on: collection, operation).run()
    }

    /// As in MongoDB, a write to a view fails each statement, and not the command.
    private func refusing(_ count: Int, statementsWith error: DocumentError) throws(DocumentError) -> [Outcome] {
        guard catalog.isView(namespace) else { throw error }
        return Array(repeating: .failure(error), count: isOrdered ? 1 : count)
    }

    /// The change of a statement whose filter names one `_id`.
    func direct(_ statement: WriteStatement) -> DocumentChange? {
        guard statement.query.hint == nil, let id = statement.query.filter.idKey, id.count <= DocumentRow.idSizeMax else {
            return nil
        }
        guard let update = statement.upsert else { return statement.change(id, in: namespace) }
        let runtime = operation.runtime
        return statement.change(id, in: namespace) { () throws(DocumentError) in
            try update.upserted(from: statement.query.filter) { runtime.newObjectID() }
        }
    }

    private func attempt(_ position: Int) -> Attempt? { operation.retry.map { Attempt($0, statement: firstPosition + position) } }
}

extension DocumentWriter.Outcome {
    /// Throws a failure that ends the command.
    func checkedResult() throws(DocumentError) -> StatementRunner.Outcome {
        if let error, error.endsCommand { throw error }
        switch self {
        case .done(let result): return .success(result)
        case .failed(let error): return .failure(error)
        case .repeated(let result): return result
        // Only tentative changes are ever stopped.
        case .stopped: throw DocumentError(.transactionTooOld, "this txnNumber was used for another statement")
        }
    }
}

extension Result {
    var isFailure: Bool { if case .failure = self { true } else { false } }
}

extension DocumentError {
    /// Whether it is no fault of one statement.
    var endsCommand: Bool { isTransient || [.maxTimeMSExpired, .interrupted, .transactionTooOld].contains(code) }
}
