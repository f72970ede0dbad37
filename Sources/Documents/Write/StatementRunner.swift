// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model

/// Runs the statements of one write command on one collection.
///
/// Results come in the order of the statements. Those of an ordered command end at the first failure, or with its batch.
/// A failure of the node or the cluster is thrown, since the command as a whole can be retried.
struct StatementRunner {
    typealias Outcome = Result<WriteResult, DocumentError>

    let namespace: Namespace
    let operation: Operation
    var isOrdered = true
    /// The position of the first statement in its command.
    var firstPosition = 0

    private var catalog: Catalog { operation.service.catalog }

    func insert(_ documents: [Document], keepsEmptyTimestamps: Bool = false) async throws(DocumentError) -> [Outcome] {
        let collection: Collection
        do { collection = try await catalog.ensure(namespace, for: operation) } catch {
            return try refusing(documents.count, statementsWith: error)
        }
        var first = operation.service.newObjectID(count: documents.count)
        // A retry must give its documents the same ids.
        if let attempt = attempt(0), documents.contains(where: { $0.field("_id") == nil }) {
            first = try await Pins(attempt, operation).firstID(proposing: first, in: collection)
        }
        let now = keepsEmptyTimestamps ? nil : operation.now
        func stored(_ position: Int) throws(DocumentError) -> Document {
            try StoredDocument.prepare(documents[position], now: now) {
                ObjectID(seconds: first.seconds, rest: first.rest &+ UInt64(position))
            }
        }
        func change(_ position: Int) throws(DocumentError) -> DocumentChange {
            DocumentChange(inserting: try stored(position), in: namespace, attempt: attempt(position))
        }
        let writer: DocumentWriter = DocumentWriter(collection, operation)
        if documents.count == 1, let change = try? change(0) { return [try await writer.apply(change).checkedResult()] }
        var outcomes: [Outcome] = []
        while documents.count - outcomes.count >= BulkInsert.countMin {
            try operation.checkDeadline()
            let start: Int = outcomes.count
            let rest = (start..<documents.count).lazy.map { try? stored($0) }
            let bulk: BulkInsert? = BulkInsert(rest, firstStatement: firstPosition + start, into: writer.collection, operation)
            guard let isInserted = try await bulk?.run(isOrdered: isOrdered), !isInserted.isEmpty else { break }
            outcomes += repeatElement(.success(WriteResult(count: 1)), count: isInserted.count)
            let others: [Int] = (start..<outcomes.count).filter { !isInserted[$0 - start] }
            for (position, outcome) in zip(others, try await writer.apply(others.map(change), isOrdered: false)) {
                outcomes[position] = try outcome.checkedResult()
            }
            guard isOrdered, others.contains(where: { outcomes[$0].isFailure }) else { continue }
            try await writer.skip((outcomes.count..<documents.count).lazy.compactMap { try? change($0) })
            return outcomes
        }
        var batch = Batch(runner: self, collection: writer.collection)
        for position in outcomes.count..<documents.count {
            do throws(DocumentError) {
                batch.add(try change(position))
            } catch {
                batch.add(error)
                if isOrdered { break }
            }
        }
        return batch.isEmpty ? outcomes : try await outcomes + batch.run()
    }

    /// - Parameter statements: each with its error if it could not be parsed.
    func run(_ statements: [Result<WriteStatement, DocumentError>]) async throws(DocumentError) -> [Outcome] {
        if statements.count == 1, case .success(let statement) = statements[0], var change = direct(statement),
            let collection = try? catalog.collection(namespace)
        {
            change.attempt = attempt(0)
            return [withholdingValues(try await DocumentWriter(collection, operation).apply(change).checkedResult())]
        }
        var outcomes: [Outcome] = []
        while outcomes.count < statements.count {
            let next = try await run(statements[outcomes.count...])
            // What could not be parsed has not seen a document.
            outcomes += statements[outcomes.count].isFailure ? next : next.map(withholdingValues)
            if isOrdered, next.contains(where: \.isFailure) { break }
        }
        return outcomes
    }

    private func withholdingValues(_ outcome: Outcome) -> Outcome {
        outcome.mapError { operation.withholdingValues($0, of: namespace) }
    }

    /// Runs the leading statements that name their `_id` together, or else the first one alone.
    private func run(_ statements: ArraySlice<Result<WriteStatement, DocumentError>>) async throws(DocumentError) -> [Outcome] {
        let first: WriteStatement
        switch statements[statements.startIndex] {
        case .success(let statement): first = statement
        case .failure(let error): return [.failure(error)]
        }
        let found: Collection?
        do {
            found = first.upsert == nil ? try catalog.collection(namespace) : try await catalog.ensure(namespace, for: operation)
        } catch {
            return try refusing(1, statementsWith: error)
        }
        if let found { return try await run(statements, first: first, on: found) }
        // Another attempt may arrive when the collection exists.
        guard operation.retry != nil, let placeholder = try await catalog.placeholder(for: namespace, operation) else {
            return [.success(WriteResult())]
        }
        let outcomes: [Outcome] = try await run(statements, first: first, on: placeholder)
        // If it exists by now, only its own Paxos rounds settle an attempt that is under way.
        guard let created = try catalog.collection(namespace) else { return outcomes }
        return try await run(statements, first: first, on: created)
    }

    private func run(
        _ statements: ArraySlice<Result<WriteStatement, DocumentError>>,
        first: WriteStatement,
        on collection: Collection
    ) async throws(DocumentError) -> [Outcome] {
        var batch = Batch(runner: self, collection: collection)
        for (position, parsed) in zip(statements.indices, statements) {
            guard let statement = try? parsed.get(), var change = direct(statement) else { break }
            if collection.isPlaceholder, statement.upsert != nil { break }
            change.attempt = attempt(position)
            batch.add(change)
        }
        guard batch.isEmpty else { return try await batch.run() }
        do throws(DocumentError) {
            let writer = DocumentWriter(collection, operation)
            if first.isMulti, case let result = try await runOnAll(first, writer), result.count > 0 || first.upsert == nil {
                return [.success(result)]
            }
            return [.success(try await runOnFirst(first, attempt(statements.startIndex), writer))]
        } catch {
            guard !error.endsCommand else { throw error }
            return [.failure(error)]
        }
    }

    /// As in MongoDB, a write to a view fails each statement, and not the command.
    private func refusing(_ count: Int, statementsWith error: DocumentError) throws(DocumentError) -> [Outcome] {
        guard catalog.isView(namespace) else { throw error }
        return Array(repeating: .failure(error), count: isOrdered ? 1 : count)
    }

    /// The change of a statement whose filter names one `_id`.
    private func direct(_ statement: WriteStatement) -> DocumentChange? {
        guard statement.query.hint == nil, let id = statement.query.filter.idKey, id.count <= DocumentRow.idSizeMax else {
            return nil
        }
        guard let update = statement.upsert else { return statement.change(id, in: namespace) }
        let service = operation.service
        return statement.change(id, in: namespace) { () throws(DocumentError) in
            try update.upserted(from: statement.query.filter) { service.newObjectID() }
        }
    }

    private func runOnAll(_ statement: WriteStatement, _ writer: DocumentWriter) async throws(DocumentError) -> WriteResult {
        let matches = QueryStream(statement.selection, on: .collection(writer.collection), operation)
        // An update may move a document ahead of the scan of an index.
        var seen: Set<[UInt8]> = []
        let memory: MemoryReservation = MemoryReservation(operation.pool.memory, .stages)
        var (total, seenSize) = (WriteResult(), 0)
        while let documents = try await matches.next(wanted: .max) {
            // Others get their turn for large documents between two pages.
            defer { if operation.hasTurn { operation.releaseMemory() } }
            var ids = documents.map(DocumentRow.id)
            if matches.mayRevisit, !statement.isDeletion {
                seenSize += ids.reduce(0) { $0 + $1.count + 64 }
                // Part of the statement may be applied, so the error is not one on which drivers retry.
                guard seenSize < 1 << 20 || memory.resize(to: seenSize) else {
                    let shortage: MemoryShortage = memory.budget.shortage(of: seenSize, for: .stages)
                    throw DocumentError(.exceededMemoryLimit, "after \(total.count) documents, \(shortage); hint the index _id_")
                }
                ids = ids.filter { seen.insert($0).inserted }
            }
            for outcome in try await writer.apply(ids.map { statement.change($0, in: namespace) }, isOrdered: true) {
                let result = try outcome.result.get()
                total.count += result.count
                total.modified += result.modified
            }
        }
        return total
    }

    /// Chooses the first match, or the document to insert, and again as long as other writers get there first.
    private func runOnFirst(
        _ statement: WriteStatement,
        _ attempt: Attempt?,
        _ writer: DocumentWriter
    ) async throws(DocumentError) -> WriteResult {
        var pins = attempt.map { Pins($0, operation, isDeletion: statement.isDeletion) }
        var duplicate: DocumentError?
        var failure: DocumentError?
        var rounds = 0
        while true {
            if rounds > 2 { try await operation.backOff(attempt: min(rounds - 3, 3)) }
            rounds += 1
            var choice: (change: DocumentChange, isInsert: Bool)?
            do throws(DocumentError) {
                if failure == nil { choice = try await choose(for: statement, in: writer.collection, mayInsert: duplicate == nil) }
            } catch {
                guard !error.endsCommand else { throw error }
                failure = error
            }
            let ending: Outcome = (failure ?? duplicate).map(Outcome.failure) ?? .success(WriteResult())
            var change: DocumentChange
            if let choice {
                change = choice.change
                change.isTentative = true
            } else {
                guard let id = pins?.noDocument else { return try ending.get() }
                change = DocumentChange(id: id, isDeletion: statement.isDeletion) { (_) throws(DocumentError) in
                    (.keep, try ending.get())
                }
            }
            switch try await pins?.pin(change.id, in: writer.collection) {
            case .repeated(let result): return try result.get()
            case .cleared: continue
            case .pinned(let pinned): change.attempt = pinned
            case nil: break
            }
            switch try await writer.apply(change) {
            case .repeated(let result): return try result.get()
            case .done(let result) where result.count > 0 || choice == nil: return result
            case .failed(let error) where error.endsCommand || choice == nil: throw error
            // An upsert that loses a race on a unique index may match the winner's document.
            case .failed(let error) where error.code == .duplicateKey && choice?.isInsert == true: duplicate = error
            case .failed(let error): failure = error
            case .done, .stopped: duplicate = nil
            }
        }
    }

    /// The change of the first match, or else the insert of an upsert; nil if there is neither.
    private func choose(
        for statement: WriteStatement,
        in collection: Collection,
        mayInsert: Bool
    ) async throws(DocumentError) -> (change: DocumentChange, isInsert: Bool)? {
        guard !collection.isPlaceholder else { return nil }
        if let match = try await QueryStream(statement.selection, on: .collection(collection), operation).first() {
            return (statement.change(DocumentRow.id(of: match), in: namespace), false)
        }
        guard mayInsert, let update = statement.upsert else { return nil }
        let new: Document = try await operation.run { () throws(DocumentError) in
            try update.upserted(from: statement.query.filter) { operation.service.newObjectID() }
        }
        return (statement.change(DocumentRow.id(of: new), in: namespace) { new }, true)
    }

    private func attempt(_ position: Int) -> Attempt? { operation.retry.map { Attempt($0, statement: firstPosition + position) } }

    /// Changes that are applied together, and the errors of the statements between them.
    private struct Batch {
        let runner: StatementRunner
        let collection: Collection
        private var changes: [DocumentChange] = []
        private var errors: [DocumentError?] = []

        init(runner: StatementRunner, collection: Collection) {
            self.runner = runner
            self.collection = collection
        }

        var isEmpty: Bool { errors.isEmpty }

        mutating func add(_ change: DocumentChange) {
            changes.append(change)
            errors.append(nil)
        }

        mutating func add(_ error: DocumentError) { errors.append(error) }

        func run() async throws(DocumentError) -> [Outcome] {
            var applied = try await DocumentWriter(collection, runner.operation).apply(changes, isOrdered: runner.isOrdered)[...]
            var outcomes: [Outcome] = []
            for error in errors {
                if error != nil, runner.isOrdered, outcomes.contains(where: \.isFailure) { break }
                guard let outcome = error.map(Outcome.failure) ?? applied.popFirst()?.result else { break }
                if case .failure(let error) = outcome, error.endsCommand { throw error }
                outcomes.append(outcome)
            }
            return outcomes
        }
    }
}

extension DocumentWriter.Outcome {
    /// Only pinned attempts are ever stopped.
    fileprivate var result: StatementRunner.Outcome {
        switch self {
        case .done(let result): .success(result)
        case .failed(let error): .failure(error)
        case .repeated(let result): result
        case .stopped: .failure(DocumentError(.transactionTooOld, "this txnNumber was used for another statement"))
        }
    }

    /// Throws a failure that ends the command.
    fileprivate func checkedResult() throws(DocumentError) -> StatementRunner.Outcome {
        let result: StatementRunner.Outcome = result
        if case .failure(let error) = result, error.endsCommand { throw error }
        return result
    }
}

extension Result {
    var isFailure: Bool { if case .failure = self { true } else { false } }
}

extension DocumentError {
    /// Whether it is no fault of one statement.
    var endsCommand: Bool { isTransient || [.maxTimeMSExpired, .interrupted, .transactionTooOld].contains(code) }
}
