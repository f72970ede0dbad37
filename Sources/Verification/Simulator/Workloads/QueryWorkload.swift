// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Queries by a unique value, by an index range and by a scan: each shows every write that was acknowledged before it.
///
/// Each session has its own documents. Their values only grow, so a write that takes effect late hides no later one.
final class QueryWorkload: Workload {
    static let name: String = "query"

    private static let documentsPerSession: Int = 6
    /// The values of document `n` start above `n` times this.
    private static let spacing: Int = 1 << 32

    let sessionCount: Int = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    /// The highest values, by `_id`.
    private var attempted: [Int: Int] = [:]
    private var acknowledged: [Int: Int] = [:]

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("queried", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.createUniqueIndex(on: "u")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let first: Int = session * Self.documentsPerSession
        let id: Int = first + random.pick(0...Self.documentsPerSession - 1)
        var values: ClosedRange<Int> = first * Self.spacing...(first + Self.documentsPerSession) * Self.spacing
        let bounds: Value = ["$gte": .integer(values.lowerBound), "$lte": .integer(values.upperBound)]
        let request: ClientRequest
        switch random.pick(0...4) {
        case 0:
            let value: Int = max(attempted[id, default: 0] - random.pick(0...1), id * Self.spacing)
            (values, request) = (value...value, client.request("find", ["filter": ["u": .integer(value)]]))
        case 1: request = client.request("find", ["filter": ["u": bounds]])
        case 2:
            let group: Value = ["$group": ["_id": "$_id", "u": ["$max": "$u"]]]
            request = client.request(
                "aggregate",
                ["pipeline": [["$match": ["copy": bounds]], group], "cursor": .document(Document())]
            )
        default: return write(id, done)
        }
        context.send(request) { [self] outcome in
            if let reply = outcome.answer?.reply { check(reply.found, values, request) }
            done()
        }
    }

    private func write(_ id: Int, _ done: @escaping () -> Void) {
        let value: Int = attempted[id, default: id * Self.spacing] + 1
        attempted[id] = value
        let change: Value = ["$max": ["u": .integer(value), "copy": .integer(value)]]
        context.send(client.update(["_id": .integer(id)], change, upsert: true, isRetryable: false)) { [self] outcome in
            if outcome.answer?.reply?.integer("n") == 1 { acknowledged[id] = value }
            done()
        }
    }

    private func check(_ documents: [Document], _ asked: ClosedRange<Int>, _ request: ClientRequest) {
        let found: [Int] = documents.map { Int($0.integer("u") ?? -1) }
        for value in found {
            let id: Int = value / Self.spacing
            guard !asked.contains(value) || value < acknowledged[id] ?? 0 || value > attempted[id] ?? 0 else { continue }
            violations.append(violation("\(request.text) found \(value), which is outdated or was not asked for"))
        }
        for (id, value) in acknowledged.sorted(by: <) where asked.contains(value) && asked.contains(attempted[id] ?? value) {
            if !found.contains(where: { $0 / Self.spacing == id }) {
                violations.append(violation("\(request.text) missed \(value)"))
            }
        }
    }

    func finish(_ done: @escaping () -> Void) {
        let request: ClientRequest = client.request("find", ["filter": ["u": ["$gte": 0]]])
        context.insist(request) { [self] answer in
            check(answer.reply?.found ?? [], 0...Int.max, request)
            done()
        }
    }
}
