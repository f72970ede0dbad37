// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
package import Model
internal import Storage

/// The durable form of a replica's open writes: `system.open_writes`, with a row for each.
///
/// A row is in a partition of the same key as its write, and so of the same shard and log record.
package enum OpenWriteStore {
    private static let column: UInt32 = 3

    package static let table: TableSchema = {
        var options: TableOptions = TableOptions()
        // A row that comes back only causes a needless round of Paxos.
        options.gcGraceSeconds = 0
        options.comment = "promised writes that snapshots and change streams must wait for"
        return TableSchema(
            id: UUID(high: 0x5d1c_7a42_e90b_3c57, low: 0x9a61_04fe_83d2_b6c1),
            keyspace: "system",
            name: "open_writes",
            columns: [
                ColumnSchema(id: 0, name: "row_key", type: .blob, kind: .partitionKey),
                ColumnSchema(id: 1, name: "ballot", type: .blob, kind: .clustering),
                ColumnSchema(id: column, name: "write", type: .blob, kind: .regular),
            ],
            nextColumnID: column + 1,
            options: options
        )
    }()

    ///     write = storage-id (16) ballot (16) clock (8)
    static func opening(_ write: OpenWrites.Write, in partition: TablePartition) -> [UInt8] {
        var value: ByteWriter = ByteWriter(capacity: 40)
        value.appendUUID(partition.storageID)
        value.appendUUID(write.ballot.uuid)
        value.appendBigEndian(write.clock)
        var row: ByteWriter = ByteWriter(capacity: 64)
        let time: Int64 = Int64(write.ballot.micros)
        RowEncoder.begin(liveness: nil, base: time, to: &row)
        RowEncoder.append(Cell(column: column, flags: [], timestamp: time, value: value.view), base: time, to: &row)
        extendLifetime(value)
        var writer: MutationWriter = MutationWriter()
        writer.begin(table: table.storageID)
        key(partition, write.ballot).withView { writer.add(key: $0, value: row.view) }
        return writer.bytes.array
    }

    /// - Parameter now: in seconds since 1970.
    static func releasing(_ writes: [OpenWrites.Write], in partition: TablePartition, now: Int64) -> [UInt8] {
        var writer: MutationWriter = MutationWriter()
        writer.begin(table: table.storageID)
        for write in writes {
            var row: ByteWriter = ByteWriter(capacity: 32)
            RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: Int64(write.ballot.micros), localTime: now), to: &row)
            key(partition, write.ballot).withView { writer.add(key: $0, value: row.view) }
        }
        return writer.bytes.array
    }

    /// The open write in a row; nil if it was released.
    static func write(key: ByteView, fragment: ByteView) throws(MalformedBytes) -> (TablePartition, OpenWrites.Write)? {
        var row: RowFragment = try RowFragment(fragment)
        guard let cell = try row.nextCell(), cell.flags.hasValue, row.deletion?.covers(cell.timestamp) != true else { return nil }
        var reader: ByteReader = ByteReader(cell.value)
        let partition: TablePartition = TablePartition(try reader.readUUID(), Key.partition(of: key).array)
        return (partition, OpenWrites.Write(ballot: try reader.readBallot(), clock: try reader.readBigEndian()))
    }

    private static func key(_ partition: TablePartition, _ ballot: Ballot) -> [UInt8] {
        var key: ByteWriter = ByteWriter(capacity: partition.key.count + 80)
        key.append(partition.key)
        key.append(Key.clustered)
        (partition.storageID.bytes + ballot.uuid.bytes).withView {
            Key.appendComponent($0, type: .blob, descending: false, to: &key)
        }
        key.append(Key.endRow)
        return key.array
    }
}
