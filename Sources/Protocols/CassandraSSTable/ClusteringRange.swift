// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The rows of a partition between two marker keys.
///
/// Cassandra sorts the empty value of a descending column last, and Tholos sorts it first. So one of Cassandra's ranges may be
/// several here.
struct ClusteringRange {
    /// Replaces `Key.componentEmpty` in bytes that compare in Cassandra's order.
    static let emptyLast: UInt8 = Key.component + 1

    /// A place in Cassandra's order whose two sides are apart in Tholos's order.
    private struct Cut: Hashable {
        let order: [UInt8]
        let before: [UInt8]
        let after: [UInt8]
    }

    let start: [UInt8]
    let end: [UInt8]

    /// The ranges with exactly the rows that Cassandra has between two bounds.
    static func covering(from start: ByteView, to end: ByteView, _ columns: [ColumnSchema]) throws(MalformedBytes) -> [Self] {
        var cuts: Set<Cut> = []
        let lower = try order(of: start, columns, adding: &cuts)
        let upper = try order(of: end, columns, adding: &cuts)
        let inside = cuts.filter { lower.lexicographicallyPrecedes($0.order) && $0.order.lexicographicallyPrecedes(upper) }
            .sorted { $0.order.lexicographicallyPrecedes($1.order) }
        let starts = [start.array] + inside.map(\.after)
        let ends = inside.map(\.before) + [end.array]
        return zip(starts, ends).map { Self(start: $0, end: $1) }.filter { $0.start.lexicographicallyPrecedes($0.end) }
    }

    /// Returns a bound's place in Cassandra's order, and adds the cuts of each column that it has a value for.
    private static func order(
        of key: ByteView,
        _ columns: [ColumnSchema],
        adding cuts: inout Set<Cut>
    ) throws(MalformedBytes) -> [UInt8] {
        var order = key.array
        var value = ByteWriter()
        var reader = ByteReader(key)
        reader.offset = Key.partitionLength(of: key) + 1
        for column in columns where reader.remaining > 1 {
            let offset = reader.offset
            try Key.readComponent(of: column, from: &reader, into: &value)
            guard column.isDescending, !column.type.hasEmptyValue, column.type.validate(ByteView.empty) == nil else { continue }
            if key[offset] == Key.componentEmpty { order[offset] = emptyLast }
            let place = Array(order[..<offset])
            let prefix = key.prefix(offset).array
            let first = prefix + [Key.endBefore]
            let afterEmpty = prefix + [Key.componentEmpty, Key.endAfter]
            let beforeEmpty = prefix + [Key.componentEmpty, Key.endBefore]
            let last = prefix + [Key.endAfter]
            cuts.insert(Cut(order: place + [Key.component], before: first, after: afterEmpty))
            cuts.insert(Cut(order: place + [emptyLast], before: last, after: beforeEmpty))
            cuts.insert(Cut(order: place + [emptyLast + 1], before: afterEmpty, after: last))
        }
        return order
    }
}
