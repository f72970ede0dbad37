// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// The start of a history's record, in either version (docs/internals/formats/documents.md). It borrows the record's bytes.
///
/// The document layer owns the rest of the record.
package struct HistoryHeader {
    package enum Kind: UInt8, Sendable {
        case insert, update, replace, delete
        /// An event of the catalog.
        case other
    }

    /// Timestamp (8), group or table (16), and index in the group (4).
    package static let orderSize: Int = 28
    /// Where both versions end the part that they share.
    package static let fixedSize: Int = TrackedKeyspace.historyTimeOffset + orderSize
    /// Bits of the fifth byte, which in version 1 is the type of a BSON field.
    package static let version2Bit: UInt8 = 0x20
    package static let groupBit: UInt8 = 0x10
    /// As the count of changed fields, it says that any field may have changed.
    package static let anyField: UInt8 = 0xFF

    package let isVersion1: Bool
    package let kind: Kind
    package let order: ByteView
    /// The id of the table, in 16 bytes.
    package let table: ByteView
    /// Two bytes for each top-level field that the write has changed; nil if it may have changed any.
    package let changedFields: ByteView?
    /// In version 2, what follows the header.
    package let rest: ByteView

    /// Nil if the record is damaged.
    package init?(_ record: ByteView) {
        guard record.count >= Self.fixedSize else { return nil }
        order = record[TrackedKeyspace.historyTimeOffset..<Self.fixedSize]
        isVersion1 = record[4] & Self.version2Bit == 0
        guard !isVersion1 else {
            // The values of the second and third field, `k` and `t`.
            guard record.count > 71, let kind = Kind(rawValue: record[43]) else { return nil }
            self.kind = kind
            table = record[55..<71]
            changedFields = nil
            rest = .empty
            return
        }
        let fieldsEnd = Self.fixedSize + (record[5] == Self.anyField ? 0 : 2 * Int(record[5]))
        let end = fieldsEnd + (record[4] & Self.groupBit == 0 ? 0 : 16)
        guard record.count >= end, let kind = Kind(rawValue: record[4] & 0x0F) else { return nil }
        self.kind = kind
        table = end == fieldsEnd ? order[8..<24] : record[fieldsEnd..<end]
        changedFields = record[5] == Self.anyField ? nil : record[Self.fixedSize..<fieldsEnd]
        rest = record.dropFirst(end)
    }

    package var time: Int64 { order.loadBigEndian(0, as: Int64.self) }
    package var index: UInt32 { order.loadBigEndian(24, as: UInt32.self) }
    package var tableID: UUID { UUID(high: table.loadBigEndian(0, as: UInt64.self), low: table.loadBigEndian(8, as: UInt64.self)) }

    /// Appends the key of a row of version 2. The records of one document follow each other there, in the order of their writes.
    ///
    /// - Parameter partition: the partition part of the document's key.
    package static func appendKey(partition: ByteView, table: UUID, time: Int64, index: UInt32, to key: inout ByteWriter) {
        key.append(partition)
        key.append(Key.clustered)
        withUnsafeBytes(of: ((table.high ^ table.low).bigEndian, time.bigEndian, index.bigEndian)) {
            Key.appendComponent(ByteView($0).prefix(20), type: .blob, descending: false, to: &key)
        }
        key.append(Key.endRow)
    }

    /// Returns a stored record with another timestamp, in `record`. If its row's key has the timestamp too, the new one is appended to `key`.
    static func stamp(
        _ stored: ByteView,
        at old: ByteView,
        time: Int64,
        key: inout ByteWriter,
        record: inout ByteWriter
    ) -> ByteView {
        guard stored.count >= TrackedKeyspace.historyTimeOffset + 8 else { return stored }
        if let header = HistoryHeader(stored), !header.isVersion1 {
            key.reserve(old.count + 32)
            appendKey(partition: Key.partition(of: old), table: header.tableID, time: time, index: header.index, to: &key)
        }
        record.removeAll()
        record.append(stored)
        record.putBigEndian(time, at: TrackedKeyspace.historyTimeOffset)
        return record.view
    }
}
