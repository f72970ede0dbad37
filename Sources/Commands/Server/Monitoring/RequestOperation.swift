// SPDX-License-Identifier: Apache-2.0

import Bytes
import CQL
import CQLProtocol

/// What a client's request does: the labels `protocol` and `operation`.
enum RequestOperation: Int, CaseIterable, Sendable {
    case read, rangeRead, serialRead, write, conditionalWrite, prepare, otherCQL
    case find, getMore, aggregate, count, distinct, insert, update, delete, findAndModify, bulkWrite, otherCommand

    init(_ kind: StatementKind) {
        switch kind {
        case .read: self = .read
        case .rangeRead: self = .rangeRead
        case .serialRead: self = .serialRead
        case .write: self = .write
        case .conditionalWrite: self = .conditionalWrite
        }
    }

    /// Of a document command; nil for the heartbeats of drivers, which are not counted.
    init?(command: String) {
        switch command {
        case "find": self = .find
        case "insert": self = .insert
        case "update": self = .update
        case "delete": self = .delete
        case "getMore": self = .getMore
        case "aggregate": self = .aggregate
        case "count": self = .count
        case "distinct": self = .distinct
        case "findAndModify", "findandmodify": self = .findAndModify
        case "bulkWrite": self = .bulkWrite
        case "hello", "isMaster", "ismaster": return nil
        default: self = .otherCommand
        }
    }

    var protocolName: String { rawValue <= Self.otherCQL.rawValue ? "cql" : "mongodb" }

    var name: String {
        switch self {
        case .read: "read"
        case .rangeRead: "range_read"
        case .serialRead: "serial_read"
        case .write: "write"
        case .conditionalWrite: "conditional_write"
        case .prepare: "prepare"
        case .find: "find"
        case .getMore: "getMore"
        case .aggregate: "aggregate"
        case .count: "count"
        case .distinct: "distinct"
        case .insert: "insert"
        case .update: "update"
        case .delete: "delete"
        case .findAndModify: "findAndModify"
        case .bulkWrite: "bulkWrite"
        case .otherCQL, .otherCommand: "other"
        }
    }
}

/// What is known of a CQL request when it arrives, to name the operation if the outcome does not, as after a refusal.
///
/// It holds no references, so that it costs a request nothing.
enum RequestSubject {
    case statement(StatementKind?)
    case prepared(high: UInt64, low: UInt64)
    case prepare

    init(prepared id: ByteView) {
        self =
            id.count == 16
            ? .prepared(high: id.loadBigEndian(0, as: UInt64.self), low: id.loadBigEndian(8, as: UInt64.self)) : .statement(nil)
    }

    init(_ request: Request) {
        switch request {
        case .query(let text, _): self = .statement(StatementText.kind(of: text))
        case .execute(let id, _, _): self = id.bytes.withView { RequestSubject(prepared: $0) }
        case .batch: self = .statement(.write)
        case .prepare: self = .prepare
        default: self = .statement(nil)
        }
    }

    /// A statement that succeeds without a kind has touched no stored table.
    func operation(hasFailed: Bool, _ processor: QueryProcessor) -> RequestOperation {
        let kind: StatementKind?
        switch self {
        case .prepare: return .prepare
        case .statement(let known): kind = hasFailed ? known : nil
        case .prepared(let high, let low):
            kind = hasFailed ? processor.text(of: StatementID(high: high, low: low)).flatMap(StatementText.kind) : nil
        }
        return kind.map { RequestOperation($0) } ?? .otherCQL
    }
}
