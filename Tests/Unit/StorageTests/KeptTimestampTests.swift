// SPDX-License-Identifier: Apache-2.0

import Bytes
import Model
import Testing

@testable import Storage

/// What a table knows of the writes that a restart may replay: deletions that hide them must stay as long.
@Suite("Timestamps that the commit log still has")
struct KeptTimestampTests {
    private let store = TableStore.test(
        TableSchema(
            id: UUID(high: 1, low: 2),
            keyspace: "k",
            name: "t",
            columns: [
                ColumnSchema(id: 1, name: "p", type: .text, kind: .partitionKey),
                ColumnSchema(id: 2, name: "c", type: .int, kind: .clustering),
            ],
            nextColumnID: 3
        )
    )

    /// Writes a row whose record is in a segment of the log, and sets the memtable aside.
    private func write(at timestamp: Int64, segment: UInt64) throws {
        var value = ByteWriter()
        RowEncoder.begin(liveness: Liveness(timestamp: timestamp), to: &value)
        try store.apply(TestEntry(key: TestEntries.row(TestEntries.partition("p"), 1), value: value.array))
        store.active?.note(CommitLogPosition(segment: segment, offset: 0))
        store.rotate()
    }

    @Test("A flushed write counts until its segment is gone")
    func flushed() throws {
        try write(at: 5, segment: 1)
        try write(at: 100, segment: 3)
        #expect(store.minTimestamps(oldestSegment: 9).write == 5)
        store.finishFlush([])
        store.finishFlush([])
        #expect(store.minTimestamps(oldestSegment: 1).write == 5)
        #expect(store.minTimestamps(oldestSegment: 2).write == 100)
        #expect(store.minTimestamps(oldestSegment: 4).write == .max)
    }

    /// What takes back a row of a view is purged when no liveness is older, whatever cells there are.
    @Test("Livenesses of strict rows are told by themselves")
    func strictRows() throws {
        var value = ByteWriter()
        RowEncoder.begin(liveness: Liveness(timestamp: 200), base: 100, isStrict: true, to: &value)
        [1 as UInt8].withView { RowEncoder.append($0, of: 3, to: &value) }
        try store.apply(TestEntry(key: TestEntries.row(TestEntries.partition("p"), 1), value: value.array))
        store.active?.note(CommitLogPosition(segment: 2, offset: 0))
        #expect(store.minTimestamps(oldestSegment: 1) == MinTimestamps(write: 100, liveness: 200))
        try write(at: 5, segment: 3)
        store.finishFlush([])
        #expect(store.minTimestamps(oldestSegment: 3).liveness == 200)
        #expect(store.minTimestamps(oldestSegment: 4).liveness == .max)
    }

    /// After a full disk the log appends once more what it may have lost.
    @Test("A write that was appended once more counts until the segment of that is gone")
    func appendedAgain() throws {
        try write(at: 5, segment: 1)
        try write(at: 100, segment: 3)
        store.finishFlush([])
        store.finishFlush([])
        store.noteReplay(upTo: CommitLogPosition(segment: 7, offset: 0))
        #expect(store.minTimestamps(oldestSegment: 7).write == 5)
        #expect(store.minTimestamps(oldestSegment: 8).write == .max)
    }

    @Test("So does one that is flushed after that")
    func appendedBeforeItsFlush() throws {
        try write(at: 5, segment: 1)
        store.noteReplay(upTo: CommitLogPosition(segment: 7, offset: 0))
        store.finishFlush([])
        #expect(store.minTimestamps(oldestSegment: 7).write == 5)
        #expect(store.minTimestamps(oldestSegment: 8).write == .max)
    }
}
