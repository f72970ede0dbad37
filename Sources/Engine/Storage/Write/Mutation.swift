// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Writes of one shard that become visible and durable together: a commit-log record.
///
///     mutation = group+
///     group    = storage-id (16) count (4, little endian) entry*
///     entry    = key-length (varint) key value-length (varint) value
///
/// A value is a row fragment, a partition deletion or a range deletion (`RangeDeletion`). The first
/// entry's key gives the token, and all entries of a mutation belong to one shard.
package struct MutationWriter: ~Copyable {
    /// The encoded mutation so far. Append to it only between `beginEntry` and `endEntry`.
    package var bytes: ByteWriter
    private var countOffset = 0
    private var count: UInt32 = 0

    package init(capacity: Int = 256) { bytes = ByteWriter(capacity: capacity) }

    /// Forgets everything and keeps the memory.
    package mutating func removeAll() {
        bytes.removeAll()
        count = 0
    }

    /// Whether nothing has been added.
    package var isEmpty: Bool { bytes.count == 0 }

    /// Starts the entries of a table.
    package mutating func begin(table storageID: UUID) {
        bytes.appendBigEndian(storageID.high)
        bytes.appendBigEndian(storageID.low)
        countOffset = bytes.count
        count = 0
        bytes.appendLittleEndian(UInt32(0))
    }

    /// Takes back the group that was begun last if nothing was added to it.
    package mutating func dropEmptyGroup() {
        if count == 0, bytes.count == countOffset + 4 { bytes.truncate(to: countOffset - 16) }
    }

    /// Adds an entry to the table that was begun last.
    package mutating func add(key: ByteView, value: ByteView) {
        bytes.appendLengthPrefixed(key)
        bytes.appendLengthPrefixed(value)
        count += 1
        bytes.putLittleEndian(count, at: countOffset)
    }

    /// The bytes before the first entry of a table.
    static var groupHeaderSize: Int { 20 }

    /// How many entries the table has that was begun last.
    var entryCount: Int { Int(count) }

    /// Adds so many encoded entries of another mutation.
    mutating func add(entries: ByteView, count added: Int) {
        bytes.append(entries)
        count += UInt32(added)
        bytes.putLittleEndian(count, at: countOffset)
    }

    /// The offsets of an entry whose value is being appended to `bytes`.
    package struct OpenEntry {
        fileprivate let start: Int
        fileprivate let lengthStart: Int
        fileprivate let valueStart: Int
    }

    /// Begins an entry whose value the caller encodes straight into `bytes`.
    ///
    /// The value's length precedes it as a varint. So the value is moved if `expectedCount` takes another number of bytes.
    package mutating func beginEntry(key: ByteView, expectedCount: Int) -> OpenEntry {
        let start = bytes.count
        bytes.appendLengthPrefixed(key)
        let lengthStart = bytes.count
        bytes.appendVarint(expectedCount)
        return OpenEntry(start: start, lengthStart: lengthStart, valueStart: bytes.count)
    }

    /// Ends an entry, and returns its value, which is valid until the next write. An entry without a value is removed.
    package mutating func endEntry(_ entry: OpenEntry) -> ByteView {
        let length = bytes.count - entry.valueStart
        guard length > 0 else {
            bytes.truncate(to: entry.start)
            return .empty
        }
        let valueStart = entry.lengthStart + Varint.length(UInt64(length))
        if valueStart != entry.valueStart {
            while bytes.count < valueStart + length { bytes.append(0) }
            let base = UnsafeMutableRawPointer(mutating: bytes.view.base)
            (base + valueStart).copyMemory(from: base + entry.valueStart, byteCount: length)
            bytes.truncate(to: valueStart + length)
        }
        var rest = length
        for offset in entry.lengthStart..<valueStart {
            bytes.put(UInt8(truncatingIfNeeded: rest < 0x80 ? rest : rest | 0x80), at: offset)
            rest >>= 7
        }
        count += 1
        bytes.putLittleEndian(count, at: countOffset)
        return bytes.view.dropFirst(valueStart)
    }

    /// Adds an entry whose value still lacks `missing` bytes, which the caller inserts into its copy of `bytes`.
    package mutating func add(key: ByteView, value: ByteView, missing: Int) {
        bytes.appendLengthPrefixed(key)
        bytes.appendVarint(value.count + missing)
        bytes.append(value)
        count += 1
        bytes.putLittleEndian(count, at: countOffset)
    }
}

/// Reads a mutation group by group.
package struct MutationReader {
    private var reader: ByteReader

    package init(_ mutation: ByteView) { reader = ByteReader(mutation) }

    /// How many bytes have been read.
    var offset: Int { reader.offset }

    /// The entries of one table.
    package struct Group {
        package let storageID: UUID
        /// How many entries follow.
        package let count: Int
    }

    /// The next group; nil after the last. Its entries must be read before the next call.
    package mutating func nextGroup() throws(MalformedBytes) -> Group? {
        guard !reader.isAtEnd else { return nil }
        let high: UInt64 = try reader.readBigEndian()
        let low: UInt64 = try reader.readBigEndian()
        let count: UInt32 = try reader.readLittleEndian()
        return Group(storageID: UUID(high: high, low: low), count: Int(count))
    }

    /// The next entry of the group.
    package mutating func nextEntry() throws(MalformedBytes) -> (key: ByteView, value: ByteView) {
        let key = try reader.readLengthPrefixed()
        guard key.count >= 10 else {
            throw MalformedBytes(offset: reader.offset, expected: "a key of 10 bytes or more")
        }
        return (key, try reader.readLengthPrefixed())
    }
}

extension MutationReader {
    /// The entry of a mutation that has no other, and its table's storage id.
    typealias OnlyEntry = (storageID: UUID, key: ByteView, value: ByteView)

    /// That of a mutation; nil for one with several.
    static func onlyEntry(of mutation: ByteView) throws(MalformedBytes) -> OnlyEntry? {
        var reader = MutationReader(mutation)
        guard let group = try reader.nextGroup(), group.count == 1 else { return nil }
        let (key, value) = try reader.nextEntry()
        guard reader.reader.isAtEnd else { return nil }
        return (group.storageID, key, value)
    }

    /// Calls `body` with the table, key and value of each entry of a mutation.
    package static func forEachEntry(
        of mutation: [UInt8],
        _ body: (UUID, ByteView, ByteView) throws(MalformedBytes) -> Void
    ) throws(MalformedBytes) {
        try mutation.withView { (view) throws(MalformedBytes) in try forEachEntry(in: view, body) }
    }

    package static func forEachEntry(
        in mutation: ByteView,
        _ body: (UUID, ByteView, ByteView) throws(MalformedBytes) -> Void
    ) throws(MalformedBytes) {
        var reader = MutationReader(mutation)
        while let group = try reader.nextGroup() {
            for _ in 0..<group.count {
                let (key, value) = try reader.nextEntry()
                try body(group.storageID, key, value)
            }
        }
    }

    /// The part of a mutation that writes to one table.
    package static func entries(of mutation: [UInt8], for storageID: UUID) throws(MalformedBytes) -> [UInt8] {
        var part = MutationWriter(capacity: mutation.count)
        part.begin(table: storageID)
        try forEachEntry(of: mutation) { table, key, value in
            if table == storageID { part.add(key: key, value: value) }
        }
        part.dropEmptyGroup()
        return part.bytes.array
    }

    /// The same entries for other data of their tables, which `target` gives for each storage id; nil if it gives none for one.
    package static func moved(
        _ mutation: ByteView,
        to target: (UUID) -> UUID?
    ) throws(MalformedBytes) -> [UInt8]? {
        var moved = MutationWriter(capacity: mutation.count)
        var reader = MutationReader(mutation)
        while let group = try reader.nextGroup() {
            guard let storageID = target(group.storageID) else { return nil }
            moved.begin(table: storageID)
            for _ in 0..<group.count {
                let (key, value) = try reader.nextEntry()
                moved.add(key: key, value: value)
            }
        }
        return moved.bytes.array
    }

    /// Throws if a mutation isn't one that an engine may be given: for those that come from other nodes. The engine takes
    /// its own for well-formed, and stops the process if they aren't.
    package static func check(_ mutation: [UInt8]) throws(MalformedBytes) {
        try forEachChecked(of: mutation) { _, _, _ in }
    }

    /// The same, and calls `body` with each entry that is well-formed.
    package static func forEachChecked(
        of mutation: [UInt8],
        _ body: (UUID, ByteView, ByteView) throws(MalformedBytes) -> Void
    ) throws(MalformedBytes) {
        try forEachEntry(of: mutation) { (table, key, value) throws(MalformedBytes) in
            try check(value, at: key)
            try body(table, key, value)
        }
    }

    /// Checks a mutation that is written here, and so its rows' keys, too: they must be made of values of their tables'
    /// columns, since indexes and views take them apart, and the process stops if they can't.
    ///
    /// - Parameter schema: of the table with a storage id; keys of tables that aren't known are passed over.
    package static func check(
        _ mutation: ByteView,
        _ schema: (UUID) -> TableSchema?
    ) throws(MalformedBytes) {
        var scratch = ByteWriter(capacity: 64)
        try check(mutation, scratch: &scratch, schema)
    }

    /// - Parameter scratch: memory that is written to.
    static func check(
        _ mutation: ByteView,
        scratch: inout ByteWriter,
        _ schema: (UUID) -> TableSchema?
    ) throws(MalformedBytes) {
        var reader = MutationReader(mutation)
        while let group = try reader.nextGroup() {
            let table = schema(group.storageID)
            for _ in 0..<group.count {
                let (key, value) = try reader.nextEntry()
                try check(value, at: key)
                let isRow = value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0
                if isRow, let table { try table.check(rowKey: key, scratch: &scratch) }
            }
        }
    }

    static func check(_ value: ByteView, at key: ByteView) throws(MalformedBytes) {
        guard try isInPlace(value, at: key) else {
            throw MalformedBytes(offset: 0, expected: "a value of its key's kind")
        }
    }

    /// Whether a value, which is decoded whole, is what its key is for: never if it is empty.
    private static func isInPlace(_ value: ByteView, at key: ByteView) throws(MalformedBytes) -> Bool {
        let length = Key.partitionLength(of: key)
        guard length < key.count, value.count > 0 else { return false }
        let kind = key[length]
        if value[0] & EntryHeader.marker != 0 {
            let range = try RangeDeletion(start: key, value: value)
            return kind == Key.clustered && range.end[length] == Key.clustered
        }
        if value[0] & EntryHeader.partitionDeletion != 0 {
            _ = try EntryHeader.readPartitionDeletion(value)
            return kind == Key.partitionDeletion && key.count == length + 1
        }
        var fragment = try RowFragment(value)
        // Most cells are plain, which three bytes of each tell.
        repeat { _ = fragment.skipPlainCells() } while try fragment.nextCell() != nil
        if kind == Key.staticRow { return key.count == length + 1 }
        return kind == Key.clustered && key[key.count - 1] == Key.endRow
    }

    /// The smallest write timestamp in a mutation; `Int64.max` if it is empty.
    package static func oldestTimestamp(in mutation: [UInt8]) throws(MalformedBytes) -> Int64 {
        var oldest = MinTimestamps.max
        try forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            guard value.count > 0 else { throw MalformedBytes(offset: 0, expected: "an entry's value") }
            if value[0] & EntryHeader.marker != 0 {
                oldest.note(try RangeDeletion(start: key, value: value).deletion.timestamp)
            } else {
                try oldest.note(allOf: value)
            }
        }
        return oldest.write
    }
}
