// SPDX-License-Identifier: Apache-2.0

internal import BSON
public import TholosClient

/// The results of a query or pipeline, for `for try await`. Each iteration runs it again, and holds one batch at a time.
public struct TholosCursor<Element: Decodable & Sendable>: AsyncSequence, Sendable {
    let open: @Sendable () async throws(TholosError) -> ServerCursor

    /// All results.
    public func all() async throws(TholosError) -> [Element] {
        var iterator = makeAsyncIterator()
        var elements: [Element] = []
        while let element = try await iterator.next() { elements.append(element) }
        return elements
    }

    /// Starts at the first result.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: self) }

    /// Closes its cursor on the server when it is released.
    public struct AsyncIterator: AsyncIteratorProtocol {
        let source: TholosCursor
        var cursor: ServerCursor?

        /// The next result; nil after the last. It fails if the node of the first batch is lost.
        public mutating func next() async throws(TholosError) -> Element? {
            let cursor = if let cursor { cursor } else { try await source.open() }
            self.cursor = cursor
            repeat {
                if let document = cursor.take() { return try Value.document(document).decode(Element.self) }
            } while try await cursor.advance()
            return nil
        }
    }
}
