// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Names the terms of one path by which rows are sorted or counted (docs/internals/search.md#counts-facets-and-sorts).
///
///     column = field-size (varint) count (varint) (lower upper)* presence doubt (all length-prefixed)
///     value  = the place of a term's range (1) the term without its field and the byte behind that
package struct WordColumn: Hashable, Sendable {
    /// The value of the rows that have no term of it.
    package static let missing: [UInt8] = [0]
    private static let rangesMax: Int = 16

    /// In the order of their values, and apart.
    package let ranges: [WordRange]
    /// The index does not know the values of a row that has this term and none in the ranges. It may be empty.
    package let presence: [UInt8]
    /// Nor does it know those of any row that has this term. It may be empty.
    package let doubt: [UInt8]
    private let fieldSize: Int

    /// - Parameter fieldSize: the bytes of each field that the ranges are of.
    package init(_ ranges: [WordRange], fieldSize: Int, presence: [UInt8] = [], doubt: [UInt8] = []) {
        invariant(ranges.count <= Self.rangesMax, "a column has too many ranges")
        (self.ranges, self.fieldSize, self.presence, self.doubt) = (ranges, fieldSize, presence, doubt)
    }

    /// All values of a field.
    package init(field: [UInt8], doubt: [UInt8] = []) {
        self.init([WordTerm.range(of: field)], fieldSize: field.count, doubt: doubt)
    }

    /// The column of the field that a range is within; nil unless that has whole values. A row has too many words for a column.
    package init?(around range: WordRange) {
        let field: [UInt8] = range.lower.withView { WordTerm.field(of: $0).array }
        let all: WordRange = WordTerm.range(of: field)
        guard let kind = field.last.flatMap(WordTerm.Kind.init), [.number, .date, .token, .objectID].contains(kind),
            range.lower.starts(with: all.lower), !all.upper.lexicographicallyPrecedes(range.upper)
        else { return nil }
        self.init(field: field)
    }

    /// What follows the place of its range in a term's value.
    package func tail(of term: ByteView) -> ByteView { term.dropFirst(min(fieldSize + 1, term.count)) }

    /// Nil for a term that is in none of the ranges.
    package func value(of term: [UInt8]) -> [UInt8]? {
        term.withView { view in ranges.firstIndex { $0.contains(view) }.map { [UInt8($0)] + tail(of: view).buffer } }
    }

    func append(to writer: inout ByteWriter) {
        writer.appendVarint(fieldSize)
        writer.appendVarint(ranges.count)
        for term in ranges.flatMap({ [$0.lower, $0.upper] }) + [presence, doubt] { writer.append(term: term) }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        let fieldSize: Int = try reader.readCount(max: 1 << 16)
        var ranges: [WordRange] = []
        for _ in 0..<(try reader.readCount(max: Self.rangesMax)) {
            ranges.append(WordRange(lower: try reader.readTerm(), upper: try reader.readTerm()))
        }
        self.init(ranges, fieldSize: fieldSize, presence: try reader.readTerm(), doubt: try reader.readTerm())
    }
}
