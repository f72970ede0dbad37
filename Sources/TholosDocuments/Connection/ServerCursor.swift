// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import MongoProtocol
internal import TholosClient

/// A cursor on one node, which is closed there when this is released.
final class ServerCursor {
    private let session: DocumentSession
    private let transaction: TholosTransaction?
    private let node: String
    private var cursor: DocumentCursor
    /// After a failure a batch may be lost, so the cursor must not go on.
    private var failure: TholosError?
    /// The field `cursor` of the last reply.
    private(set) var details: Document

    init(
        _ command: DocumentSession.Command,
        in session: DocumentSession,
        transaction: TholosTransaction? = nil
    ) async throws(TholosError) {
        let reply = if let transaction { try await transaction.run(command) } else { try await session.run(command) }
        self.session = session
        self.transaction = transaction
        node = reply.node
        cursor = DocumentCursor(reply.document)
        details = reply.document["cursor"]?.asDocument ?? [:]
    }

    deinit {
        // The end of a transaction closes its cursors.
        guard let kill = cursor.kill, transaction == nil else { return }
        let command = DocumentSession.Command(body: kill, database: cursor.database)
        Task { [session, node] in try? await session.send(command, to: node) }
    }

    /// The next document of the present batch.
    func take() -> Document? { cursor.take(1).first }

    /// Replaces the batch with the next one; false if there is none. A change stream waits up to `wait` for an event.
    func advance(wait: Duration = .zero) async throws(TholosError) -> Bool {
        if let failure { throw failure }
        guard let getMore = cursor.getMore else { return false }
        let command = DocumentSession.Command(body: getMore, database: cursor.database)
        let fields: Document = wait == .zero ? [:] : ["maxTimeMS": .integer(Int(wait / .milliseconds(1)))]
        do throws(TholosError) {
            let reply =
                if let transaction {
                    try await transaction.run(command).document
                } else {
                    try await session.send(command, adding: fields, to: node, wait: wait)
                }
            cursor = DocumentCursor(reply)
            details = reply["cursor"]?.asDocument ?? [:]
            return true
        } catch {
            failure = error
            throw error
        }
    }
}
