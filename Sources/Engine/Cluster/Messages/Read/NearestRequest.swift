// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks a node for the keys of its rows that are nearest to a vector, over all its shards.
///
///     body = timeout (varint) storage-id (16) index (4) exact (1) limit breadth (varints) now (signed varint)
///            vector program (length-prefixed) count (varint) condition* bounds tokens
package struct NearestRequest: MessageBody {
    package static let limitMax: Int = 1 << 16

    /// In microseconds.
    package var timeout: UInt64 = 0
    package var storageID: UUID
    package var index: UInt32
    /// Whether all rows are compared, without a graph.
    package var isExact: Bool = false
    package var limit: Int
    /// The fewest candidates that the search of a graph keeps.
    package var breadth: Int = 0
    /// In seconds since 1970.
    package var now: Int64
    /// Big-endian floats.
    package var vector: [UInt8]
    /// A filter for `TermExtractor.matcher`; empty for none.
    package var program: [UInt8] = []
    package var conditions: [RowCondition] = []
    /// The keys to search, ascending and disjoint; empty for all.
    package var bounds: [KeyBounds] = []
    /// The tokens for which this node is asked, ascending.
    package var tokens: [TokenRange] = [.all]

    package init(storageID: UUID, index: UInt32, vector: [UInt8], limit: Int, now: Int64) {
        self.storageID = storageID
        self.index = index
        self.vector = vector
        self.limit = limit
        self.now = now
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendVarint(timeout)
        writer.appendUUID(storageID)
        writer.appendBigEndian(index)
        writer.append(isExact ? 1 : 0)
        writer.appendVarint(limit)
        writer.appendVarint(breadth)
        writer.appendSignedVarint(now)
        vector.withView { writer.appendLengthPrefixed($0) }
        program.withView { writer.appendLengthPrefixed($0) }
        writer.appendVarint(conditions.count)
        for condition in conditions { condition.append(to: &writer) }
        bounds.append(to: &writer)
        writer.append(ranges: tokens)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        timeout = try reader.readVarint()
        storageID = try reader.readUUID()
        index = try reader.readBigEndian()
        isExact = try reader.readByte() != 0
        limit = try reader.readCount(max: Self.limitMax)
        breadth = try reader.readCount(max: Self.limitMax)
        now = try reader.readSignedVarint()
        guard limit > 0, now.magnitude <= 1 << 60 else {
            throw MalformedBytes(offset: reader.offset, expected: "the limit and the time of a vector search")
        }
        vector = try reader.readLengthPrefixed().array
        program = try reader.readLengthPrefixed().array
        for _ in 0..<(try reader.readCount(max: reader.remaining)) { conditions.append(try RowCondition(from: &reader)) }
        bounds = try [KeyBounds](from: &reader)
        guard bounds.allSatisfy({ $0.lower.count >= 8 }) else {
            throw MalformedBytes(offset: reader.offset, expected: "keys that begin with a token")
        }
        tokens = try reader.readRanges()
    }
}

/// A node's answer to a `NearestRequest`, nearest first.
///
/// Fewer hits than the limit say that it has no more.
///
///     body = { distance (8, a double) key (length-prefixed) }
package struct NearestAnswer: MessageBody {
    package var hits: [(distance: Double, key: [UInt8])]

    package init(hits: [(distance: Double, key: [UInt8])]) { self.hits = hits }

    package func append(to writer: inout ByteWriter) {
        for (distance, key) in hits {
            writer.appendBigEndian(distance.bitPattern)
            key.withView { writer.appendLengthPrefixed($0) }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        hits = []
        while !reader.isAtEnd {
            let distance: Double = Double(bitPattern: try reader.readBigEndian())
            let key: ByteView = try reader.readLengthPrefixed()
            guard distance.isFinite, key.count >= 10, Key.partitionLength(of: key) < key.count else {
                throw MalformedBytes(offset: reader.offset, expected: "the distance and the key of a row")
            }
            hits.append((distance, key.array))
        }
    }
}
