// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
@testable import ControlPlane
import Environment
import Model
@testable import ModelHarness
@testable import Node
import Storage
import Testing

/// Repairs over a cluster: what they compare, what they prove, and which deletions go for it.
@Suite struct RepairTests {
    static let partition = TestTables.partition("one")

    static func table(_ number: UInt64, mode: String) -> TableSchema {
        let table = TestTables.table("rows\(number)", number: number)
        var options = table.options
        options.tombstoneGC = ["mode": mode, "propagation_delay_in_seconds": "10"]
        return table.changing(options: options)
    }

    /// A table whose deletions wait both for their grace and for a repair.
    private static func careful(graceSeconds: Int32) -> TableSchema {
        let table = Self.table(1, mode: "timeout")
        var options = table.options
        options.gcGraceSeconds = graceSeconds
        options.compaction["only_purge_repaired_tombstones"] = "true"
        return table.changing(options: options)
    }

    func insert(
        _ number: Int,
        into table: TableSchema,
        bytes: Int = 3,
        at timestamp: Int64 = 10
    ) -> TestMutation {
        let partition = TestTables.partition("partition \(number)")
        var mutation = TestMutation(partition)
        mutation.begin(table)
        let value = [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: bytes)
        mutation.add(TestTables.row(partition, number), TestValue.insert(value, at: timestamp))
        return mutation
    }

    /// Deletes a partition, and makes that nothing but the table's SSTables knows of it.
    func delete(
        _ table: TableSchema,
        _ partition: [UInt8] = Self.partition,
        in cluster: TestCluster
    ) throws {
        var mutation = TestMutation(partition)
        mutation.begin(table)
        let deletion = Deletion(timestamp: 20, localTime: cluster.clock.secondsSinceEpoch())
        mutation.add(partition + [Key.partitionDeletion], TestValue.partitionDeletion(deletion))
        try cluster.write(mutation)
        try cluster.change(.putTable(Self.filler))
        try goOnToAnotherSegment(cluster)
    }

    private static let filler = TestTables.table("filler", number: 99)

    /// The nodes' commit logs forget what was written so far.
    func goOnToAnotherSegment(_ cluster: TestCluster) throws {
        for number in 0..<6 { try cluster.write(insert(number, into: Self.filler, bytes: 1000)) }
        for member in cluster.members { try member.node.flush() }
    }

    /// The nodes that keep something of the table when they have compacted it.
    func keepers(of table: TableSchema, in cluster: TestCluster) throws -> [Int] {
        try cluster.members.indices.filter { index in
            try cluster.members[index].node.compact(table)
            return !cluster.members[index].node.sstablePaths(table).isEmpty
        }
    }

    @Test func aDeletionGoesOnAllReplicasWhenARepairHasProvenIt() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
        let (progress, failure) = try cluster.repair()
        #expect(failure == nil)
        #expect(progress.rangesDone == progress.rangesTotal)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [])
    }

    @Test func whoTakesARangeOverKnowsWhatIsProven() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        // Of a token that the fourth node will own: of four nodes, each has three quarters of the tokens.
        let partition = try #require((0..<100).map { TestTables.partition("\($0)") }.first {
            (0...Int64.max / 8).contains($0.withView { Key.token(of: $0) }.value)
        })
        try delete(table, partition, in: cluster)
        cluster.run(seconds: 30)
        #expect(try cluster.repair().failure == nil)
        try cluster.join()
        cluster.run(seconds: 15)
        #expect(!cluster.members[3].node.sstablePaths(table).isEmpty)
        // Before it knew, it may have told others of the deletion once more.
        try goOnToAnotherSegment(cluster)
        let left = try keepers(of: table, in: cluster)
        #expect(left == [])
    }

    @Test func onlyWhatAllOtherOwnersKnowIsTakenOver() {
        let owners = [1, 2].map { NodeID(UUID(high: 0, low: $0)) }
        let table = UUID(high: 7, low: 7)
        let range = TokenRange(Token(0), Token(99))
        var inheritance = ProofInheritance([.init(table: table, range: range, owners: owners)])
        for (owner, (last, time)) in zip(owners, [(Token(200), 5), (Token(49), 8)] as [(Token, Int64)]) {
            #expect(inheritance.missing.contains(owner))
            #expect(inheritance.proven.isEmpty)
            var schedule = RepairSchedule()
            schedule.succeeded(table, TokenRange(Token(-10), last), begun: time)
            inheritance.take(schedule, from: owner)
        }
        #expect(inheritance.missing.isEmpty)
        #expect(inheritance.proven.map(\.range) == [TokenRange(Token(0), Token(49))])
        #expect(inheritance.proven.map(\.time) == [5])
    }

    /// What deletes them meanwhile may be purged by the time at which the node gets their range again.
    ///
    /// - Parameter starts: the first of two ends when it has replayed the commit log, as for a port that is taken.
    @Test(arguments: [1, 2]) func rowsOfOthersThatACrashBringsBackAreRemovedOnceMore(starts: Int) throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 1)
        try cluster.change(.putTable(table))
        cluster.run(seconds: 15)
        // Of a token that the second node will own.
        let number = try #require((0..<200).first { number in
            let partition = TestTables.partition("partition \(number)")
            return (Int64.min / 2 + 1...Int64.min / 4).contains(partition.withView { Key.token(of: $0) }.value)
        })
        let row = insert(number, into: table)
        let key = TestTables.row(row.partition, number)
        try cluster.write(row)
        try cluster.join()
        cluster.run(seconds: 40)
        #expect(try cluster.members[0].node.get(table, key) == nil)
        #expect(try cluster.members[1].node.get(table, key) != nil)
        try cluster.restart(0)
        #expect(try cluster.members[0].node.get(table, key) == nil, "the commit log has kept it")
        cluster.run(seconds: 40)
        // As if the crash had come before the log let go of it.
        try cluster.members[0].node.write(row)
        for _ in 0..<starts { try cluster.restart(0) }
        #expect(try cluster.members[0].node.get(table, key) != nil, "the commit log has lost it, and nothing is tested")
        cluster.run(seconds: 40)
        #expect(try cluster.members[0].node.get(table, key) == nil)
    }

    /// Of a table that was made since the last look, a node takes itself to have none.
    @Test func rowsOfOthersAreRemovedThoughTheirTableIsNew() throws {
        let cluster = try TestCluster(count: 2, replicas: 1)
        cluster.run(seconds: 15)
        // What is kept of the proofs changes at a look.
        let kept = { try? cluster.members[0].disk.contents("\(TestNode.root)/proofs") }
        let before = kept()
        try cluster.change(.putTable(Self.table(2, mode: "repair")))
        try cluster.run("a look") { kept() != before }
        let looked = cluster.clock.monotonicNanoseconds()
        let table = Self.table(1, mode: "repair")
        try cluster.change(.putTable(table))
        // Of a token that the second node will own.
        let number = try #require((0..<100).first { number in
            let partition = TestTables.partition("partition \(number)")
            return (0...Int64.max / 4).contains(partition.withView { Key.token(of: $0) }.value)
        })
        let row = insert(number, into: table)
        let key = TestTables.row(row.partition, number)
        try cluster.write(row)
        #expect(try cluster.members[0].node.get(table, key) != nil)
        let failure = Box<String??>(nil)
        cluster.members[1].member.move(to: [Token(Int64.max / 2)]) { failure.value = .some($0) }
        try cluster.run("the node moves") { failure.value != nil }
        #expect(failure.value == .some(nil))
        let seconds = (cluster.clock.monotonicNanoseconds() - looked) / 1_000_000_000
        #expect(seconds < 10, "the node has looked meanwhile, and nothing is tested")
        cluster.run(seconds: 40)
        #expect(try cluster.members[0].node.get(table, key) == nil)
        #expect(try cluster.members[1].node.get(table, key) != nil)
    }

    @Test func aDeletionThatIsYoungerThanTheDelayStays() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        cluster.run(seconds: 30)
        try delete(table, in: cluster)
        _ = try cluster.repair()
        cluster.run(seconds: 60)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
    }

    /// What it hides may come back from the snapshot of a node that had missed it.
    @Test func aDeletionThatASnapshotBringsBackWaitsForTheNextRepair() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try delete(table, in: cluster)
        let node = cluster.members[0].node.node
        node.takeSnapshot("before", of: [Snapshots.Table(schema: table, statements: "CREATE TABLE rows1;\n")]) { _ in }
        cluster.run(seconds: 30)
        #expect(try cluster.repair().failure == nil)
        let proven = cluster.clock.microsecondsSinceEpoch()
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [])
        let count = Box<Int?>(nil)
        node.restore(try #require(try node.snapshots.list().first)) { count.value = try? $0.get() }
        try cluster.run("the snapshot is put back") { count.value != nil }
        #expect(count.value == 1)
        cluster.run(seconds: 15)
        #expect(try keepers(of: table, in: cluster) == [0])
        // Who hasn't answered is told of the repair again and again.
        let late = RepairMessage(
            .prove,
            repair: 1,
            timeout: 1,
            table: table,
            range: .all,
            begun: proven,
            settled: proven
        )
        cluster.members[0].member.note(late)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [0])
    }

    @Test func aDeletionPastItsGraceMayWaitForARepair() throws {
        let table = Self.careful(graceSeconds: 20)
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try delete(table, in: cluster)
        cluster.run(seconds: 60)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
        #expect(try cluster.repair().failure == nil)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [])
    }

    @Test func aDeletionThatWasRepairedMayWaitForItsGrace() throws {
        let table = Self.careful(graceSeconds: 864_000)
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        #expect(try cluster.repair().failure == nil)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
    }

    @Test func aDeletionStaysWhileAReplicaIsAway() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        cluster.network.lost = [cluster.members[2].address]
        #expect(try cluster.repair().failure != nil)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
    }

    /// With its power it may have lost what it had when it was compared.
    @Test(arguments: [false, true]) func aReplicaThatIsStartedAnewMeanwhileProvesNothing(isRestarted: Bool) throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        let token = Self.partition.withView { Key.token(of: $0) }
        let failure = Box<String??>(nil)
        // All replicas have begun by then, and nothing is compared yet.
        cluster.network.isLost = { kind, _ in kind == .read }
        cluster.members[0].member.repair(
            keyspace: "k",
            tables: [table.name],
            primaryOnly: false,
            within: [TokenRange(token, token)]
        ) { failure.value = .some($1) }
        cluster.run(seconds: 1)
        let isOver = failure.value != nil
        #expect(!isOver)
        if isRestarted { try cluster.restart(2) }
        cluster.network.isLost = { _, _ in false }
        try cluster.run("the repair ends") { failure.value != nil }
        #expect(failure.value == .some(nil))
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == (isRestarted ? [0, 1, 2] : []))
    }

    /// Of the node with the first token, one range begins behind the last one.
    @Test func aRepairGoesAroundTheRingsEnd() throws {
        let table = Self.table(1, mode: "timeout")
        let cluster = try TestCluster(count: 2)
        try cluster.change(.putTable(table))
        for number in 0..<40 { try cluster.members[0].node.write(insert(number, into: table)) }
        let (start, end) = (Token(Int64.max / 2), Token(Int64.min / 2))
        let failure = Box<String??>(nil)
        cluster.members[0].member.repair(
            keyspace: "k",
            tables: [],
            primaryOnly: false,
            within: TokenRange.arc(behind: start, upTo: end)
        ) { failure.value = .some($1) }
        try cluster.run("the repair ends") { failure.value != nil }
        #expect(failure.value == .some(nil))
        for number in 0..<40 {
            let partition = TestTables.partition("partition \(number)")
            let token = partition.withView { Key.token(of: $0) }
            let row = try cluster.members[1].node.get(table, TestTables.row(partition, number))
            #expect((row != nil) == (token > start || token <= end))
        }
    }

    @Test func aRepairThatCannotBeNamesWhoIsDown() throws {
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(Self.table(1, mode: "timeout")))
        let (first, lost) = (cluster.members[0].member, cluster.members[2])
        cluster.network.lost = [lost.address]
        try cluster.run("the loss is noticed") { !first.coordinator.peers.isAlive(lost.member.id) }
        let failure = try cluster.repair().failure
        #expect(failure == "3 replicas are required, but 2 are up: \(lost.address) is down")
    }

    @Test func aDeletionStaysWhileSomethingOlderMayStillCome() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        // A batch that was written before the deletion is still to be applied.
        cluster.members[1].member.note(batchesSettled: cluster.clock.microsecondsSinceEpoch())
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        #expect(try cluster.repair().failure == nil)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
        cluster.members[1].member.note(batchesSettled: .max)
        cluster.run(seconds: 15)
        #expect(try cluster.repair().failure == nil)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [])
    }

    @Test func aSecondRepairPassesOverWhatHasNotChanged() throws {
        let table = Self.table(1, mode: "timeout")
        let cluster = try TestCluster(count: 2, options: { $0.markedSizeMin = .max })
        try cluster.change(.putTable(table))
        for number in 0..<600 { try cluster.write(insert(number, into: table, bytes: 1500)) }
        let reads = { () throws -> Int in
            let (progress, failure) = try cluster.repair()
            #expect(failure == nil)
            #expect(progress.repairedBytes == 0)
            return progress.scanBytes
        }
        #expect(try reads() > 600 * 1500)
        #expect(try reads() < 600 * 1500 / 2)
        // What only one replica has is found, though all else is passed over.
        let missed = insert(7, into: table, at: 11)
        try cluster.members[1].node.write(missed)
        #expect(try cluster.repair().progress.repairedBytes > 0)
        let key = TestTables.row(missed.partition, 7)
        #expect(try cluster.members[0].node.get(table, key)?.cells.values.first?.timestamp == 11)
        #expect(try cluster.repair(isFull: true).progress.repairedBytes == 0)
    }

    /// The repair ended with it, and nothing of the tables behind it was compared.
    @Test func aTableThatIsDroppedMeanwhileEndsNoRepair() throws {
        let (first, second) = (Self.table(1, mode: "timeout"), Self.table(2, mode: "timeout"))
        let cluster = try TestCluster(count: 2)
        try cluster.change(.putTable(first), .putTable(second))
        let missed = insert(7, into: second)
        try cluster.members[1].node.write(missed)
        cluster.network.isLost = { kind, _ in kind == .read }
        let result = Box<(progress: TransferProgress, failure: String?)?>(nil)
        cluster.members[0].member.repair(keyspace: "k", tables: [], primaryOnly: false) { result.value = ($0, $1) }
        cluster.run(seconds: 1)
        try cluster.change(.dropTable(keyspace: "k", name: first.name))
        cluster.network.isLost = { _, _ in false }
        try cluster.run("the repair ends") { result.value != nil }
        #expect(try #require(result.value).failure == nil)
        #expect(try cluster.members[0].node.get(second, TestTables.row(missed.partition, 7)) != nil)
    }

    @Test func aRepairThatIsCancelledEndsAndAnotherDoesItsWork() throws {
        let table = Self.table(1, mode: "timeout")
        let cluster = try TestCluster(count: 2)
        try cluster.change(.putTable(table))
        let missed = insert(7, into: table)
        try cluster.members[1].node.write(missed)
        cluster.network.isLost = { kind, _ in kind == .read }
        let member = cluster.members[0].member
        let result = Box<(progress: TransferProgress, failure: String?)?>(nil)
        member.repair(keyspace: "k", tables: [], primaryOnly: false) { result.value = ($0, $1) }
        cluster.run(seconds: 1)
        let running = Box<[ClusterMember.RunningRepair]>([])
        member.runningRepairs { running.value = $0 }
        cluster.settle()
        let repair = try #require(running.value.first)
        #expect(running.value.count == 1 && repair.purpose == "repair" && !repair.isCancelled)
        let cancelled = Box<[Set<Int>]>([])
        for number in [repair.number + 1, repair.number] { member.cancelRepairs([number]) { cancelled.value.append($0) } }
        try cluster.run("the repair ends") { result.value != nil }
        #expect(cancelled.value == [[], [repair.number]])
        #expect(result.value?.failure == "it was cancelled")
        member.runningRepairs { running.value = $0 }
        cluster.network.isLost = { _, _ in false }
        #expect(try cluster.repair().progress.repairedBytes > 0)
        #expect(running.value.isEmpty)
        #expect(try cluster.members[0].node.get(table, TestTables.row(missed.partition, 7)) != nil)
    }

    /// Its writes fit into the commit log each for itself, but not all that another replica lacks of it.
    @Test func aRowThatGrewBeyondTheLargestWriteIsRepaired() throws {
        let table = Self.table(1, mode: "timeout")
        let cluster = try TestCluster(count: 2)
        try cluster.change(.putTable(table))
        let partition = TestTables.partition("one")
        let key = TestTables.row(partition, 1)
        for column in [3, 4] as [UInt32] {
            let cell = TestValue.Cell(column: column, timestamp: 10, value: [UInt8](repeating: 7, count: 1500))
            var mutation = TestMutation(partition)
            mutation.begin(table)
            mutation.add(key, TestValue.row(base: 10, cells: [cell]))
            try cluster.members[1].node.write(mutation)
        }
        #expect(try cluster.repair().failure == nil)
        #expect(try cluster.members[0].node.get(table, key)?.cells.keys.count == 2)
    }

    /// By that `netstats` says how long the rest will take.
    @Test func aRepairTellsHowManyTablesAreDoneAndSinceWhenItRuns() throws {
        let cluster = try TestCluster(count: 2)
        try cluster.change(.putTable(Self.table(1, mode: "timeout")), .putTable(Self.table(2, mode: "timeout")))
        // The first read is lost, and repeated when its time is over.
        let last = cluster.network.counts[.read, default: 0]
        cluster.network.isLost = { kind, count in kind == .read && count == last + 1 }
        let (progress, failure) = try cluster.repair()
        #expect(failure == nil)
        #expect((progress.tablesDone, progress.tablesTotal) == (2, 2))
        #expect(progress.duration >= 10_000_000_000)
    }

    @Test func onlyTheNamedNodesAreCompared() throws {
        let table = Self.table(1, mode: "timeout")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        let missed = insert(7, into: table)
        try cluster.members[1].node.write(missed)
        let key = TestTables.row(missed.partition, 7)
        // Who isn't asked needn't be there.
        cluster.network.lost = [cluster.members[2].address]
        let (progress, failure) = try cluster.repair(among: [0, 1])
        #expect(failure == nil)
        #expect(progress.repairedBytes > 0)
        #expect(try cluster.members[0].node.get(table, key) != nil)
        #expect(try cluster.repair(among: [0]).failure != nil)
        cluster.network.lost = []
        cluster.run(seconds: 10)
        #expect(try cluster.members[2].node.get(table, key) == nil)
        // Nothing was proven, so the next one passes over nothing.
        #expect(try cluster.repair().progress.repairedBytes > 0)
        #expect(try cluster.members[2].node.get(table, key) != nil)
    }

    /// Makes a node known that never joins, as one that was started by mistake and stopped at once.
    private func registerOne(in cluster: TestCluster) throws {
        let address = NodeAddress(ip: [10, 0, 0, 99], port: 7000)
        let record = NodeRecord(
            id: NodeID(UUID(high: 9, low: 9)),
            address: address,
            clientAddress: address,
            location: NodeLocation(dataCenter: "dc1", rack: "r1")
        )
        let first = cluster.members[0]
        first.control.execute { [member = first.member] in member.propose(.register(record)) { _ in } }
        try cluster.run("the node is known") { first.member.coordinator.view.node(record.id)?.state == .registered }
    }

    @Test func aNodeThatNeverJoinedKeepsNoDeletions() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try registerOne(in: cluster)
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        #expect(try cluster.repair().failure == nil)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [])
    }

    /// It may have got rows, and join once more with them.
    @Test func aNodeWhoseJoinWasGivenUpKeepsDeletions() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3)
        try cluster.change(.putTable(table))
        try registerOne(in: cluster)
        let (first, id) = (cluster.members[0], NodeID(UUID(high: 9, low: 9)))
        let steps: [(MetadataChange, NodeState)] = [
            (.startJoin(id, tokens: [Token(7)], replaces: nil), .joining), (.abortJoin(id), .registered),
        ]
        for (change, state) in steps {
            first.control.execute { [member = first.member] in member.propose(change) { _ in } }
            try cluster.run("a step of the join") { first.member.coordinator.view.node(id)?.state == state }
        }
        try delete(table, in: cluster)
        cluster.run(seconds: 30)
        #expect(try cluster.repair().failure == nil)
        cluster.run(seconds: 1)
        #expect(try keepers(of: table, in: cluster) == [0, 1, 2])
    }

    @Test func aNodeThatNeverJoinedKeepsNobodyFromRepairs() throws {
        let cluster = try TestCluster(count: 3) { $0.repairGraceMin = 3000 }
        try cluster.change(.putTable(Self.table(1, mode: "timeout")))
        try registerOne(in: cluster)
        cluster.run(seconds: 60)
        let before = Box(0)
        for member in cluster.members { member.member.repairCounts { before.value += $0.done } }
        cluster.clock.advance(nanoseconds: 864_000 * 1_000_000_000)
        cluster.run(seconds: 120)
        let after = Box(0)
        for member in cluster.members { member.member.repairCounts { after.value += $0.done } }
        cluster.settle()
        #expect(after.value >= before.value + 3)
    }

    @Test func rangesAreRepairedByThemselvesWhenTheyAreDue() throws {
        let table = Self.table(1, mode: "repair")
        let cluster = try TestCluster(count: 3) { $0.repairGraceMin = 3000 }
        var options = table.options
        options.gcGraceSeconds = 60
        try cluster.change(.putTable(table.changing(options: options)))
        let missed = insert(7, into: table)
        try cluster.members[1].node.write(missed)
        let done = { () throws -> Int in
            let counts = Box(0)
            for member in cluster.members { member.member.repairCounts { counts.value += $0.done } }
            cluster.settle()
            return counts.value
        }
        // Nobody is repaired while another is away.
        cluster.network.lost = [cluster.members[2].address]
        cluster.run(seconds: 60)
        cluster.clock.advance(nanoseconds: 1800 * 1_000_000_000)
        cluster.run(seconds: 60)
        #expect(try done() == 0)
        cluster.network.lost = []
        cluster.run(seconds: 60)
        #expect(try done() >= 3)
        #expect(try cluster.members[0].node.get(table, TestTables.row(missed.partition, 7)) != nil)
    }
}
