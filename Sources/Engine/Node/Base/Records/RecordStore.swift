// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
package import Model
internal import Storage

/// The durable form of a node's votes and decisions: the rows of `system.records` (docs/internals/formats/documents.md).
///
/// Each row has a key of its own, and is written once and deleted once. So no clock orders them.
package enum RecordStore {
    enum Contents: Sendable {
        /// One piece of a vote.
        case vote(latches: [Latches.Name], mutation: [UInt8])
        case decider(RecordAcceptor)
    }

    private static let column: UInt32 = 2
    private static let version: UInt8 = 1
    private static let timestamp: Int64 = 1

    package static let table: TableSchema = {
        var options: TableOptions = TableOptions()
        // A row that comes back only has its record resolved once more.
        options.gcGraceSeconds = 0
        options.comment = "votes and decisions of the writes of documents that are under way"
        return TableSchema(
            id: UUID(high: 0x3e9b_51d7_0c64_3a28, low: 0x8f17_b2c9_64e0_d53a),
            keyspace: "system",
            name: "records",
            columns: [
                ColumnSchema(id: 0, name: "home", type: .blob, kind: .partitionKey),
                ColumnSchema(id: 1, name: "name", type: .blob, kind: .clustering),
                ColumnSchema(id: column, name: "contents", type: .blob, kind: .regular),
            ],
            nextColumnID: column + 1,
            options: options
        )
    }()

    /// Appends a mutation with one row, and returns its key.
    ///
    /// - Parameter salt: a random number, which tells the rows of one record apart.
    static func append(_ contents: Contents, of header: RecordHeader, salt: UInt64, to writer: inout MutationWriter) -> [UInt8] {
        var value: ByteWriter = ByteWriter(capacity: 512)
        value.appendUUID(header.id.unique)
        value.appendBigEndian(salt)
        var key: ByteWriter = ByteWriter(capacity: header.home.count + 64)
        key.append(header.home)
        key.append(Key.clustered)
        Key.appendComponent(value.view, type: .blob, descending: false, to: &key)
        key.append(Key.endRow)

        value.removeAll()
        value.append(version)
        header.append(to: &value)
        var tail: [UInt8] = []
        switch contents {
        case .vote(let latches, let mutation):
            value.append(1)
            value.appendList(latches) { name, value in
                value.appendUUID(name.table)
                value.appendBigEndian(name.token.value)
            }
            tail = mutation
        case .decider(let state):
            value.append(2)
            state.append(to: &value)
        }
        let size: Int = value.count + tail.count
        writer.begin(table: table.storageID)
        let entry: MutationWriter.OpenEntry = writer.beginEntry(key: key.view, expectedCount: size + 8)
        RowEncoder.begin(liveness: nil, base: timestamp, to: &writer.bytes)
        RowEncoder.append(Cell(column: column, flags: [], timestamp: timestamp, value: .empty), base: timestamp, to: &writer.bytes)
        // A cell ends with the length of its value.
        writer.bytes.truncate(to: writer.bytes.count - 1)
        writer.bytes.appendVarint(size)
        writer.bytes.append(value.view)
        writer.bytes.append(tail)
        _ = writer.endEntry(entry)
        extendLifetime(value)
        return key.array
    }

    /// - Parameter now: in seconds since 1970.
    static func appendDeletion(of key: [UInt8], now: Int64, to writer: inout MutationWriter) {
        if writer.isEmpty { writer.begin(table: table.storageID) }
        let entry: MutationWriter.OpenEntry = key.withView { writer.beginEntry(key: $0, expectedCount: 16) }
        RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: timestamp, localTime: now), to: &writer.bytes)
        _ = writer.endEntry(entry)
    }

    /// Nil if the row was deleted.
    static func read(_ fragment: ByteView) throws(MalformedBytes) -> (header: RecordHeader, contents: Contents)? {
        guard let value = try TrackedKeyspace.value(in: fragment) else { return nil }
        var reader: ByteReader = ByteReader(value)
        guard try reader.readByte() == version else { throw MalformedBytes(offset: 0, expected: "version \(version) of a record") }
        let header: RecordHeader = try RecordHeader(from: &reader)
        guard try reader.readByte() == 1 else { return (header, .decider(try RecordAcceptor(from: &reader))) }
        let latches: [Latches.Name] = try reader.readList { (reader) throws(MalformedBytes) in
            Latches.Name(table: try reader.readUUID(), token: Token(try reader.readBigEndian() as Int64))
        }
        return (header, .vote(latches: latches, mutation: try reader.readView(reader.remaining).array))
    }
}
