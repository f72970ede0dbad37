// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Environment
import Model
import Node
import Storage
import Testing

@testable import Simulator

/// The proxy of a lone node or of a cluster, with two tables of documents that have one blob each.
private final class ProxyFixture {
    let world = World(seed: 3)
    let tables = [1, 2].map { (number: UInt64) in
        let columns = [
            ColumnSchema(id: 0, name: "k", type: .blob, kind: .partitionKey),
            ColumnSchema(id: 1, name: "v", type: .blob, kind: .regular),
        ]
        let id = UUID(high: 9, low: number)
        return TableSchema(id: id, keyspace: "k", name: "t\(number)", columns: columns, nextColumnID: 2, collection: [0])
    }

    private let level: FeatureLevel

    init(nodeCount: Int, level: FeatureLevel = .current, planted: PlantedBugs = []) throws {
        self.level = level
        var settings = Machine.Settings()
        settings.planted = planted
        for _ in 0..<nodeCount { _ = world.addMachine(settings) }
        try start()
        let replication = ["class": "org.apache.cassandra.locator.SimpleStrategy", "replication_factor": "\(nodeCount)"]
        try change([.putKeyspace(name: "k", replication: replication, durableWrites: true)] + tables.map { .putTable($0) })
    }

    func start() throws {
        let seeds = world.machines.count > 1 ? [world.machines[0].address] : []
        for machine in world.machines where !machine.isUp {
            try machine.start(shardCount: 2) { [level] outside in
                var options = NodeOptions(dataDirectory: "/data", shardCount: 2)
                options.featureLevelLimit = Int(level.rawValue)
                return try DatabaseProcess(outside, options: options, seeds: seeds) { _ in }
            }
        }
        _ = world.run(for: SimulatedTime.minute) { [world] in
            world.machines.allSatisfy { ($0.process as? DatabaseProcess)?.isReady == true }
        }
        // Until gossip has told each node that the others are up.
        world.run(for: 5 * SimulatedTime.second)
    }

    /// Runs an async call on a shard of the first node, under virtual time.
    func run<Output: Sendable>(_ body: @escaping @Sendable (Node) async throws -> Output) throws -> Output {
        let node = try #require(world.machines[0].process as? DatabaseProcess).node
        let result = Collected<Result<Output, any Error>?>(nil)
        Task(executorPreference: node.shards[0].executor) {
            do {
                let output = try await body(node)
                result.change { $0 = .success(output) }
            } catch {
                result.change { $0 = .failure(error) }
            }
        }
        _ = world.run(for: SimulatedTime.minute) { result.value != nil }
        return try #require(result.value).get()
    }

    func change(_ edits: [SchemaEdit]) throws {
        _ = try run { node in
            try await withUnsafeContinuation { continuation in
                node.changeSchema({ (_) throws(Never) in edits }, done: { continuation.resume(returning: $0) })
            }.get()
        }
    }

    func apply<Value>(_ updates: [CompareAndSet<Value>], options: UpdateOptions = UpdateOptions()) throws -> [Value] {
        try run { node in try await node.proxy.compareAndSet(updates, options: options).map { try $0.get().value } }
    }

    func read(_ numbers: [Int], of table: Int = 0, at level: Consistency = .quorum) throws -> [[UInt8]?] {
        try run { [tables] node in try await node.proxy.read(numbers.map(key), of: tables[table], at: level) }
    }
}

private func key(_ number: Int) -> [UInt8] {
    var key = ByteWriter()
    Array("\(number)".utf8).withView { Key.appendPartition($0, to: &key) }
    return key.array + [Key.clustered, Key.endRow]
}

/// Sets a row's value, or deletes the row if that is nil.
private func mutation(_ row: RowKey, _ value: [UInt8]?, at timestamp: Int64) -> [UInt8] {
    var fragment = ByteWriter()
    let deletion = value == nil ? Deletion(timestamp: timestamp, localTime: timestamp / 1_000_000) : nil
    RowEncoder.begin(liveness: value.map { _ in Liveness(timestamp: timestamp) }, deletion: deletion, to: &fragment)
    value?.withView { RowEncoder.append($0, of: 1, to: &fragment) }
    var mutation = MutationWriter()
    mutation.begin(table: row.table.storageID)
    row.key.withView { mutation.add(key: $0, value: fragment.view) }
    return mutation.bytes.array
}

private func value(_ fragment: [UInt8]?) -> [UInt8]? {
    fragment?.withView { view in
        var row = try? RowFragment(view)
        return (try? row?.nextCell())?.value.array
    }
}

/// Writes one value to some rows, and returns the timestamp.
private func put(_ value: [UInt8]?, _ rows: RowKey...) -> CompareAndSet<Int64> {
    CompareAndSet(rows) { _, timestamp in .write(rows.flatMap { mutation($0, value, at: timestamp) }, timestamp) }
}

private final class ClosedGate: LargeRowGate {
    func admits(rowsOf size: Int) -> Bool { false }
}

@Suite struct StorageProxyTests {
    /// The repair of an index page reads so, and would lose the rows that a shorter answer lacks.
    @Test(arguments: [1, 3]) func aReadWithoutASizeLimitFailsAtARefusedRowInsteadOfEndingThere(nodes: Int) throws {
        let fixture = try ProxyFixture(nodeCount: nodes)
        let (table, large) = (fixture.tables[0], [UInt8](repeating: 1, count: 2 * StorageProxy.smallRowSizeMax))
        _ = try fixture.apply([put([1], RowKey(table, key(0))), put(large, RowKey(table, key(1)))])
        func read(bytesMax: Int) throws -> Int {
            try fixture.run { node in
                var proxy = node.proxy
                proxy.gate = ClosedGate()
                return try await proxy.read([key(0), key(1)], of: table, at: .quorum, bytesMax: bytesMax).count
            }
        }
        #expect(try read(bytesMax: 4 << 20) == 1)
        #expect(throws: ProxyError.self) { try read(bytesMax: .max) }
    }

    @Test(arguments: [1, 3]) func updatesOfOneKeySeeEachOtherInOrderInAllTheirTables(nodes: Int) throws {
        let fixture = try ProxyFixture(nodeCount: nodes)
        let appends = (0..<12).map { index in
            let rows = fixture.tables.map { RowKey($0, key(index % 3)) }
            return CompareAndSet<Int>(rows) { fragments, timestamp in
                let old = fragments.map { value($0) ?? [] }
                let first = mutation(rows[0], old[0] + [UInt8(index)], at: timestamp)
                return .write(first + mutation(rows[1], old[1] + [0, 0], at: timestamp), old[1].count)
            }
        }
        #expect(try fixture.apply(appends) == (0..<12).map { $0 / 3 * 2 })
        for level in [Consistency.quorum, .serial] {
            #expect(try fixture.read([2, 7, 0], at: level).map(value) == [[2, 5, 8, 11], nil, [0, 3, 6, 9]])
        }
    }

    @Test(arguments: [1, 3]) func aDeletedRowShowsItsTimestampAndALaterWriteOvertakesIt(nodes: Int) throws {
        let fixture = try ProxyFixture(nodeCount: nodes)
        let row = RowKey(fixture.tables[0], key(1))
        let future: Int64 = 4_000_000_000_000_000
        try fixture.run { node in
            let token = row.key.withView { Key.token(of: $0) }
            let deletion = mutation(row, nil, at: future)
            let error = await completion { node.proxy.write(deletion, token: token, in: "k", at: .all, completion: $0) }
            if let error { throw error }
        }
        #expect(try fixture.read([1])[0]?.withView { try? RowFragment($0).deletion?.timestamp } == future)
        #expect(try fixture.apply([put([7], row)]) == [future + 1])
        #expect(try fixture.read([1]).map(value) == [[7]])
    }

    @Test(arguments: [1, 3]) func aScanExaminesEachLiveRowOnceAndReturnsTheMatchesInOrder(nodes: Int) throws {
        let fixture = try ProxyFixture(nodeCount: nodes)
        let table = fixture.tables[0]
        _ = try fixture.apply((0..<300).map { put($0 % 10 == 0 ? nil : [UInt8($0 % 3)], RowKey(table, key($0))) })
        for machine in fixture.world.machines { machine.crash(.none) }
        try fixture.start()
        let (keys, examined) = try fixture.run { node in
            var request = ScanRequest(table, at: .quorum) { _, fragment in value(fragment.array) == [1] }
            (request.rowsMax, request.examinedMax) = (7, 20)
            var (keys, examined) = ([[UInt8]](), 0)
            while true {
                let page = try await node.proxy.scan(request)
                keys += page.rows.map(\.key)
                examined += page.examinedCount
                guard let remaining = page.remaining else { return (keys, examined) }
                request.bounds = remaining
            }
        }
        #expect(keys == (0..<300).filter { $0 % 10 != 0 && $0 % 3 == 1 }.map(key).sorted { $0.lexicographicallyPrecedes($1) })
        #expect(examined == 270)
    }

    @Test(arguments: [1, 3]) func aFencedUpdateIsRefusedAfterAnIndexWasAdded(nodes: Int) throws {
        let fixture = try ProxyFixture(nodeCount: nodes)
        let planned = fixture.tables[0]
        let current = planned.changing(nextIndexID: planned.nextIndexID + 1)
        try fixture.change([.putTable(current)])
        var options = UpdateOptions()
        options.fencesIndexes = true
        let error = #expect(throws: ProxyError.self) { try fixture.apply([put([1], RowKey(planned, key(1)))], options: options) }
        #expect(error?.kind == .staleSchema && error?.mayHaveWritten == false)
        _ = try fixture.apply([put([2], RowKey(current, key(2)))], options: options)
        #expect(try fixture.read([1, 2], at: .serial).map(value) == [nil, [2]])
    }

    /// Only Paxos leaves such a write open. The voters of a record resolve it unasked.
    @Test func settlingFinishesAWriteWhoseCoordinatorCrashedBeforeTheCommit() throws {
        let fixture = try ProxyFixture(nodeCount: 3, level: .previous)
        let (world, row) = (fixture.world, RowKey(fixture.tables[0], key(1)))
        let isProposed = Collected(false)
        let update = CompareAndSet<Void>([row]) { _, timestamp in
            isProposed.change { $0 = true }
            return .write(mutation(row, [1], at: timestamp), ())
        }
        try #require(world.machines[1].process as? DatabaseProcess).node.proxy.compareAndSet([update]) { _ in }
        let hasProposed = world.run(for: SimulatedTime.minute) { isProposed.value }
        #expect(hasProposed)
        world.machines[1].crash(.none)
        try fixture.start()
        #expect(try fixture.read([1], at: .all) == [nil])
        try fixture.run { node in try await node.proxy.settleWrites(to: row.table) }
        #expect(try fixture.read([1]).map(value) == [[1]])
    }

    /// The deciders refuse the late proposal, because a resolver has their promises. The coordinator's own resolver then commits it.
    @Test(arguments: [[], [.abortAfterProposal]] as [PlantedBugs])
    func aRefusedProposalMayHaveWritten(planted: PlantedBugs) throws {
        let fixture = try ProxyFixture(nodeCount: 3, planted: planted)
        let (world, row) = (fixture.world, RowKey(fixture.tables[0], key(1)))
        let end = world.now + 1500 * SimulatedTime.millisecond
        world.network.fate = { _, receiver, bytes in
            switch world.now < end ? RecordTraffic(bytes) : nil {
            case .request(.accept(_, RecordAcceptor.firstBallot, _, _)), .answer(.truth): .late(by: SimulatedTime.second)
            case .answer(.decider) where receiver != 0: .late(by: 1500 * SimulatedTime.millisecond)
            default: .usual
            }
        }
        let error = #expect(throws: ProxyError.self) { try fixture.apply([put([1], row)]) }
        #expect(error?.mayHaveWritten == planted.isEmpty)
        world.run(for: 5 * SimulatedTime.second)
        #expect(try fixture.read([1]).map(value) == [[1]])
    }

    @Test(arguments: [1, 3]) func twoImagesOfTheLargestDocumentSurviveAPowerLoss(nodes: Int) throws {
        let fixture = try ProxyFixture(nodeCount: nodes)
        let large = [UInt8](repeating: 5, count: (16 << 20) + 1000)
        _ = try fixture.apply([put(large, RowKey(fixture.tables[0], key(1)), RowKey(fixture.tables[1], key(1)))])
        for machine in fixture.world.machines { machine.crash(.none) }
        try fixture.start()
        let areWhole = try [0, 1].allSatisfy { table in
            let found: [UInt8] = value(try fixture.read([1], of: table, at: .serial)[0]) ?? []
            return found.withView { found in large.withView { found.equals($0) } }
        }
        #expect(areWhole)
    }
}
