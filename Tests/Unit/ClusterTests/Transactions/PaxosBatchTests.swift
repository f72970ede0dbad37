// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Environment
import Model
import Testing

@Suite struct PaxosBatchTests {
    @Test(arguments: 1...20 as ClosedRange<UInt64>) func itemsSurviveTheWire(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let items = (0...random.next() % 6).map { number in
            var key = ByteWriter()
            Array("key \(number)".utf8).withView { Key.appendPartition($0, to: &key) }
            var item = PaxosBatch.Item(
                TablePartition(UUID(high: 1, low: random.next() % 2), key.array),
                ballot: Ballot(micros: 9, tag: random.next() % 2)
            )
            item.payload = Array(repeating: UInt8(number), count: Int(random.next() % 3) * 100)
            item.isFinal = random.next() % 2 == 0
            return item
        }
        let bytes = PaxosBatch(.commit, items, timeout: 7).bytes
        let batch = try PaxosBatch(decoding: bytes)
        #expect(batch.bytes == bytes && batch.items.count == items.count)
        for (header, item) in zip(batch.items, items) {
            #expect(TablePartition(header.storageID, Array(batch.buffer[header.key])) == item.partition)
            #expect(Array(batch.buffer[header.payload]) == item.payload)
            #expect(header.ballot == item.ballot && header.isFinal == item.isFinal)
        }
    }

    @Test func theRoundSaysWhatTheNumbersOfVotesMean() throws {
        let numbers = [0, 1, 2].flatMap { [0, 0, 0, 0, 0, 0, 0, $0] as [UInt8] }
        let votes = PaxosVotes([.refused, .accepted, .declined])
        #expect(votes.bytes == numbers)
        #expect(PaxosVotes(decoding: numbers, of: .accept, isTracked: true) == votes)
        let read = try #require(PaxosVotes(decoding: [1, 42] + numbers, of: .read, isTracked: true))
        #expect(read.rows == [42] && read.votes == [.refused, .promised(digest: 1)] && read.clock == 2)
        #expect(read.bytes == [1, 42] + numbers)
        #expect(PaxosVotes(decoding: numbers + [0], of: .prepare, isTracked: true) == nil)
    }

    @Test func theMutationOfALockIsFoundInPlace() throws {
        let group = GroupHeader(
            id: [1, 2],
            homeKeyspace: "café",
            coordinator: NodeID(UUID(high: 1, low: 2)),
            start: 3,
            age: 4,
            epoch: 500
        )
        let lock = LockRecord.part(group, mutation: [7, 8, 9])
        #expect(try LockRecord(decoding: lock.bytes) == lock)
        #expect(try lock.bytes.withView { try LockRecord.mutation(in: $0)?.array } == [7, 8, 9])
        #expect(try LockRecord.aborted.bytes.withView { try LockRecord.mutation(in: $0)?.array } == nil)
    }
}
