// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Model
import Testing

@testable import ModelHarness
@testable import Node
@testable import Storage

/// Version 1 of the rows of `system.records`, byte by byte. A killed node leaves them to the next release.
@Suite struct RecordStoreTests {
    private static let home: [UInt8] = TestTables.partition("a")

    private static func number(_ value: UInt8) -> [UInt8] { [0, 0, 0, 0, 0, 0, 0, value] }
    private static func id(_ value: UInt8) -> [UInt8] { number(0) + number(value) }
    private static func node(_ value: UInt64) -> NodeID { NodeID(UUID(high: 0, low: value)) }

    private static let header: RecordHeader = RecordHeader(
        unique: UUID(high: 0, low: 1),
        home: home,
        coordinator: node(2),
        time: 100,
        age: 90,
        isTransaction: true,
        deciders: [[node(2), node(3), node(4)]],
        voters: [node(2), node(3)],
        tables: [UUID(high: 0, low: 5)],
        priorTimes: [80]
    )
    private static let headerBytes: [[UInt8]] = [
        [1], id(1), [UInt8(home.count)], home, id(2), number(100), number(90), [1], [1, 3], id(2), id(3), id(4), [2], id(2), id(3),
        [1], id(5), [1], number(80),
    ]

    /// Reads the stored bytes, and checks that the same are written again.
    private func contents(_ rest: [[UInt8]]) throws -> RecordStore.Contents {
        let value = Array((Self.headerBytes + rest).joined())
        let row = TestValue.row(liveness: nil, cells: [TestValue.Cell(column: 2, timestamp: 1, value: value)])
        let found = try #require(try row.withView { try RecordStore.read($0) })
        #expect(found.header == Self.header)
        var writer = MutationWriter()
        _ = RecordStore.append(found.contents, of: found.header, salt: 0, to: &writer)
        let written = writer.bytes.array
        #expect(Array(written.suffix(value.count)) == value)
        return found.contents
    }

    @Test func aVoteHasItsLatchesAndRows() throws {
        guard case .vote(let latches, let mutation) = try contents([[1, 1], Self.id(5), Self.number(6), [7, 8]]) else {
            Issue.record("it is no vote")
            return
        }
        #expect(latches == [Latches.Name(table: UUID(high: 0, low: 5), token: Token(6))])
        #expect(mutation == [7, 8])
    }

    @Test func aDeciderHasItsPromiseAndAcceptance() throws {
        let first: [UInt8] = [0x13, 0x81, 0x40, 0, 0x1D, 0xD2, 0x11, 0xB2, 0x80, 0, 0, 0, 0, 0, 0, 0]
        guard case .decider(let state) = try contents([[2], first, [1], first, [1], Self.number(10), Self.number(110)]) else {
            Issue.record("it is no decider")
            return
        }
        #expect(state.promised == RecordAcceptor.firstBallot)
        #expect(state.accepted?.decision == .commit(shift: 10, latest: 110))
    }
}
