// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Writes at ANY to partitions with one replica: what was acknowledged when the replica couldn't be reached is in a
/// hint alone, and is there when all hints are delivered.
///
/// Faults are mostly over before the others take a node for lost. So most hints are from the end, when nodes are stopped in
/// good order, which the others hear at once.
final class HintWorkload: Workload {
    static let name = "hints"
    /// How many keys are written while a node is away: some will be its own.
    private static let keysWithout = 8
    /// How long hints may take when all nodes are up, in seconds.
    private static let deliveryMax = 30

    let sessionCount = 1
    /// Each key is read in the end.
    let pauseFactor = 4
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var acknowledged: [Int] = []
    /// Those that were written when no disk was lost any more.
    private var acknowledgedLate: [Int] = []
    private var last = 0

    init(_ context: WorkloadContext) { self.context = context }

    let preparation = [
        "CREATE KEYSPACE IF NOT EXISTS simulation_hints WITH replication ="
            + " {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE IF NOT EXISTS simulation_hints.hinted (k int PRIMARY KEY, v int)",
    ]

    func step(_ session: Int, _ done: @escaping () -> Void) {
        write(to: context.coordinator()) { [self] key in
            if let key { acknowledged.append(key) }
            done()
        }
    }

    func work(without machine: Machine, _ done: @escaping () -> Void) {
        let other = context.members.first { $0 !== machine && ($0.process as? any ClientService)?.isReady == true }
        guard let other else { return done() }
        inSequence(Self.keysWithout) { [self] _, next in
            write(to: other) { [self] key in
                if let key { acknowledgedLate.append(key) }
                next()
            }
        } done: {
            done()
        }
    }

    /// Writes a new key; `done` gets it if that was acknowledged.
    private func write(to machine: Machine, _ done: @escaping (Int?) -> Void) {
        last += 1
        let key = last
        let request = ClientRequest(
            "INSERT INTO simulation_hints.hinted (k, v) VALUES (\(key), \(key))",
            consistency: .any,
            timestamp: context.timestamp()
        )
        context.send(request, to: machine) { outcome in done(outcome.answer == nil ? nil : key) }
    }

    func finish(_ done: @escaping () -> Void) {
        // A lost disk had the only replica of some partitions, and hints.
        let keys = (context.operations.diskLostAt == nil ? acknowledged : []) + acknowledgedLate
        inSequence(keys.count) { [self] index, next in
            check(keys[index], seconds: 0, next)
        } done: {
            done()
        }
    }

    private func check(_ key: Int, seconds: Int, _ done: @escaping () -> Void) {
        let request = ClientRequest("SELECT v FROM simulation_hints.hinted WHERE k = \(key)")
        context.insist(request) { [self] answer in
            if answer.integer(0, "v") == Int64(key) { return done() }
            guard seconds < Self.deliveryMax, violations.isEmpty else {
                violations.append(violation("key \(key) was acknowledged at ANY and is gone"))
                return done()
            }
            context.world.after(SimulatedTime.second) { [self] in check(key, seconds: seconds + 1, done) }
        }
    }
}
