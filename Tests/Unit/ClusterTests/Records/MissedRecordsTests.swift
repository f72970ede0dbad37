// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Testing

extension MissedRecords.Entry {
    static func fixtureName(_ number: Int) -> UUID { UUID(high: 1, low: UInt64(number)) }

    /// A record that was planned at the time 0, and so has its first timestamp from the decision's shift.
    static func fixture(_ number: Int, first: Int64, last: Int64? = nil) -> MissedRecords.Entry {
        let id: NodeID = MetadataFixture.id(1)
        let header: RecordHeader = RecordHeader(
            unique: fixtureName(number),
            home: [UInt8](repeating: 1, count: 16),
            coordinator: id,
            time: 0,
            age: 0,
            isTransaction: false,
            deciders: [[id]],
            voters: [id],
            tables: []
        )
        return MissedRecords.Entry(header, RecordDecision.commit(shift: first, latest: last ?? first))
    }
}

@Suite struct MissedRecordsTests {
    private typealias Entry = MissedRecords.Entry

    private func names(_ numbers: Int...) -> [UUID] { numbers.map { Entry.fixtureName($0) } }

    @Test func itNamesTheRecordsAfterOneTimeAndUpToAnother() {
        var list: MissedRecords = MissedRecords(start: 10)
        for number in 10...14 { list.add(Entry.fixture(number, first: Int64(number))) }
        #expect(list.names(after: 10, upTo: 20) == names(11, 12, 13, 14))
        #expect(list.names(after: 11, upTo: 13) == names(12, 13))
        #expect(list.names(after: 14, upTo: 20) == names())
    }

    @Test func aRecordIsNamedOnBothSidesOfATimeWithinIt() {
        var list: MissedRecords = MissedRecords(start: 0)
        list.add(Entry.fixture(1, first: 5, last: 9))
        #expect(list.names(after: 0, upTo: 4) == names())
        #expect(list.names(after: 0, upTo: 5) == names(1))
        list.forget(upTo: 8)
        #expect(list.names(after: 8, upTo: 20) == names(1))
        #expect(list.names(after: 9, upTo: 20) == names())
    }

    @Test func itCannotTellBeforeItsStartOrWhatItHasForgotten() {
        var list: MissedRecords = MissedRecords(start: 10)
        #expect(list.names(after: 9, upTo: 20) == nil)
        list.forget(upTo: 15)
        list.forget(upTo: 12)
        #expect(list.names(after: 14, upTo: 20) == nil)
        #expect(list.names(after: 15, upTo: 20) == names())
    }

    @Test func aFullListForgetsItsEarlierHalfAndSaysSo() {
        var list: MissedRecords = MissedRecords(start: 0)
        let early: Entry = Entry.fixture(1, first: 1)
        let late: Entry = Entry.fixture(2, first: 2)
        let half: Int = MissedRecords.countMax / 2
        for _ in 0..<half { list.add(early) }
        for _ in 0..<half { list.add(late) }
        let fullCount: Int? = list.names(after: 0, upTo: 3)?.count
        #expect(fullCount == MissedRecords.countMax)
        list.add(Entry.fixture(3, first: 3))
        let keptCount: Int? = list.names(after: 1, upTo: 2)?.count
        #expect(keptCount == half)
        #expect(list.names(after: 0, upTo: 3) == nil)
        #expect(list.names(after: 2, upTo: 3) == names(3))
    }
}
