// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Upserts by the same fields race through any nodes, alone and in bulk, without a unique index.
///
/// Each acknowledged one takes effect. They insert one document, whatever fails.
final class UpsertWorkload: Workload {
    static let name: String = "upsert"

    private static let rivalCount: Int = 3

    let sessionCount: Int = 1
    let preparation: [String] = []
    let pauseFactor: Int = 8
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    /// How many upserts of each job were acknowledged.
    private var acknowledged: [Int] = []

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("upserts", context)
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let jobs = Array(acknowledged.count..<acknowledged.count + context.random.pick(1...3))
        acknowledged += jobs.map { _ in 0 }
        let spread = SimulatedTime.millisecond << UInt64(context.random.pick(0...6))
        var open = Self.rivalCount
        for _ in 0..<Self.rivalCount {
            let statements: [Value] = (context.random.chance(0.5) ? jobs : jobs.reversed()).map { job in
                let filter: Value =
                    context.random.chance(0.5) ? ["job": .integer(job), "type": 1] : ["type": 1.0, "job": .int64(Int64(job))]
                return ["q": filter, "u": ["$inc": ["n": 1]], "upsert": true]
            }
            let request = client.request("update", ["updates": .array(statements)], isRetryable: context.random.chance(0.5))
            context.world.after(context.random.next() % spread) { [self] in
                context.send(request) { [self] outcome in
                    for job in jobs where outcome.answer != nil { acknowledged[job] += 1 }
                    open -= 1
                    if open == 0 { done() }
                }
            }
        }
    }

    func finish(_ done: @escaping () -> Void) {
        context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
            let found = Dictionary(grouping: answer.reply?.found ?? []) { $0.integer("job") }
            for (job, count) in acknowledged.enumerated() where context.keepsReceipts {
                let documents = found[Int64(job)] ?? []
                let total = documents.reduce(0) { $0 + Int($1.integer("n") ?? 0) }
                if !(count...Self.rivalCount).contains(total) {
                    violations.append(violation("job \(job) has \(total) increments after \(count) acknowledged upserts"))
                }
                if documents.count > 1 {
                    violations.append(violation("job \(job) was inserted \(documents.count) times"))
                }
            }
            done()
        }
    }
}
