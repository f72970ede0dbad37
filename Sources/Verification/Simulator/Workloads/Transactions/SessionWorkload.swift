// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model

/// Causally consistent sessions insert a few documents in quick succession, each through any node.
///
/// A change stream shows each acknowledged insert before the later ones of its session, however the nodes' clocks differ.
final class SessionWorkload: Workload {
    static let name: String = "session"

    private static let insertsPerSession: Int = 4

    let sessionCount: Int = 2
    let pauseFactor: Int = 2
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    var undecided: Int { reader.isHistoryLost ? 1 : 0 }
    private let context: WorkloadContext
    private let client: CollectionClient
    private let reader: StreamReader
    private var random: SplitMix64
    private var lastID: Int64 = 0
    /// For each insert but a session's first, the acknowledged one before it.
    private var predecessors: [Int64: Int64] = [:]

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("steps", context)
        reader = StreamReader(client.collection, context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        if session == 0 { return reader.read(done) }
        guard reader.token != nil else { return done() }
        let id = UUID(random: random.next(), random.next())
        var previous: (id: Int64, time: Value)?
        inSequence(Self.insertsPerSession) { [self] number, next in
            lastID += 1
            predecessors[lastID] = previous?.id
            var request: ClientRequest = insert(lastID).adding(["lsid": ["id": .binary(subtype: 4, id.bytes)]])
            if random.chance(0.5) { request = request.adding(["txnNumber": .int64(Int64(number))]) }
            if let previous { request = request.adding(["$clusterTime": ["clusterTime": previous.time]]) }
            context.send(request) { [inserted = lastID] outcome in
                guard let time = outcome.answer?.reply?["operationTime"] else { return done() }
                previous = (inserted, time)
                next()
            }
        } done: {
            done()
        }
    }

    private func insert(_ id: Int64) -> ClientRequest { client.request("insert", ["documents": [["_id": .int64(id)]]]) }

    func finish(_ done: @escaping () -> Void) {
        let last: Int64 = lastID + 1
        context.insist(insert(last)) { [self] _ in
            reader.read(through: { $0.eventKey == last }) { [self] in
                violations = reader.faults.map(violation)
                var seen: Set<Int64> = []
                for id in reader.events.compactMap(\.eventKey) {
                    if let earlier = predecessors[id], !seen.contains(earlier) {
                        violations.append(violation("the stream shows insert \(id) before its session's insert \(earlier)"))
                    }
                    seen.insert(id)
                }
                done()
            }
        }
    }
}
