// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// `origin.bin` of a snapshot: the node's place in the ring when it was taken (docs/internals/formats/tools.md).
package struct SnapshotOrigin: Sendable, Equatable {
    static let fileName: String = "origin.bin"
    private static let version: UInt8 = 1

    /// A hash of the node's id and of the replicas of all ranges.
    package let placement: UInt64
    /// How many nodes had rows of the keyspace.
    package let nodeCount: Int
    /// The node's ranges.
    package let owned: [TokenRange]
    /// How many of the table's SSTables were not on the disk.
    package internal(set) var missingFiles: Int = 0

    package init(placement: UInt64, nodeCount: Int, owned: [TokenRange]) {
        self.placement = placement
        self.nodeCount = nodeCount
        self.owned = owned
    }

    init(decoding bytes: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        guard try reader.readLittleEndian(UInt64.self) == Checksum.xxh3(bytes.dropFirst(8)), try reader.readByte() == Self.version
        else {
            throw MalformedBytes(offset: 0, expected: "a checksum and version 1")
        }
        placement = try reader.readLittleEndian()
        nodeCount = Int(try reader.readLittleEndian(UInt32.self))
        missingFiles = Int(try reader.readLittleEndian(UInt32.self))
        var ranges: [TokenRange] = []
        while !reader.isAtEnd {
            ranges.append(
                TokenRange(Token(try reader.readLittleEndian(Int64.self)), Token(try reader.readLittleEndian(Int64.self)))
            )
        }
        owned = ranges
    }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.appendLittleEndian(UInt64(0))
        writer.append(Self.version)
        writer.appendLittleEndian(placement)
        writer.appendLittleEndian(UInt32(nodeCount))
        writer.appendLittleEndian(UInt32(missingFiles))
        for range in owned {
            writer.appendLittleEndian(range.first.value)
            writer.appendLittleEndian(range.last.value)
        }
        let checksum = Checksum.xxh3(writer.view.dropFirst(8))
        writer.putLittleEndian(checksum, at: 0)
        return writer.array
    }
}
