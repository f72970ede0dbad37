// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import MongoProtocol
internal import ToolSupport

/// A BSON timestamp, by which a server orders its writes.
struct ClusterTime: Comparable {
    let seconds: UInt32
    let increment: UInt32

    var value: Value { .timestamp(seconds: seconds, increment: increment) }

    static func < (a: Self, b: Self) -> Bool { (a.seconds, a.increment) < (b.seconds, b.increment) }
}

extension ClusterTime {
    init?(_ value: Value?) {
        guard case .timestamp(let seconds, let increment)? = value else { return nil }
        self.init(seconds: seconds, increment: increment)
    }

    /// A resume token begins with its time: MongoDB's with a timestamp, and that of Tholos with microseconds.
    init?(token: Document) {
        guard let text = token["_data"]?.asString, let number = UInt64(text.dropFirst(2).prefix(16), radix: 16),
            text.hasPrefix("82") || text.hasPrefix("01")
        else { return nil }
        let (seconds, increment) = number.quotientAndRemainder(dividingBy: text.hasPrefix("82") ? 1 << 32 : 1_000_000)
        self.init(seconds: UInt32(clamping: seconds), increment: UInt32(increment))
    }
}

/// The source's change stream, reduced to which documents and collections have changed.
struct SourceStream {
    /// The position after the events that `next` has returned.
    private(set) var token: Document?
    /// How far the server has looked for events.
    private(set) var time: ClusterTime = ClusterTime(seconds: 0, increment: 0)
    private let source: LiveSource
    private var cursor: DocumentCursor?

    static let batchSize: Int = 2000

    init(_ source: LiveSource, after token: Document?) { (self.source, self.token) = (source, token) }

    /// Opens the cursor, without reading events.
    mutating func open() async throws {
        var options: Document = token.map { ["startAfter": .document($0)] } ?? [:]
        if source.client.database == nil { options = options.adding(["allChangesForCluster": true]) }
        // Before MongoDB 6.0, changed definitions have no events and are found by the periodic comparison.
        if source.hello["maxWireVersion"]?.asExactInt64 ?? 0 >= 17 { options = options.adding(["showExpandedEvents": true]) }
        let fields: Value = ["operationType": 1, "ns": 1, "to": 1, "documentKey": 1, "clusterTime": 1]
        let pipeline: Value = [["$changeStream": .document(options)], ["$project": fields]]
        _ = try await run(["aggregate": 1, "pipeline": pipeline, "cursor": ["batchSize": 0]])
    }

    mutating func next() async throws -> [Document] {
        // The stream of a database ends when that is dropped.
        if cursor?.getMore == nil { try await open() }
        guard let getMore = cursor?.getMore else {
            throw ImportError.failure("\(source.client.place) has closed the change stream")
        }
        return try await run(getMore.removing(["batchSize"]).adding(["batchSize": .integer(Self.batchSize), "maxTimeMS": 200]))
    }

    private mutating func run(_ command: Document) async throws -> [Document] {
        let reply: Document = try await source.client.require(command, in: source.client.database ?? "admin")
        let opened: DocumentCursor = DocumentCursor(reply)
        cursor = opened
        guard let position = reply["cursor"]?.asDocument?["postBatchResumeToken"]?.asDocument,
            let reached = ClusterTime(token: position)
        else {
            throw ImportError.failure(
                "\(source.client.place) sent no resume token of a known form; --from needs MongoDB 4.2 or later"
            )
        }
        if token == nil || command["getMore"] != nil { (token, time) = (position.detached, reached) }
        if let last = ClusterTime(opened.batch.last?["clusterTime"]) { source.floor = max(source.floor ?? last, last) }
        return Array(opened.batch)
    }
}
