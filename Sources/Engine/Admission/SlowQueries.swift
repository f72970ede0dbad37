// SPDX-License-Identifier: Apache-2.0

package import Environment
package import Model
internal import Synchronization

/// A request that took longer than its threshold.
package struct SlowQuery: Sendable {
    /// Counts up from 1 at the node's start.
    package fileprivate(set) var id: Int = 0
    /// In microseconds since 1970.
    package fileprivate(set) var startedAt: Int64 = 0
    /// In nanoseconds.
    package let duration: UInt64
    package let language: RequestSummary.Language
    package let requester: Requester
    /// Without passwords.
    package let statement: String
    /// Tells the requester's role from a later one of the same name.
    package var roleID: UUID?
    package var keyspace: String?
    package var table: String?
    package var error: String?
    /// Nil if they were not counted.
    package var figures: ReadFigures?
    /// Of a document query, which counts no other figures.
    package var rows: (read: Int, filtered: Int)?
    package var rowsReturned: Int?

    package init(_ language: RequestSummary.Language, _ requester: Requester, statement: String, duration: UInt64) {
        self.language = language
        self.requester = requester
        self.statement = SlowQuery.shortened(statement)
        self.duration = duration
    }

    /// The longest statement or error that is kept, in bytes.
    package static let textLengthMax: Int = 2000

    fileprivate static func shortened(_ text: String) -> String {
        guard text.utf8.count > textLengthMax else { return text }
        var length: Int = 0
        let kept: Substring.UnicodeScalarView = text.unicodeScalars.prefix { scalar in
            length += UTF8.width(scalar)
            return length <= textLengthMax
        }
        return String(kept) + "…"
    }
}

/// A node's most recent slow requests, of both query languages.
///
/// Safe to use from any thread.
package final class SlowQueries: Sendable {
    package static let countMax: Int = 200

    private let clock: any Clock
    /// A ring: the entry with an id is at `(id - 1) % countMax`.
    private let state: Mutex<(entries: [SlowQuery], lastID: Int)> = Mutex(([], 0))

    package init(clock: any Clock) { self.clock = clock }

    /// Newest first.
    package var recent: [SlowQuery] { state.withLock { $0.entries }.sorted { $0.id > $1.id } }

    /// Keeps a request that has just ended, in the place of the oldest one if the list is full.
    package func record(_ query: SlowQuery) {
        var query: SlowQuery = query
        query.startedAt = clock.microsecondsSinceEpoch() - Int64(query.duration / 1000)
        query.error = query.error.map(SlowQuery.shortened)
        state.withLock { state in
            let place: Int = state.lastID % Self.countMax
            state.lastID += 1
            query.id = state.lastID
            if place < state.entries.count { state.entries[place] = query } else { state.entries.append(query) }
        }
    }
}
