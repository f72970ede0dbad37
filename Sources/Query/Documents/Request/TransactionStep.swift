// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

/// What makes a command part of a transaction: `lsid`, `txnNumber`, `autocommit` and `startTransaction`.
struct TransactionStep: Sendable {
    /// What a command is to a transaction.
    enum Role {
        case statement
        /// It runs at once, and an abort undoes it (`ProvisionalDefinitions`).
        case definition
        case ending
        /// It may be sent in a transaction, but cannot start one.
        case other

        /// Nil for a command that transactions refuse.
        init?(command: String) {
            switch command {
            case "find", "aggregate", "distinct", "insert", "update", "delete", "findAndModify", "bulkWrite": self = .statement
            case "create", "createIndexes": self = .definition
            case "commitTransaction", "abortTransaction": self = .ending
            case "getMore", "killCursors", "hello", "isMaster", "buildInfo", "connectionStatus": self = .other
            default: return nil
            }
        }
    }

    /// They write, or read something other than documents.
    private static let refusedStages: Set<String> = [
        "$out", "$merge", "$changeStream", "$collStats", "$indexStats", "$currentOp", "$listSearchIndexes", "$listSessions",
        "$listLocalSessions", "$planCacheStats", "$vectorSearch", "$search", "$searchMeta",
    ]

    let id: RetryID
    let isStart: Bool
    /// Whether it commits or aborts.
    let isEnd: Bool

    /// Nil for a command outside a transaction.
    init?(_ command: Command, _ arguments: Arguments, session: UUID?) throws(DocumentError) {
        let (autocommit, start): (Bool?, Bool?) = try (arguments.bool("autocommit"), arguments.bool("startTransaction"))
        guard autocommit != nil || start != nil else { return nil }
        func invalid(_ message: String) -> DocumentError { DocumentError(.invalidOptions, message) }
        guard autocommit == false else { throw invalid("the commands of a transaction need autocommit: false") }
        guard start != false else { throw invalid("startTransaction can only be true; leave it out after the first command") }
        guard let number = try arguments.count("txnNumber"), let session else {
            throw invalid("autocommit needs lsid and txnNumber")
        }
        let name: String = arguments.owner
        let role = command.transactionRole
        id = RetryID(session: session, number: Int64(number))
        isStart = start == true
        isEnd = role == .ending
        guard role == .statement || role == .definition || start == nil && role != nil else {
            let verb: String = role != nil ? "start" : "run in"
            let advice: String = name == "count" ? "; use countDocuments or the stage $count" : ""
            throw DocumentError(.notSupportedInTransaction, "\(name) cannot \(verb) a transaction\(advice)")
        }
        if let stage = try Self.refusedStage(arguments) {
            throw DocumentError(.notSupportedInTransaction, "\(stage) cannot run in a transaction")
        }
        guard isEnd || arguments.value("writeConcern") == nil else {
            throw invalid("writeConcern is not allowed within a transaction; give it to commitTransaction")
        }
        guard let concern = try arguments.document("readConcern"), !concern.isEmpty else { return }
        guard isStart else { throw invalid("only the first command of a transaction may have a readConcern") }
        if let level = concern["level"]?.asString, level == "available" || level == "linearizable" {
            throw invalid("the read concern of a transaction is 'local', 'majority' or 'snapshot', got '\(level)'")
        }
    }

    /// The part of an `aggregate` that cannot read a snapshot, if there is one.
    static func refusedStage(_ arguments: Arguments) throws(DocumentError) -> String? {
        guard arguments.owner == "aggregate" else { return nil }
        if arguments.value("explain") == true { return "explain" }
        return try arguments.array("pipeline")?.compactMap { $0.asDocument?.first?.name }.first(where: refusedStages.contains)
    }
}
