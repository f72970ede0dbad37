// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Tests rows by what indexes are asked, with the postings that the merged row would have now: so it doesn't matter whether
/// there are such indexes, and what they still say of earlier versions.
///
/// Entries are given in key order. Conditions on static columns and on the partition key are met by partitions.
final class ConditionTest {
    private let conditions: [IndexCondition]
    private let builder: PostingBuilder
    private let now: Int64
    private let dropTimes: DropTimes
    /// Whether static rows have a say.
    private let asksStatics: Bool
    private var partition = ByteWriter(capacity: 64)
    private var hasStatic = false
    /// Which conditions are met: those by partitions by the current one, the others by the last row.
    private var isMet: [Bool]

    /// - Parameters:
    ///   - indexes: what the conditions are on; the table needn't have them.
    ///   - now: what has expired by then, in seconds since 1970, meets nothing.
    init(_ conditions: [IndexCondition], _ indexes: [IndexSchema], _ table: TableSchema, now: Int64) {
        // Each row is looked for among the terms, of which a list has thousands.
        self.conditions = conditions.map { condition in
            var condition = condition
            condition.terms.sort { $0.lexicographicallyPrecedes($1) }
            return condition
        }
        self.now = now
        dropTimes = table.dropTimes
        builder = PostingBuilder(table, indexes: indexes)
        asksStatics = indexes.contains { table.column(of: $0)?.kind == .static }
        isMet = Array(repeating: false, count: conditions.count)
    }

    /// Whether the static row of the current partition is to be tested, or found missing, before its rows can be.
    var lacksStatic: Bool { asksStatics && !hasStatic }

    /// Begins a partition, unless it is the current one.
    func enter(_ partition: ByteView) {
        if self.partition.view.equals(partition) { return }
        self.partition.removeAll()
        self.partition.append(partition)
        hasStatic = false
        for number in isMet.indices { isMet[number] = false }
    }

    /// The current partition has no static row.
    func noteNoStatic() { hasStatic = true }

    /// Whether a row meets all conditions; of a static row, whether the whole partition does.
    func passes(key: ByteView, partitionLength: Int, value: ByteView) throws(MalformedBytes) -> Bool {
        if key[partitionLength] == Key.staticRow { hasStatic = true }
        for number in isMet.indices where !conditions[number].namesPartitions { isMet[number] = false }
        if dropTimes.affectsReads, value.count > 0, value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 {
            try dropTimes.visible(value).withView { (visible) throws(MalformedBytes) in
                try builder.build(key: key, partitionLength: partitionLength, value: visible, now: now)
            }
        } else {
            try builder.build(key: key, partitionLength: partitionLength, value: value, now: now)
        }
        for posting in 0..<builder.count {
            let term = builder.term(posting)
            for number in isMet.indices where !isMet[number] {
                isMet[number] = conditions[number].isMet(by: term)
            }
        }
        return isMet.allSatisfy(\.self)
    }
}

extension IndexCondition {
    /// Whether a posting satisfies it, whose terms are in order.
    ///
    /// - Parameter term: the posting's key without its place.
    fileprivate func isMet(by term: ByteView) -> Bool {
        let place = terms.prefixCount { known in known.withView { $0.compare(term) < 0 } }
        if place < terms.count, terms[place].withView({ term.equals($0) }) { return true }
        return ranges.contains { range in
            range.lower.withView { term.compare($0) >= 0 } && range.upper.withView { term.compare($0) < 0 }
        }
    }
}
