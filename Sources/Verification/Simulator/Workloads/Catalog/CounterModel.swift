// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Checks random increments and deletions of one counter at a quorum against a model, whatever the clocks show.
///
/// Each increment adds another bit, so a wrong value names the increments that are lost or revived. The client's clock is skewed,
/// and a leader may lose the tail of its commit log.
final class CounterModel {
    private static let writesMax: Int = 8

    private let context: WorkloadContext
    private let key: Int
    private let report: (String) -> Void
    private var expected: Int64 = 0
    private var writeCount: Int = 0
    /// After a write without an answer, which may yet overlap the next one.
    private var isUnknown: Bool = false
    /// The node that has lost a part of its total, and takes the next write.
    private var damaged: Machine?

    init(key: Int, _ context: WorkloadContext, report: @escaping (String) -> Void) {
        self.key = key
        self.context = context
        self.report = report
    }

    var isFinished: Bool { isUnknown || writeCount == Self.writesMax }

    /// Writes once, and reads the counter.
    func step(_ done: @escaping () -> Void) {
        let bit = Int64(1) << writeCount
        writeCount += 1
        let machine = damaged.take() ?? context.coordinator()
        let kind = context.random.pick(0...5)
        var statement: ClientStatement = "UPDATE simulation.resets SET n = n + \(bit) WHERE k = \(key) AND c = 0"
        var result = expected + bit
        if kind == 0 {
            statement = CounterResetWorkload.deletion(of: key, context)
            result = 0
        } else if kind == 1 {
            statement = """
                BEGIN COUNTER BATCH DELETE FROM simulation.resets WHERE k = \(key); \
                UPDATE simulation.resets SET n = n + \(bit) WHERE k = \(key) AND c = 0 APPLY BATCH
                """
            result = bit
        }
        let tail = kind == 2 && context.mayLoseLogTails && context.random.chance(0.1) ? LogTail(of: machine) : nil
        let timestamp = context.timestamp() + Int64(context.random.pick(0...10_000_000)) - 5_000_000
        // After a write at ALL, a quorum has it even without this node.
        let request = ClientRequest(statement, consistency: tail == nil ? .quorum : .all, timestamp: timestamp)
        context.send(request, to: machine) { [self] outcome in
            if case .unknown = outcome { isUnknown = true }
            guard outcome.answer != nil else { return done() }
            expected = result
            guard tail?.lose(context) == true else { return read(done) }
            // A read would repair the node before it counts again.
            damaged = machine
            context.world.after(2 * SimulatedTime.second, done)
        }
    }

    func read(_ done: @escaping () -> Void) {
        guard !isUnknown else { return done() }
        context.send(ClientRequest("SELECT n FROM simulation.resets WHERE k = \(key) AND c = 0")) { [self] outcome in
            let value = outcome.answer.map { $0.rows.isEmpty ? 0 : $0.integer(0, "n") ?? 0 }
            if let value, value != expected {
                report("counter \(key) at \(SimulatedTime.text(context.now)) is \(value), and not \(expected)")
            }
            done()
        }
    }
}
