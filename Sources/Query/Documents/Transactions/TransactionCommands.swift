// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node

/// `commitTransaction` and `abortTransaction`, on the node that has the transaction or on any other.
///
/// A client that gets no answer to its commit sends it again, perhaps to another node. If it is told of an abort, its driver runs the
/// whole transaction again. So a wrong "aborted" would apply the writes twice.
///
/// The outcome is therefore stored as a receipt in the transaction's *home*, the first database that it wrote. Each reply gives the
/// driver a `recoveryToken` with the home and the start time, and the driver returns that with its commit.
///
/// Invariants:
/// 1. Only the command that has the transaction's turn (`OpenTransactions`) commits it, and it ends the transaction on every path.
///    So the writes are sent once, and a repeated commit only asks for the outcome.
/// 2. An abort is reported only if the writes can never be applied. Asking the home aborts a transaction that is undecided.
/// 3. If the home does not answer, the error makes drivers repeat the commit, and not the transaction.
/// 4. A missing receipt proves nothing once it may have expired or been dropped. If the token shows that, drivers repeat neither.
///    Drivers of a replica set send no token, so the age of their transaction is judged by when it can have become unknown.
enum TransactionCommands {
    typealias Ending = OpenTransactions.Ending

    static let all: [Command] = [
        Command("commitTransaction", needs: .login, fields: ["recoveryToken"], isAdminOnly: true, isWrite: true, run: commit),
        Command("abortTransaction", needs: .login, fields: ["recoveryToken"], isAdminOnly: true, isWrite: true, run: abort),
    ]

    /// For so many milliseconds after its start, a transaction without a receipt is known not to have committed.
    private static let recoveryTime: Int64 = 3_600_000

    private static func commit(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (step, token): (TransactionStep, Arguments) = try arguments(invocation)
        let ending: Ending
        switch try await invocation.service.transactions.takeTurn(step, invocation) {
        case .open(let transaction): ending = try await commit(transaction, invocation.operation)
        case .ended(let known): ending = try await resolve(known, of: step.id, invocation.operation)
        case .unknown: ending = try await recover(step.id, token: token, invocation)
        }
        guard case .committed(let time) = ending else { throw ending.refusal(of: step.id) }
        if let time { invocation.operation.noteTime(time) }
        return Document()
    }

    private static func abort(_ invocation: Invocation) async throws(DocumentError) -> Document {
        let (step, token): (TransactionStep, Arguments) = try arguments(invocation)
        switch try await invocation.service.transactions.takeTurn(step, invocation) {
        case .open(let transaction): invocation.service.transactions.end(transaction, .aborted("its client aborted it"))
        case .ended(let known): throw try await resolve(known, of: step.id, invocation.operation).refusal(of: step.id)
        case .unknown: throw try await recover(step.id, token: token, invocation).refusal(of: step.id)
        }
        return Document()
    }

    private static func arguments(_ invocation: Invocation) throws(DocumentError) -> (TransactionStep, token: Arguments) {
        guard let step = invocation.step else {
            throw DocumentError(125, "\(invocation.arguments.owner) needs a transaction: lsid, txnNumber and autocommit: false")
        }
        return (step, Arguments(try invocation.arguments.document("recoveryToken") ?? Document(), of: "recoveryToken"))
    }

    private static func commit(_ transaction: Transaction, _ operation: Operation) async throws(DocumentError) -> Ending {
        let registry: OpenTransactions = operation.service.transactions
        assert(registry.isActive(transaction), "a commit has its transaction's turn")
        defer { assert(registry.transaction(of: transaction.id.session) !== transaction, "a commit ends its transaction") }
        // Without a home it has only read, and there is nothing to decide.
        guard let homeDatabase = transaction.homeDatabase ?? transaction.defined.first?.keyspace else {
            registry.end(transaction, .committed(at: transaction.snapshot.time))
            return .committed(at: transaction.snapshot.time)
        }
        let failure: DocumentError
        do throws(DocumentError) {
            // Writes that were made without a history have no records, and so would be left out of the commit.
            if let buffer = transaction.buffers.first(where: { !$0.stored.isEmpty && $0.collection.history == nil }) {
                throw .writeConflict("the history of \(buffer.view.namespace) was turned off")
            }
            switch try await TransactionCommit(transaction, operation).run(in: homeDatabase) {
            case .committed(let time):
                registry.end(transaction, .committed(at: time))
                return .committed(at: time)
            case .aborted(let error?) where !error.isOfOldSchema: throw DocumentError(error)
            case .aborted:
                throw .writeConflict(
                    "a document, unique value or index has changed since the transaction's snapshot; a plain write waits at most "
                        + "\(operation.runtime.settings.intentWait / 1_000_000) ms for a transaction (document_transaction_wait)"
                )
            // The simulator plants this bug, to prove that its checks notice a breach of invariant 2.
            case .unknown where operation.runtime.planted.contains(.conflictWithoutReceipt): throw .writeConflict("it timed out")
            case .unknown(let error):
                // It is not thrown here, since `catch` records an abort.
                registry.end(transaction, .inDoubt(homeDatabase: homeDatabase, started: transaction.startTime / 1000))
                failure = unknown(error)
            }
        } catch {
            registry.end(
                transaction,
                .aborted("its commit failed: \(error.shortMessage)"),
                isConflict: error.code == .writeConflict
            )
            failure = error.inTransaction
        }
        throw failure
    }

    /// Replaces a doubt by the outcome that the home knows now.
    private static func resolve(_ ending: Ending, of id: RetryID, _ operation: Operation) async throws(DocumentError) -> Ending {
        guard case .inDoubt(let homeDatabase, let started) = ending else { return ending }
        return try await outcome(of: id, in: homeDatabase, started: started, operation)
    }

    /// Finds the outcome of a transaction that another node has run, or this one before a restart.
    private static func recover(_ id: RetryID, token: Arguments, _ invocation: Invocation) async throws(DocumentError) -> Ending {
        let operation = invocation.operation
        if let homeDatabase = try token.string("database") {
            let started: Int64? = if case .date(let time) = token.value("started") { time } else { nil }
            return try await outcome(of: id, in: homeDatabase, started: started, operation)
        }
        // Without a token, any database may be the home. A node that has not heard of that one would report an abort.
        do throws(ProxyError) { try await operation.proxy.catchUpWithMajority() } catch { throw unknown(error) }
        let schema: Schema = operation.node.schema
        var doubt: ProxyError?
        for homeDatabase in schema.keyspaceNames where TrackedKeyspace(homeDatabase, in: schema) != nil {
            switch await operation.proxy.outcome(of: id.groupID, homeKeyspace: homeDatabase) {
            case .committed(let time): return .committed(at: time)
            case .unknown(let error): doubt = error
            case .aborted: break
            }
        }
        if let doubt { throw unknown(doubt) }
        guard !mayHaveExpired(started: latestStart(invocation), operation) else { throw forgotten(id) }
        return .aborted("no node has committed it")
    }

    /// The latest time at which the transaction of a command without a token can have begun, in milliseconds since 1970.
    ///
    /// Nil if nothing limits it. Each reply of the transaction has given its client a cluster time.
    private static func latestStart(_ invocation: Invocation) -> Int64? {
        let service = invocation.service
        let limits = [invocation.clientTime, service.getsAllTransactions ? service.transactions.latestUnknownStart : 0]
        return limits.filter { $0 > 0 }.min().map { $0 / 1000 }
    }

    private static func mayHaveExpired(started: Int64?, _ operation: Operation) -> Bool {
        started.map { $0 < operation.now - recoveryTime } ?? false
    }

    /// Asks the transaction's home, which aborts it unless it is decided.
    ///
    /// - Parameter started: in milliseconds since 1970.
    static func outcome(
        of id: RetryID,
        in homeDatabase: String,
        started: Int64?,
        _ operation: Operation
    ) async throws(DocumentError) -> Ending {
        switch await operation.proxy.outcome(of: id.groupID, homeKeyspace: homeDatabase) {
        case .committed(let time): return .committed(at: time)
        case .unknown(let error): throw unknown(error)
        case .aborted: break
        }
        guard TrackedKeyspace(homeDatabase, in: operation.node.schema) != nil else {
            throw forgotten(id, because: "the database \(ExtendedJSON.quoted(homeDatabase)) is gone")
        }
        guard !mayHaveExpired(started: started, operation) else { throw forgotten(id) }
        return .aborted("no node has committed it")
    }

    /// It has no label, so that no driver runs the transaction again.
    private static func forgotten(_ id: RetryID, because reason: String = "outcomes are kept for an hour") -> DocumentError {
        DocumentError(.noSuchTransaction, "it is not known whether transaction \(id.number) has committed: \(reason)")
    }

    /// On these labels drivers send the commit again.
    private static func unknown(_ error: ProxyError) -> DocumentError {
        let code: ErrorCode = error.kind == .timeout ? .exceededTimeLimit : .hostUnreachable
        return DocumentError(code, "the transaction may have committed; commit it again to find out: \(error.description)")
            .labeled(["RetryableWriteError", "UnknownTransactionCommitResult"])
    }
}
