// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// `keyspace.bin` of a snapshot: the options with which a restore creates a missing keyspace (docs/internals/formats/tools.md).
///
/// Nodes also send it to each other as JSON, so its names stay.
package struct SnapshotKeyspace: Codable, Sendable {
    static let fileName: String = "keyspace.bin"
    private static let version: UInt8 = 1

    package let name: String
    private let replication: [String: String]
    private let durableWrites: Bool

    package init(_ keyspace: KeyspaceSchema) {
        name = keyspace.name
        replication = keyspace.replication
        durableWrites = keyspace.durableWrites
    }

    init(decoding bytes: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        guard try reader.readLittleEndian(UInt64.self) == Checksum.xxh3(bytes.dropFirst(8)), try reader.readByte() == Self.version,
            case .putKeyspace(let name, let replication, let durableWrites) = try SchemaEdit(from: &reader)
        else { throw MalformedBytes(offset: 0, expected: "a checksum, version 1 and a keyspace") }
        self.init(KeyspaceSchema(name: name, replication: replication, durableWrites: durableWrites))
    }

    /// The keyspace without tables and types.
    package var schema: KeyspaceSchema { KeyspaceSchema(name: name, replication: replication, durableWrites: durableWrites) }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.appendLittleEndian(UInt64(0))
        writer.append(Self.version)
        SchemaEdit.putKeyspace(name: name, replication: replication, durableWrites: durableWrites).encode(to: &writer)
        let checksum = Checksum.xxh3(writer.view.dropFirst(8))
        writer.putLittleEndian(checksum, at: 0)
        return writer.array
    }
}
