// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node

/// Measurements are inserted, moved to another source and deleted, while flushes give the files that reports take summaries of.
///
/// A report counts each measurement once and for its present source, and none that is deleted.
final class SeriesWorkload: Workload {
    static let name: String = "series"
    private static let sourceCount: Int = 2
    /// Enough for the entries of a summary.
    private static let batchSize: Int = 20
    private static let measurementsMax: Int = 600

    let sessionCount: Int = 2
    let pauseFactor: Int = 10
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    /// For each `_id`, the sources that it may have; nil stands for none. It has several after a write with an unknown outcome.
    private var sources: [Set<Int?>] = []

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("measured", context)
    }

    var setupCommands: [ClientRequest] { [client.request("create", ["timeseries": ["timeField": "at", "metaField": "source"]])] }

    /// Only the first session writes and reports, so the two do not overlap.
    func step(_ session: Int, _ done: @escaping () -> Void) {
        guard session == 0 else { return flush(done) }
        let certain: [Int] = sources.indices.filter { sources[$0].count == 1 && sources[$0] != [nil] }
        if certain.isEmpty || sources.count < Self.measurementsMax && context.random.chance(0.5) {
            insert { [self] in report(done) }
        } else {
            change(certain[context.random.pick(0...certain.count - 1)]) { [self] in report { [self] in report(done) } }
        }
    }

    private func insert(_ done: @escaping () -> Void) {
        let ids: Range<Int> = sources.count..<sources.count + Self.batchSize
        sources += ids.map { [nil, $0 % Self.sourceCount] }
        let documents: [Value] = ids.map {
            ["_id": .integer($0), "at": .date(Int64($0) * 1000), "source": .integer($0 % Self.sourceCount), "number": .integer($0)]
        }
        context.send(client.request("insert", ["documents": .array(documents)])) { [self] outcome in
            if outcome.answer?.reply?.integer("n") == Int64(ids.count) { for id in ids { sources[id].remove(nil) } }
            done()
        }
    }

    private func change(_ id: Int, _ done: @escaping () -> Void) {
        let source: Int? = context.random.chance(0.7) ? nil : (0..<Self.sourceCount).first { !sources[id].contains($0) }
        let filter: Value = ["_id": .integer(id)]
        let request: ClientRequest =
            source.map { client.update(filter, ["$set": ["source": .integer($0)]], isRetryable: false) }
            ?? client.delete(filter, isRetryable: false)
        sources[id].insert(source)
        context.send(request) { [self] outcome in
            if outcome.answer?.reply?.integer("n") == 1 { sources[id] = [source] }
            done()
        }
    }

    private func report(_ done: @escaping () -> Void) {
        let group: Value = ["$group": ["_id": "$source", "count": ["$sum": 1], "total": ["$sum": "$number"]]]
        context.send(client.request("aggregate", ["pipeline": [group], "cursor": .document(Document())])) { [self] outcome in
            guard let groups = outcome.answer?.reply?.found else { return done() }
            for source in 0..<Self.sourceCount {
                let own: Document? = groups.first { $0.integer("_id") == Int64(source) }
                let (count, total): (Int, Int) = (Int(own?.integer("count") ?? 0), Int(own?.integer("total") ?? 0))
                let possible: [Int] = sources.indices.filter { sources[$0].contains(source) }
                let certain: [Int] = possible.filter { sources[$0].count == 1 }
                if (certain.count...possible.count).contains(count), (certain.reduce(0, +)...possible.reduce(0, +)).contains(total)
                {
                    continue
                }
                let text: String = "source \(source) has \(certain.count) to \(possible.count) measurements"
                violations.append(
                    violation("at \(SimulatedTime.text(context.now)): \(text), but a report gave \(own?.json ?? "none")")
                )
            }
            done()
        }
    }

    private func flush(_ done: @escaping () -> Void) {
        let machine: Machine = context.coordinator()
        if let process = machine.process as? DatabaseProcess, process.isReady,
            let table = process.node.schema.table(client.database, client.collection)
        {
            process.node.flush([table.storageID]) { _ in }
            machine.jobEnded()
        }
        done()
    }

    func finish(_ done: @escaping () -> Void) { report(done) }
}
