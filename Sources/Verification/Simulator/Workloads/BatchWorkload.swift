// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Logged batches over several partitions: in the end each has happened as a whole or not at all.
final class BatchWorkload: Workload {
    static let name = "batch"

    let sessionCount = 2
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var random: SplitMix64
    private var groups: [VersionedRegister] = []
    /// By session, the groups that it writes to.
    private var open: [[Int]] = []
    /// Those whose last batch wasn't answered, and when it was sent.
    private var unanswered: [(group: Int, called: UInt64)] = []

    /// The partitions of a group, all of which each batch writes.
    private static let groupSize = 4
    private static let openCount = 4

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
        for _ in 0..<sessionCount { open.append((0..<Self.openCount).map { _ in addGroup() }) }
    }

    private func addGroup() -> Int {
        groups.append(VersionedRegister())
        return groups.count - 1
    }

    let preparation = [
        "CREATE TABLE IF NOT EXISTS simulation.batches (k int PRIMARY KEY, v bigint)",
        "CREATE TABLE IF NOT EXISTS simulation.batch_two (k int PRIMARY KEY, v bigint)",
    ]

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let place = random.pick(0...Self.openCount - 1)
        let group = open[session][place]
        let version = context.timestamp()
        groups[group].begin(version, at: context.now)
        let statements = places(group).map { (table, key) -> ClientStatement in
            "INSERT INTO simulation.\(table) (k, v) VALUES (\(key), \(version))"
        }
        let request = ClientRequest(batch: statements, timestamp: version)
        context.send(request) { [self, called = context.now] outcome in
            switch outcome {
            case .answer: groups[group].acknowledge(version, at: context.now)
            case .refused: groups[group].refuse(version)
            case .unknown:
                // The next one would hide what is missing of it.
                unanswered.append((group, called))
                open[session][place] = addGroup()
            }
            done()
        }
    }

    private func places(_ group: Int) -> [(table: String, key: Int)] {
        (0..<BatchWorkload.groupSize).map { member in
            (member % 2 == 0 ? "batches" : "batch_two", group * BatchWorkload.groupSize + member)
        }
    }

    func finish(_ done: @escaping () -> Void) {
        // Whoever completes a batch is content with one replica, and for one that was away for long nobody keeps hints.
        context.repair(["batches", "batch_two"]) { [self] in read(done) }
    }

    private func read(_ done: @escaping () -> Void) {
        // Who kept a batch that wasn't answered may have been lost with its disk since.
        let lost = context.operations.diskLostAt ?? 0
        let wanted = open.flatMap { $0 } + unanswered.filter { $0.called > lost }.map(\.group)
        inSequence(wanted.count) { [self] index, next in
            let group = wanted[index]
            let places = places(group)
            var versions: [Int64?] = []
            let called = context.now
            inSequence(places.count) { [self] index, next in
                let (table, key) = places[index]
                let request = ClientRequest("SELECT v FROM simulation.\(table) WHERE k = \(key)")
                context.insist(request) { answer in
                    versions.append(answer.integer(0, "v"))
                    next()
                }
            } done: { [self] in
                check(group, versions, called)
                next()
            }
        } done: {
            done()
        }
    }

    private func check(_ group: Int, _ versions: [Int64?], _ called: UInt64) {
        guard versions.allSatisfy({ $0 == versions[0] }) else {
            let text = versions.map { $0.map { "\($0)" } ?? "nothing" }.joined(separator: ", ")
            violations.append(violation("batches of group \(group) were applied in part: \(text)"))
            return
        }
        let fault = groups[group].fault(reading: versions[0], called: called, returned: context.now)
        if let fault { violations.append(violation("group \(group): \(fault)")) }
    }
}
