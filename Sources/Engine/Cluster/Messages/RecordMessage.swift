// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A step of a record, for one replica (`RecordMachine`). A `RecordAnswer` answers all but `notices`.
package enum RecordMessage: Hashable, Sendable {
    /// One piece of a voter's share. A large share has several, each of which is sent when the last is answered.
    package struct Vote: Hashable, Sendable {
        package struct Options: OptionSet, Hashable, Sendable {
            package let rawValue: UInt8

            package init(rawValue: UInt8) { self.rawValue = rawValue }

            /// The record writes nothing, so the replica only tests.
            package static let isCheck: Options = Options(rawValue: 1)
            /// The record may be decided after this piece, so closes must wait from now on.
            package static let isLast: Options = Options(rawValue: 2)
            package static let isDeletion: Options = Options(rawValue: 4)
            /// A refusal needs no rows, since the coordinator will leave those parts out.
            package static let omitsRows: Options = Options(rawValue: 8)
            /// Some part leaves its rows as they are, so the vote says that the replica has them durably.
            package static let keepsRows: Options = Options(rawValue: 16)
        }

        package let header: RecordHeader
        package let options: Options
        /// Counts the pieces from 0.
        package let number: Int
        /// The rows that its parts have read (`RecordTests`).
        package let tests: [UInt8]
        package let mutation: [UInt8]

        package init(_ header: RecordHeader, options: Options, number: Int, tests: [UInt8], mutation: [UInt8]) {
            self.header = header
            self.options = options
            self.number = number
            self.tests = tests
            self.mutation = mutation
        }
    }

    /// A piece of a committed record, for a replica that has not voted.
    package struct Write: Hashable, Sendable {
        package let header: RecordHeader
        package let decision: RecordDecision
        /// If false, its sync may wait for that of another write.
        package let isAwaited: Bool
        package let isDeletion: Bool
        /// Whether the replica has got all other pieces.
        package let isLast: Bool
        package let mutation: [UInt8]

        package init(
            _ header: RecordHeader,
            _ decision: RecordDecision,
            isAwaited: Bool,
            isDeletion: Bool,
            isLast: Bool = true,
            mutation: [UInt8]
        ) {
            self.header = header
            self.decision = decision
            self.isAwaited = isAwaited
            self.isDeletion = isDeletion
            self.isLast = isLast
            self.mutation = mutation
        }
    }

    package struct Notice: Hashable, Sendable {
        package let id: RecordID
        package let kind: RecordMachine.Notice

        package init(_ kind: RecordMachine.Notice, of id: RecordID) {
            self.id = id
            self.kind = kind
        }
    }

    case vote(Vote)
    case prepare(RecordHeader, Ballot)
    case accept(RecordHeader, Ballot, RecordDecision, concludes: Bool)
    case commit(RecordID, RecordDecision)
    case write(Write)
    case notices([Notice])
    /// Asks a coordinator whether it is still at work on the record.
    case isRunning(RecordID)
    /// Asks a voter whether it may still need the decision.
    case isUndecided(RecordID)
}

package enum RecordAnswer: Hashable, Sendable {
    /// Why a replica does not vote for a part.
    package struct Refusal: Hashable, Sendable {
        package enum Cause: UInt8, Hashable, Sendable {
            /// The replica has a later version of a row.
            case laterRows
            /// Another record has the latch, and is the older or the younger one.
            case olderLatch, youngerLatch
            /// Paxos has left a promise or a lock, as before the feature level was raised.
            case unsettled
        }

        /// Counts the parts of the piece.
        package let part: Int
        package let cause: Cause
        /// With `laterRows`, the fragments of the part's rows, each empty if there is none. A large answer leaves them out.
        package let rows: [[UInt8]]

        package init(part: Int, _ cause: Cause, rows: [[UInt8]] = []) {
            self.part = part
            self.cause = cause
            self.rows = rows
        }
    }

    /// - Parameters:
    ///   - behind: the parts of which the replica lacks a version that was read.
    ///   - isContended: whether it has lately refused a distant coordinator the only part.
    case voted(floor: Int64, behind: [Int], isContended: Bool)
    case refused([Refusal])
    /// The decider's state after a prepare or a proposal, which shows whether it has agreed.
    case decider(RecordAcceptor)
    case applied
    case truth(Bool)
}

extension RecordMessage: MessageBody {
    package func append(to writer: inout ByteWriter) {
        switch self {
        case .vote(let vote):
            writer.reserve(vote.tests.count + vote.mutation.count + 256)
            writer.append(1)
            vote.header.append(to: &writer)
            writer.append(vote.options.rawValue)
            writer.appendVarint(vote.number)
            vote.tests.withView { writer.appendLengthPrefixed($0) }
            writer.append(vote.mutation)
        case .prepare(let header, let ballot):
            writer.append(2)
            header.append(to: &writer)
            writer.append(ballot)
        case .accept(let header, let ballot, let decision, let concludes):
            writer.append(3)
            header.append(to: &writer)
            writer.append(ballot)
            decision.append(to: &writer)
            writer.append(concludes ? 1 : 0)
        case .commit(let id, let decision):
            writer.append(4)
            id.append(to: &writer)
            decision.append(to: &writer)
        case .write(let write):
            writer.reserve(write.mutation.count + 256)
            writer.append(5)
            write.header.append(to: &writer)
            write.decision.append(to: &writer)
            writer.append(write.isAwaited ? 1 : 0)
            writer.append(write.isDeletion ? 1 : 0)
            writer.append(write.isLast ? 1 : 0)
            writer.append(write.mutation)
        case .notices(let notices):
            writer.append(6)
            writer.appendList(notices) { notice, writer in
                writer.append(notice.kind.rawValue)
                notice.id.append(to: &writer)
            }
        case .isRunning(let id):
            writer.append(7)
            id.append(to: &writer)
        case .isUndecided(let id):
            writer.append(8)
            id.append(to: &writer)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        func commit(_ reader: inout ByteReader) throws(MalformedBytes) -> RecordDecision {
            let decision: RecordDecision = try RecordDecision(from: &reader)
            guard decision != .abort else { throw MalformedBytes(offset: reader.offset - 1, expected: "a decision to commit") }
            return decision
        }
        switch try reader.readByte() {
        case 1:
            let vote: Vote = Vote(
                try RecordHeader(from: &reader),
                options: Vote.Options(rawValue: try reader.readByte()),
                number: try reader.readCount(),
                tests: try reader.readLengthPrefixed().array,
                mutation: try reader.readView(reader.remaining).array
            )
            self = .vote(vote)
        case 2: self = .prepare(try RecordHeader(from: &reader), try reader.readBallot())
        case 3:
            let header: RecordHeader = try RecordHeader(from: &reader)
            let (ballot, decision): (Ballot, RecordDecision) = (try reader.readBallot(), try RecordDecision(from: &reader))
            self = .accept(header, ballot, decision, concludes: try reader.readByte() != 0 && decision != .abort)
        case 4: self = .commit(try RecordID(from: &reader), try commit(&reader))
        case 5:
            let write: Write = Write(
                try RecordHeader(from: &reader),
                try commit(&reader),
                isAwaited: try reader.readByte() != 0,
                isDeletion: try reader.readByte() != 0,
                isLast: try reader.readByte() != 0,
                mutation: try reader.readView(reader.remaining).array
            )
            self = .write(write)
        case 6:
            let notices: [Notice] = try reader.readList { (reader) throws(MalformedBytes) in
                guard let kind = RecordMachine.Notice(rawValue: try reader.readByte()) else {
                    throw MalformedBytes(offset: reader.offset - 1, expected: "the kind of a notice")
                }
                return Notice(kind, of: try RecordID(from: &reader))
            }
            self = .notices(notices)
        case 7: self = .isRunning(try RecordID(from: &reader))
        case 8: self = .isUndecided(try RecordID(from: &reader))
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "a step of a record")
        }
    }
}

extension RecordAnswer: MessageBody {
    package func append(to writer: inout ByteWriter) {
        switch self {
        case .voted(let floor, let behind, let isContended):
            writer.append(1)
            writer.appendBigEndian(floor)
            writer.appendList(behind) { $1.appendVarint($0) }
            writer.append(isContended ? 1 : 0)
        case .refused(let refusals):
            writer.append(2)
            writer.appendList(refusals) { refusal, writer in
                writer.appendVarint(refusal.part)
                writer.append(refusal.cause.rawValue)
                writer.appendList(refusal.rows) { row, writer in row.withView { writer.appendLengthPrefixed($0) } }
            }
        case .decider(let state):
            writer.append(3)
            state.append(to: &writer)
        case .applied: writer.append(4)
        case .truth(let isTrue): writer.append(isTrue ? 6 : 5)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.readByte() {
        case 1:
            let floor: Int64 = try reader.readTime()
            let behind: [Int] = try reader.readList { (reader) throws(MalformedBytes) in try reader.readCount() }
            self = .voted(floor: floor, behind: behind, isContended: try reader.readByte() != 0)
        case 2:
            let refusals: [Refusal] = try reader.readList { (reader) throws(MalformedBytes) in
                let part: Int = try reader.readCount()
                guard let cause = Refusal.Cause(rawValue: try reader.readByte()) else {
                    throw MalformedBytes(offset: reader.offset - 1, expected: "the cause of a refusal")
                }
                let rows: [[UInt8]] = try reader.readList { (row) throws(MalformedBytes) in try row.readLengthPrefixed().array }
                return Refusal(part: part, cause, rows: rows)
            }
            self = .refused(refusals)
        case 3: self = .decider(try RecordAcceptor(from: &reader))
        case 4: self = .applied
        case 5: self = .truth(false)
        case 6: self = .truth(true)
        default: throw MalformedBytes(offset: reader.offset - 1, expected: "an answer to a step of a record")
        }
    }
}
