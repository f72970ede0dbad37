// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Model
import Testing

@testable import ModelHarness
@testable import Node
@testable import Storage

/// The rows of a record that was planned with the timestamp 100.
@Suite struct RecordRowsTests {
    private let partition: [UInt8] = TestTables.partition("a")

    private func mutation(_ rows: [(TableSchema, [UInt8])]) -> [UInt8] {
        var mutation: TestMutation = TestMutation(partition)
        for (table, row) in rows {
            mutation.begin(table)
            mutation.add(partition + [Key.clustered, Key.endRow], row)
        }
        return mutation.bytes
    }

    private func row(at time: Int64, value: [UInt8] = [7]) -> [UInt8] {
        TestValue.row(liveness: Liveness(timestamp: time), cells: [TestValue.Cell(column: 2, timestamp: time, value: value)])
    }

    private func rewritten(_ mutation: [UInt8], shift: Int64, in fixture: CommitFixture) -> [UInt8] {
        let header: RecordHeader = RecordHeader(
            unique: UUID(high: 1, low: 1),
            home: partition,
            coordinator: NodeID(UUID(high: 2, low: 2)),
            time: 100,
            age: 100,
            isTransaction: true,
            deciders: [],
            voters: [],
            tables: []
        )
        let result: Box<[UInt8]> = Box([])
        fixture.node.shards[0].run { shard in
            result.value = mutation.withView { (view: ByteView) -> [UInt8] in
                var rows: RecordRows = RecordRows(view, of: header, .commit(shift: shift, latest: 0), on: shard)
                var writer: MutationWriter = MutationWriter()
                let indices: [Int] = Array(rows.indices)
                rows.append(indices, to: &writer)
                return writer.bytes.array
            }
        }
        fixture.test.drain()
        return result.value
    }

    @Test(arguments: [0, 50] as [Int64]) func rowsAndReceiptsGetTheTimestampsOfTheDecision(shift: Int64) throws {
        let fixture: CommitFixture = try CommitFixture()
        let locks: TableSchema = try #require(fixture.node.schema.table("k", "$locks"))
        func record(at time: Int64) -> [UInt8] {
            let receipt: [UInt8] = row(at: time + 1, value: LockRecord.finished(time: time + 1).bytes)
            return mutation([(CommitFixture.table, row(at: time)), (locks, receipt)])
        }
        #expect(rewritten(record(at: 100), shift: shift, in: fixture) == record(at: 100 + shift))
    }

    @Test func olderRowsKeepTheirTimestampsAndThoseOfDroppedTablesAreLeftOut() throws {
        let fixture: CommitFixture = try CommitFixture()
        let locks: TableSchema = try #require(fixture.node.schema.table("k", "$locks"))
        func rows(deletedAt time: Int64) -> [(TableSchema, [UInt8])] {
            let deletion: [UInt8] = TestValue.row(deletion: Deletion(timestamp: time, localTime: 1))
            return [(CommitFixture.table, deletion), (locks, row(at: 99, value: LockRecord.finished(time: 99).bytes))]
        }
        let dropped: [(TableSchema, [UInt8])] = [(TestTables.table("dropped", number: 9), row(at: 100))]
        let planned: [UInt8] = mutation(dropped + rows(deletedAt: 100))
        #expect(rewritten(planned, shift: 50, in: fixture) == mutation(rows(deletedAt: 150)))
    }
}
