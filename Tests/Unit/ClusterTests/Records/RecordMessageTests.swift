// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Model
import Testing

@Suite struct RecordMessageTests {
    private let partition: [UInt8] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 0]
    private let ballot: Ballot = Ballot(micros: 1_700_000_000_000_000, tag: 5)
    private let decision: RecordDecision = .commit(shift: 3, latest: 9)

    private func makeHeader(home: [UInt8]? = nil, time: Int64 = 6) -> RecordHeader {
        let ids: [NodeID] = (1...4).map { MetadataFixture.id($0) }
        return RecordHeader(
            unique: UUID(high: 1, low: 2),
            home: home ?? partition,
            coordinator: ids[0],
            time: time,
            age: 4,
            isTransaction: true,
            deciders: [Array(ids.prefix(3)), Array(ids.suffix(3))],
            voters: [ids[1], ids[2]],
            tables: [UUID(high: 3, low: 4)]
        )
    }

    private func messages(mutation: [UInt8]) -> [RecordMessage] {
        let header: RecordHeader = makeHeader()
        let notices: [RecordMessage.Notice] = [
            RecordMessage.Notice(.withdraw, of: header.id), RecordMessage.Notice(.release, of: header.id),
            RecordMessage.Notice(.end, of: header.id),
        ]
        return [
            .vote(RecordMessage.Vote(header, options: [.isLast, .omitsRows], number: 300, tests: [1, 2], mutation: mutation)),
            .prepare(header, ballot),
            .accept(header, RecordAcceptor.firstBallot, decision, concludes: true),
            .accept(header, ballot, .abort, concludes: false),
            .commit(header.id, decision),
            .write(RecordMessage.Write(header, decision, isAwaited: true, isDeletion: false, mutation: mutation)),
            .notices(notices),
            .isRunning(header.id),
            .isUndecided(header.id),
        ]
    }

    private var answers: [RecordAnswer] {
        var state: RecordAcceptor = RecordAcceptor()
        _ = state.accept(decision, under: RecordAcceptor.firstBallot)
        _ = state.prepare(ballot)
        let refusals: [RecordAnswer.Refusal] = [
            RecordAnswer.Refusal(part: 0, .laterRows, rows: [[1, 2], []]), RecordAnswer.Refusal(part: 200, .unsettled),
        ]
        return [
            .voted(floor: 7, behind: [0, 200], isContended: true), .refused(refusals), .decider(RecordAcceptor()), .decider(state),
            .applied, .truth(false), .truth(true),
        ]
    }

    private func isMalformed<Body: MessageBody>(_ bytes: [UInt8], as type: Body.Type) -> Bool {
        (try? Body(decoding: bytes)) == nil
    }

    @Test func allAreReadAsTheyWereWritten() throws {
        for message in messages(mutation: [7, 8, 9]) { #expect(try RecordMessage(decoding: message.bytes) == message) }
        for answer in answers { #expect(try RecordAnswer(decoding: answer.bytes) == answer) }
    }

    /// A mutation takes the rest of its message and is checked by the replica, so these have none.
    @Test func truncatedOnesAreMalformed() {
        for bytes in messages(mutation: []).map({ $0.bytes }) {
            let read: [Int] = bytes.indices.filter { !isMalformed(Array(bytes.prefix($0)), as: RecordMessage.self) }
            #expect(read.isEmpty, "\(bytes)")
        }
        for bytes in answers.map({ $0.bytes }) {
            let read: [Int] = bytes.indices.filter { !isMalformed(Array(bytes.prefix($0)), as: RecordAnswer.self) }
            #expect(read.isEmpty, "\(bytes)")
        }
    }

    @Test func impossibleStepsAreMalformed() {
        let header: RecordHeader = makeHeader()
        let steps: [RecordMessage] = [
            .commit(header.id, .abort),
            .commit(header.id, .commit(shift: -1, latest: 0)),
            .write(RecordMessage.Write(header, .abort, isAwaited: true, isDeletion: false, mutation: [])),
            .prepare(makeHeader(time: -1), ballot),
            .prepare(makeHeader(home: Array(partition.dropLast())), ballot),
        ]
        for step in steps { #expect(isMalformed(step.bytes, as: RecordMessage.self), "\(step)") }
        let unknownNotice: [UInt8] = [6, 1, 3] + header.id.bytes
        let others: [[UInt8]] = [[0], [9], [6, 0xFF, 0xFF, 0xFF, 0x7F], unknownNotice]
        for bytes in others { #expect(isMalformed(bytes, as: RecordMessage.self), "\(bytes)") }
    }

    @Test func impossibleAnswersAreMalformed() {
        let negativeFloor: [UInt8] = RecordAnswer.voted(floor: -1, behind: [], isContended: false).bytes
        let inputs: [[UInt8]] = [[0], [7], [4, 0], [2, 1, 0, 4, 0], negativeFloor]
        for bytes in inputs { #expect(isMalformed(bytes, as: RecordAnswer.self), "\(bytes)") }
    }

    @Test func anAbortNeverConcludesWithAnApply() throws {
        let sent: RecordMessage = .accept(makeHeader(), ballot, .abort, concludes: true)
        let expected: RecordMessage = .accept(makeHeader(), ballot, .abort, concludes: false)
        #expect(try RecordMessage(decoding: sent.bytes) == expected)
    }
}
