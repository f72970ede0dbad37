// SPDX-License-Identifier: Apache-2.0

package import BSON

/// An error that a reply reports, for the command or for one of its writes.
package struct ServerFailure: Sendable, CustomStringConvertible {
    package let code: ErrorCode
    package let name: String
    package let message: String
    /// The position of the failed write in its command; nil for other failures.
    package let index: Int?

    /// Nil if the command succeeded.
    package init?(_ reply: Document) {
        guard reply["ok"]?.isTruthy != true else { return nil }
        self.init(fields: reply)
    }

    private init(fields: Document) {
        code = ErrorCode(integerLiteral: Int32(clamping: fields["code"]?.asExactInt64 ?? 8))
        name = fields["codeName"]?.asString ?? code.name
        message = fields["errmsg"]?.asString ?? "the server gave no reason"
        index = fields["index"]?.asExactInt64.map(Int.init)
    }

    /// The write errors and the write concern error of a command that succeeded.
    package static func ofWrites(in reply: Document) -> [ServerFailure] {
        ((reply["writeErrors"]?.asArray ?? []) + [reply["writeConcernError"] ?? .null]).compactMap(\.asDocument).map(
            Self.init(fields:)
        )
    }

    package var description: String { "\(message) (code \(code.number))" }
}

/// The batch in a reply, and the commands that continue or close its cursor.
package struct DocumentCursor {
    package let id: Int64
    package let database: String
    package private(set) var batch: ArraySlice<Document>
    private let collection: String

    package init(_ reply: Document) {
        let cursor = reply["cursor"]?.asDocument ?? Document()
        let namespace = (cursor["ns"]?.asString ?? "").utf8
        let name = namespace.prefix { $0 != UInt8(ascii: ".") }
        id = cursor["id"]?.asExactInt64 ?? 0
        database = String(decoding: name, as: UTF8.self)
        collection = String(decoding: namespace.dropFirst(name.count + 1), as: UTF8.self)
        batch = ((cursor["firstBatch"] ?? cursor["nextBatch"])?.asArray ?? []).compactMap(\.asDocument)[...]
    }

    /// Nil once the server has closed the cursor.
    package var getMore: Document? {
        id == 0 ? nil : ["getMore": .int64(id), "collection": .string(collection), "batchSize": 2000]
    }
    package var kill: Document? { id == 0 ? nil : ["killCursors": .string(collection), "cursors": [.int64(id)]] }

    /// Removes up to `count` documents from the batch.
    package mutating func take(_ count: Int) -> ArraySlice<Document> {
        defer { batch = batch.dropFirst(count) }
        return batch.prefix(count)
    }
}
