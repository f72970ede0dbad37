// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a replica to count: to add increments to counters of one partition, to tell the other replicas, and to answer
/// as the level wants it. It may be done only once, so a replica passes over a request that comes again.
///
///     body = timeout (varint, microseconds) level (2) mutation
///
/// The answer (`counterAnswer`) is a `ReplicaOutcome`.
package struct IncrementRequest: MessageBody, Hashable {
    /// How long the coordinator will still wait, in microseconds.
    package var timeout: UInt64
    package var level: Consistency
    /// In the commit log's form, with increments that name no node.
    package var mutation: [UInt8]

    package init(timeout: UInt64, level: Consistency, mutation: [UInt8]) {
        self.timeout = timeout
        self.level = level
        self.mutation = mutation
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(timeout)
        writer.appendBigEndian(level.rawValue)
        writer.append(mutation)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        timeout = try reader.readVarint()
        guard let level = Consistency(rawValue: try reader.readBigEndian()) else {
            throw MalformedBytes(offset: reader.offset, expected: "a consistency level")
        }
        self.level = level
        mutation = try reader.readView(reader.remaining).array
    }
}
