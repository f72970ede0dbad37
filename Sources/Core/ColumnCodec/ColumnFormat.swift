// SPDX-License-Identifier: Apache-2.0

/// The limits of the column codec, which `docs/internals/formats/sstable.md` specifies.
///
///     payload = flags rows text-size [packed-size] text shape-numbers column*
///     text    = fields shapes strings                   perhaps packed by Zstandard
///
/// A *field* writes constant bytes, its *literal*, and then one value of its column. A *shape* lists the fields of one entry.
enum ColumnFormat {
    /// The largest block, in bytes.
    static var blockSizeMax: Int { 256 << 10 }
    static var keySizeMax: Int { 4096 }
    static var fieldCountMax: Int { 1024 }
    static var shapeCountMax: Int { 1024 }
    static var literalSizeMax: Int { 255 }
    /// How many documents and cells may be open within each other.
    static var depthMax: Int { 16 }
    static var restartInterval: Int { 8 }
    /// The bytes behind each buffer, so that words and vectors can be read and written at its end.
    static var padding: Int { 32 }

    /// The most fields that all entries of a block run, and the most bytes of its text.
    static func stepCountMax(blockSize: Int) -> Int { 2 * blockSize }
    static func textSizeMax(blockSize: Int) -> Int { 2 * blockSize }

    /// The bits of the flags.
    static var isPacked: UInt8 { 1 }
    static var usesDictionary: UInt8 { 2 }

    /// In the three high bits of a field's first byte; a lower number is the literal's size.
    static var longLiteral: UInt8 { 6 }
    static var nextCell: UInt8 { 7 }
    /// The flags of a cell that has nothing but a value.
    static var plainCell: UInt8 { 8 }
}

/// What a field writes behind its literal. The raw values are part of the format.
enum FieldKind: UInt8 {
    case bigEndian1, bigEndian2, bigEndian3, bigEndian4, bigEndian5, bigEndian6, bigEndian7, bigEndian8
    case littleEndian4, littleEndian8, varint
    case bytes
    /// Bytes behind their size as a varint.
    case sizedBytes
    case bsonString
    /// This kind and those below have no column.
    case nothing
    case beginDocument, endDocument
    /// A cell's value behind its size, a varint of so many bytes.
    case beginCell1, beginCell2, beginCell3, endCell
    /// A partition key begins here, and not at the start of the key.
    case mark
    /// Turns the partition key into the partition part of a key: its token, and its escaped bytes.
    case partition
    /// The same behind a copy of the partition key, with which a document's term ends.
    case place
    /// The partition part of the entry before.
    case samePartition
    case endKey
    /// Where the partition part begins in the key, as a varint.
    case placeOffset

    var hasNumbers: Bool { rawValue <= FieldKind.varint.rawValue }
    var hasColumn: Bool { rawValue < FieldKind.nothing.rawValue }
    /// The bytes of a big-endian number; nil for other kinds.
    var width: Int? { rawValue <= FieldKind.bigEndian8.rawValue ? Int(rawValue) + 1 : nil }
}

/// How a column of numbers is stored, in the three low bits of its first byte. The raw values are part of the format.
enum NumberEncoding: UInt8 {
    case constant, offsets, deltas, dictionary, decimals, repeated

    /// Says that there is a divisor, that decimals have 32 bits, or that a repeated column has an offset.
    static var flag: UInt8 { 8 }
    /// In the byte of a width, says that patches follow.
    static var hasPatches: UInt8 { 128 }
    /// Wider numbers are stored as whole words.
    static var packedWidthMax: Int { 56 }

    /// The bits of the floating-point number that is nearest to `digits` / `power`; those of a `Float` are sign-extended.
    @inline(__always)
    static func bits(ofDigits digits: UInt64, power: Double, isFloat: Bool) -> UInt64 {
        let value: Double = Double(Int64(bitPattern: digits)) / power
        return isFloat ? UInt64(truncatingIfNeeded: Int32(bitPattern: Float(value).bitPattern)) : value.bitPattern
    }

    /// Exact for each exponent that the format allows.
    static func power(_ exponent: Int) -> Double { (0..<exponent).reduce(1) { power, _ in power * 10 } }
}

/// A block does not suit the codec, or a payload is none of it.
struct ColumnFailure: Error {}

extension UInt64 {
    /// How many bits it needs.
    @inline(__always) var width: Int { 64 &- leadingZeroBitCount }
    @inline(__always) var zigzag: UInt64 { (self &<< 1) ^ UInt64(bitPattern: Int64(bitPattern: self) &>> 63) }
    @inline(__always) var unzigzag: UInt64 { (self &>> 1) ^ (0 &- (self & 1)) }
}
