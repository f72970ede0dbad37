// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// The values that each row of a segment has of a `WordColumn`. They are numbered in their order, from 1 on.
///
/// A row with one value takes four bytes. The values of another row form a chain, from its greatest to its least.
struct ValueColumn {
    /// Stands for a row without a value, whose name is `WordColumn.missing`.
    static let missing: Int = 0
    /// A head or a link from this one on is the place of a link.
    private static let linked: UInt32 = 1 << 31
    private static let unknown: UInt32 = .max

    private var heads: [UInt32]
    private var links: [(number: UInt32, next: UInt32)] = []
    private var names: [UInt8] = WordColumn.missing
    private var nameEnds: [UInt32] = [UInt32(WordColumn.missing.count)]

    init(rowCount: Int) { heads = Array(repeating: 0, count: rowCount) }

    /// The number above those of all values.
    var count: Int { nameEnds.count }
    var byteCount: Int { 4 * (heads.count + nameEnds.capacity) + 8 * links.capacity + names.capacity }

    func withName<Output>(_ number: Int, _ body: (ByteView) -> Output) -> Output {
        names.withView { body($0[(number == 0 ? 0 : Int(nameEnds[number - 1]))..<Int(nameEnds[number])]) }
    }

    /// How many numbers have names that meet a condition which none of the later ones meets.
    func count(where isMet: (ByteView) -> Bool) -> Int {
        var (low, high): (Int, Int) = (0, count)
        while low < high {
            let middle: Int = (low + high) / 2
            if withName(middle, isMet) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// That of the first value that is not below another.
    func firstNumber(from value: [UInt8]) -> Int { max(value.withView { value in count { $0.compare(value) < 0 } }, 1) }

    /// Passes on the numbers of a row's values from the greatest down, or else `missing`. Returns false if they are unknown.
    @inline(__always)
    func forEachNumber(of ordinal: Int, _ body: (Int) -> Void) -> Bool {
        var next: UInt32 = heads[ordinal]
        while next >= Self.linked {
            guard next != Self.unknown else { return false }
            let link: (number: UInt32, next: UInt32) = links[Int(next &- Self.linked)]
            body(Int(link.number))
            next = link.next
        }
        body(Int(next))
        return true
    }

    @inline(__always)
    func row(_ ordinal: Int, hasOneOf numbers: Range<Int>) -> Bool {
        // One comparison and no branch, since the outcome is hard to predict.
        let (lower, width): (Int, UInt) = (numbers.lowerBound, UInt(bitPattern: numbers.upperBound &- numbers.lowerBound))
        var count: Int = 0
        _ = forEachNumber(of: ordinal) { count &+= UInt(bitPattern: $0 &- lower) < width ? 1 : 0 }
        return count > 0
    }

    // MARK: Building

    /// Gives some rows a value that is not below any so far. Returns how many postings it has read.
    @inline(__always)
    mutating func add(place: Int, tail: ByteView, to postings: inout ByteReader) throws(MalformedBytes) -> Int {
        if count == 1 || !withName(count - 1, { $0[0] == place && $0.dropFirst(1).equals(tail) }) {
            names.append(UInt8(place))
            names.append(contentsOf: tail.buffer)
            nameEnds.append(UInt32(names.count))
        }
        let number: UInt32 = UInt32(count - 1)
        return try postings.forEachOrdinal(below: heads.count) { ordinal in
            guard heads[ordinal] != 0 else { return heads[ordinal] = number }
            links.append((number, heads[ordinal]))
            heads[ordinal] = Self.linked + UInt32(links.count - 1)
        }
    }

    /// Gives back the room that its arrays have gained by doubling.
    mutating func trim() {
        func exact<Element>(_ elements: [Element]) -> [Element] { elements.withUnsafeBufferPointer(Array.init) }
        (links, names, nameEnds) = (exact(links), exact(names), exact(nameEnds))
    }

    /// Notes that the index does not know the values of some rows. Returns how many postings it has read.
    mutating func forget(_ postings: inout ByteReader, ifMissing: Bool) throws(MalformedBytes) -> Int {
        try postings.forEachOrdinal(below: heads.count) { if !ifMissing || heads[$0] == 0 { heads[$0] = Self.unknown } }
    }
}
