// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Identifies a group: an atomic write of several partitions.
package struct GroupHeader: Hashable, Sendable {
    /// Also the partition key of its home, where its outcome is decided.
    package let id: [UInt8]
    /// The keyspace of its home.
    package let homeKeyspace: String
    package let coordinator: NodeID
    /// When the commit began, on the coordinator's wall clock.
    package let start: Int64
    /// The start of its transaction. Of two groups that want one lock, only the older one waits.
    package let age: Int64
    /// A node at this metadata epoch knows all its tables, so one that it lacks was dropped.
    package let epoch: UInt64

    package init(id: [UInt8], homeKeyspace: String, coordinator: NodeID, start: Int64, age: Int64, epoch: UInt64) {
        (self.id, self.homeKeyspace, self.coordinator, self.start, self.age, self.epoch) = (
            id, homeKeyspace, coordinator, start, age, epoch
        )
    }

    func isOlder(than other: GroupHeader) -> Bool { age == other.age ? id.lexicographicallyPrecedes(other.id) : age < other.age }
}

/// A row of the table `$locks` (docs/internals/formats/documents.md).
package enum LockRecord: Hashable, Sendable {
    /// Locks a partition, and holds its mutation until the group's outcome is known.
    case part(GroupHeader, mutation: [UInt8])
    /// In the home: the group is committed, and some parts may not be applied yet.
    case committed(GroupHeader, time: Int64, parts: [TablePartition])
    /// In the home: the group is applied everywhere.
    case finished(time: Int64)
    /// In the home: the group will never be committed.
    case aborted

    package static let tableName: String = "$locks"

    /// Set for a lock, which never expires. The other records are receipts, which do.
    package var group: GroupHeader? {
        switch self {
        case .part(let group, _), .committed(let group, _, _): group
        case .finished, .aborted: nil
        }
    }
}

extension LockRecord: MessageBody {
    /// The mutation within an encoded `part`, without a copy; nil for another kind of record.
    package static func mutation(in record: ByteView) throws(MalformedBytes) -> ByteView? {
        var reader = ByteReader(record)
        guard try reader.readByte() == 1 else { return nil }
        try GroupHeader.skip(in: &reader)
        return try reader.readLengthPrefixed()
    }

    package func append(to writer: inout ByteWriter) {
        switch self {
        case .part(let group, let mutation):
            writer.append(1)
            group.append(to: &writer)
            mutation.withView { writer.appendLengthPrefixed($0) }
        case .committed(let group, let time, let parts):
            writer.append(2)
            group.append(to: &writer)
            writer.appendBigEndian(time)
            for part in parts { part.append(to: &writer) }
        case .finished(let time):
            writer.append(3)
            writer.appendBigEndian(time)
        case .aborted: writer.append(4)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 1: self = .part(try GroupHeader(from: &reader), mutation: try reader.readLengthPrefixed().array)
        case 2:
            let (group, time): (GroupHeader, Int64) = (try GroupHeader(from: &reader), try reader.readBigEndian())
            var parts: [TablePartition] = []
            while !reader.isAtEnd { parts.append(try TablePartition(from: &reader)) }
            self = .committed(group, time: time, parts: parts)
        case 3: self = .finished(time: try reader.readBigEndian())
        case 4: self = .aborted
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "the kind of a lock")
        }
    }
}

extension GroupHeader: MessageBody {
    package func append(to writer: inout ByteWriter) {
        id.withView { writer.appendLengthPrefixed($0) }
        writer.appendVarint(homeKeyspace.utf8.count)
        writer.append(utf8: homeKeyspace)
        writer.appendUUID(coordinator.uuid)
        writer.appendBigEndian(start)
        writer.appendBigEndian(age)
        writer.appendVarint(epoch)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        id = try reader.readLengthPrefixed().array
        homeKeyspace = String(decoding: try reader.readLengthPrefixed().buffer, as: UTF8.self)
        coordinator = NodeID(try reader.readUUID())
        start = try reader.readBigEndian()
        age = try reader.readBigEndian()
        epoch = try reader.readVarint()
    }

    fileprivate static func skip(in reader: inout ByteReader) throws(MalformedBytes) {
        _ = try reader.readLengthPrefixed()
        _ = try reader.readLengthPrefixed()
        _ = try reader.readView(16 + 8 + 8)
        _ = try reader.readVarint()
    }
}

extension TablePartition: MessageBody {
    package func append(to writer: inout ByteWriter) {
        writer.appendUUID(storageID)
        key.withView { writer.appendLengthPrefixed($0) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        storageID = try reader.readUUID()
        key = try reader.readLengthPrefixed().array
        guard key.withView({ Key.isPartition($0) }) else {
            throw MalformedBytes(offset: reader.offset, expected: "the partition part of a key")
        }
    }
}
