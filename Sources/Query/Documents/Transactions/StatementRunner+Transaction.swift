// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment

extension StatementRunner {
    /// Inserts documents in a transaction. The outcomes end with the first failure.
    func insert(_ documents: [Document], clock: ServerTime?, in transaction: Transaction) async throws(DocumentError) -> [Outcome] {
        var outcomes: [Outcome] = []
        do throws(DocumentError) {
            guard let writer = try await TransactionWriter(namespace, creates: true, transaction, operation) else { return [] }
            defer { outcomes = writer.results.map(Outcome.success) }
            while writer.results.count < documents.count {
                let part = Array(documents[writer.results.count...].prefix(TransactionWriter.batchMax))
                var invalid: DocumentError?
                let changes: [DocumentChange] = try await operation.compactMap(part, size: \.size) {
                    (document) throws(DocumentError) in
                    guard invalid == nil else { return nil }
                    do throws(DocumentError) {
                        let stored = try StoredDocument.prepare(document, clock: clock) { operation.runtime.newObjectID() }
                        return DocumentChange(inserting: stored, in: namespace, attempt: nil)
                    } catch {
                        try charge(0)
                        invalid = error
                        return nil
                    }
                }
                if documents.count == 1, let only = changes.first { return [.success(try await writer.apply(only))] }
                try await writer.apply(changes)
                if let invalid { throw invalid }
            }
        } catch {
            outcomes.append(try failing(transaction, with: error))
        }
        return outcomes
    }

    /// Runs the only update or delete of a command in a transaction.
    func run(_ statement: WriteStatement, in transaction: Transaction) async throws(DocumentError) -> Outcome {
        do throws(DocumentError) {
            let writer = try await TransactionWriter(namespace, creates: statement.upsert != nil, transaction, operation)
            return .success(try await writer?.run(statement, direct: direct(statement)) ?? WriteResult())
        } catch {
            return withholdingValues(try failing(transaction, with: error))
        }
    }

    /// Runs updates and deletes in a transaction. The outcomes end with the first failure.
    func run(
        _ statements: [Result<WriteStatement, DocumentError>],
        in transaction: Transaction
    ) async throws(DocumentError) -> [Outcome] {
        var outcomes: [Outcome] = []
        do throws(DocumentError) {
            while outcomes.count < statements.count {
                let creates: Bool = try statements[outcomes.count].get().upsert != nil
                guard let writer = try await TransactionWriter(namespace, creates: creates, transaction, operation) else {
                    outcomes.append(.success(WriteResult()))
                    continue
                }
                defer { outcomes += writer.results.map(Outcome.success) }
                var batch: [TransactionWriter.Statement] = []
                for parsed in statements[outcomes.count...].prefix(TransactionWriter.batchMax) {
                    guard case .success(let statement) = parsed else { break }
                    batch.append((statement, direct(statement)))
                }
                try await writer.run(batch)
            }
        } catch {
            let outcome: Outcome = try failing(transaction, with: error)
            // What could not be parsed has not seen a document.
            let isUnparsed: Bool = statements.dropFirst(outcomes.count).first?.isFailure == true
            outcomes.append(isUnparsed ? outcome : withholdingValues(outcome))
        }
        return outcomes
    }

    /// Throws what is no fault of the statement, since drivers look for labels only in the errors of commands.
    private func failing(_ transaction: Transaction, with error: DocumentError) throws(DocumentError) -> Outcome {
        guard error.isWriteError else { throw error }
        transaction.failure = error
        return .failure(error)
    }
}
