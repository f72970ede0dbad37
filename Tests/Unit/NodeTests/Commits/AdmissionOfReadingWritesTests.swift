// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import FaultInjection
import Model
import Storage
import Testing

@testable import ModelHarness
@testable import Node

/// A write that reads first waits for a flush, and is refused only if the memtables stay full.
@Suite struct AdmissionOfReadingWritesTests {
    private let table = TestTables.table("one", number: 1)
    private let partition = TestTables.partition("p")

    private func insert(_ number: Int) -> TestMutation {
        var mutation = TestMutation(partition)
        mutation.begin(table)
        mutation.add(TestTables.row(partition, number), TestValue.insert([1], at: 10))
        return mutation
    }

    /// Returns a node with full memtables, and what a dependent write that has begun there will be told.
    private func beginWrite(_ faults: FaultInjectingFileSystem) throws -> (TestNode, Box<ProxyError??>) {
        let node = try TestNode(faults, shardCount: 1) { options in
            options.store.memtableSpace = 0
            options.store.unflushedSpaceMax = 1
        }
        try node.change(TestTables.keyspace, .putTable(table))
        node.startWrite(insert(1)) { _ in }
        node.settleShards()
        let (bytes, outcome) = (insert(2).bytes, Box<ProxyError??>(nil))
        let write = DependentWrite(table, token: partition.withView { Key.token(of: $0) }, at: .one, expiryTime: nil) {
            []
        } mutation: { _ in
            bytes
        }
        node.node.proxy.write(write) { outcome.value = .some($0) }
        node.settleShards()
        return (node, outcome)
    }

    @Test func itGoesOnAfterTheFlush() throws {
        let (node, outcome) = try beginWrite(FaultInjectingFileSystem(wrapping: MemoryFileSystem()))
        #expect(outcome.value == nil)
        for _ in 0..<3 {
            node.drain()
            node.advance(milliseconds: 5)
        }
        #expect(try #require(outcome.value) == nil)
        #expect(try node.scan(table).count == 2)
    }

    @Test func itIsRefusedAfterASecond() throws {
        let faults = FaultInjectingFileSystem(wrapping: MemoryFileSystem())
        let (node, outcome) = try beginWrite(faults)
        faults.plan = .matching { operation, path in operation == .create && path.hasSuffix(".tmp") }
        for _ in 0..<190 { node.advance(milliseconds: 5) }
        #expect(outcome.value == nil)
        for _ in 0..<20 { node.advance(milliseconds: 5) }
        guard case .overloaded(RoomPatience.refusal)?? = outcome.value else {
            Issue.record("the write has ended with \(String(describing: outcome.value))")
            return
        }
        #expect(try node.scan(table).count == 1)
    }
}
