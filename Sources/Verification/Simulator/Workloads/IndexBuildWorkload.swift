// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Unique indexes that are built while duplicates are being inserted through other nodes.
///
/// Each round has a collection of its own. If its `createIndexes` succeeded, at most one of its documents is there in the end.
final class IndexBuildWorkload: Workload {
    static let name = "index-build"

    private static let roundsMax = 12
    private static let documentCount = 3

    let sessionCount = 1
    let preparation: [String] = []
    /// Each round changes the schema three times.
    let pauseFactor = 20
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var random: SplitMix64
    private var roundCount = 0
    /// The collections whose index was acknowledged.
    private var indexed: [CollectionClient] = []

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        guard roundCount < Self.roundsMax || context.isCheckingProgress else { return done() }
        let client = CollectionClient("built\(roundCount)", context)
        context.send(insert(0, client)) { [self] outcome in
            guard outcome.answer != nil else { return done() }
            roundCount += 1
            let spread = [5, 30, 100][random.pick(0...2)]
            // A duplicate that comes first rightly fails the build, and on a slow cluster it always does.
            for id in 1..<Self.documentCount where !context.isCheckingProgress {
                let delay = UInt64(random.pick(0...spread * 1000)) * 1000
                context.world.after(delay) { [self] in context.send(insert(id, client)) { _ in } }
            }
            context.send(client.createUniqueIndex(on: "u")) { [self] outcome in
                if outcome.answer?.reply?.isDuplicateKey == false { indexed.append(client) }
                done()
            }
        }
    }

    private func insert(_ id: Int, _ client: CollectionClient) -> ClientRequest {
        client.request("insert", ["documents": [["_id": .integer(id), "u": 1]]])
    }

    func finish(_ done: @escaping () -> Void) {
        var counts = [Int](repeating: 0, count: indexed.count)
        inSequence(indexed.count * Self.documentCount) { [self] step, next in
            let (round, id) = step.quotientAndRemainder(dividingBy: Self.documentCount)
            // A linearizable read also finishes an insert that was left undecided.
            context.insist(indexed[round].linearizableRead(id: .integer(id))) { answer in
                counts[round] += answer.reply?.found.count ?? 0
                next()
            }
        } done: { [self] in
            for (client, count) in zip(indexed, counts) where count > 1 {
                violations.append(violation("\(client.collection) has \(count) documents with one value of its unique index"))
            }
            done()
        }
    }
}
