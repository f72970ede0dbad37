// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// What a message between nodes is about.
package enum MessageKind: UInt8, Sendable, CaseIterable {
    case gossip = 1
    case metadata = 2
    case write = 3
    case writeAnswer = 4
    case read = 5
    case readAnswer = 6
    /// The answer to any request that failed at the replica.
    case failure = 7
    case paxos = 8
    case paxosAnswer = 9
    case counter = 10
    case counterAnswer = 11
    /// `ForwardedRequest`.
    case forward = 17
    /// `PaxosBatch`, which a `paxosAnswer` answers.
    case paxosBatch = 31
    /// The sender's shards have the schema of the message's epoch: told to all.
    ///
    ///     body = node (16) schema-version (16)
    case adopted = 14
    /// Asks what repairs have proven, with an empty body, or tells it (`RepairSchedule`).
    case proofs = 15
    /// `LeaseMessage`.
    case lease = 57
    /// `FoundingMessage`.
    case founding = 19
    /// Of a repair, to the replicas of a range (`RepairMessage`).
    case repair = 20
    case repairAnswer = 21
    /// `StreamRequest`, and what answers it.
    case stream = 22
    case streamAnswer = 23
    /// Of those who gain ranges by a movement (`TransferMessage`).
    case transfer = 24
    /// `OrderedReadRequest`, and what answers it.
    case orderedRead = 25
    case orderedReadAnswer = 26
    /// `NearestRequest`, and what answers it.
    case nearest = 27
    case nearestAnswer = 28
    /// `ClockMessage`, and what answers it.
    case clock = 29
    case clockAnswer = 30
    /// Asks for a node's figures for the console, and answers. Both bodies are JSON.
    case report = 35
    case reportAnswer = 36
    /// `PaxosSurvey`, and what answers it.
    case survey = 40
    case surveyAnswer = 41
    /// `IntentMessage`, and what answers it.
    case intent = 50
    case intentAnswer = 51
    /// `SchemaTurnMessage`.
    case schemaTurn = 63
    /// `Fragment`, and its acknowledgement.
    case fragment = 64
    case fragmentAnswer = 65
    /// `WordRequest`, and what answers it.
    case words = 66
    case wordsAnswer = 67
    /// A question for an `ArbiterService`, and what answers it. Both bodies are BSON.
    case reservation = 80
    case reservationAnswer = 81
    /// `RecordMessage`, and what answers it.
    case record = 82
    case recordAnswer = 83

    /// Whether it is an answer with rows. Nobody needs its epoch, so its stamp is the replica's hybrid clock.
    package var carriesClock: Bool {
        self == .readAnswer || self == .paxosAnswer || self == .orderedReadAnswer || self == .nearestAnswer || self == .recordAnswer
    }

    /// Written out, since other modules reach what the compiler would derive through a table of functions alone, and each message
    /// is asked some times.
    package static func == (a: MessageKind, b: MessageKind) -> Bool { a.rawValue == b.rawValue }
}

/// A message from one node to another.
///
///     message = version (1) kind (1) request (8) stamp (8) body        numbers big-endian
///
/// `request` is the sender's number for the request that the message is, or the receiver's for the one that
/// it answers; 0 where there are no answers. `stamp` is the sender's hybrid clock if `MessageKind.carriesClock`,
/// and otherwise its epoch.
package struct InternodeMessage: Hashable, Sendable {
    /// The version of the messages that this build speaks.
    package static let version: UInt8 = 1
    /// The bytes before the body.
    package static let headerSize = 18

    package var kind: MessageKind
    package var request: UInt64
    private let stamp: UInt64
    package var body: [UInt8]

    package var epoch: UInt64 { Header(kind, request: request, stamp: stamp).epoch }

    package init(_ kind: MessageKind, request: UInt64 = 0, epoch: UInt64, body: [UInt8]) {
        self.init(Header(kind, request: request, epoch: epoch), body: body)
    }

    package init(_ header: Header, body: [UInt8]) {
        kind = header.kind
        request = header.request
        stamp = header.stamp
        self.body = body
    }

    /// The message as bytes.
    package var bytes: [UInt8] {
        var writer = ByteWriter(capacity: InternodeMessage.headerSize + body.count)
        append(to: &writer)
        return writer.array
    }

    package func append(to writer: inout ByteWriter) {
        Header(kind, request: request, stamp: stamp).append(to: &writer)
        writer.append(body)
    }

    /// Reads a message; what it carries is checked by whom it concerns.
    package init(decoding view: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(view)
        let header = try Header(from: &reader)
        self.init(header, body: try reader.readView(reader.remaining))
    }

    /// The message that a header begins which was read already.
    package init(_ header: Header, body: ByteView) {
        self.init(header, body: body.array)
    }

    /// What stands before the body.
    package struct Header: Sendable {
        package let kind: MessageKind
        package let request: UInt64
        fileprivate let stamp: UInt64

        /// The last entry of the metadata log that the sender has applied: a receiver that is behind fetches what it lacks.
        /// It is 0 in an answer with rows.
        package var epoch: UInt64 { kind.carriesClock ? 0 : stamp }
        /// Nil unless it is an answer with rows.
        package var hybridClock: Int64? { kind.carriesClock ? Int64(clamping: stamp) : nil }

        package init(_ kind: MessageKind, request: UInt64, epoch: UInt64) { self.init(kind, request: request, stamp: epoch) }

        package init(_ kind: MessageKind, request: UInt64, hybridClock: Int64) {
            self.init(kind, request: request, stamp: UInt64(hybridClock))
        }

        fileprivate init(_ kind: MessageKind, request: UInt64, stamp: UInt64) {
            self.kind = kind
            self.request = request
            self.stamp = stamp
        }

        package func append(to writer: inout ByteWriter) {
            writer.append(InternodeMessage.version)
            writer.append(kind.rawValue)
            writer.appendBigEndian(request)
            writer.appendBigEndian(stamp)
        }

        package init(from reader: inout ByteReader) throws(MalformedBytes) {
            guard try reader.readByte() == InternodeMessage.version else {
                throw MalformedBytes(offset: 0, expected: "version 1 of the internode messages")
            }
            guard let kind = MessageKind(rawValue: try reader.readByte()) else {
                throw MalformedBytes(offset: 1, expected: "a known kind of message")
            }
            self.kind = kind
            request = try reader.readBigEndian()
            stamp = try reader.readBigEndian()
        }
    }
}

/// What a body of a message is made of.
package protocol MessageBody: Sendable {
    func append(to writer: inout ByteWriter)
    init(from reader: inout ByteReader) throws(MalformedBytes)
}

extension MessageBody {
    /// The body as bytes.
    package var bytes: [UInt8] {
        var writer = ByteWriter(capacity: 256)
        append(to: &writer)
        return writer.array
    }

    /// Reads a whole body.
    package init(decoding bytes: [UInt8]) throws(MalformedBytes) {
        self = try bytes.withView { (view) throws(MalformedBytes) in try Self(decoding: view) }
    }

    package init(decoding view: ByteView) throws(MalformedBytes) {
        var reader = ByteReader(view)
        try self.init(from: &reader)
        guard reader.isAtEnd else { throw MalformedBytes(offset: reader.offset, expected: "the end of the message") }
    }
}
