// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Where a word stands in the rows of some postings. It reads forward, and only as far as it is asked.
///
///     positions = for each posting whose frequency is at most 1,024, so many gaps (varints)
///
/// A gap is the distance from the word's previous position in the row, or from -1. If one is 0 or lies beyond the end, the
/// row's positions are unknown, and only the row can tell whether it has a phrase.
struct WordPositions {
    /// A more frequent word has no positions, so that no row makes a chunk large.
    static let frequencyMax: Int = 1024
    /// A chunk ends once its positions take so many bytes.
    static let chunkSize: Int = 2048

    private let bytes: ByteView
    private var offset: Int = 0
    /// How many gaps lie before `offset`.
    private var passedCount: Int = 0

    init(_ bytes: ByteView) { self.bytes = bytes }

    var isEmpty: Bool { bytes.isEmpty }

    /// How many gaps a posting has.
    @inline(__always)
    static func count(forFrequency frequency: Int) -> Int { frequency <= frequencyMax ? frequency : 0 }

    /// The gaps of the postings after those that it has passed, up to and with this one.
    mutating func take(through posting: WordPosting) -> ByteView {
        let start: Int = offset
        pass(to: posting.gapCount)
        return bytes[start..<offset]
    }

    /// Whether it has no more gaps than the postings up to this one need, and no part of one.
    mutating func ends(with posting: WordPosting) -> Bool {
        pass(to: posting.gapCount)
        return offset == bytes.count && (bytes.isEmpty || bytes[offset - 1] < 0x80)
    }

    /// Writes the ascending positions of a posting, as many as its frequency. Returns false if they are unknown.
    @inline(__always)
    mutating func read(of posting: WordPosting, into positions: UnsafeMutablePointer<Int32>) -> Bool {
        guard posting.frequency <= Self.frequencyMax else { return false }
        pass(to: posting.gapCount - posting.frequency)
        var (reader, position): (ByteReader, Int) = (ByteReader(bytes.dropFirst(offset)), -1)
        for number in 0..<posting.frequency {
            guard !reader.isAtEnd, let gap = try? reader.readCount(max: Int(Int32.max) - position), gap > 0 else { return false }
            position += gap
            positions[number] = Int32(truncatingIfNeeded: position)
        }
        return true
    }

    /// Each gap has one byte below 80, so eight bytes are counted at once.
    @inline(__always)
    private mutating func pass(to gapCount: Int) {
        var (left, next): (Int, Int) = (gapCount - passedCount, offset)
        assert(left >= 0, "positions are read in the order of their postings")
        while left > 8, bytes.count - next >= 8 {
            let ends: UInt64 = (~bytes.loadLittleEndian(next, as: UInt64.self) >> 7) & 0x0101_0101_0101_0101
            left -= Int(truncatingIfNeeded: (ends &* 0x0101_0101_0101_0101) >> 56)
            next += 8
        }
        while left > 0, next < bytes.count {
            left -= bytes[next] < 0x80 ? 1 : 0
            next += 1
        }
        (offset, passedCount) = (next, gapCount)
    }
}

/// What stands before the summary in a chunk of version 2. No summary begins with a zero.
///
///     head = 00 (size of the positions · 2 + (1 unless the chunk is the list's first)) (varint) positions
struct ChunkHead {
    let positions: ByteView
    /// Positions can end a chunk early, so the length of a list does not tell this.
    let followsChunk: Bool

    init(positions: ByteView, followsChunk: Bool) { (self.positions, self.followsChunk) = (positions, followsChunk) }

    /// It has no positions if the chunk has no head.
    @inline(__always)
    init(from reader: inout ByteReader) throws(MalformedBytes) {
        var rest: ByteReader = reader
        guard try rest.readByte() == 0 else {
            self.init(positions: .empty, followsChunk: false)
            return
        }
        let size: Int = try rest.readCount(max: 1 << 32)
        self.init(positions: try rest.readView(size >> 1), followsChunk: size & 1 == 1)
        reader = rest
    }

    func append(to writer: inout ByteWriter) {
        writer.append(0)
        writer.appendVarint(positions.count << 1 | (followsChunk ? 1 : 0))
        writer.append(positions)
    }
}
