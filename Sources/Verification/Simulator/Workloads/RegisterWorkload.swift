// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Plain registers, written with growing timestamps: no acknowledged write is lost, nothing is read that was never
/// written, and no read falls behind an earlier one. Some reads are of several registers, or of all, in pages. In a cluster,
/// registers are also found by what is in them, through an index.
final class RegisterWorkload: Workload {
    static let name = "register"

    let sessionCount = 3
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var random: SplitMix64
    private var registers = [VersionedRegister](repeating: VersionedRegister(), count: 20)
    /// Since when the registers know what reads have shown.
    private var steadiness: WorkloadContext.Steadiness?
    /// Of reads of several registers.
    private static let pageSizes: [Int32] = [2, 8, 100]

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    var preparation: [String] {
        let table =
            "CREATE TABLE IF NOT EXISTS simulation.register (k int PRIMARY KEY, v bigint, w bigint)"
            + " WITH gc_grace_seconds = \(context.grace(short: 10))"
        let index = "CREATE INDEX IF NOT EXISTS register_v ON simulation.register (v) USING 'sai'"
        return context.isCluster ? [table, index] : [table]
    }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let key = random.pick(0...registers.count - 1)
        if random.pick(0...1) == 0 {
            // They cost as much as many others.
            if random.pick(0...15) == 0 { return readSeveral(done) }
            if context.isCluster, random.pick(0...2) == 0, let version = registers[key].floor(at: context.now) {
                context.send(search(version)) { [self] outcome in
                    if let answer = outcome.answer { check(answer, finding: version, in: key) }
                    done()
                }
                return
            }
            context.send(read(key, context.quorum())) { [self, called = context.now, before = context.steadiness] outcome in
                if let answer = outcome.answer {
                    check(answer, key, called)
                    if let before, context.steadiness == before { checkOrder(answer, key, called, before) }
                }
                done()
            }
            return
        }
        let version = context.timestamp()
        registers[key].begin(version, at: context.now)
        // Two columns that are always written together are read together.
        let request = ClientRequest(
            "INSERT INTO simulation.register (k, v, w) VALUES (\(key), \(version), \(version))",
            consistency: context.quorum(),
            timestamp: version
        )
        context.send(request) { [self] outcome in
            switch outcome {
            case .answer: registers[key].acknowledge(version, at: context.now)
            case .refused: registers[key].refuse(version)
            case .unknown: break
            }
            done()
        }
    }

    private func read(_ key: Int, _ level: Consistency = .quorum) -> ClientRequest {
        ClientRequest("SELECT v, w FROM simulation.register WHERE k = \(key)", consistency: level)
    }

    /// Reads three registers by their keys, or all.
    private func readSeveral(_ done: @escaping () -> Void) {
        let first = random.pick(0...registers.count - 3)
        let keys = random.pick(0...1) == 0 ? first..<first + 3 : registers.indices
        var request = readAll()
        if keys.count == 3 {
            let list: ClientStatement = "(\(first + 2), \(first), \(first + 1))"
            request = ClientRequest("SELECT k, v, w FROM simulation.register WHERE k IN \(list)")
        }
        request.pageSize = Self.pageSizes[random.pick(0...Self.pageSizes.count - 1)]
        context.readPages(request) { [self, called = context.now] answer in
            if let answer { check(answer, of: keys, called) }
            done()
        }
    }

    private func readAll() -> ClientRequest { ClientRequest("SELECT k, v, w FROM simulation.register") }

    private func search(_ version: Int64) -> ClientRequest {
        ClientRequest("SELECT k, v, w FROM simulation.register WHERE v = \(version)")
    }

    /// Checks a search for a version that had been acknowledged before.
    private func check(_ answer: Answer, finding version: Int64, in key: Int) {
        let found = answer.rows.indices.map { (answer.integer($0, "k"), answer.integer($0, "v")) }
        if found.isEmpty, !registers[key].isHighest(version, at: context.now) { return }
        guard found.count != 1 || found[0] != (Int64(key), version) else { return }
        let sentence = "key \(key) has version \(version), and a search for that found \(found)"
        violations.append(violation("at \(SimulatedTime.text(context.now)): \(sentence)"))
    }

    /// Checks a read of several registers: each is there once, as if it had been read alone.
    private func check(_ answer: Answer, of keys: Range<Int>, _ called: UInt64) {
        var rows: [Int: Int] = [:]
        for row in answer.rows.indices {
            let key = Int(answer.integer(row, "k") ?? -1)
            if keys.contains(key), rows.updateValue(row, forKey: key) == nil { continue }
            let sentence = "a read of the keys \(keys) found key \(key) twice, or without being asked for it"
            violations.append(violation("at \(SimulatedTime.text(context.now)): \(sentence)"))
        }
        // Behind the last row there is nothing.
        for key in keys { check(answer, row: rows[key] ?? answer.rows.count, key, called) }
    }

    private func check(_ answer: Answer, row: Int = 0, _ key: Int, _ called: UInt64) {
        let version = answer.integer(row, "v")
        if version != answer.integer(row, "w") {
            violations.append(violation("key \(key) was read in halves: \(answer.rows)"))
        }
        let fault = registers[key].fault(reading: version, called: called, returned: context.now)
        guard let fault else { return }
        violations.append(violation("key \(key) at \(SimulatedTime.text(context.now)): \(fault)"))
    }

    private func checkOrder(
        _ answer: Answer,
        _ key: Int,
        _ called: UInt64,
        _ steadiness: WorkloadContext.Steadiness
    ) {
        if self.steadiness != steadiness {
            self.steadiness = steadiness
            for index in registers.indices { registers[index].forgetReads() }
        }
        let version = answer.integer(0, "v")
        let fault = registers[key].regression(reading: version, called: called, returned: context.now)
        guard let fault else { return }
        violations.append(violation("key \(key) at \(SimulatedTime.text(context.now)): \(fault)"))
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(registers.count) { [self] key, next in
            let called = context.now
            context.insist(read(key)) { [self] answer in
                check(answer, key, called)
                guard context.isCluster, let version = answer.integer(0, "v") else { return next() }
                context.insist(search(version)) { [self] answer in
                    check(answer, finding: version, in: key)
                    next()
                }
            }
        } done: { [self] in
            var request = readAll()
            request.pageSize = 3
            context.insistOnPages(request) { [self, called = context.now] answer in
                check(answer, of: registers.indices, called)
                done()
            }
        }
    }
}
