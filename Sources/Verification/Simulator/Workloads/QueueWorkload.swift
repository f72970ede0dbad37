// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Each session fills and consumes a queue, puts old jobs back among the tombstones, and reads some columns from either end.
///
/// A read must show each row as its last acknowledged write left it, or as a later write without an answer did.
final class QueueWorkload: Workload {
    static let name: String = "queue"

    /// Makes answers long enough to be trimmed.
    private static let body: String = String(repeating: "x", count: 200)

    private struct Queue {
        var head: Int = 0
        /// The versions that each job may have; nil if it may be absent.
        var jobs: [Set<Int64?>] = []
    }

    let sessionCount: Int = 2
    let pauseFactor: Int = 3
    let preparation: [String] = [
        "CREATE TABLE IF NOT EXISTS simulation.jobs (q int, id int, version bigint, body text, PRIMARY KEY (q, id))"
    ]
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var queues: [Queue] = [Queue(), Queue()]

    init(_ context: WorkloadContext) { self.context = context }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let head = queues[session].head
        guard head < queues[session].jobs.count else {
            queues[session].jobs += Array(repeating: [nil], count: 48)
            return put(Array(stride(from: head, to: head + 48, by: 8)), into: session, done)
        }
        switch context.random.pick(0...9) {
        case 0: put([context.random.pick(0...head)], into: session, done)
        case 1...3:
            let start = context.random.chance(0.2) ? context.random.pick(0...head) : head
            if start == head { queues[session].head += 24 }
            let ids = Array(start..<start + 24)
            let rows = context.random.chance(0.2) ? "id >= \(start) AND id < \(start + 24)" : Self.naming(ids)
            write("DELETE FROM simulation.jobs WHERE q = \(session) AND \(rows)", nil, to: ids, of: session, done)
        default: read(session, done)
        }
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(sessionCount) { [self] session, next in
            context.insist(ClientRequest("SELECT * FROM simulation.jobs WHERE q = \(session)")) { [self] in
                check($0, of: session, isReversed: false, limit: .max)
                next()
            }
        } done: {
            done()
        }
    }

    private static func naming(_ ids: [Int]) -> String { "id IN (\(ids.map { String($0) }.joined(separator: ", ")))" }

    /// An UPDATE gives a row no liveness, so it exists by its cells alone.
    private func put(_ ids: [Int], into session: Int, _ done: @escaping () -> Void) {
        let version = context.timestamp()
        let change: ClientStatement = "UPDATE simulation.jobs SET version = \(version), body = '\(Self.body)'"
        write("\(change) WHERE q = \(session) AND \(Self.naming(ids))", version, to: ids, of: session, done)
    }

    private func write(
        _ statement: ClientStatement,
        _ version: Int64?,
        to ids: [Int],
        of session: Int,
        _ done: @escaping () -> Void
    ) {
        for id in ids { queues[session].jobs[id].insert(version) }
        context.send(ClientRequest(statement, timestamp: context.timestamp())) { [self] outcome in
            for id in ids where outcome.answer != nil { queues[session].jobs[id] = [version] }
            done()
        }
    }

    private func read(_ session: Int, _ done: @escaping () -> Void) {
        let columns = ["id", "id, version", "id, body"][context.random.pick(0...2)]
        let isReversed = context.random.chance(0.3)
        let order = isReversed ? "DESC" : "ASC"
        let limit = context.random.pick(1...12)
        let query: ClientStatement =
            "SELECT \(columns) FROM simulation.jobs WHERE q = \(session) ORDER BY id \(order) LIMIT \(limit)"
        context.send(ClientRequest(query, consistency: context.quorum())) { [self] outcome in
            if let answer = outcome.answer { check(answer, of: session, isReversed: isReversed, limit: limit) }
            done()
        }
    }

    private func check(_ answer: Answer, of session: Int, isReversed: Bool, limit: Int) {
        let jobs = queues[session].jobs
        var row = 0
        for id in isReversed ? Array(jobs.indices.reversed()) : Array(jobs.indices) where row < limit {
            var isRight = jobs[id].contains(nil)
            if answer.integer(row, "id") == Int64(id) {
                let version = answer.integer(row, "version")
                isRight = jobs[id].contains { $0 != nil && ($0 == version || !answer.columns.contains("version")) }
                if answer.columns.contains("body"), answer.text(row, "body") != Self.body { isRight = false }
                row += 1
            }
            guard isRight else {
                return violations.append(violation("job \(id) of queue \(session) is wrong at \(SimulatedTime.text(context.now))"))
            }
        }
        if row < answer.rows.count { violations.append(violation("queue \(session) has a job twice or out of order")) }
    }
}
