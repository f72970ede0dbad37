// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Clients build and drop indexes of one collection at once. Several build the same index, and some of them run out of time.
///
/// In the end every node has each index whose build was acknowledged, unless a client asked to drop it, and none that was dropped.
final class CatalogWorkload: Workload {
    static let name: String = "catalog"

    private static let indexesMax: Int = 16
    private static let builderCount: Int = 3

    let sessionCount: Int = 2
    let preparation: [String] = []
    /// Each step changes the schema several times.
    let pauseFactor: Int = 20
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var indexCount: Int = 0
    private var lastID: Int = 0
    /// The names of the indexes that must exist, and of those that must not.
    private var kept: [String] = []
    private var dropped: [String] = []

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("indexed", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        lastID += 1
        context.send(client.request("insert", ["documents": [["_id": .integer(lastID), "k": .integer(lastID)]]])) { [self] _ in
            guard indexCount < Self.indexesMax || context.isCheckingProgress else { return done() }
            indexCount += 1
            build("f\(indexCount)", done)
        }
    }

    private func build(_ name: String, _ done: @escaping () -> Void) {
        let index: Value = ["key": ["k": 1, name: 1], "name": .string(name), "unique": .bool(random.chance(0.5))]
        var successes: [Bool] = []
        for builder in 0..<Self.builderCount {
            var request: ClientRequest = client.request("createIndexes", ["indexes": [index]])
            if builder < Self.builderCount - 1, random.chance(0.7) {
                request = request.adding(["maxTimeMS": .integer(random.pick(1...[30, 300][random.pick(0...1)]))])
            }
            context.world.after(UInt64(builder * random.pick(0...20_000)) * 1000) { [self, request] in
                context.send(request) { [self] outcome in
                    successes.append(outcome.answer?.reply?.isSuccess == true)
                    guard successes.count == Self.builderCount else { return }
                    // A build without an answer may add the index again after its drop.
                    if !successes.contains(false), random.chance(0.5) { return drop(name, done) }
                    if successes.contains(true) { kept.append(name) }
                    done()
                }
            }
        }
    }

    private func drop(_ name: String, _ done: @escaping () -> Void) {
        context.send(client.request("dropIndexes", ["index": .string(name)])) { [self] outcome in
            if outcome.answer != nil { dropped.append(name) }
            done()
        }
    }

    func finish(_ done: @escaping () -> Void) {
        let machines: [Machine] = context.members
        inSequence(machines.count) { [self] index, next in
            context.insist(client.request("listIndexes"), to: machines[index]) { [self] answer in
                let names = Set((answer.reply?.found ?? []).compactMap { $0["name"]?.asString })
                let node = "node \(machines[index].index)"
                violations += kept.filter { !names.contains($0) }.map { violation("\(node) lacks the acknowledged index \($0)") }
                violations += dropped.filter(names.contains).map { violation("\(node) has the dropped index \($0)") }
                next()
            }
        } done: {
            done()
        }
    }
}
