// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// The entries of a word index among an SSTable's postings (docs/internals/formats/sstable.md#words).
///
/// Rows are numbered in key order, and lists name them by these *ordinals*. No key has a zero byte after the index's id, so a
/// salvage cannot take an entry for a row.
enum WordEntry: UInt8 {
    case rowCount = 2
    /// The keys and versions of `rowsPerChunk` rows, by the chunk's number.
    case rows = 3
    /// The number of such a chunk, by its last key.
    case directory = 4
    /// A chunk of a term's list, by its last ordinal.
    case list = 5

    static let rowsPerChunk: Int = 32
    static let postingsPerChunk: Int = 128
    /// The bytes of the index's id and the kind.
    static let prefixSize: Int = 5
    static let numberSize: Int = 5
    /// It is below every byte of a term.
    static let endOfTerm: UInt8 = 1
    /// Stands for the last ordinal of a list's final chunk, and is above every number.
    static let finalChunk: UInt8 = 0xFF

    /// Begins a key of this kind.
    func begin(_ index: UInt32, in key: inout ByteWriter) {
        key.removeAll()
        key.appendBigEndian(index)
        key.append(rawValue)
    }

    func isKind(of key: ByteView, in index: UInt32) -> Bool {
        key.count >= Self.prefixSize && key[4] == rawValue && key.loadBigEndian(0, as: UInt32.self) == index
    }

    /// Seven bits in each byte, whose highest is set.
    static func append(number: Int, to key: inout ByteWriter) {
        assert(number >> (7 * numberSize) == 0, "the number does not fit into its bytes")
        for shift in stride(from: 28, through: 0, by: -7) { key.append(0x80 | UInt8(truncatingIfNeeded: number >> shift)) }
    }

    static func number(_ bytes: ByteView) -> Int { bytes.buffer.reduce(0) { $0 << 7 | Int($1 & 0x7F) } }

    /// The term in the key of a list's chunk.
    static func term(in key: ByteView) -> ByteView? { key.firstIndex(of: endOfTerm, from: prefixSize).map { key[prefixSize..<$0] } }
}

/// That a row has a term.
///
///     posting = gap · 2 + (1 if the frequency is 1) (varint) frequency (varint, unless it is 1) length-code (1)
struct WordPosting {
    /// Before the first posting of a list, it is -1.
    var ordinal: Int = -1
    var frequency: Int = 1
    /// `BM25.code` of the length of the term's field in that row.
    var lengthCode: UInt8 = 0
    /// How many gaps of `WordPositions` it has together with the postings that were read before it.
    var gapCount: Int = 0

    @inline(__always)
    func encode(after previous: Int, _ append: (UInt8) -> Void) {
        assert(ordinal > previous && frequency > 0, "a list has each row once, in ascending order")
        Self.encode(varint: (ordinal - previous) << 1 | (frequency == 1 ? 1 : 0), append)
        if frequency != 1 { Self.encode(varint: frequency, append) }
        append(lengthCode)
    }

    @inline(__always)
    static func encode(varint number: Int, _ append: (UInt8) -> Void) {
        var rest: Int = number
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(truncatingIfNeeded: rest))
    }

    /// Becomes the next posting of its list.
    ///
    /// The sizes of its parts are hard to predict, so a head of up to two bytes and a frequency of up to one take no branch.
    @inline(__always)
    mutating func readNext(from reader: inout ByteReader) throws(MalformedBytes) {
        let word: Int = reader.remaining >= 8 ? reader.view.loadLittleEndian(reader.offset, as: Int.self) : -1
        let (extraHeadSize, frequencySize): (Int, Int) = (word &>> 7 & 1, ~word & 1)
        let (secondByte, tail): (Int, Int) = (word &>> 8 & (0 &- extraHeadSize), word &>> (8 &+ 8 &* extraHeadSize))
        let stated: Int = tail & (0 &- frequencySize)
        if _fastPath((secondByte | stated) & 0x80 == 0) {
            ordinal &+= (word & 0x7F) &>> 1 | (secondByte & 0x7F) &<< 6
            frequency = stated & 0x7F | word & 1
            lengthCode = UInt8(truncatingIfNeeded: tail &>> (8 &* frequencySize))
            reader.offset &+= 2 &+ extraHeadSize &+ frequencySize
        } else {
            (self, reader.offset) = try next(in: reader)
        }
        gapCount &+= WordPositions.count(forFrequency: frequency)
    }

    /// Reads a posting of any size. It works on copies, so that the caller's loop can keep both in registers.
    @inline(never)
    private func next(in reader: ByteReader) throws(MalformedBytes) -> (posting: WordPosting, end: Int) {
        var (next, rest): (WordPosting, ByteReader) = (self, reader)
        let head: Int = try rest.readCount(max: 1 << 34)
        next.frequency = head & 1 == 1 ? 1 : try rest.readCount(max: 1 << 32)
        next.lengthCode = try rest.readByte()
        next.ordinal += head >> 1
        return (next, rest.offset)
    }
}

/// What some postings come to. It stands before the postings of each chunk; the final chunk's is of the whole list.
///
///     summary = rows occurrences greatest-frequency (varints) least-length-code (1)
struct ListSummary: Equatable {
    var count: TermCount = TermCount()
    var frequencyMax: Int = 0
    var lengthCodeMin: UInt8 = .max

    init() {}

    /// Passes over a `ChunkHead`.
    init(from reader: inout ByteReader) throws(MalformedBytes) {
        _ = try ChunkHead(from: &reader)
        count = TermCount(rows: try reader.readCount(max: 1 << 32), occurrences: try reader.readCount(max: 1 << 48))
        frequencyMax = try reader.readCount(max: 1 << 32)
        lengthCodeMin = try reader.readByte()
    }

    mutating func add(_ posting: WordPosting) {
        count.add(rows: 1, occurrences: posting.frequency)
        frequencyMax = max(frequencyMax, posting.frequency)
        lengthCodeMin = min(lengthCodeMin, posting.lengthCode)
    }

    func append(to writer: inout ByteWriter) {
        writer.appendVarint(count.rows)
        writer.appendVarint(count.occurrences)
        writer.appendVarint(frequencyMax)
        writer.append(lengthCodeMin)
    }

    /// None of the postings counts more. The margin covers rounding.
    func bound(_ scoring: WordQuery.Scoring) -> Float {
        scoring == .constant ? 1 : 1.000001 * scoring.value(frequency: Float(frequencyMax), lengthCode: lengthCodeMin)
    }
}
