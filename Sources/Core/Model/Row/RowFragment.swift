// SPDX-License-Identifier: Apache-2.0

public import Bytes

/// That a row exists by itself (an INSERT wrote it), whatever its cells are.
@usableFromInline
package struct Liveness: Hashable, Sendable {
    /// The write timestamp, in microseconds.
    @usableFromInline package let timestamp: Int64
    /// The time to live in seconds; 0 when it doesn't expire.
    @usableFromInline package let ttl: UInt32
    /// Orders the livenesses of a view's row that have the same timestamp (`ViewProjection`); 0 elsewhere, and without a TTL.
    @usableFromInline package let rank: UInt32
    /// When it expires, in seconds since 1970; 0 when it doesn't.
    @usableFromInline package let expiry: Int64

    @_alwaysEmitIntoClient
    package init(timestamp: Int64, ttl: UInt32 = 0, expiry: Int64 = 0, rank: UInt32 = 0) {
        self.rank = rank
        self.timestamp = timestamp
        self.ttl = ttl
        self.expiry = expiry
    }

    /// From this TTL on it takes another one back: no row has so long a TTL. What is above says until when that was to hold.
    private static var takingBackTTL: UInt32 { 1 << 30 }
    /// The latest such end, in 2072. What holds longer is taken back with all that does.
    private static var endMax: Int64 { Int64(UInt32.max - takingBackTTL) }

    /// What takes back a liveness of this timestamp, and those that lose to it.
    ///
    /// - Parameters:
    ///   - expiry: until when that was to hold, in seconds since 1970; 0 when it doesn't expire.
    ///   - localTime: when it is taken back, in seconds since 1970: the start of its grace period.
    package static func takingBack(_ timestamp: Int64, until expiry: Int64 = 0, rank: UInt32 = 0, at localTime: Int64) -> Liveness {
        let end = UInt32(min(max(expiry, 0), endMax))
        return Liveness(timestamp: timestamp, ttl: takingBackTTL + end, expiry: localTime, rank: rank)
    }

    /// Whether it only takes back what was.
    @usableFromInline package var isTakenBack: Bool { ttl >= Self.takingBackTTL }

    /// Until when it holds, or what it takes back was to; 0 when that doesn't expire.
    private var end: Int64 { isTakenBack ? Int64(ttl - Self.takingBackTTL) : min(expiry, Self.endMax) }

    /// The same, taken back at another time.
    package func takenBack(at localTime: Int64) -> Liveness {
        Liveness(timestamp: timestamp, ttl: ttl, expiry: localTime, rank: rank)
    }

    /// Whether it holds at `now`, in seconds since 1970.
    @_alwaysEmitIntoClient
    package func isLive(at now: Int64) -> Bool { ttl == 0 || expiry > now && !isTakenBack }

    /// Whether this one wins over `other`: the later timestamp; at a tie the expiring one, then the one that expires later, as
    /// with cells; then what takes it back.
    package func supersedes(_ other: Liveness) -> Bool {
        if timestamp != other.timestamp { return timestamp > other.timestamp }
        if rank != other.rank { return rank > other.rank }
        if end != other.end { return end > other.end }
        if isTakenBack != other.isTakenBack { return isTakenBack }
        if expiry != other.expiry { return expiry > other.expiry }
        return ttl > other.ttl
    }
}

/// One cell of a row fragment; the views point into the fragment.
@usableFromInline
package struct Cell {
    /// What a cell is, as bits of its second byte.
    @usableFromInline
    package struct Flags: OptionSet, Sendable {
        @usableFromInline package let rawValue: UInt8
        @_alwaysEmitIntoClient package init(rawValue: UInt8) { self.rawValue = rawValue }
        /// The cell is deleted; `localTime` says when.
        package static var tombstone: Flags { Flags(rawValue: 1) }
        /// The cell has a TTL; `localTime` says when it ends.
        package static var expiring: Flags { Flags(rawValue: 2) }
        /// The cell is an element of a collection; `path` names it.
        package static var path: Flags { Flags(rawValue: 4) }
        /// The cell's timestamp is the fragment's base timestamp and not repeated.
        @_alwaysEmitIntoClient package static var baseTimestamp: Flags { Flags(rawValue: 8) }
        /// All elements of the collection that were written at or before the timestamp are deleted.
        package static var collectionDeletion: Flags { Flags(rawValue: 16) }
        /// The cell holds a key as it was written (`OriginalKey`); it is flagged as a tombstone with a path too.
        package static var originalKey: Flags { Flags(rawValue: 32) }

        /// Whether the cell is a tombstone, expires or deletes a collection, and so has a local time.
        ///
        /// Spelled with masks, as `contains` is: sets made from array literals are not optimised
        /// across modules, and this is asked of each cell that is read.
        package var hasLocalTime: Bool { rawValue & 0b1_0011 != 0 }

        /// Whether the cell has a value: it is neither a tombstone nor the deletion of a collection.
        package var hasValue: Bool { rawValue & 0b1_0001 == 0 }

        /// Whether the cell was deleted, and hasn't just expired (`Cell.withoutValue`).
        var isDeletion: Bool { rawValue & 0b11 == Flags.tombstone.rawValue }

        @_alwaysEmitIntoClient package func contains(_ member: Flags) -> Bool { rawValue & member.rawValue != 0 }
        package mutating func add(_ member: Flags) {
            self = Flags(rawValue: rawValue | member.rawValue)
        }
        package mutating func drop(_ member: Flags) {
            self = Flags(rawValue: rawValue & ~member.rawValue)
        }
    }

    /// The column's id in the table's schema.
    @usableFromInline package var column: UInt32
    @usableFromInline package var flags: Flags
    /// The write timestamp, in microseconds.
    @usableFromInline package var timestamp: Int64
    /// The time to live in seconds; 0 when the cell doesn't expire.
    @usableFromInline package var ttl: UInt32
    /// Seconds since 1970: of a tombstone its making, of an expiring cell its end, else 0.
    @usableFromInline package var localTime: Int64
    /// The element of a collection; empty for other cells.
    @usableFromInline package var path: ByteView
    /// The serialized value; empty for tombstones.
    @usableFromInline package var value: ByteView

    @_alwaysEmitIntoClient
    package init(
        column: UInt32,
        flags: Flags,
        timestamp: Int64,
        ttl: UInt32 = 0,
        localTime: Int64 = 0,
        path: ByteView = .empty,
        value: ByteView = .empty
    ) {
        self.column = column
        self.flags = flags
        self.timestamp = timestamp
        self.ttl = ttl
        self.localTime = localTime
        self.path = path
        self.value = value
    }

    /// Whether the cell has a value at `now`, in seconds since 1970.
    package func isLive(at now: Int64) -> Bool {
        if !flags.hasLocalTime { return true }
        return flags.contains(.expiring) && !flags.contains(.tombstone) && localTime > now
    }

    /// What is kept of a cell that has expired, as long as it may hide older ones: a tombstone that is an expiring cell too.
    ///
    /// It wins over others as the cell did, so that replicas agree whether or not they have dropped the value: over a cell
    /// of the same timestamp that expires later a mere tombstone would win. The cell itself wins over it, since a clock may
    /// have been wrong.
    package var withoutValue: Cell {
        var cell = self
        cell.flags.add(.tombstone)
        cell.ttl = 0
        cell.value = .empty
        return cell
    }

    /// Where the cell stands in its row: by column, the collection's deletion first, then by path.
    package func order(_ other: Cell) -> Int {
        if column != other.column { return column < other.column ? -1 : 1 }
        let deletion = flags.contains(.collectionDeletion)
        if deletion != other.flags.contains(.collectionDeletion) { return deletion ? -1 : 1 }
        // Most have none.
        return path.isEmpty && other.path.isEmpty ? 0 : path.compare(other.path)
    }

    /// Whether this cell wins over another of the same column and path: the later timestamp; at a tie
    /// a deletion, then an expiring cell, then the later local time, the greater value, the longer TTL.
    ///
    /// It is a total order, which makes merging commutative, associative and idempotent.
    package func supersedes(_ other: Cell) -> Bool {
        if timestamp != other.timestamp { return timestamp > other.timestamp }
        if flags.isDeletion != other.flags.isDeletion { return flags.isDeletion }
        let isExpiring = flags.contains(.expiring)
        if isExpiring != other.flags.contains(.expiring) { return isExpiring }
        if localTime != other.localTime { return localTime > other.localTime }
        let order = value.compare(other.value)
        return order != 0 ? order > 0 : ttl > other.ttl
    }
}

/// Reads a row fragment: what one source knows of one row.
///
///     fragment = header [liveness] [deletion] [base] cell*
///     header   = bits: 01 liveness, 02 liveness expires, 04 row deletion, 08 base timestamp,
///                10 strict: the row is there only as long as its liveness holds, and of two fragments the
///                   one with the later liveness counts alone (rows of materialized views)
///     liveness = timestamp (signed varint) [ttl + rank * 2^32 (varint) expiry (signed varint)]
///     deletion = timestamp (signed varint) local-time (signed varint)
///     base     = timestamp (signed varint); without it the liveness's is the base
///     cell     = column (varint) flags (1 byte)
///                [timestamp (signed varint)]           unless it is the base timestamp
///                [local-time (signed varint)]          of a tombstone or an expiring cell
///                [ttl (varint)]                        of an expiring cell
///                [path-length (varint) path]           of an element
///                [value-length (varint) value]         unless a tombstone or collection deletion
///
/// A cell that is both a tombstone and expiring has expired and lost its value (`Cell.withoutValue`).
/// Cells stand in `Cell.order`, strictly ascending. The writer is `RowEncoder`.
@usableFromInline
package struct RowFragment {
    /// That the row exists by itself.
    @usableFromInline package let liveness: Liveness?
    /// A deletion of the whole row.
    @usableFromInline package let deletion: Deletion?
    /// The timestamp of the cells that don't carry their own.
    @usableFromInline package let base: Int64
    /// Whether the fragment states a base timestamp, in its liveness or by itself.
    @usableFromInline package let usesBase: Bool
    /// Whether the row is there only as long as its liveness holds, whatever cells it has.
    @usableFromInline package let isStrict: Bool
    @usableFromInline var reader: ByteReader

    @_alwaysEmitIntoClient package static var hasLiveness: UInt8 { 1 }
    @_alwaysEmitIntoClient package static var hasExpiry: UInt8 { 2 }
    @_alwaysEmitIntoClient package static var hasDeletion: UInt8 { 4 }
    @_alwaysEmitIntoClient package static var hasBase: UInt8 { 8 }
    @_alwaysEmitIntoClient package static var strict: UInt8 { 16 }

    /// Reads the fragment's header; `nextCell` then gives its cells.
    ///
    /// That of an INSERT without TTL, as most are, is read where this is called: then the fragment stays in registers.
    @_alwaysEmitIntoClient
    @inline(__always)
    package init(_ view: ByteView) throws(MalformedBytes) {
        let word = view.count >= 9 && view[0] == RowFragment.hasLiveness ? view.loadLittleEndian(1, as: UInt64.self) : 0
        guard Varint.fills(word) else {
            try self.init(withAnyHeader: view)
            return
        }
        self.init(view, insertedAt: Varint.unzigzag(Varint.value(ofWord: word)), headerCount: 9)
    }

    @_alwaysEmitIntoClient
    @inline(__always)
    init(_ view: ByteView, insertedAt timestamp: Int64, headerCount: Int) {
        liveness = Liveness(timestamp: timestamp)
        deletion = nil
        base = timestamp
        usesBase = true
        isStrict = false
        reader = ByteReader(view)
        reader.offset = headerCount
    }

    @inline(never)
    @usableFromInline
    init(withAnyHeader view: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(view)
        let header = try reader.readByte()
        guard header & 0xE0 == 0 else {
            throw MalformedBytes(offset: 0, expected: "a row fragment's header")
        }
        var base: Int64 = 0
        if header & RowFragment.hasLiveness != 0 {
            base = try reader.readSignedVarint()
            if header & RowFragment.hasExpiry != 0 {
                let ttl = try reader.readCount(max: header & RowFragment.strict == 0 ? Int(UInt32.max) : .max)
                let expiry = try reader.readSignedVarint()
                liveness = Liveness(timestamp: base, ttl: UInt32(truncatingIfNeeded: ttl), expiry: expiry, rank: UInt32(ttl >> 32))
            } else {
                liveness = Liveness(timestamp: base)
            }
        } else {
            liveness = nil
        }
        deletion = header & RowFragment.hasDeletion != 0 ? try Deletion(from: &reader) : nil
        if header & RowFragment.hasBase != 0 { base = try reader.readSignedVarint() }
        self.base = base
        self.usesBase = header & (RowFragment.hasLiveness | RowFragment.hasBase) != 0
        isStrict = header & RowFragment.strict != 0
        self.reader = reader
    }

    /// Whether a value is a row that was inserted to stay, as nearly all are. Its first byte says so.
    @_alwaysEmitIntoClient
    package static func isLasting(_ value: ByteView) -> Bool {
        let others = hasExpiry | EntryHeader.marker | EntryHeader.partitionDeletion
        return value.count > 0 && value[0] & (hasLiveness | others) == hasLiveness
    }

    /// Whether a value is the deletion of a row and nothing else, with a timestamp and a local time of our days: what a DELETE
    /// writes. Tells that without decoding them, since reads go through long runs of these; false says nothing.
    @_alwaysEmitIntoClient
    package static func isPlainDeletion(_ value: ByteView) -> Bool {
        // Microseconds since 1970 have eight bytes, and seconds five. Of each varint the last byte alone is below 80.
        guard value.count == 14, value[0] == hasDeletion else { return false }
        return Varint.fills(value.loadLittleEndian(1, as: UInt64.self))
            && value.loadBigEndian(6, as: UInt64.self) & 0x80_8080_8080 == 0x80_8080_8000
    }

    /// The bytes of the cells that `nextCell` hasn't given yet.
    @_alwaysEmitIntoClient
    package var cells: ByteView { reader.view.dropFirst(reader.offset) }

    /// Passes over the first `count` bytes of `cells`, which must be whole cells.
    package mutating func skip(_ count: Int) {
        invariant(count >= 0 && count <= reader.remaining, "skipping beyond the cells")
        reader.offset += count
    }

    /// Passes over the next cells as long as they are plain (`PlainRow.cell`). Whether there was one.
    package mutating func skipPlainCells() -> Bool {
        let cells = self.cells
        var offset = 0
        while let cell = PlainRow.cell(of: cells, at: offset) { offset = cell.end }
        reader.offset += offset
        return offset > 0
    }

    /// The next cell, if it is of the common kind: a value of less than 16 kB, with the base timestamp and without TTL, of one
    /// of the first columns. Nil for any other, and after the last: `nextCell` tells.
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func nextPlainCell() -> (column: Int, value: ByteView)? {
        let (view, offset) = (reader.view, reader.offset)
        // A length has two bytes at most; so an empty value at the end isn't seen here.
        guard offset + 4 <= view.count else { return nil }
        let column = view.base.load(fromByteOffset: offset, as: UInt8.self)
        let flags = view.base.load(fromByteOffset: offset + 1, as: UInt8.self)
        guard column < 0x80, flags == Cell.Flags.baseTimestamp.rawValue else { return nil }
        var length = Int(view.base.load(fromByteOffset: offset + 2, as: UInt8.self))
        var start = offset + 3
        if length >= 0x80 {
            let high = Int(view.base.load(fromByteOffset: offset + 3, as: UInt8.self))
            guard high < 0x80 else { return nil }
            length = length & 0x7F | high << 7
            start += 1
        }
        guard length <= view.count - start else { return nil }
        reader.offset = start + length
        return (Int(column), ByteView(view.base + start, count: length))
    }

    /// Whether there is no cell (left).
    @_alwaysEmitIntoClient
    package var hasNoCells: Bool { reader.isAtEnd }

    /// The next cell; nil after the last.
    @_alwaysEmitIntoClient
    @inline(__always)
    package mutating func nextCell() throws(MalformedBytes) -> Cell? {
        guard !reader.isAtEnd else { return nil }
        if let (column, value) = nextPlainCell() {
            return Cell(column: UInt32(truncatingIfNeeded: column), flags: .baseTimestamp, timestamp: base, value: value)
        }
        return try RowFragment.readCell(&reader, base: base)
    }

    /// Reads a cell of any kind.
    @inline(never)
    @usableFromInline
    static func readCell(_ reader: inout ByteReader, base: Int64) throws(MalformedBytes) -> Cell {
        let column = try reader.readCount(max: Int(UInt32.max))
        let flags = Cell.Flags(rawValue: try reader.readByte())
        var cell = Cell(column: UInt32(column), flags: flags, timestamp: base)
        if !flags.contains(.baseTimestamp) { cell.timestamp = try reader.readSignedVarint() }
        if flags.hasLocalTime {
            cell.localTime = try reader.readSignedVarint()
            if flags.contains(.expiring) {
                cell.ttl = UInt32(try reader.readCount(max: Int(UInt32.max)))
            }
        }
        if flags.contains(.path) { cell.path = try reader.readLengthPrefixed() }
        if flags.hasValue {
            cell.value = try reader.readLengthPrefixed()
        }
        return cell
    }
}

/// Writes a row fragment front to back; the layout stands at `RowFragment`, its reader.
package enum RowEncoder {
    /// Appends the header.
    ///
    /// Cells whose timestamp is `base` (by default the liveness's) are shorter.
    package static func begin(
        liveness: Liveness?,
        deletion: Deletion? = nil,
        base: Int64? = nil,
        isStrict: Bool = false,
        to writer: inout ByteWriter
    ) {
        var header: UInt8 = isStrict ? RowFragment.strict : 0
        if let liveness {
            header |= RowFragment.hasLiveness
            if liveness.ttl != 0 { header |= RowFragment.hasExpiry }
        }
        if deletion != nil { header |= RowFragment.hasDeletion }
        let explicitBase = base.flatMap { $0 == liveness?.timestamp ? nil : $0 }
        if explicitBase != nil { header |= RowFragment.hasBase }
        writer.append(header)
        if let liveness {
            writer.appendSignedVarint(liveness.timestamp)
            if liveness.ttl != 0 {
                writer.appendVarint(UInt64(liveness.ttl) | UInt64(liveness.rank) << 32)
                writer.appendSignedVarint(liveness.expiry)
            }
        }
        deletion?.append(to: &writer)
        if let explicitBase { writer.appendSignedVarint(explicitBase) }
    }

    /// Appends a cell.
    ///
    /// `base` is the timestamp that the header fixed: the explicit one, else the liveness's, else
    /// 0.
    package static func append(_ cell: Cell, base: Int64, to writer: inout ByteWriter) {
        var flags = cell.flags
        if cell.timestamp == base {
            flags.add(.baseTimestamp)
        } else {
            flags.drop(.baseTimestamp)
        }
        if flags.rawValue == Cell.Flags.baseTimestamp.rawValue {
            return append(cell.value, of: cell.column, to: &writer)
        }
        writer.appendVarint(UInt64(cell.column))
        writer.append(flags.rawValue)
        if cell.timestamp != base { writer.appendSignedVarint(cell.timestamp) }
        if flags.hasLocalTime {
            writer.appendSignedVarint(cell.localTime)
            if flags.contains(.expiring) { writer.appendVarint(UInt64(cell.ttl)) }
        }
        if flags.contains(.path) { writer.appendLengthPrefixed(cell.path) }
        if flags.hasValue {
            writer.appendLengthPrefixed(cell.value)
        }
    }

    /// Appends a cell that has a value and the base timestamp, and nothing else: what most cells are.
    package static func append(_ value: ByteView, of column: UInt32, to writer: inout ByteWriter) {
        guard column < 0x80, value.count < 0x80 else {
            writer.appendVarint(UInt64(column))
            writer.append(Cell.Flags.baseTimestamp.rawValue)
            return writer.appendLengthPrefixed(value)
        }
        // Both numbers have one byte (`PlainRow.cell`).
        writer.append(
            UInt8(truncatingIfNeeded: column),
            Cell.Flags.baseTimestamp.rawValue,
            UInt8(truncatingIfNeeded: value.count),
            value
        )
    }
}
