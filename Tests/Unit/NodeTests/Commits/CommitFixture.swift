// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import FaultInjection
import Model
import Testing

@testable import ModelHarness
@testable import Node
@testable import Storage

/// A lone node with two shards and a tracked keyspace, in whose rows the first byte is a number.
struct CommitFixture {
    static let table: TableSchema = collection("c", number: 1)

    let memory: MemoryFileSystem
    let disk: FaultInjectingFileSystem
    let test: TestNode
    private let commitCount: Box<UInt8> = Box(0)

    private static func collection(_ name: String, number: UInt64) -> TableSchema {
        var columns = [
            ColumnSchema(id: 1, name: "id", type: .blob, kind: .partitionKey),
            ColumnSchema(id: 2, name: "doc", type: .blob, kind: .regular),
        ]
        if name.hasPrefix("$") { columns.append(ColumnSchema(id: 3, name: "row", type: .blob, kind: .clustering)) }
        return TestTables.table(name, number: number, graceSeconds: 0).changing(columns: columns, collection: [5, 0, 0, 0, 0])
    }

    init(seed: UInt64 = 1, isPeriodic: Bool = false, memtableSpace: Int = 64 << 20, planted: PlantedBugs = []) throws {
        memory = MemoryFileSystem()
        disk = FaultInjectingFileSystem(wrapping: memory)
        let system = TestTables.systemSchema(OpenWriteStore.table)
        test = try TestNode(disk, seed: seed, shardCount: 2, systemSchema: system, planted: planted) { options in
            options.store.memtableSpace = memtableSpace
            if isPeriodic { options.commitLog.sync = .periodic(milliseconds: 3_600_000) }
        }
        let tables = [Self.table, Self.collection("$locks", number: 2), Self.collection("$history", number: 3)]
        try test.change([TestTables.keyspace] + tables.map { .putTable($0) })
    }

    /// Starts on a crashed disk, a minute later.
    init(after crash: MemoryFileSystem, isFull: Bool) throws {
        memory = crash
        memory.capacity = 1 << 30
        disk = FaultInjectingFileSystem(wrapping: crash)
        test = try TestNode(disk, shardCount: 2, systemSchema: TestTables.systemSchema(OpenWriteStore.table)) { options in
            if isFull { options.store.diskReserve = 1 << 40 }
        }
        commitCount.value = 100
        test.advance(seconds: 60)
    }

    var node: Node { test.node }

    /// A row's key on each shard.
    func keys(_ name: String = "a") -> [[UInt8]] {
        let all = (0..<20).map { TestTables.partition("\(name)\($0)") + [Key.clustered, Key.endRow] }
        return node.shards.compactMap { shard in all.first { test.shard($0) === shard } }
    }

    /// - Parameter number: nil deletes the row.
    private static func mutation(_ number: UInt8?, at key: [UInt8], size: Int = 1, time: Int64) -> [UInt8] {
        let cells = number.map { [TestValue.Cell(column: 2, timestamp: time, value: Array(repeating: $0, count: size))] }
        var mutation = TestMutation(key)
        mutation.begin(table)
        let deletion = Deletion(timestamp: time, localTime: time / 1_000_000)
        mutation.add(key, cells.map { TestValue.row(base: time, cells: $0) } ?? TestValue.row(deletion: deletion))
        return mutation.bytes
    }

    func parts(writing number: UInt8, at keys: [[UInt8]], size: Int = 1) -> [GroupPart] {
        keys.map {
            GroupPart(rows: [RowKey(Self.table, $0)], mutation: Self.mutation(number, at: $0, size: size, time: 1)) { _ in true }
        }
    }

    /// Starts a request, and runs nothing of it yet.
    func start<Value: Sendable>(_ body: @escaping @Sendable (StorageProxy) async -> Value) -> Box<Value?> {
        let result = Box<Value?>(nil)
        Task(executorPreference: node.shards[0].executor) { [proxy = node.proxy] in result.value = await body(proxy) }
        return result
    }

    /// The ids of the commits are 1, 2 and so on.
    func startCommit(_ parts: [GroupPart]) -> Box<GroupOutcome?> {
        commitCount.value += 1
        return start { [id = commitCount.value] in
            await $0.commit(parts, id: [id], homeKeyspace: "k", age: 0, options: UpdateOptions())
        }
    }

    func commit(_ number: UInt8, size: Int = 1) throws {
        let outcome = startCommit(parts(writing: number, at: keys(), size: size))
        test.drain()
        try #require(outcome.value?.isCommitted == true, "\(String(describing: outcome.value))")
    }

    /// Starts a plain write. The result tells whether it has succeeded.
    @discardableResult
    func startWrite(_ number: UInt8?, at key: [UInt8]) -> Box<Bool> {
        let isApplied = Box(false)
        let update = CompareAndSet([RowKey(Self.table, key)]) { _, time in .write(Self.mutation(number, at: key, time: time), 0) }
        node.proxy.compareAndSet([update]) { isApplied.value = (try? $0[0].get()) != nil }
        return isApplied
    }

    func onShard(_ index: Int, _ body: @escaping @Sendable (ShardStore) -> Void) {
        node.shards[index].run { body($0.store) }
        test.drain()
    }

    /// What a power loss leaves before each write, sync and removal of `body`, and at its end.
    func crashes(during body: () throws -> Void) rethrows -> [MemoryFileSystem] {
        let clones = Box<[MemoryFileSystem]>([])
        disk.onOperation = { [memory] operation, path in
            guard path.contains("commitlog"), [.append, .sync, .syncDirectory, .remove].contains(operation) else { return }
            clones.value.append(memory.crashClone(keepUnsynced: .seeded(UInt64(clones.value.count))))
        }
        try body()
        test.drain()
        disk.onOperation = nil
        return clones.value + [memory.crashClone(keepUnsynced: .none)]
    }

    /// The numbers in some rows, and 0 for a missing one. A crashed disk is opened with three shards.
    func numbers(at keys: [[UInt8]], after crash: MemoryFileSystem? = nil) throws -> [UInt8] {
        let opened = try crash.map { try TestNode($0, shardCount: 3, systemSchema: TestTables.systemSchema(OpenWriteStore.table)) }
        return try keys.map { try (opened ?? test).get(Self.table, $0)?.cells.values.first?.bytes.first ?? 0 }
    }
}

extension GroupOutcome {
    var isCommitted: Bool { if case .committed = self { true } else { false } }
    var isUnknown: Bool { if case .unknown = self { true } else { false } }
}
