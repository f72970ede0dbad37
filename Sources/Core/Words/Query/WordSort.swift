// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Asks for the rows that may match a query and come first by a column. A row with several values sorts by its first.
///
/// Of rows with equal values, any may be named. So an answer is complete only up to the value of its last hit.
///
///     sort = query column descending (1) reversed (1) start (length-prefixed) limit (varint)
///     hit  = value key (length-prefixed) version (8) exact (1)
package struct WordSort: Sendable {
    package struct Hit: Equatable, Sendable {
        /// The beginning of the row's value. It is empty if the index does not know that, and such rows come first.
        package let value: [UInt8]
        package let key: [UInt8]
        /// The `Cell.version` that was indexed.
        package let version: UInt64
        /// Whether that version matches for certain.
        package let isExact: Bool

        package init(value: [UInt8], key: [UInt8], version: UInt64, isExact: Bool) {
            (self.value, self.key, self.version, self.isExact) = (value, key, version, isExact)
        }
    }

    /// Values that share so many bytes count as equal. The term of a long one ends in a hash, which has no order.
    package static let valueSizeMax: Int = 128

    package var query: WordQuery
    package let column: WordColumn
    /// Whether a row sorts by its greatest value.
    package let takesGreatest: Bool
    /// Whether the greater values come first. A page before a place goes against the order that chooses each row's value.
    package let isDescending: Bool
    /// The rows before this value are left out; empty for none.
    package let start: [UInt8]
    package var limit: Int = 1

    package init(_ query: WordQuery, by column: WordColumn, isDescending: Bool, isReversed: Bool, from start: [UInt8]) {
        (self.query, self.column, takesGreatest, self.isDescending) = (query, column, isDescending, isDescending != isReversed)
        self.start = Array(start.prefix(Self.valueSizeMax))
    }

    /// Whether the value of one hit comes before that of another.
    package func precedes(_ value: [UInt8], _ other: [UInt8]) -> Bool {
        guard !value.isEmpty, !other.isEmpty else { return !other.isEmpty }
        let order: Int = value.withView { view in other.withView { view.compare($0) } }
        return isDescending ? order > 0 : order < 0
    }

    /// The first of some hits, in order and each once.
    package func first(of hits: [Hit]) -> [Hit] {
        let sorted: [Hit] = hits.sorted {
            $0.value == $1.value ? $0.key.lexicographicallyPrecedes($1.key) : precedes($0.value, $1.value)
        }
        var first: [Hit] = []
        first.reserveCapacity(min(limit, hits.count))
        for hit in sorted where first.count < limit && hit != first.last { first.append(hit) }
        return first
    }

    func append(to writer: inout ByteWriter) {
        query.append(to: &writer)
        column.append(to: &writer)
        writer.append([takesGreatest ? 1 : 0, takesGreatest != isDescending ? 1 : 0])
        writer.append(term: start)
        writer.appendVarint(limit)
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(
            try WordQuery(from: &reader),
            by: try WordColumn(from: &reader),
            isDescending: try reader.readByte() != 0,
            isReversed: try reader.readByte() != 0,
            from: try reader.readTerm()
        )
        limit = max(try reader.readCount(max: WordStep.limitMax), 1)
    }
}
