// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Rows that move about in two materialized views of their table: in the end, after repairs, both show what the table has;
/// until then, nothing that never was. Some values expire, and some writes have the timestamp of the one before.
final class ViewWorkload: Workload {
    static let name = "view"

    private typealias Place = ViewHistory.Place
    private typealias Row = ViewHistory.Row

    let sessionCount = 2
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var random: SplitMix64
    private var lastNumber: Int64 = 0
    private var history = ViewHistory()
    /// Of the last write to each row.
    private var timestamps: [Place: Int64] = [:]

    private static let keyCount = 4
    private static let columnCount = 6
    private static let valueCount = 5
    /// Nanoseconds in which what was left behind is written to the views.
    private static let settleTime = 25 * SimulatedTime.second
    private static let roundsMax = 5

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    let preparation = [
        "CREATE TABLE IF NOT EXISTS simulation.viewed (k int, c int, v int, n bigint, PRIMARY KEY (k, c))",
        "CREATE MATERIALIZED VIEW IF NOT EXISTS simulation.viewed_by_value AS SELECT * FROM simulation.viewed"
            + " WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, k, c)",
        // It doesn't show what rows may live by.
        "CREATE MATERIALIZED VIEW IF NOT EXISTS simulation.viewed_by_place AS SELECT c, k, v FROM simulation.viewed"
            + " WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, k)",
    ]

    // MARK: Work

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let place = Place(
            key: random.pick(0...Self.keyCount - 1),
            column: random.pick(0...Self.columnCount - 1)
        )
        let row: ClientStatement = "WHERE k = \(place.key) AND c = \(place.column)"
        lastNumber += 1
        switch random.pick(0...11) {
        case 0...3:
            let columns: ClientStatement = "(k, c, v, n) VALUES (\(place.key), \(place.column)"
            write(place, isWhole: true, done) { "INSERT INTO simulation.viewed \(columns), \($0), \(lastNumber))\(expiry())" }
        case 4...5: write(place, isWhole: false, done) { "UPDATE simulation.viewed\(expiry()) SET v = \($0) \(row)" }
        case 6: send("UPDATE simulation.viewed\(expiry()) SET n = \(lastNumber) \(row)", to: [place], done)
        case 7: send("DELETE v FROM simulation.viewed \(row)", to: [place], done)
        case 8: send("DELETE FROM simulation.viewed \(row)", to: [place], done)
        case 9:
            let isPart = random.pick(0...1) == 0
            let rest: ClientStatement = isPart ? " AND c > \(place.column)" : ""
            let columns = (isPart ? place.column + 1 : 0)..<Self.columnCount
            let places = columns.map { Place(key: place.key, column: $0) }
            send("DELETE FROM simulation.viewed WHERE k = \(place.key)\(rest)", to: places, done)
        default: look(done)
        }
    }

    /// What is written expires long before the end, long after it, or not at all.
    private func expiry() -> String {
        context.hasCloseClocks ? ["", "", " USING TTL 10", " USING TTL 100000"][random.pick(0...3)] : ""
    }

    private func write(
        _ place: Place,
        isWhole: Bool,
        _ done: @escaping () -> Void,
        _ statement: (Int64) -> ClientStatement
    ) {
        let value = Int64(random.pick(0...Self.valueCount - 1))
        send(statement(value), to: [place], value: value, isWhole: isWhole, done)
    }

    private func send(
        _ statement: ClientStatement,
        to places: [Place],
        value: Int64? = nil,
        isWhole: Bool = false,
        _ done: @escaping () -> Void
    ) {
        var timestamp = context.timestamp()
        // Whole rows are always later: they end what may be left of writes that nobody knows of.
        if !isWhole, places.count == 1, let last = timestamps[places[0]], random.pick(0...3) == 0 { timestamp = last }
        for place in places { timestamps[place] = timestamp }
        let write = ViewHistory.Write(places: places, value: value, isWhole: isWhole, timestamp: timestamp)
        history.begin(write)
        context.send(ClientRequest(statement, timestamp: timestamp)) { [self] outcome in
            switch outcome {
            case .answer: history.acknowledge(write)
            case .refused: break
            case .unknown: if context.isCluster { history.doubt(write) }
            }
            done()
        }
    }

    /// Reads the view in the middle of everything: rows may be late, but were there at some time.
    private func look(_ done: @escaping () -> Void) {
        let value = Int64(random.pick(0...Self.valueCount - 1))
        context.send(ClientRequest("SELECT v, k, c, n FROM simulation.viewed_by_value WHERE v = \(value)")) {
            [self] outcome in
            for row in outcome.answer.map(rows) ?? [] where !history.hasWritten(value, to: row.place) {
                violations.append(violation("the view by value has \(row), which was never written"))
            }
            done()
        }
    }

    private func rows(_ answer: Answer) -> [Row] {
        answer.rows.indices.map { index in
            Row(
                value: answer.integer(index, "v"),
                place: Place(
                    key: Int(answer.integer(index, "k") ?? -1),
                    column: Int(answer.integer(index, "c") ?? -1)
                ),
                number: answer.integer(index, "n")
            )
        }
    }

    // MARK: The end

    func finish(_ done: @escaping () -> Void) { compare(round: 1, done) }

    private func compare(round: Int, _ done: @escaping () -> Void) {
        context.repair(["viewed", "viewed_by_value", "viewed_by_place"]) { [self] in
            context.world.after(Self.settleTime) { [self] in
                read { [self] differences in
                    if differences.isEmpty { return done() }
                    guard round == Self.roundsMax else { return compare(round: round + 1, done) }
                    violations += differences.map { violation("after \(round) repairs \($0)") }
                    done()
                }
            }
        }
    }

    private func read(_ done: @escaping ([String]) -> Void) {
        let statements: [ClientStatement] = [
            "SELECT k, c, v, n FROM simulation.viewed",
            "SELECT k, c, v, n FROM simulation.viewed_by_value",
            "SELECT k, c, v FROM simulation.viewed_by_place",
        ]
        var answers: [[Row]] = []
        inSequence(statements.count) { [self] index, next in
            context.insist(ClientRequest(statements[index])) { [self] answer in
                answers.append(rows(answer))
                next()
            }
        } done: { [self] in
            let hasLostDisk = context.operations.diskLostAt != nil
            let byValue = answers[0].filter { $0.value != nil }
            let byPlace = answers[0].map { Row(value: $0.value, place: $0.place, number: nil) }
            done(
                history.differences("the view by value", answers[1], from: byValue, hasLostDisk: hasLostDisk)
                    + history.differences("the view by place", answers[2], from: byPlace, hasLostDisk: hasLostDisk)
            )
        }
    }
}
