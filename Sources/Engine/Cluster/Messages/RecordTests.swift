// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// The two timestamps that tell whether a replica has more of a collection's row than was read. A merge takes the greater of each.
package struct RowVersion: Hashable, Sendable {
    package static let absent: RowVersion = RowVersion(latest: .min, base: .min)

    package let latest: Int64
    /// That of the deletion, or of the cells that only an insert writes. A replica can have an update without its insert.
    package let base: Int64

    init(latest: Int64, base: Int64) {
        self.latest = latest
        self.base = base
    }

    /// - Parameter fragment: nil if there is no row.
    package init(_ fragment: ByteView?) throws(MalformedBytes) {
        self = .absent
        guard let fragment else { return }
        var row: RowFragment = try RowFragment(fragment)
        var base: Int64 = row.deletion?.timestamp ?? .min
        let first: Int64 = try row.nextCell()?.timestamp ?? .min
        while let cell = try row.nextCell() { base = max(base, cell.timestamp) }
        self.init(latest: max(first, base, row.liveness?.timestamp ?? .min), base: base)
    }

    /// Two versions can each be ahead of the other.
    package func isAhead(of other: RowVersion) -> Bool { latest > other.latest || base > other.base }
}

/// Reads the list of the rows that some parts of a record depend on, without an allocation.
///
///     part = fence (varint) row+ 0
///     row  = kind (1) storage-id (16) key (length-prefixed) [latest (8) base (8)]      kind: 1 without a version, 2 with one
///
/// The rows of a part have one partition key. The first one's table is latched, and must have no index id from `fence` on.
package struct RecordTests {
    package typealias Row = (storageID: UUID, key: ByteView, version: RowVersion)

    private var reader: ByteReader

    package init(_ bytes: ByteView) { reader = ByteReader(bytes) }

    package var offset: Int { reader.offset }

    /// Begins the next part, and returns its fence; nil after the last. Its rows must be read before the next call.
    package mutating func nextPart() throws(MalformedBytes) -> UInt32? {
        reader.isAtEnd ? nil : UInt32(truncatingIfNeeded: try reader.readVarint())
    }

    /// Nil after the last row of the part.
    package mutating func nextRow() throws(MalformedBytes) -> Row? {
        let kind: UInt8 = try reader.readByte()
        guard kind != 0 else { return nil }
        let (storageID, key): (UUID, ByteView) = (try reader.readUUID(), try reader.readLengthPrefixed())
        guard key.count >= 10, Key.partitionLength(of: key) < key.count else {
            throw MalformedBytes(offset: reader.offset, expected: "the key of a row")
        }
        guard kind == 2 else { return (storageID, key, .absent) }
        return (storageID, key, RowVersion(latest: try reader.readBigEndian(), base: try reader.readBigEndian()))
    }

    /// - Parameter fence: `.max` for none.
    package static func beginPart(fence: UInt32, to writer: inout ByteWriter) { writer.appendVarint(Int(fence)) }

    package static func append(_ row: Row, to writer: inout ByteWriter) {
        writer.append(row.version == .absent ? 1 : 2)
        writer.appendUUID(row.storageID)
        writer.appendLengthPrefixed(row.key)
        guard row.version != .absent else { return }
        writer.appendBigEndian(row.version.latest)
        writer.appendBigEndian(row.version.base)
    }

    package static func endPart(to writer: inout ByteWriter) { writer.append(0) }
}
