// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// The lists of some rows' terms, in memory. Rows come with ascending ordinals. Used by one thread at a time.
final class WordTable: WordSink {
    private struct Term {
        let nameStart: Int
        let nameSize: Int32
        let hash: UInt32
        var lastOrdinal: Int = -1
        /// How often the present row has it.
        var frequency: Int32 = 0
        /// For a word, the number of its field's term; -2 for a field, and -1 for a value.
        var field: Int32 = -1
        /// Where the present row had it last. For a field, that is of its last word.
        var lastPosition: Int32 = -1
        /// The size of `positions` before the present row.
        var rowStart: Int32 = 0
        /// A field's first text decides it for all its words.
        var hasPositions: Bool = false
        var list: [UInt8] = []
        var positions: [UInt8] = []
    }

    /// What a term takes beside its name and its postings, with its slots and the header of its list.
    private static let termOverhead: Int = MemoryLayout<Term>.stride + 72
    private static let positionsOverhead: Int = 48
    private static let expiryField: [UInt8] = WordTerm.field([], .expiry)

    let isIndex: Bool = true
    private var terms: [Term] = []
    private var names: ByteWriter = ByteWriter(capacity: 256)
    /// An open hash table of the terms' numbers; -1 is free.
    private var slots: [Int32] = Array(repeating: -1, count: 64)
    /// The terms of the present row, and the field of its present text.
    private var touched: [Int32] = []
    private var field: Int = -1
    /// The position at which the present text begins; nil if its field has no positions.
    private var textStart: Int?
    private var postingCount: Int = 0
    private var positionsSize: Int = 0
    private var sizeMax: Int = .max
    private var overflow: (WordTable) -> Void = { _ in }
    private var isFull: Bool = false
    /// Whether it has forgotten some terms of the present row, since they passed its limit.
    private(set) var hasOverflowed: Bool = false

    static var expiries: WordRange { WordTerm.range(of: expiryField) }

    var termCount: Int { terms.count }
    /// Lists take about twice their bytes, since they grow by doubling.
    var byteCount: Int { names.count + terms.count * Self.termOverhead + 6 * postingCount + positionsSize }

    /// Whenever it passes `size` bytes within a row, it calls `overflow` and then forgets all terms.
    func limit(to size: Int, overflow: @escaping (WordTable) -> Void = { _ in }) { (sizeMax, self.overflow) = (size, overflow) }

    /// Forgets all terms, and frees their memory.
    func removeAll() {
        names = ByteWriter(capacity: 256)
        (terms, slots, touched) = ([], Array(repeating: -1, count: 64), [])
        (field, textStart, postingCount, positionsSize, isFull, hasOverflowed) = (-1, nil, 0, 0, false, false)
    }

    /// What it has collected of a term for the present row; nil if nothing.
    func part(_ number: Int, ofRow ordinal: Int) -> PostingPart? {
        guard terms[number].frequency > 0 else { return nil }
        let kind: PostingPart.Kind = terms[number].field >= 0 ? .word : terms[number].field == -1 ? .value : .field
        return PostingPart(kind: kind, ordinal: ordinal, frequency: Int(terms[number].frequency))
    }

    /// Valid until the table changes.
    func name(_ number: Int) -> ByteView {
        names.view[terms[number].nameStart..<terms[number].nameStart + Int(terms[number].nameSize)]
    }

    func list(_ number: Int) -> [UInt8] { terms[number].list }

    /// The `WordPositions` of a list. Those of the present row follow them.
    func positions(_ number: Int) -> [UInt8] { terms[number].positions }

    func list(of term: ByteView) -> [UInt8] { find(term).map(list) ?? [] }

    func positions(of term: ByteView) -> [UInt8] { find(term).map(positions) ?? [] }

    /// Collects the terms of a cell for `endRow`.
    func add(_ cell: Cell, _ reader: WordReader) {
        reader.extract(cell.value, into: self)
        guard cell.flags.contains(.expiring) else { return }
        WordTerm.withOrdered(cell.localTime) { WordTerm.term($0, in: Self.expiryField) }.withView { add(value: $0) }
    }

    /// Takes over the terms that another table has collected for its only row.
    func add(rowOf other: WordTable) {
        for number in other.touched.lazy.map(Int.init) {
            let own: Int = self.number(of: other.name(number))
            let field: Int32 = other.terms[number].field
            let frequency: Int32 = other.terms[number].frequency
            count(own, frequency)
            guard field >= 0 else { continue }
            let ownField: Int = self.number(ofField: other.name(Int(field)), hasPositions: other.terms[Int(field)].hasPositions)
            terms[own].field = Int32(ownField)
            guard terms[ownField].hasPositions else { continue }
            let gaps: [UInt8] = other.terms[number].positions
            let oldCount: Int = terms[own].positions.count
            terms[own].positions +=
                gaps.isEmpty ? Array(repeating: 0, count: WordPositions.count(forFrequency: Int(frequency))) : gaps
            charge(positionsOf: own, beyond: oldCount)
        }
    }

    /// Adds a posting for each term that was collected.
    func endRow(_ ordinal: Int) {
        terms.withUnsafeMutableBufferPointer { terms in
            for number in touched.lazy.map(Int.init) {
                let field: Int = Int(terms[number].field)
                let code: UInt8 = field < 0 ? 0 : BM25.code(ofLength: Int(terms[field].frequency))
                let posting: WordPosting = WordPosting(ordinal: ordinal, frequency: Int(terms[number].frequency), lengthCode: code)
                posting.encode(after: terms[number].lastOrdinal) { terms[number].list.append($0) }
                terms[number].lastOrdinal = ordinal
            }
            for number in touched { terms[Int(number)].frequency = 0 }
        }
        postingCount += touched.count
        touched.removeAll(keepingCapacity: true)
    }

    func begin(field name: ByteView, hasPositions: Bool) {
        if isFull { makeRoom() }
        field = number(ofField: name, hasPositions: hasPositions)
        let start: Int = terms[field].frequency == 0 ? 0 : Int(terms[field].lastPosition) + Phrase.textDistance
        textStart = terms[field].hasPositions ? start : nil
    }

    func add(word term: ByteView, position: Int) {
        if isFull { makeRoom() }
        let number: Int = number(of: term)
        terms[number].field = Int32(field)
        count(number, 1)
        count(field, 1)
        if let textStart { place(number, at: Int32(clamping: textStart + position)) }
    }

    func add(value term: ByteView, frequency: Int) {
        if isFull { makeRoom() }
        if case let number = number(of: term), terms[number].frequency == 0 { count(number, Int32(clamping: frequency)) }
    }

    @inline(never)
    private func makeRoom() {
        overflow(self)
        let (present, hasPositions): ([UInt8]?, Bool) = (field < 0 ? nil : name(field).array, textStart != nil)
        removeAll()
        hasOverflowed = true
        present?.withView { begin(field: $0, hasPositions: hasPositions) }
    }

    /// Notes the position of a word that was just counted.
    @inline(__always)
    private func place(_ number: Int, at position: Int32) {
        let oldCount: Int = terms[number].positions.count
        terms.withUnsafeMutableBufferPointer { [field] terms in
            terms[field].lastPosition = position
            if terms[number].frequency == 1 { (terms[number].lastPosition, terms[number].rowStart) = (-1, Int32(oldCount)) }
            guard terms[number].frequency <= WordPositions.frequencyMax else {
                return terms[number].positions.removeLast(oldCount - Int(terms[number].rowStart))
            }
            let gap: Int = max(Int(position) - Int(terms[number].lastPosition), 0)
            WordPosting.encode(varint: gap) { terms[number].positions.append($0) }
            terms[number].lastPosition = position
        }
        charge(positionsOf: number, beyond: oldCount)
    }

    @inline(__always)
    private func charge(positionsOf number: Int, beyond oldCount: Int) {
        guard case let grown = terms[number].positions.count - oldCount, grown > 0 else { return }
        positionsSize += 2 * grown + (oldCount == 0 ? Self.positionsOverhead : 0)
        isFull = byteCount > sizeMax
    }

    private func find(_ term: ByteView) -> Int? {
        let number: Int32 = slots[slot(of: term, hash: UInt32(truncatingIfNeeded: Checksum.xxh3(term)))]
        return number < 0 ? nil : Int(number)
    }

    private func number(ofField name: ByteView, hasPositions: Bool) -> Int {
        let number: Int = number(of: name)
        if terms[number].field != -2 { (terms[number].field, terms[number].hasPositions) = (-2, hasPositions) }
        return number
    }

    @inline(__always)
    private func count(_ number: Int, _ frequency: Int32) {
        if terms[number].frequency == 0 { touched.append(Int32(number)) }
        terms[number].frequency += frequency
    }

    @inline(__always)
    private func slot(of term: ByteView, hash: UInt32) -> Int {
        var slot: Int = Int(hash) & (slots.count - 1)
        while case let number = Int(slots[slot]), number >= 0, terms[number].hash != hash || !name(number).equals(term) {
            slot = (slot + 1) & (slots.count - 1)
        }
        return slot
    }

    /// A term that is new gets the next number.
    private func number(of term: ByteView) -> Int {
        let hash: UInt32 = UInt32(truncatingIfNeeded: Checksum.xxh3(term))
        let slot: Int = slot(of: term, hash: hash)
        guard slots[slot] < 0 else { return Int(slots[slot]) }
        slots[slot] = Int32(terms.count)
        terms.append(Term(nameStart: names.count, nameSize: Int32(term.count), hash: hash))
        names.append(term)
        if 2 * terms.count > slots.count { grow() }
        isFull = byteCount > sizeMax
        return terms.count - 1
    }

    private func grow() {
        slots = Array(repeating: -1, count: 2 * slots.count)
        for number in terms.indices {
            var slot: Int = Int(terms[number].hash) & (slots.count - 1)
            while slots[slot] >= 0 { slot = (slot + 1) & (slots.count - 1) }
            slots[slot] = Int32(number)
        }
    }
}
