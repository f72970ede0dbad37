// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Synchronization
public import TholosClient

extension TholosCollection {
    /// Opens a change stream, which has an event for each write that begins after this returns.
    ///
    /// The collection may also be a CQL table with `cdc`, whose rows then come as documents.
    ///
    /// - Parameters:
    ///   - pipeline: stages such as `$match` for the events.
    ///   - token: the `resumeToken` of the last event that was handled, to go on after it.
    /// - Returns: the sequence of the events.
    /// - Throws: an error with the reason `historyLost` if the token is too old.
    public func watch(
        _ pipeline: [TholosBSON] = [],
        after token: String? = nil
    ) async throws(TholosError) -> TholosChangeStream<Element> {
        try requireNoTransaction(for: "a change stream")
        let stages = try Value(encoding: pipeline).asArray ?? []
        let open = { @Sendable (token: String?) async throws(TholosError) in
            let start: [(String, Value)] = token.map { [("startAfter", ["_data": .string($0)])] } ?? []
            return try await session.openChanges(of: table, options: Document([("fullDocument", "stored")] + start), stages: stages)
        }
        guard let start = try await open(token).resumeToken else {
            throw TholosError(.connection, "the server opened a change stream without a resume token", reason: .other)
        }
        return TholosChangeStream(progress: StreamProgress(start), open: open)
    }
}

/// The changes of a collection, in order and each once, for `for try await`.
///
/// While nodes fail, it keeps trying to resume on any node. It ends after an `invalidate` event, such as that of a drop, and
/// throws if its pipeline has filtered out the drop. It also throws when its task is cancelled or its session is closed.
public struct TholosChangeStream<Content: Decodable & Sendable>: AsyncSequence, Sendable {
    fileprivate let progress: StreamProgress
    let open: @Sendable (String?) async throws(TholosError) -> ServerCursor

    /// Resumes after the events that a loop has finished with, that did not decode, or that the pipeline has filtered out.
    ///
    /// It also advances while no event comes, and any task may read it.
    public var resumeToken: String { progress.tokens.withLock { $0.latest } }

    /// Starts where the stream was opened, or after the last event that did not decode.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(source: self, resumeToken: progress.tokens.withLock { $0.start })
    }

    /// Closes its cursor on the server when it is released.
    public struct AsyncIterator: AsyncIteratorProtocol {
        let source: TholosChangeStream
        var resumeToken: String
        var cursor: ServerCursor?
        /// Whether the caller was told why the stream ends.
        var hasAnnouncedEnd: Bool = false

        /// Waits for the next event. After an error with the reason `decoding`, it goes on with the event after that one.
        public mutating func next() async throws(TholosError) -> TholosChange<Content>? {
            while true {
                source.progress.tokens.withLock { $0.latest = resumeToken }
                if let event = cursor?.take() { return try deliver(event) }
                do throws(TholosError) {
                    guard let cursor else {
                        cursor = try await source.open(resumeToken)
                        continue
                    }
                    resumeToken = cursor.resumeToken ?? resumeToken
                    guard try await cursor.advance(wait: .seconds(1)) else { break }
                } catch {
                    cursor = nil
                    guard error.isTransient || error.isOfLostCursor else { throw error }
                    try await pause(for: .milliseconds(100))
                }
            }
            if hasAnnouncedEnd { return nil }
            hasAnnouncedEnd = true
            throw TholosError(.invalidArgument, "the change stream was invalidated, as by a drop or a rename; open a new one")
        }

        private mutating func deliver(_ event: Document) throws(TholosError) -> TholosChange<Content> {
            resumeToken = event["_id"]?.asDocument?["_data"]?.asString ?? resumeToken
            // A pipeline may have removed the operation.
            hasAnnouncedEnd = ["drop", "rename", "invalidate", nil].contains(event["operationType"]?.asString)
            do {
                return try TholosChange(event, resumeToken: resumeToken)
            } catch {
                source.progress.tokens.withLock { $0 = (resumeToken, resumeToken) }
                let key = event["documentKey"].map { ExtendedJSON.excerpt($0) } ?? "this document"
                let advice = "to skip the event of \(key), iterate the stream again, or resume after \(resumeToken)"
                throw TholosError(error.kind, "\(error); \(advice)", reason: error.reason)
            }
        }
    }
}

/// The positions that a stream shares with its iterators.
private final class StreamProgress: Sendable {
    let tokens: Mutex<(start: String, latest: String)>

    init(_ token: String) { tokens = Mutex((token, token)) }
}

/// An event of a change stream.
public struct TholosChange<Content: Decodable & Sendable>: Sendable {
    /// MongoDB's `operationType`: `insert`, `update`, `replace`, `delete`, `drop`, `invalidate` and others.
    public let operation: String
    /// The `_id` of the document; nil for an event of the whole collection.
    public let id: TholosBSON?
    /// The document as the write left it; nil if it was deleted.
    public let document: Content?
    /// Pass it to `watch(_:after:)` to go on after this event, on any node and after restarts.
    public let resumeToken: String
    /// The whole event, with fields such as `updateDescription` and `wallTime`.
    public let event: TholosBSON

    fileprivate init(_ event: Document, resumeToken: String) throws(TholosError) {
        operation = event["operationType"]?.asString ?? ""
        id = event["documentKey"]?.asDocument?["_id"].map { TholosBSON($0) }
        document = try event["fullDocument"]?.asDocument.map { (found) throws(TholosError) in
            try Value.document(found).decode(Content.self)
        }
        self.resumeToken = resumeToken
        // It would otherwise keep its whole batch.
        self.event = TholosBSON(.document(event.detached))
    }
}

extension TholosSession {
    /// The cursor of a change stream, whose first batch is empty.
    func openChanges(of table: OwnWrites.Table, options: Document, stages: [Value]) async throws(TholosError) -> ServerCursor {
        let pipeline = Value.array([["$changeStream": .document(options)]] + stages)
        let body: Document = ["aggregate": .string(table.name), "pipeline": pipeline, "cursor": ["batchSize": 0]]
        return try await ServerCursor(.init(body: body, database: table.keyspace), in: documentSession)
    }
}

extension ServerCursor {
    /// Resumes after the present batch.
    fileprivate var resumeToken: String? { details["postBatchResumeToken"]?.asDocument?["_data"]?.asString }
}

extension TholosError {
    /// Whether the node has restarted, or has closed the cursor because it was idle or memory was short.
    fileprivate var isOfLostCursor: Bool {
        [ErrorCode.cursorNotFound, .queryPlanKilled, 237].contains { kind == .server(code: $0.number) }
    }
}
