// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// One round of Paxos for many partitions of a collection, under one ballot. The answer is `PaxosVotes`.
///
///     body = round (1) timeout (varint, microseconds) storage-id (16) index-fence (varint) ballot (16) count (varint) item*
///     item = partition (length-prefixed) payload (length-prefixed)
package struct PaxosBatch: MessageBody {
    package enum Round: UInt8, Sendable {
        case prepare = 1
        case propose
        /// A proposal that the rest of a majority has accepted. A replica that accepts it commits it too.
        case conclude
        case commit
        /// A commit whose sync may be put off.
        case unawaitedCommit
        /// Asks only which partitions have no row. It has no payloads, and changes nothing.
        case probe
    }

    package struct Item: Sendable {
        package let partition: [UInt8]
        /// The value. In a prepare, a mutation without values, whose keys are the rows to read.
        package var payload: [UInt8]

        package init(partition: [UInt8], payload: [UInt8]) { (self.partition, self.payload) = (partition, payload) }
    }

    package static let countMax: Int = 256

    package let round: Round
    package let timeout: UInt64
    package let storageID: UUID
    /// As `PaxosMessage.indexFence`; the highest refuses nothing.
    package let indexFence: UInt32
    package let ballot: Ballot
    /// Of different partitions.
    package let items: [Item]

    package init(_ round: Round, _ items: [Item], of storageID: UUID, ballot: Ballot, indexFence: UInt32, timeout: UInt64) {
        (self.round, self.items, self.storageID) = (round, items, storageID)
        (self.ballot, self.indexFence, self.timeout) = (ballot, indexFence, timeout)
    }

    package func append(to writer: inout ByteWriter) {
        writer.reserve(items.reduce(64) { $0 + $1.partition.count + $1.payload.count + 6 })
        writer.append(round.rawValue)
        writer.appendVarint(timeout)
        writer.appendUUID(storageID)
        writer.appendVarint(UInt64(indexFence))
        writer.append(ballot)
        writer.appendVarint(items.count)
        for item in items {
            item.partition.withView { writer.appendLengthPrefixed($0) }
            item.payload.withView { writer.appendLengthPrefixed($0) }
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        guard let round = Round(rawValue: try reader.readByte()) else {
            throw MalformedBytes(offset: 0, expected: "a round of Paxos")
        }
        self.round = round
        timeout = try reader.readVarint()
        storageID = try reader.readUUID()
        indexFence = UInt32(try reader.readCount(max: Int(UInt32.max)))
        ballot = try reader.readBallot()
        var items: [Item] = []
        let count: Int = try reader.readCount(max: Self.countMax)
        items.reserveCapacity(count)
        for _ in 0..<count {
            let partition: ByteView = try reader.readLengthPrefixed()
            guard Key.isPartition(partition) else {
                throw MalformedBytes(offset: reader.offset, expected: "the partition part of a key")
            }
            items.append(Item(partition: partition.array, payload: try reader.readLengthPrefixed().array))
        }
        self.items = items
    }
}

/// A replica's answer to each item of a `PaxosBatch`, in 8 bytes: 0 refuses it. A promise is a hash of the last commit and the rows.
package struct PaxosVotes: MessageBody {
    package let votes: [UInt64]

    package init(_ votes: [UInt64]) { self.votes = votes }

    package func append(to writer: inout ByteWriter) { for vote in votes { writer.appendBigEndian(vote) } }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        var votes: [UInt64] = []
        while !reader.isAtEnd { votes.append(try reader.readBigEndian()) }
        self.votes = votes
    }
}
