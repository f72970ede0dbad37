// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Reads the lists of a segment's terms in some ranges.
final class ListWalk {
    /// Gets the place of a term's range, the term, and some of its postings. Returns how many of those it has read.
    typealias Visit = (_ place: Int, _ term: ByteView, _ postings: inout ByteReader) throws(MalformedBytes) -> Int

    private let ranges: [WordRange]
    private let index: UInt32
    /// A file's lists lie in the order of their terms, so one pass reads those of a range.
    private let section: PostingSectionCursor?
    private var place: Int = 0
    /// The key from which on entries are left.
    private var start: ByteWriter = ByteWriter()
    /// Whether the section may stand behind `start`.
    private var isAhead: Bool = false
    /// The terms of recent rows come in no order, so all are tested first.
    private let table: WordTable?
    private let isOrdered: Bool
    private var untested: Range<Int> = 0..<0
    private var found: [(place: Int, number: Int)] = []
    private var visitedCount: Int = 0

    /// - Parameters:
    ///   - ranges: apart. Unless `isOrdered`, they must ascend.
    ///   - isOrdered: whether the terms must come range by range, and in order within each.
    init(_ ranges: [WordRange], isOrdered: Bool = false, in segment: any WordSegment, of index: UInt32, _ blocks: ShardBlocks) {
        (self.ranges, self.index, self.isOrdered) = (ranges, index, isOrdered)
        section = (segment as? FileWords).flatMap { PostingSectionCursor($0.holder, source: blocks) }
        table = (segment as? RecentWords)?.table
        guard let table else {
            beginRange()
            return
        }
        if ranges.allSatisfy({ $0 == WordRange($0.lower) }) {
            found = ranges.indices.map { ($0, -1) }
        } else {
            untested = 0..<table.termCount
        }
    }

    /// Returns whether it has passed all lists. After `.wouldBlock`, it goes on where it was.
    ///
    /// - Parameter listsMax: in a file, it pauses after so many visits.
    @inline(__always)
    func work(_ budget: inout Int, listsMax: Int = .max, _ visit: Visit) throws(StorageError) -> Bool {
        guard let section else { return walkRecent(&budget, visit) }
        var listsLeft: Int = listsMax
        while listsLeft > 0, budget > 0 || listsLeft == listsMax, let term = try current(in: section, &budget) {
            var reader: ByteReader = ByteReader(section.value)
            do throws(MalformedBytes) {
                _ = try ListSummary(from: &reader)
                budget -= 6 + (try visit(place, term, &reader)) / 2
            } catch {
                throw section.malformed()
            }
            listsLeft -= 1
            start.removeAll()
            start.append(section.key)
            start.append(0)
            try section.next()
        }
        return place == ranges.count
    }

    /// The term of the next chunk; nil at the end, or if the budget has run out between two ranges.
    private func current(in section: PostingSectionCursor, _ budget: inout Int) throws(StorageError) -> ByteView? {
        while place < ranges.count {
            if isAhead || !section.isValid || section.key.compare(start.view) < 0 {
                budget -= 60
                try section.seek(atOrAfter: start.view)
                isAhead = false
            }
            if section.isValid, WordEntry.list.isKind(of: section.key, in: index) {
                guard let term = WordEntry.term(in: section.key) else { throw section.malformed() }
                if ranges[place].upper.withView({ term.compare($0) < 0 }) { return term }
            }
            place += 1
            beginRange()
            budget -= 4
            guard budget > 0 else { break }
        }
        return nil
    }

    private func beginRange() {
        guard place < ranges.count else { return }
        WordEntry.list.begin(index, in: &start)
        start.append(ranges[place].lower)
        isAhead = place > 0 && ranges[place].lower.lexicographicallyPrecedes(ranges[place - 1].upper)
    }

    private func walkRecent(_ budget: inout Int, _ visit: Visit) -> Bool {
        guard let table else { invariantFailure("a segment of a word index has no postings") }
        guard untested.isEmpty || findTerms(in: table, &budget) else { return false }
        while visitedCount < found.count {
            let (place, number): (Int, Int) = found[visitedCount]
            let postingCount: Int? = ranges[place].lower.withView { lower in
                let term: ByteView = number < 0 ? lower : table.name(number)
                return (number < 0 ? table.list(of: term) : table.list(number)).withView { list in
                    var reader: ByteReader = ByteReader(list)
                    return try? visit(place, term, &reader)
                }
            }
            guard let postingCount else { invariantFailure("a list in memory is malformed") }
            visitedCount += 1
            budget -= 10 + postingCount / 2
            guard budget > 0 else { break }
        }
        return visitedCount == found.count
    }

    /// Returns whether it has tested all terms.
    private func findTerms(in table: WordTable, _ budget: inout Int) -> Bool {
        let places: [Int] =
            isOrdered
            ? ranges.indices.sorted { ranges[$0].lower.lexicographicallyPrecedes(ranges[$1].lower) } : Array(ranges.indices)
        while let number = untested.popFirst() {
            let term: ByteView = table.name(number)
            let count: Int = places.prefixCount { ranges[$0].lower.withView { $0.compare(term) <= 0 } }
            if count > 0, ranges[places[count - 1]].upper.withView({ term.compare($0) < 0 }) {
                found.append((places[count - 1], number))
            }
            budget -= 2
            guard budget > 0 || untested.isEmpty else { return false }
        }
        guard isOrdered else { return true }
        found.sort { $0.place == $1.place ? table.name($0.number).compare(table.name($1.number)) < 0 : $0.place < $1.place }
        budget -= 20 * found.count
        return true
    }
}
