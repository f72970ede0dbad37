// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Files that move keep their tombstones, and marks hide nothing from a repair.
///
/// One table has rows and their tombstones in different files. The tombstones may be purged at once, so no comparison would bring one
/// that a unit has lost. Another table is repaired often, and gets deletions that reach a single replica. The last repairs must find those.
final class TransferWorkload: Workload {
    static let name: String = "transfer"
    private static let rowCount: Int = 24

    let sessionCount: Int = 1
    let pauseFactor: Int = 8
    let preparation: [String] = [
        "CREATE TABLE IF NOT EXISTS simulation.moved (k bigint PRIMARY KEY) WITH tombstone_gc = {'mode': 'immediate'}"
            + " AND compaction = {'class': 'UnifiedCompactionStrategy', 'enabled': false}",
        "CREATE TABLE IF NOT EXISTS simulation.marked (k bigint PRIMARY KEY, v bigint) WITH gc_grace_seconds = 100000",
    ]
    private(set) var violations: [Violation] = []

    private let context: WorkloadContext
    private var hasRun: Bool = false
    private var deleted: Set<Int> = []
    private var isRepairing: Bool = false

    init(_ context: WorkloadContext) { self.context = context }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        guard hasRun || context.isCheckingProgress else { return deleteRows(done) }
        if !context.isCheckingProgress, context.random.chance(0.3) { deleteOnOneReplica() }
        if !context.isCheckingProgress, context.isCluster, !isRepairing, context.random.chance(0.2) {
            let machine = context.coordinator()
            isRepairing = true
            context.operations.repair(machine, tables: ["marked"], isFull: false) { _, _ in }
            context.world.after(3 * SimulatedTime.second) { [self] in isRepairing = false }
        }
        let key = context.random.pick(0...999)
        context.send(request("INSERT INTO simulation.marked (k, v) VALUES (\(key), 1)", .quorum)) { _ in done() }
    }

    private func request(_ text: String, _ level: Consistency) -> ClientRequest {
        ClientRequest(ClientStatement(text), consistency: level, timestamp: context.timestamp())
    }

    private func flush(_ name: String, _ done: @escaping () -> Void) {
        for machine in context.members {
            guard let node = (machine.process as? DatabaseProcess)?.node, let table = node.schema.table("simulation", name) else {
                continue
            }
            node.flush([table.storageID]) { _ in }
            machine.jobEnded()
        }
        context.world.after(200 * SimulatedTime.millisecond, done)
    }

    /// Only rows count that all replicas have had and lost while nothing moved: any other could outlive its tombstone.
    private func deleteRows(_ done: @escaping () -> Void) {
        hasRun = true
        let epochs = context.operations.placementEpochs
        var keys = Set(0..<Self.rowCount)
        let write = { [self] (text: @escaping (Int) -> String, then: @escaping () -> Void) in
            var left = Self.rowCount
            for key in 0..<Self.rowCount {
                context.send(request(text(key), .all)) { [self] outcome in
                    if outcome.answer == nil { keys.remove(key) }
                    left -= 1
                    if left == 0 { flush("moved", then) }
                }
            }
        }
        write({ "INSERT INTO simulation.moved (k) VALUES (\($0))" }) { [self] in
            write({ "DELETE FROM simulation.moved WHERE k = \($0)" }) { [self] in
                let operations = context.operations
                let isCalm = !context.isCluster || operations.hasSettled && operations.placementEpochs == epochs
                if isCalm, context.faults.isDisjoint(with: [.duplication]) { deleted = keys }
                done()
            }
        }
    }

    /// As a write whose coordinator has crashed after its first message.
    private func deleteOnOneReplica() {
        let machine = context.coordinator()
        guard let process = machine.process as? DatabaseProcess, process.isReady, let coordinator = process.node.coordinator,
            let table = process.node.schema.table("simulation", "marked")
        else { return }
        var key = ByteWriter()
        ValueCoding.int64(Int64(context.random.pick(0...999))).withView { Key.appendPartition($0, to: &key) }
        key.append(Key.partitionDeletion)
        let view = coordinator.view
        guard view.placement(of: table.keyspace)?.map.replicas(of: Key.token(of: key.view)).natural.contains(view.local) == true
        else { return }
        let timestamp = context.timestamp()
        var value = ByteWriter()
        EntryHeader.appendPartitionDeletion(Deletion(timestamp: timestamp, localTime: timestamp / 1_000_000), to: &value)
        var mutation = MutationWriter(capacity: 128)
        mutation.begin(table: table.storageID)
        mutation.add(key: key.view, value: value.view)
        coordinator.replica.write(parts: mutation.bytes.array, .own) { _ in }
        machine.jobEnded()
    }

    func finish(_ done: @escaping () -> Void) {
        context.insist(ClientRequest("SELECT k FROM simulation.moved", consistency: .all)) { [self] answer in
            let back = answer.rows.indices.compactMap { answer.integer($0, "k") }.filter { deleted.contains(Int($0)) }
            if !back.isEmpty { violations.append(violation("the deleted rows \(back.sorted()) are back")) }
            // Its replicas purge at different times, so its repairs need not settle.
            context.insist(ClientRequest("DROP TABLE IF EXISTS simulation.moved")) { [self] _ in
                context.repair(["marked"]) { [self] in
                    for _ in 0..<4 { deleteOnOneReplica() }
                    context.world.after(SimulatedTime.second) { [self] in flush("marked", done) }
                }
            }
        }
    }
}
