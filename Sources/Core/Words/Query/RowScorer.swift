// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment

/// Scores rows by analyzing them again: those that have changed since their postings were read, and those that postings cannot judge.
package final class RowScorer: WordSink {
    /// So many positions of a term are outside the memory budget.
    private static let freePositionCount: Int = 256

    package let isIndex: Bool = false
    private let query: WordQuery
    private let scorer: WordScorer
    /// The leaves that test a term, by its hash.
    private var leavesByTerm: [UInt64: [Int]] = [:]
    private var rangeLeaves: [(leaf: Int, ranges: [WordRange])] = []
    /// For a leaf of a phrase, the first such leaf with its term. They share its positions.
    private var positionOwners: [Int?]
    /// The index in `fields` of the fields that score or have phrases, by their hashes, and of each leaf's field.
    private var fieldsByHash: [UInt64: Int] = [:]
    private var fieldOfLeaf: [Int] = []
    // These are of the present row.
    private var fields: [(length: Int, lastPosition: Int)] = []
    private var text: (field: Int, start: Int)?
    private var frequencies: [Int]
    private var positions: [[Int32]]
    /// What `Work` holds for them, in bytes.
    private var heldSize: Int = 0

    package init(_ query: WordQuery) {
        self.query = query
        scorer = WordScorer(query, knowsRow: true)
        positionOwners = query.leaves.map { _ in nil }
        frequencies = query.leaves.map { _ in 0 }
        positions = query.leaves.map { _ in [] }
        var owners: [WordQuery.Leaf.Test: Int] = [:]
        for clause in query.clauses where clause.kind == .phrase {
            for index in clause.first..<clause.first + clause.count {
                positionOwners[index] = owners[query.leaves[index].test] ?? index
                owners[query.leaves[index].test] = positionOwners[index]
            }
        }
        for (index, leaf) in query.leaves.enumerated() {
            if case .term(let term) = leaf.test { leavesByTerm[term.withView { Checksum.xxh3($0) }, default: []].append(index) }
            if case .ranges(let ranges) = leaf.test { rangeLeaves.append((index, ranges)) }
            var hash: UInt64 = leaf.field.withView { Checksum.xxh3($0) }
            // A phrase without a score names no field, but its positions count within that of its words.
            if positionOwners[index] != nil, case .term(let term) = leaf.test {
                hash = term.withView { Checksum.xxh3(WordTerm.field(of: $0)) }
            }
            fieldOfLeaf.append(fieldsByHash[hash] ?? fieldsByHash.count)
            fieldsByHash[hash] = fieldOfLeaf[index]
        }
        fields = Array(repeating: (0, 0), count: fieldsByHash.count)
    }

    /// Nil if the cell does not match. The result means nothing if `Work` has stopped the computation.
    package func score(of cell: ByteView, _ reader: WordReader) -> Float? {
        guard Work.charge(4 * query.leaves.count) else { return nil }
        for index in fields.indices { fields[index] = (0, 0) }
        for index in frequencies.indices {
            frequencies[index] = 0
            positions[index].removeAll(keepingCapacity: true)
        }
        defer { releasePositions() }
        reader.extract(cell, into: self)
        for clause in query.clauses where clause.kind != .compound {
            let leaf: WordQuery.Leaf = query.leaves[clause.first]
            let frequency: Float = clause.kind == .phrase ? frequency(ofPhrase: clause) : Float(frequencies[clause.first])
            let code: UInt8 = BM25.code(ofLength: fields[fieldOfLeaf[clause.first]].length)
            let match: WordScorer.Match =
                frequency > 0 ? WordScorer.Match(.yes, leaf.scoring.value(frequency: frequency, lengthCode: code)) : .none
            if clause.kind == .phrase { scorer.phrases[clause.first] = match } else { scorer.leaves[clause.first] = match }
        }
        let match: WordScorer.Match = scorer.evaluate()
        return match.certainty == .yes ? match.score : nil
    }

    package func begin(field: ByteView, hasPositions: Bool) {
        let index: Int? = fieldsByHash[Checksum.xxh3(field)]
        // Words that do not score name no field, but must be counted too.
        let own: Int? = index ?? fieldsByHash[Checksum.xxh3(.empty)]
        text = own.map { ($0, fields[$0].lastPosition + Phrase.textDistance) }
    }

    package func add(word term: ByteView, position: Int) {
        noteRanges(with: term)
        guard let text else { return }
        fields[text.field] = (fields[text.field].length + 1, text.start + position)
        for index in leavesByTerm[Checksum.xxh3(term)] ?? [] {
            frequencies[index] += 1
            if positionOwners[index] == index, Work.charge(2), makeRoom(at: index) {
                positions[index].append(Int32(clamping: text.start + position))
            }
        }
    }

    /// False if `Work` has no memory for another position.
    private func makeRoom(at index: Int) -> Bool {
        guard case let count = positions[index].count, count >= Self.freePositionCount, count.nonzeroBitCount == 1 else {
            return true
        }
        // The list is about to grow to twice its size, by a copy.
        let size: Int = 2 * count * MemoryLayout<Int32>.size
        heldSize += size
        return Work.hold(Work.held + size)
    }

    private func releasePositions() {
        guard heldSize > 0 else { return }
        for index in positions.indices { positions[index] = [] }
        Work.hold(Work.held - exchange(&heldSize, with: 0))
    }

    package func add(value term: ByteView, frequency: Int) {
        guard Work.charge(8) else { return }
        for index in leavesByTerm[Checksum.xxh3(term)] ?? [] where frequencies[index] == 0 { frequencies[index] = frequency }
        noteRanges(with: term)
    }

    private func noteRanges(with term: ByteView) {
        guard !rangeLeaves.isEmpty, Work.charge(8 * rangeLeaves.count) else { return }
        for (leaf, ranges) in rangeLeaves {
            let count: Int = ranges.prefixCount { $0.lower.withView { $0.compare(term) <= 0 } }
            if count > 0, ranges[count - 1].contains(term) { frequencies[leaf] += 1 }
        }
    }

    private func frequency(ofPhrase clause: WordQuery.Clause) -> Float {
        let leaves: Range<Int> = clause.first..<clause.first + clause.count
        guard leaves.allSatisfy({ !positions[positionOwners[$0] ?? $0].isEmpty }) else { return 0 }
        let lists: [[Int32]] = leaves.map { positions[positionOwners[$0] ?? $0] }
        var words: [Phrase.Word] = zip(lists, leaves).map { Phrase.Word(places: $0.indices, offset: query.leaves[$1].position) }
        return words.withUnsafeMutableBufferPointer { words in
            Phrase.frequency(of: words, slop: clause.bound, position: { Int(lists[$0][$1]) }, mayGoOn: { Work.charge(8 * $0) })
        }
    }
}
