// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Node

/// Rows of a table that is truncated now and then, while a view of it comes and goes: what was acknowledged since the last
/// TRUNCATE is there, nothing from before is, and in the end the view shows the same rows.
final class TruncationWorkload: Workload {
    static let name = "truncate"

    let sessionCount = 2
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var random: SplitMix64
    private var history = TruncationHistory()
    private var lastRow: Int64 = 0
    /// When each row was acknowledged, which is after its arrival.
    private var answerTimes: [Int64: Int64] = [:]

    private static let table = "truncated"
    private static let view = "truncated_by_value"
    private static let viewCreation =
        "CREATE MATERIALIZED VIEW IF NOT EXISTS simulation.truncated_by_value AS SELECT * FROM simulation.truncated"
        + " WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)"
    private static let valueCount: Int64 = 3
    /// Nanoseconds in which a view is built, and what was left behind is written to it.
    private static let settleTime = 25 * SimulatedTime.second
    private static let roundsMax = 5

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    let preparation = ["CREATE TABLE IF NOT EXISTS simulation.truncated (k int PRIMARY KEY, v int)"]

    // MARK: Work

    func step(_ session: Int, _ done: @escaping () -> Void) {
        switch random.pick(0...19) {
        case 0: context.send(ClientRequest("TRUNCATE simulation.truncated")) { _ in done() }
        case 1: context.send(ClientRequest(ClientStatement(Self.viewCreation))) { _ in done() }
        case 2: context.send(ClientRequest("DROP MATERIALIZED VIEW IF EXISTS simulation.truncated_by_value")) { _ in done() }
        case 3...5: look(at: Self.table, done)
        case 6...7: look(at: Self.view, done)
        default: write(done)
        }
    }

    /// By which all nodes go at the moment; nil if they don't go by the same.
    private var storageID: UUID? { context.operations.storageID(of: Self.table) }

    private func write(_ done: @escaping () -> Void) {
        lastRow += 1
        let row = lastRow
        history.begin(row)
        let statement: ClientStatement =
            "INSERT INTO simulation.truncated (k, v) VALUES (\(row), \(row % Self.valueCount))"
        context.send(ClientRequest(statement, timestamp: context.timestamp())) { [self, before = storageID] outcome in
            answerTimes[row] = context.timestamp()
            switch outcome {
            case .answer: history.acknowledge(row, in: storageID == before ? before : nil, at: context.now)
            case .refused: history.refuse(row)
            case .unknown: break
            }
            done()
        }
    }

    /// Reads all rows of the table, or of the view, which may lack some for now and may not be there at all.
    private func look(at source: String, _ done: @escaping () -> Void) {
        var request = read(source)
        if random.pick(0...1) == 0 { request.pageSize = 5 }
        context.readPages(request) { [self, called = context.now, before = storageID] answer in
            if let answer, let before, storageID == before {
                check(rows(answer), of: source, before, withAllUntil: source == Self.table ? called : nil)
            }
            done()
        }
    }

    private func read(_ source: String) -> ClientRequest { ClientRequest("SELECT k FROM simulation.\(source)") }

    private func rows(_ answer: Answer) -> [Int64] { answer.rows.indices.compactMap { answer.integer($0, "k") } }

    private func check(_ rows: [Int64], of source: String, _ storageID: UUID, withAllUntil time: UInt64?) {
        // A node that was absent hands on the writes that overlapped the TRUNCATE.
        let table = context.members.lazy.compactMap { ($0.process as? DatabaseProcess)?.node.schema.table(storageID: storageID) }.first
        if let begun = table?.options.lineage.absentNodes.values.min() {
            for (row, time) in answerTimes where time > begun || !context.hasExactClocks { history.allow(row, in: storageID) }
        }
        for fault in history.faults(reading: rows, of: storageID, withAllUntil: time) {
            violations.append(violation("\(source) at \(SimulatedTime.text(context.now)): \(fault)"))
        }
    }

    // MARK: The end

    func finish(_ done: @escaping () -> Void) { compare(round: 1, done) }

    private func compare(round: Int, _ done: @escaping () -> Void) {
        context.insist(ClientRequest(ClientStatement(Self.viewCreation))) { [self] _ in
            context.world.after(Self.settleTime) { [self] in
                readBoth { [self] faults in
                    guard let faults else { return compare(round: round, done) }
                    if faults.isEmpty { return done() }
                    if round < Self.roundsMax {
                        return context.repair([Self.table, Self.view]) { [self] in compare(round: round + 1, done) }
                    }
                    violations += faults.map { violation("in the end, \(Self.view): \($0)") }
                    done()
                }
            }
        }
    }

    /// Calls back with what is wrong with the view; with nil if a statement from before has changed one of the two meanwhile.
    private func readBoth(_ done: @escaping ([String]?) -> Void) {
        let storageIDs = { [context] in [Self.table, Self.view].map { context.operations.storageID(of: $0) } }
        let (before, called) = (storageIDs(), context.now)
        context.insistOnPages(read(Self.table)) { [self] table in
            context.readPages(read(Self.view)) { [self] view in
                guard let view, let storageID = before[0], before[1] != nil, storageIDs() == before else { return done(nil) }
                let (present, shown) = (rows(table), rows(view))
                check(present, of: Self.table, storageID, withAllUntil: called)
                done(faults(ofView: shown, beside: present, storageID, called))
            }
        }
    }

    private func faults(ofView shown: [Int64], beside present: [Int64], _ storageID: UUID, _ called: UInt64) -> [String] {
        // A write that wasn't acknowledged may have reached one replica alone, which told the view and was lost then.
        guard context.isCluster else {
            return shown.sorted() == present.sorted() ? [] : ["it shows \(shown.sorted()), and its table \(present.sorted())"]
        }
        // Replicas that can't read a row write nothing to views, and who was lost may have been about to.
        let hasAll = context.isAlwaysReadable && context.operations.diskLostAt == nil
        return history.faults(reading: shown, of: storageID, withAllUntil: hasAll ? called : nil)
    }
}
