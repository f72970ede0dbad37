// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Names the transaction that holds some write intents.
package struct IntentOwner: Hashable, Sendable {
    /// A hash of the session's id.
    package let session: UInt64
    package let number: Int64

    package init(session: UInt64, number: Int64) {
        self.session = session
        self.number = number
    }

    fileprivate init(from reader: inout ByteReader) throws(MalformedBytes) {
        session = try reader.readBigEndian()
        number = try reader.readBigEndian()
    }

    fileprivate func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(session)
        writer.appendBigEndian(number)
    }
}

/// A message about the write intents of open transactions (docs/internals/documents.md).
///
///     body  = 01 sender (16) time (8) { owner count (varint) { key (8) } } | 02 owner milliseconds (2)
///           | 03 collection (8)
///     owner = session (8) number (8)
package enum IntentMessage: MessageBody {
    package typealias Entry = (owner: IntentOwner, keys: [UInt64])

    /// Lists all the sender's transactions that have intents, each with the keys that are new. It has no answer.
    ///
    /// The time only orders the messages of one sender.
    case announce(sender: NodeID, time: Int64, [Entry])
    /// Asks for an `IntentAnswer` as soon as the transaction has ended, or after some time.
    case wait(IntentOwner, milliseconds: UInt16)
    /// Asks which open transactions write a collection, by the hash of its name. It needs `transactionalDefinitions`.
    case writers(collection: UInt64)

    package func append(to writer: inout ByteWriter) {
        switch self {
        case .announce(let sender, let time, let entries):
            writer.append(1)
            writer.appendUUID(sender.uuid)
            writer.appendBigEndian(time)
            for (owner, keys) in entries {
                owner.append(to: &writer)
                writer.appendVarint(keys.count)
                for key in keys { writer.appendBigEndian(key) }
            }
        case .wait(let owner, let milliseconds):
            writer.append(2)
            owner.append(to: &writer)
            writer.appendBigEndian(milliseconds)
        case .writers(let collection):
            writer.append(3)
            writer.appendBigEndian(collection)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 1:
            let sender = NodeID(try reader.readUUID())
            let time: Int64 = try reader.readBigEndian()
            var entries: [Entry] = []
            while !reader.isAtEnd {
                let owner = try IntentOwner(from: &reader)
                var keys: [UInt64] = []
                for _ in 0..<(try reader.readCount(max: reader.remaining / 8)) { keys.append(try reader.readBigEndian()) }
                entries.append((owner, keys))
            }
            self = .announce(sender: sender, time: time, entries)
        case 2: self = .wait(try IntentOwner(from: &reader), milliseconds: try reader.readBigEndian())
        case 3: self = .writers(collection: try reader.readBigEndian())
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "a message about write intents")
        }
    }
}

///     body = has-ended (1)
package struct IntentAnswer: MessageBody {
    package let hasEnded: Bool

    package init(hasEnded: Bool) { self.hasEnded = hasEnded }

    package func append(to writer: inout ByteWriter) { writer.append(hasEnded ? 1 : 0) }

    package init(from reader: inout ByteReader) throws(MalformedBytes) { hasEnded = try reader.readByte() != 0 }
}

/// The answer to `IntentMessage.writers`, with a hash of each transaction, and to `ClockMessage.findEndedScans`.
///
///     body = { value (8) }
package struct IntentNumbers: MessageBody {
    package private(set) var values: [UInt64] = []

    package init(_ values: [UInt64]) { self.values = values }

    package func append(to writer: inout ByteWriter) {
        for value in values { writer.appendBigEndian(value) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        while !reader.isAtEnd { values.append(try reader.readBigEndian()) }
    }
}
