// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a replica to run a program, such as a filter, over the live rows of a key range, and to send only its output.
///
/// It is sent as a `read` with a flag that `ReadRequest` does not know. So a node of an earlier version refuses it at once,
/// where it would ignore a new kind of message. A `FoldListRequest` replaces it once all nodes know that.
///
///     body = 32 (1) timeout (varint) now (zigzag varint) storage-id (16) lower upper program (length-prefixed) [ 1 (1) ]
package struct FoldRequest: MessageBody {
    package static let flag: UInt8 = 32

    /// In microseconds.
    package var timeout: UInt64
    /// In seconds since 1970.
    package var now: Int64
    package var storageID: UUID
    package var bounds: KeyBounds
    /// The replica runs it over one page.
    ///
    /// If it is empty, the replica only computes the digest, of the whole range.
    package var program: [UInt8]
    /// Whether the digest has only the token, timestamp and size of each document. It needs `ClusterFeature.readDigests`.
    package var digestsVersions: Bool = false

    package init(timeout: UInt64, now: Int64, storageID: UUID, bounds: KeyBounds, program: [UInt8]) {
        self.timeout = timeout
        self.now = now
        self.storageID = storageID
        self.bounds = bounds
        self.program = program
    }

    package func append(to writer: inout ByteWriter) {
        writer.append(Self.flag)
        writer.appendVarint(timeout)
        writer.appendSignedVarint(now)
        writer.appendUUID(storageID)
        bounds.append(to: &writer)
        program.withView { writer.appendLengthPrefixed($0) }
        if digestsVersions { writer.append(1) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        guard try reader.readByte() == Self.flag else { throw MalformedBytes(offset: 0, expected: "the flag of a fold") }
        timeout = try reader.readVarint()
        now = try reader.readSignedVarint()
        storageID = try reader.readUUID()
        bounds = try KeyBounds(from: &reader)
        program = try reader.readLengthPrefixed().array
        if !reader.isAtEnd { digestsVersions = try reader.readByte() == 1 }
        guard bounds.lower.count >= 8, now.magnitude <= 1 << 60 else {
            throw MalformedBytes(offset: reader.offset, expected: "a time, and a range that starts with a token")
        }
    }
}

/// A replica's answer to a `FoldRequest`, sent as a `readAnswer`.
///
///     body = digest (8) rows (varint) next (length-prefixed) output
package struct FoldAnswer: MessageBody {
    /// Of the keys and versions of the live rows that were read.
    package var digest: UInt64 = 0
    package var rowCount: Int = 0
    /// The first key that was not read; empty at the end of the range.
    package var next: [UInt8] = []
    package var output: [UInt8] = []

    package init() {}

    package func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(digest)
        writer.appendVarint(rowCount)
        next.withView { writer.appendLengthPrefixed($0) }
        writer.append(output)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        digest = try reader.readBigEndian()
        rowCount = try reader.readCount(max: Int(Int32.max))
        next = try reader.readLengthPrefixed().array
        output = try reader.readView(reader.remaining).array
    }
}
