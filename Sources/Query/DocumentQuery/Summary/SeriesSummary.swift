// SPDX-License-Identifier: Apache-2.0

internal import BSON
package import Bytes

/// The fields that give a measurement its time and its source.
package struct SeriesFields: Sendable {
    package let timeName: String
    package let sourceName: String?
    let time: [UInt8]
    let source: [UInt8]?

    package init(time: String, source: String?) {
        (timeName, sourceName) = (time, source)
        (self.time, self.source) = (Array(time.utf8), source.map { Array($0.utf8) })
    }
}

/// Describes a summary of measurements, which has an *entry* for each source and window of time.
///
/// Numbers of fixed width are little-endian, and the others are varints. `SeriesSummarizer` writes the entries.
///
///     outline = version (1) first (8) last (8) complete (1) count field* count level*
///     field   = name (length-prefixed) numeric (1)
///     level   = window firstPage pageCount
///     page    = entry*
///     entry   = rows last (8) sample (length-prefixed) recordKey (length-prefixed) NumberSummary*
///
/// The *sample* is a document with the `_id` of the entry's first measurement in natural order, its earliest time and its source.
struct SeriesOutline {
    /// All measurements, in entries of one length of time.
    struct Level {
        /// In milliseconds; 0 for all times. The windows begin at its multiples.
        let window: Int64
        let pages: Range<Int>
    }

    private static let version: UInt8 = 1

    /// The earliest and the latest time.
    var (first, last): (Int64, Int64) = (.max, .min)
    /// The top-level fields beside the time and the source, and whether they have nothing but null, integers and doubles.
    var fields: [(name: [UInt8], isNumeric: Bool)] = []
    /// Whether no measurement has other fields.
    var isComplete: Bool = true
    /// The one with the fewest entries comes first.
    var levels: [Level] = []

    var bytes: [UInt8] {
        var writer: ByteWriter = ByteWriter()
        writer.append(Self.version)
        writer.appendLittleEndian(first)
        writer.appendLittleEndian(last)
        writer.append(isComplete ? 1 : 0)
        writer.appendVarint(fields.count)
        for (name, isNumeric) in fields {
            name.withView { writer.appendLengthPrefixed($0) }
            writer.append(isNumeric ? 1 : 0)
        }
        writer.appendVarint(levels.count)
        for level in levels {
            for number in [Int(level.window), level.pages.lowerBound, level.pages.count] { writer.appendVarint(number) }
        }
        return writer.array
    }

    static func decode(_ bytes: ByteView) throws(MalformedBytes) -> SeriesOutline {
        var (reader, outline): (ByteReader, SeriesOutline) = (ByteReader(bytes), SeriesOutline())
        guard try reader.readByte() == version else { throw MalformedBytes(offset: 0, expected: "version \(version)") }
        outline.first = try reader.readLittleEndian()
        outline.last = try reader.readLittleEndian()
        outline.isComplete = try reader.readByte() != 0
        for _ in 0..<(try reader.readCount(max: bytes.count)) {
            outline.fields.append((try reader.readLengthPrefixed().array, try reader.readByte() != 0))
        }
        for _ in 0..<(try reader.readCount(max: bytes.count)) {
            let (window, start): (Int, Int) = (try reader.readCount(), try reader.readCount(max: 1 << 32))
            outline.levels.append(Level(window: Int64(window), pages: start..<start + (try reader.readCount(max: 1 << 32))))
        }
        return outline
    }
}

/// An entry of a page. Its views are valid as long as the page.
package struct SummaryEntry {
    package let rowCount: Int
    /// The latest time.
    let last: Int64
    package let sample: ByteView
    let recordKey: ByteView
    private let numbers: ByteView

    init(from reader: inout ByteReader, fieldCount: Int) throws(MalformedBytes) {
        rowCount = try reader.readCount(max: 1 << 48)
        last = try reader.readLittleEndian()
        sample = try reader.readLengthPrefixed()
        recordKey = try reader.readLengthPrefixed()
        numbers = try reader.readView(fieldCount * NumberSummary.size)
    }

    func summation(of field: Int) -> Summation { Summation(packed: numbers.dropFirst(field * NumberSummary.size)) }

    func extremes(of field: Int) -> (least: Value?, greatest: Value?) {
        let bytes: ByteView = numbers.dropFirst(field * NumberSummary.size + Summation.packedSize)
        return (NumberSummary.number(in: bytes), NumberSummary.number(in: bytes.dropFirst(NumberSummary.numberSize)))
    }
}

/// What the integers and doubles of one field come to in an entry.
///
///     NumberSummary = Summation least greatest
///     least, greatest = BSON type, or 0 for none (1) value (8)
struct NumberSummary {
    fileprivate static var numberSize: Int { 9 }
    static var size: Int { Summation.packedSize + 2 * numberSize }

    private var summation: Summation = Summation()
    private var least: Value?
    private var greatest: Value?

    mutating func add(_ number: Value) {
        summation.add(number)
        widen(to: number)
    }

    mutating func merge(_ other: NumberSummary) {
        summation.add(other.summation)
        if let number = other.least { widen(to: number) }
        if let number = other.greatest { widen(to: number) }
    }

    private mutating func widen(to number: Value) {
        if least.map({ number.compare($0) < 0 }) ?? true { least = number }
        if greatest.map({ number.compare($0) > 0 }) ?? true { greatest = number }
    }

    func append(to writer: inout ByteWriter) {
        summation.appendPacked(to: &writer)
        Self.append(least, to: &writer)
        Self.append(greatest, to: &writer)
    }

    private static func append(_ number: Value?, to writer: inout ByteWriter) {
        writer.append(number?.type.rawValue ?? 0)
        if case .double(let double) = number { return writer.appendLittleEndian(double.bitPattern) }
        writer.appendLittleEndian(number?.asExactInt64 ?? 0)
    }

    fileprivate static func number(in bytes: ByteView) -> Value? {
        let bits: Int64 = bytes.loadLittleEndian(1, as: Int64.self)
        return switch bytes[0] {
        case BSONType.int32.rawValue: .int32(Int32(truncatingIfNeeded: bits))
        case BSONType.int64.rawValue: .int64(bits)
        case BSONType.double.rawValue: .double(Double(bitPattern: UInt64(bitPattern: bits)))
        default: nil
        }
    }
}
