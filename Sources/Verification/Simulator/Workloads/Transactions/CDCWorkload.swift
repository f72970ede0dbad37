// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// In a table with `cdc`, a plain write follows a conditional one on a new row, and a read then shows the plain write.
///
/// As in any table, that holds only while the wall clocks agree. In a cluster it holds whatever they have shown before.
/// A lone node's `WriteClock` never goes back for conditional writes, so there only progress is checked.
final class CDCWorkload: Workload {
    static let name: String = "cdc"

    private static let table: String = "simulation.captured"
    /// The time between the two writes. Wall clocks that are a quarter of it off still order them.
    private static let gap: UInt64 = 20 * SimulatedTime.millisecond

    let sessionCount: Int = 2
    let pauseFactor: Int = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    var undecided: Int { context.isCluster ? 0 : 1 }
    private let context: WorkloadContext
    private var random: SplitMix64
    private var lastKey: Int = 0

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] {
        [ClientRequest("CREATE TABLE IF NOT EXISTS \(Self.table) (k int PRIMARY KEY, v int) WITH cdc = true")]
    }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        lastKey += 1
        let key: Int = lastKey
        let start: UInt64 = context.now
        context.send(ClientRequest("INSERT INTO \(Self.table) (k, v) VALUES (\(key), 1) IF NOT EXISTS")) { [self] outcome in
            guard outcome.answer != nil else { return done() }
            context.world.after(Self.gap) { [self] in overwrite(key, start: start, done) }
        }
    }

    private func overwrite(_ key: Int, start: UInt64, _ done: @escaping () -> Void) {
        let isDeletion: Bool = random.chance(0.5)
        let statement: ClientStatement =
            isDeletion ? "DELETE FROM \(Self.table) WHERE k = \(key)" : "UPDATE \(Self.table) SET v = 2 WHERE k = \(key)"
        // Drivers send their own clock's time by default.
        context.send(ClientRequest(statement, timestamp: random.chance(0.8) ? context.timestamp() : nil)) { [self] outcome in
            guard outcome.answer != nil else { return done() }
            let isOrdered: Bool =
                context.isCluster && context.members.allSatisfy { $0.clock.isRight(within: Self.gap / 4, since: start) }
            context.send(ClientRequest("SELECT v FROM \(Self.table) WHERE k = \(key)")) { [self] outcome in
                if isOrdered, let answer = outcome.answer, answer.integer(0, "v") != (isDeletion ? nil : 2) {
                    violations.append(violation("\(statement) was acknowledged, and is lost at \(SimulatedTime.text(context.now))"))
                }
                done()
            }
        }
    }

    func finish(_ done: @escaping () -> Void) { done() }
}
