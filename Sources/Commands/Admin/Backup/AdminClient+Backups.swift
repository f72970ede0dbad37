// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Foundation
import Model

/// The reads that backups and restores have in common.
extension AdminClient {
    typealias Arguments = [String: AdminRequest.Value]
    /// The changes of a database after one time and up to another.
    typealias Span = (database: String, after: Int64, until: Int64)

    /// Sends a step of a restore, and returns at once.
    func start(_ request: AdminRequest) -> Task<RestoreStep, any Error> {
        Task { try Self.decode(RestoreStep.self, await call(request)) }
    }

    /// A `call` that returns when its task is cancelled, while the node goes on.
    func cancellableCall<Answer: Decodable & Sendable>(_ command: String, _ arguments: Arguments) async throws -> Answer {
        let (answers, end) = AsyncThrowingStream.makeStream(of: Answer.self)
        Task {
            do {
                let answer: Answer = try await call(command, arguments)
                end.yield(answer)
            } catch {
                end.finish(throwing: error)
            }
        }
        for try await answer in answers { return answer }
        throw CancellationError()
    }

    /// The schema of some keyspaces, or of all with the roles.
    ///
    /// - Parameter hidden: includes temporary collections, and dropped ones that are kept for the history.
    func schema(of keyspaces: [String], hidden: Bool = false) async throws -> (answer: BackupSchema, schema: Schema) {
        var arguments: [String: AdminRequest.Value] = ["keyspaces": .texts(keyspaces)]
        if hidden { arguments["hidden"] = .flag(true) }
        let answer: BackupSchema = try await call("backupschema", arguments)
        return (answer, try Schema(Self.bytes(answer.schema) + Self.bytes(answer.roles ?? "")))
    }

    /// The same if named keyspaces may be missing. The answer then has only their CQL statements.
    func existingSchema(of keyspaces: [String], hidden: Bool = false) async throws -> (answer: BackupSchema, schema: Schema) {
        guard !keyspaces.isEmpty else { return try await schema(of: [], hidden: hidden) }
        var statements = ""
        var edits: [SchemaEdit] = []
        for name in Set(keyspaces).sorted() {
            do {
                let part = try await schema(of: [name], hidden: hidden)
                statements += part.answer.statements
                edits += part.schema.edits
            } catch AdminError.refused(let failure) where failure.kind == .badRequest {
                continue
            }
        }
        return (BackupSchema(schema: "", statements: statements), Schema(edits))
    }

    /// The bytes that the node has of some tables, by id. Empty if no progress line needs them, or the node is too old.
    func sizes(of tables: [TableSchema]) async -> [String: Int] {
        guard Terminal.isSeen, tables.count > 1 else { return [:] }
        let arguments: Arguments = ["keyspaces": .texts(Set(tables.map(\.keyspace)).sorted()), "sizes": .flag(true)]
        let answer: BackupSchema? = try? await call("backupschema", arguments)
        return answer?.sizes ?? [:]
    }

    /// A time after all acknowledged writes, up to which the histories of some keyspaces, or of all, can be read.
    func closedTime(of keyspaces: [String], startingHistories: Bool = false) async throws -> BackupTime {
        var arguments: [String: AdminRequest.Value] = ["keyspaces": .texts(keyspaces)]
        if startingHistories { arguments["start"] = .flag(true) }
        return try await call("backuptime", arguments)
    }

    /// Passes the pages of a command that reads a history, and returns false if that does not have them all.
    func readPages(
        _ command: String,
        _ span: Span,
        _ others: Arguments = [:],
        _ body: (HistoryPage) throws -> Void
    ) async throws -> Bool {
        var arguments = others
        arguments["keyspace"] = .text(span.database)
        arguments["after"] = .text(String(span.after))
        arguments["until"] = .text(String(span.until))
        repeat {
            let page: HistoryPage = try await call(command, arguments)
            if page.isLost { return false }
            try body(page)
            arguments["from"] = page.next.map { .text($0) }
        } while arguments["from"] != nil
        return true
    }

    /// The same for records and their times. `tables` are the ids of those whose writes are wanted; nil for all.
    @discardableResult
    func readRecords(
        _ span: Span,
        image: String = "after",
        tables: [Model.UUID]? = [],
        _ body: ([BackupRecord], [ChangeTime]) throws -> Void
    ) async throws -> Bool {
        let ids = tables?.map(\.description) ?? []
        return try await readPages("backuprecords", span, ["image": .text(image), "all": .flag(tables == nil), "ids": .texts(ids)])
        {
            try body(BackupRecord.decoded(Self.bytes($0.records ?? "") + Self.bytes($0.definitions ?? "")), $0.times ?? [])
        }
    }

    /// The present rows of a table, from a majority of the replicas. `afterPage` runs before a page's rows are returned.
    func rows(of table: TableSchema, afterPage: @escaping () async throws -> Void = {}) -> EntryReader {
        let pages = TablePages(table, at: "quorum", self)
        return EntryReader(blocks: {
            guard let page = try await pages.next() else { return nil }
            try await afterPage()
            return page.blocks.reduce(into: [UInt8]()) { $0 += $1 }
        })
    }

    static func bytes(_ base64: String) throws(AdminFailure) -> [UInt8] {
        guard let data = Data(base64Encoded: base64) else { throw AdminFailure(.failed, "the node's answer is not base64") }
        return Array(data)
    }
}

extension BackupTime {
    /// The time from which a database's history is complete; nil if it has none.
    func horizon(of database: String) -> Int64? { zip(databases, horizons ?? []).first { $0.0 == database }?.1 }

    func requireRecords() throws(AdminFailure) {
        guard horizons != nil else { throw AdminFailure(.failed, "the node cannot give its history to this command; upgrade it") }
    }
}
