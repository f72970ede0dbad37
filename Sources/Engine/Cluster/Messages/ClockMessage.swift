// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A request about a node's hybrid clock or its open writes (docs/internals/documents.md).
///
///     body = 01 | 02 time (8) keyspace (UTF-8) | 03 storage-id (16) partition (length-prefixed) 2 ballots (16 each) | 04
///          | 10 key (4)* | 11 keyspace (UTF-8) | 12 storage-id (16) | 13 time (8) keyspace (UTF-8) | 14 keyspace (UTF-8)
package enum ClockMessage: MessageBody, Hashable {
    /// Asks for the records that a replica has not voted for, with timestamps after a time (`MissedRecords`).
    package struct MissedQuestion: Hashable, Sendable {
        package let asker: NodeID
        package let after: Int64

        package init(asker: NodeID, after: Int64) {
            self.asker = asker
            self.after = after
        }
    }

    /// Asks for a `ClockAnswer` at once.
    case read
    /// Asks for one when the node has no open write in the keyspace that could get this timestamp or an earlier one.
    /// The time 0 stands for the node's own clock, and so for all its open writes.
    case close(time: Int64, keyspace: String)
    /// Closes the later of this time and the node's clock, which the answer then has. With a question:
    ///
    ///     body = 1E asker (16) after (8) time (8) keyspace (UTF-8)
    case closePresent(atLeast: Int64, keyspace: String, missed: MissedQuestion? = nil)
    /// Says that such questions will come. It has no answer.
    ///
    ///     body = 1F asker (16) after (8) keyspace (UTF-8)
    case keepMissed(MissedQuestion, keyspace: String)
    /// Ends the open writes of a partition with some ballots. It has no answer.
    case release(TablePartition, ClosedRange<Ballot>)
    /// Asks for a `ClockAnswer` that has the wall clock in place of the hybrid one.
    case readWallClock
    /// Asks for a turn at a contended partition, or ends it.
    ///
    ///     body = 05 storage-id (16) partition (length-prefixed) turn (8) is-end (1)
    ///
    /// The answer to a request is one byte, which tells whether it had to wait. An end has no answer.
    case turn(TablePartition, UInt64, isEnd: Bool)
    /// Asks for a `WriteTimesAnswer`.
    case writeTimes([UInt32])
    /// Asks for one with two times: of the last change in a keyspace, and the present if a change stream is open on it, or else 0.
    case activity(String)
    /// Asks for one with a number that changes with each write to a collection.
    case writeMark(storageID: UUID)
    /// Delays the writes of a keyspace, or of all if it is empty, while a change stream starts the history.
    /// The answer is empty, or the nanoseconds since a write went on anyway (8).
    case holdWrites(String)
    /// Ends snapshots of index scans, and views that were kept for pages. It has no answer.
    ///
    ///     body = 18 id (8)*
    case releaseScans([UInt64])
    /// Asks a coordinator for the `IntentNumbers` of those snapshots that it no longer reads.
    ///
    ///     body = 1D id (8)*
    case findEndedScans([UInt64])
    /// Raises the clock, and asks for a `ClockAnswer`.
    ///
    ///     body = 06 time (8)
    case raise(to: Int64)
    /// Asks for a `ClockAnswer` once the writes that are open now in a table, or in one partition of it, are released.
    ///
    ///     body = 07 storage-id (16) [ partition ]
    case awaitWrites(storageID: UUID, partition: [UInt8]?)

    package func append(to writer: inout ByteWriter) {
        switch self {
        case .read: writer.append(1)
        case .readWallClock: writer.append(4)
        case .raise(let time):
            writer.append(6)
            writer.appendBigEndian(time)
        case .awaitWrites(let storageID, let partition):
            writer.append(7)
            writer.appendUUID(storageID)
            partition?.withView { writer.append($0) }
        case .turn(let partition, let turn, let isEnd):
            writer.append(5)
            partition.append(to: &writer)
            writer.appendBigEndian(turn)
            writer.append(isEnd ? 1 : 0)
        case .activity(let keyspace):
            writer.append(0x11)
            writer.append(utf8: keyspace)
        case .holdWrites(let keyspace):
            writer.append(0x14)
            writer.append(utf8: keyspace)
        case .writeMark(let storageID):
            writer.append(0x12)
            writer.appendBigEndian(storageID.high)
            writer.appendBigEndian(storageID.low)
        case .releaseScans(let ids):
            writer.append(0x18)
            IntentNumbers(ids).append(to: &writer)
        case .findEndedScans(let ids):
            writer.append(0x1D)
            IntentNumbers(ids).append(to: &writer)
        case .writeTimes(let keys):
            writer.append(0x10)
            for key in keys { writer.appendBigEndian(key) }
        case .close(let time, let keyspace):
            writer.append(2)
            writer.appendBigEndian(time)
            writer.append(utf8: keyspace)
        case .keepMissed(let question, let keyspace):
            writer.append(0x1F)
            question.append(to: &writer)
            writer.append(utf8: keyspace)
        case .closePresent(let time, let keyspace, let question):
            writer.append(question == nil ? 0x13 : 0x1E)
            question?.append(to: &writer)
            writer.appendBigEndian(time)
            writer.append(utf8: keyspace)
        case .release(let partition, let ballots):
            writer.append(3)
            partition.append(to: &writer)
            writer.append(ballots.lowerBound)
            writer.append(ballots.upperBound)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        let tag: UInt8 = try reader.readByte()
        switch tag {
        case 1: self = .read
        case 4: self = .readWallClock
        case 5: self = .turn(try TablePartition(from: &reader), try reader.readBigEndian(), isEnd: try reader.readByte() != 0)
        case 6: self = .raise(to: try reader.readBigEndian())
        case 7:
            let (storageID, partition): (UUID, ByteView) = (try reader.readUUID(), try reader.readView(reader.remaining))
            guard partition.isEmpty || Key.isPartition(partition) else {
                throw MalformedBytes(offset: reader.offset, expected: "the partition part of a key")
            }
            self = .awaitWrites(storageID: storageID, partition: partition.isEmpty ? nil : partition.array)
        case 0x11: self = .activity(String(decoding: try reader.readView(reader.remaining).buffer, as: UTF8.self))
        case 0x12: self = .writeMark(storageID: UUID(high: try reader.readBigEndian(), low: try reader.readBigEndian()))
        case 0x14: self = .holdWrites(String(decoding: try reader.readView(reader.remaining).buffer, as: UTF8.self))
        case 0x18: self = .releaseScans(try IntentNumbers(from: &reader).values)
        case 0x1D: self = .findEndedScans(try IntentNumbers(from: &reader).values)
        case 0x10:
            var keys: [UInt32] = []
            while !reader.isAtEnd { keys.append(try reader.readBigEndian()) }
            self = .writeTimes(keys)
        case 2:
            let time: Int64 = try reader.readBigEndian()
            self = .close(time: time, keyspace: String(decoding: try reader.readView(reader.remaining).buffer, as: UTF8.self))
        case 0x1F:
            let question: MissedQuestion = try MissedQuestion(from: &reader)
            self = .keepMissed(question, keyspace: String(decoding: try reader.readView(reader.remaining).buffer, as: UTF8.self))
        case 0x13, 0x1E:
            let question: MissedQuestion? = tag == 0x1E ? try MissedQuestion(from: &reader) : nil
            let time: Int64 = try reader.readBigEndian()
            let keyspace = String(decoding: try reader.readView(reader.remaining).buffer, as: UTF8.self)
            self = .closePresent(atLeast: time, keyspace: keyspace, missed: question)
        case 3:
            let partition: TablePartition = try TablePartition(from: &reader)
            let (first, last): (Ballot, Ballot) = (try reader.readBallot(), try reader.readBallot())
            guard first <= last else { throw MalformedBytes(offset: reader.offset - 16, expected: "a later ballot") }
            self = .release(partition, first...last)
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "a request about the clock")
        }
    }
}

extension ClockMessage.MissedQuestion: MessageBody {
    package func append(to writer: inout ByteWriter) {
        writer.appendUUID(asker.uuid)
        writer.appendBigEndian(after)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(asker: NodeID(try reader.readUUID()), after: try reader.readBigEndian())
    }
}

/// The latest time at which a node has accepted a write, for each key of the request.
///
///     body = time (8)*
package struct WriteTimesAnswer: MessageBody, Hashable {
    package private(set) var times: [Int64] = []

    package init(_ times: [Int64]) { self.times = times }

    package func append(to writer: inout ByteWriter) {
        for time in times { writer.appendBigEndian(time) }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        while !reader.isAtEnd { times.append(try reader.readBigEndian()) }
    }
}

///     body = clock (8) oldest-start (8) epoch (8) [ count record (16)* ]
package struct ClockAnswer: MessageBody, Hashable {
    package let clock: Int64
    /// When the oldest tracked write or group began that the node is coordinating, on its wall clock; `.max` if there is none.
    package let oldestStart: Int64
    /// The node's metadata epoch.
    package let epoch: UInt64
    /// The answer to a `MissedQuestion`; nil if there was none, or if the node cannot tell.
    package let missed: [UUID]?

    package init(clock: Int64, oldestStart: Int64, epoch: UInt64, missed: [UUID]? = nil) {
        self.missed = missed
        (self.clock, self.oldestStart, self.epoch) = (clock, oldestStart, epoch)
    }

    package func append(to writer: inout ByteWriter) {
        writer.appendBigEndian(clock)
        writer.appendBigEndian(oldestStart)
        writer.appendBigEndian(epoch)
        if let missed { writer.appendList(missed) { $1.appendUUID($0) } }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        clock = try reader.readBigEndian()
        oldestStart = try reader.readBigEndian()
        epoch = try reader.readBigEndian()
        missed = reader.isAtEnd ? nil : try reader.readList { (reader) throws(MalformedBytes) in try reader.readUUID() }
    }
}
