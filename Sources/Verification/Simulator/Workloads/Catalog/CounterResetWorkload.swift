// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Counters that are incremented, deleted and incremented again: each then shows the last increment alone.
///
/// The node that takes both increments is cut off during some of the deletions, and may still be for the second increment.
/// Other counters follow a `CounterModel`.
final class CounterResetWorkload: Workload {
    static let name: String = "counter-reset"

    let sessionCount: Int = 1
    let pauseFactor: Int = 4
    let preparation: [String] = ["CREATE TABLE IF NOT EXISTS simulation.resets (k int, c int, n counter, PRIMARY KEY (k, c))"]
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var lastKey: Int = 0
    private var isolationsLeft: Int = 3
    /// The counters whose three writes were all acknowledged.
    private var restarted: [Int] = []
    /// Those whose second increment a read may miss.
    private var belowQuorum: Set<Int> = []
    private var models: [CounterModel] = []

    init(_ context: WorkloadContext) { self.context = context }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        if let model = models.last, !model.isFinished { return model.step(done) }
        lastKey += 1
        guard context.random.chance(0.7) else {
            models.append(CounterModel(key: lastKey, context) { [unowned self] in violations.append(violation($0)) })
            return step(session, done)
        }
        let key = lastKey
        let machine = context.coordinator()
        context.send(increment(key, by: 1000), to: machine) { [self] first in
            guard first.answer != nil else { return done() }
            delete(key, without: machine) { [self] isDeleted, isolation in
                guard isDeleted else { return done() }
                context.send(increment(key, by: 1, at: isolation == nil ? .quorum : .one), to: machine) { [self] second in
                    isolation?.end()
                    guard second.answer != nil else { return done() }
                    restarted.append(key)
                    if isolation != nil { belowQuorum.insert(key) }
                    context.send(read(key)) { [self] outcome in
                        if let answer = outcome.answer { check(answer, key) }
                        done()
                    }
                }
            }
        }
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(min(restarted.count, 20)) { [self] index, next in
            context.insist(read(restarted[index])) { [self] answer in
                check(answer, restarted[index])
                next()
            }
        } done: { [models] in
            inSequence(min(models.count, 20), { models[$0].read($1) }, done: done)
        }
    }

    static func deletion(of key: Int, _ context: WorkloadContext) -> ClientStatement {
        let statements: [ClientStatement] = [
            "DELETE FROM simulation.resets WHERE k = \(key)",
            "DELETE FROM simulation.resets WHERE k = \(key) AND c >= 0",
            "DELETE FROM simulation.resets WHERE k = \(key) AND c = 0",
            "DELETE n FROM simulation.resets WHERE k = \(key) AND c = 0",
        ]
        return statements[context.random.pick(0...3)]
    }

    /// `done` gets the isolation if it still lasts.
    private func delete(_ key: Int, without machine: Machine, _ done: @escaping (Bool, Isolation?) -> Void) {
        let request = ClientRequest(Self.deletion(of: key, context))
        let isolation = isolationsLeft > 0 && context.random.chance(0.5) ? Isolation(of: machine, context) : nil
        if isolation != nil { isolationsLeft -= 1 }
        context.send(request, to: isolation?.other ?? context.coordinator()) { [context] outcome in
            if outcome.answer != nil, context.random.chance(0.5) { return done(true, isolation) }
            isolation?.end()
            done(outcome.answer != nil, nil)
        }
    }

    private func increment(_ key: Int, by number: Int, at level: Consistency = .quorum) -> ClientRequest {
        ClientRequest("UPDATE simulation.resets SET n = n + \(number) WHERE k = \(key) AND c = 0", consistency: level)
    }

    private func read(_ key: Int) -> ClientRequest { ClientRequest("SELECT n FROM simulation.resets WHERE k = \(key) AND c = 0") }

    private func check(_ answer: Answer, _ key: Int) {
        let value = answer.rows.isEmpty ? 0 : answer.integer(0, "n") ?? 0
        // A leader that is cut off begins a new cell by its clock. At ONE, it does not ask other data centers.
        let mayMissDeletion = !context.hasExactClocks || context.operations.dataCenterCount > 1
        if belowQuorum.contains(key), value == 0 || value == 1001 && mayMissDeletion { return }
        guard value != 1 else { return }
        violations.append(violation("counter \(key) was deleted and then incremented by 1, but is \(value)"))
    }
}
